//! Interprets `server_opts`, the command-line options of `tentacle_client`.

use std::time::Duration;

use crate::diagnostic::Diagnostics;
use crate::lines::Line;
use crate::{Server, values};

/// Letters of the options that take an argument, supported or not.
const WITH_ARGUMENT: &str = "abefkprtxy";

pub(crate) fn timeout(text: &str) -> Result<Duration, String> {
    values::seconds(text, 1..=3600)
}

/// Applies the options on `line`, which take precedence over the equivalent tokens.
pub(crate) fn apply(line: &Line<'_>, server: &mut Server, port: &mut u16, diagnostics: &mut Diagnostics) {
    let token = line.token;
    let Some(words) = split_words(line.value, cfg!(unix)) else {
        diagnostics
            .error(line, format!("`{token}` is ignored: a quote or backslash is unmatched; correct it"));
        return;
    };
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let Some(mut letters) =
            word.strip_prefix('-').filter(|rest| rest.starts_with(char::is_alphabetic)).map(str::chars)
        else {
            diagnostics
                .warning(line, format!("`{token}` has a word that is not a one-letter option; remove it"));
            continue;
        };
        while let Some(letter) = letters.next() {
            let argument = match letters.as_str() {
                _ if !WITH_ARGUMENT.contains(letter) => String::new(),
                "" => words.next().unwrap_or_default(),
                _ => letters.by_ref().collect(),
            };
            let result = match letter {
                'c' => {
                    server.tls = Some(true);
                    Ok(())
                }
                'e' => values::required(&argument).map(|path| {
                    server.tls = Some(true);
                    server.client_cert = Some(path);
                }),
                'f' => values::required(&argument).map(|path| server.ca_file = Some(path)),
                'k' => values::required(&argument).map(|path| server.client_key = Some(path)),
                'x' => values::required(&argument).map(|password| server.password = Some(password)),
                'p' => values::port(&argument).map(|number| *port = number),
                't' => timeout(&argument).map(|timeout| server.timeout = timeout),
                _ => {
                    let option = letter.escape_default();
                    let message = format!(
                        "option -{option} in `{token}` is not supported and has no effect; use only -c, -e, -f, -k, \
                         -p, -t and -x"
                    );
                    diagnostics.warning(line, message);
                    Ok(())
                }
            };
            if let Err(reason) = result {
                diagnostics.error(line, format!("option -{letter} in `{token}` is ignored: {reason}"));
            }
        }
    }
}

/// Splits at whitespace, honoring quotes and backslashes. Returns `None` if one is unmatched. Without `has_escapes`,
/// a backslash is an ordinary character, as Windows paths require.
fn split_words(text: &str, has_escapes: bool) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, '\\') if has_escapes => word.get_or_insert_default().push(chars.next()?),
            (Some('"'), '\\') if has_escapes => {
                word.get_or_insert_default()
                    .push(chars.next_if(|next| "\"\\$`".contains(*next)).unwrap_or(c));
            }
            (None, _) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    #[test]
    fn windows_paths_keep_their_backslashes() {
        let words = super::split_words(r#"-f C:\ca.pem -e "\\files\my certs\a.pem""#, false).unwrap();
        assert_eq!(words, ["-f", r"C:\ca.pem", "-e", r"\\files\my certs\a.pem"]);
    }
}
