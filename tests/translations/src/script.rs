//! Finds the messages of a script: the literals in `tr("…")` and `trn(count, "…", "…")`.

use crate::template::Message;
use regex::Regex;

pub(crate) fn messages(source: &str) -> anyhow::Result<Vec<Message>> {
    let literal = r#"\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')"#;
    let call = Regex::new(&format!(r#"(?-u:\b)(?:tr\({literal}|trn\([^"';]*,{literal},{literal})"#))?;
    let value = |literal: &str| {
        literal[1..literal.len() - 1].replace(r"\n", "\n").replace(r"\r", "\r").replace('\\', "")
    };
    let messages = call.captures_iter(source).filter_map(|found| {
        let mut texts = found.iter().skip(1).flatten().map(|literal| value(literal.as_str()));
        let message = Message::new(texts.next()?);
        Some(Message { plural: texts.next(), ..message })
    });
    Ok(messages.collect())
}
