//! Compound alerts: logical combinations of other alerts.

use crate::setting::parse_line;
use serde::{Deserialize, Serialize};
use std::fmt::Write;

/// Maximum number of elements in a compound alert.
const MAX_ELEMENTS: usize = 50;

/// The operator that combines an element with the preceding ones. In `Nand`, `Nor` and `Nxor`, the N negates
/// the element, not the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs)] // self-explanatory
pub enum CompoundOperator {
    /// Discards the result of the preceding elements.
    Nop,
    And,
    Or,
    Xor,
    Nand,
    Nor,
    Nxor,
}

/// One operand of a compound alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompoundElement {
    /// The operator that combines this element with the preceding ones.
    pub operation: CompoundOperator,
    /// Whether the element's alert has fired.
    pub fired: bool,
}

/// Evaluates the elements from left to right, without operator precedence.
pub fn is_fired(elements: &[CompoundElement]) -> bool {
    elements.iter().fold(false, |result, CompoundElement { operation, fired }| match operation {
        CompoundOperator::Nop => *fired,
        CompoundOperator::And => result & fired,
        CompoundOperator::Or => result | fired,
        CompoundOperator::Xor => result ^ fired,
        CompoundOperator::Nand => result & !fired,
        CompoundOperator::Nor => result | !fired,
        CompoundOperator::Nxor => result ^ !fired,
    })
}

/// A reference to a module by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedModule {
    /// The module's name.
    pub module: String,
    /// The agent's name; empty = the agent that owns the compound alert.
    pub agent: String,
}

/// Operator keywords, each with its plain operator and the negated one that a following `not` selects.
const OPERATOR_KEYWORDS: [(&str, CompoundOperator, CompoundOperator); 3] = [
    ("and", CompoundOperator::And, CompoundOperator::Nand),
    ("or", CompoundOperator::Or, CompoundOperator::Nor),
    ("xor", CompoundOperator::Xor, CompoundOperator::Nxor),
];

/// Parses an expression such as `ping on web-1 and ping on web-2 or not "day and night"`. Names that contain
/// keywords must be quoted.
///
/// # Errors
/// If a name is missing, a quotation mark is not closed, or the expression is too long or not a single line.
pub fn parse_elements(input: &str) -> Result<Vec<(CompoundOperator, NamedModule)>, String> {
    let (mut elements, mut rest) = (Vec::new(), tokens(&parse_line(input, 4_000)?)?.into_iter().peekable());
    loop {
        let keyword = if elements.is_empty() { None } else { rest.next().and_then(|word| word.operation()) };
        let is_negated = rest.next_if(|word| word.is_keyword("not")).is_some();
        let operation = match keyword {
            // Evaluation starts from false, so a leading `not x` is `false or not x`.
            None if is_negated => CompoundOperator::Nor,
            None => CompoundOperator::Nop,
            Some((_, plain, negated)) => *(if is_negated { negated } else { plain }),
        };
        let mut names = [Vec::new(), Vec::new()];
        let mut at = 0;
        while let Some(word) = rest.next_if(|word| word.operation().is_none()) {
            match word.is_keyword("on") && at == 0 {
                true => at = 1,
                false => names[at].push(word.text),
            }
        }
        let [module, agent] = names.map(|tokens| tokens.join(" "));
        if module.is_empty() || (at == 1 && agent.is_empty()) {
            return Err(format!("a name is missing in {input:?}; use MODULE on AGENT and MODULE on AGENT"));
        }
        elements.push((operation, NamedModule { module, agent }));
        if rest.peek().is_none() {
            break;
        }
    }
    match elements.len() {
        ..=MAX_ELEMENTS => Ok(elements),
        count => Err(format!(
            "too many modules ({count}); the maximum is {MAX_ELEMENTS}. Move some into a separate compound alert"
        )),
    }
}

/// Formats elements in the syntax that [`parse_elements`] accepts.
pub fn format_elements(elements: &[(CompoundOperator, NamedModule)]) -> String {
    let mut formatted = String::new();
    for (operation, NamedModule { module, agent }) in elements {
        let word = OPERATOR_KEYWORDS.iter().find(|(_, plain, negated)| [plain, negated].contains(&operation));
        let word =
            word.filter(|_| !formatted.is_empty()).map_or(String::new(), |(word, ..)| format!(" {word} "));
        let not =
            if matches!(operation, CompoundOperator::Nand | CompoundOperator::Nor | CompoundOperator::Nxor) {
                "not "
            } else {
                ""
            };
        let _ = write!(formatted, "{word}{not}{}", quote_if_needed(module));
        if !agent.is_empty() {
            let _ = write!(formatted, " on {}", quote_if_needed(agent));
        }
    }
    formatted
}

struct Token {
    text: String,
    is_quoted: bool,
}

impl Token {
    fn is_keyword(&self, word: &str) -> bool {
        !self.is_quoted && self.text.eq_ignore_ascii_case(word)
    }

    fn operation(&self) -> Option<&'static (&'static str, CompoundOperator, CompoundOperator)> {
        OPERATOR_KEYWORDS.iter().find(|(word, ..)| self.is_keyword(word))
    }
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (word, is_quoted, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let (word, after) = quoted.split_once('"').ok_or("a quotation mark is not closed")?;
                (word, true, after)
            }
            None => {
                let (word, after) = rest.split_once(' ').unwrap_or((rest, ""));
                (word, false, after)
            }
        };
        tokens.push(Token { text: word.to_owned(), is_quoted });
        rest = after.trim_start();
    }
    Ok(tokens)
}

fn quote_if_needed(name: &str) -> String {
    let is_plain = tokens(name).is_ok_and(|tokens| {
        let is_special = |word: &Token| {
            word.is_quoted || word.operation().is_some() || word.is_keyword("not") || word.is_keyword("on")
        };
        !tokens.iter().any(is_special) && tokens.iter().map(|word| word.text.as_str()).eq(name.split(' '))
    });
    if is_plain { name.to_owned() } else { format!("\"{name}\"") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_expressions() {
        for (input, operations, formatted) in [
            ("ping", vec![CompoundOperator::Nop], "ping"),
            (
                "ping on web-1 AND disk / on db 2",
                vec![CompoundOperator::Nop, CompoundOperator::And],
                "ping on web-1 and disk / on db 2",
            ),
            (
                "not a xor b or not c",
                vec![CompoundOperator::Nor, CompoundOperator::Xor, CompoundOperator::Nor],
                "not a xor b or not c",
            ),
            (
                "\"day and night\" on \"on\" and not  x",
                vec![CompoundOperator::Nop, CompoundOperator::Nand],
                "\"day and night\" on \"on\" and not x",
            ),
        ] {
            let elements = parse_elements(input).unwrap();
            let read: Vec<CompoundOperator> = elements.iter().map(|(operation, _)| *operation).collect();
            assert_eq!((read, format_elements(&elements).as_str()), (operations, formatted), "{input}");
            assert_eq!(parse_elements(formatted).unwrap(), elements);
        }
        let named = parse_elements("\"day and night\" on \"on\"").unwrap().remove(0).1;
        assert_eq!((named.module.as_str(), named.agent.as_str()), ("day and night", "on"));
        let too_long = vec!["a"; MAX_ELEMENTS + 1].join(" and ");
        for invalid in ["", "and", "a and", "a or and b", "a on", "on b", "\"a", "not", too_long.as_str()] {
            assert!(parse_elements(invalid).is_err(), "{invalid}");
        }
    }
}
