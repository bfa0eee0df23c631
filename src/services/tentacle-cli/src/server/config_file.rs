//! Parses the configuration file, which has one `token value` pair per line. Performs no I/O.

use super::options::{NOT_TOKENS, OPTIONS, check_spelling};
use crate::getopt::Options;
use anyhow::{Context as _, Result, ensure};

/// Returns the options, and a warning for each line that has no effect.
pub(super) fn parse(text: &str) -> Result<(Options, Vec<String>)> {
    let (mut options, mut warnings) = (Options::default(), Vec::new());
    for (line, number) in text.lines().map(str::trim).zip(1_usize..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        check_spelling(line).with_context(|| format!("line {number}"))?;
        ensure!(
            !line.starts_with("TENTACLE_EXT_OPTS"),
            "line {number}: TENTACLE_EXT_OPTS is not a configuration token; pass such a file with --defaults"
        );
        // Text after an equals sign may be a password, which must not reach the log.
        let (token, value) =
            line.split_at(line.find(|c: char| c.is_whitespace() || c == '=').unwrap_or(line.len()));
        let definition = OPTIONS.iter().find(|option| option.key == token && !NOT_TOKENS.contains(&token));
        let Some(definition) = definition else {
            let why = match token {
                "block_size" => "the server chooses its buffer sizes",
                "invalid_chars" => "the characters that file names may contain are fixed",
                _ => "unknown token",
            };
            warnings.push(format!("line {number}: ignoring {token}: {why}"));
            continue;
        };
        ensure!(!value.starts_with('='), "line {number}: write a space after {token}, not an equals sign");
        let value = value.trim_start();
        ensure!(
            !value.contains('\u{fffd}'),
            "line {number} is not valid UTF-8; save the file in that encoding"
        );
        if value.is_empty() {
            continue;
        }
        if definition.constant.is_some() && !matches!((token, value), (_, "0" | "1") | ("verbose", "2")) {
            warnings.push(format!("line {number}: {token} is off, because only the value 1 turns it on"));
        }
        options.0.insert(definition.key, value.to_owned());
    }
    Ok((options, warnings))
}
