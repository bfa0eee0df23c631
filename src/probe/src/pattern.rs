//! Parses a check's send and expect strings, and interprets responses. If several texts are sent, `|`
//! separates the exchanges. `^M` stands for CR LF.

use crate::Failure;
use elpis_monitor::{Check, Kind, Pattern};
use elpis_regex::Budget;
use std::borrow::Cow;
use tokio::sync::Semaphore;

/// Expensive searches run one at a time, so that they cannot occupy every core.
static EXPENSIVE_SEARCH: Semaphore = Semaphore::const_new(1);

/// One exchange: the bytes to send and the pattern that the response must match.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) send: Vec<u8>,
    pub(crate) expect: Option<Pattern>,
}

/// Parses the exchanges of a check. There is always at least one. With a single exchange, `|` in the expected
/// text means "or".
pub(crate) fn exchanges(check: &Check) -> Result<Vec<Exchange>, Failure> {
    let sends = apart(&check.send);
    let expects = if sends.len() > 1 { apart(&check.expect) } else { vec![check.expect.clone()] };
    let count = sends.len().max(expects.len());
    (0..count)
        .map(|i| {
            let send = sends.get(i).map(|s| s.replace("\\|", "|").replace("^M", "\r\n").into_bytes());
            let expect = expects.get(i).map(|e| e.replace("^M", "\r\n")).filter(|e| !e.is_empty());
            Ok(Exchange { send: send.unwrap_or_default(), expect: expect.map(compile).transpose()? })
        })
        .collect()
}

/// Splits `text` at each `|` that is not escaped as `\|`.
fn apart(text: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut escaped = false;
    for c in text.chars() {
        match parts.last_mut() {
            Some(part) if c != '|' || escaped => part.push(c),
            _ => parts.push(String::new()),
        }
        escaped = c == '\\' && !escaped;
    }
    parts
}

fn compile(text: String) -> Result<Pattern, Failure> {
    let pattern = Pattern::in_any_case(text);
    match pattern.problem() {
        Some(why) => Err(Failure::failed(format!("expected text: {why}; fix it in the module's settings"))),
        None => Ok(pattern),
    }
}

/// Searches a response for the expected pattern. An expensive search runs on a blocking thread, so that it
/// does not delay other checks.
///
/// # Errors
/// If the search exceeds its step limit. That says nothing about the target, so the check has no value.
pub(crate) async fn is_expected(
    expect: &Pattern,
    response: &[u8],
    budget: &mut Budget,
) -> Result<bool, Failure> {
    let (text, mut linear_only) = (text(response), Budget::EMPTY);
    if let Ok(found) = linear_only.run(|| expect.find(&text)) {
        return Ok(found == Some(true));
    }
    let permit = EXPENSIVE_SEARCH.acquire().await;
    let (expect, text, mut left) = (expect.clone(), text.into_owned(), *budget);
    let search = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        (left.run(|| expect.find(&text)), left)
    });
    let found;
    (found, *budget) = search.await.map_err(|error| Failure::failed(format!("expected text: {error}")))?;
    found.map(|found| found == Some(true)).map_err(|why| Failure::failed(format!("expected text: {why}")))
}

/// Decodes a response as UTF-8, falling back to Latin-1, in which every byte is a valid character.
pub(crate) fn text(answer: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(answer) {
        Ok(text) => text.into(),
        Err(_) => answer.iter().map(|byte| char::from(*byte)).collect::<String>().into(),
    }
}

/// Returns the start of a response, quoted for use in a message.
pub(crate) fn short(answer: &[u8]) -> String {
    format!("{:?}", text(answer).trim().chars().take(60).collect::<String>())
}

/// Parses the value of a numeric check. The whole response must be a decimal number. Otherwise its first
/// integer is used, provided that the response contains no letters and no punctuation that could change the
/// number's meaning.
pub(crate) fn number(answer: &[u8]) -> Result<String, Failure> {
    let text = text(answer);
    let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\0');
    if text.is_empty() {
        return Err(Failure::failed("expected a number, but the response is empty"));
    }
    let plain = text.replace(',', ".");
    let digits = plain.strip_prefix(['-', '+']).unwrap_or(&plain);
    let decimal = digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.ends_with(|c: char| c.is_ascii_digit())
        && digits.bytes().all(|b| b.is_ascii_digit() || b == b'.')
        && digits.bytes().filter(|b| *b == b'.').count() <= 1;
    if decimal {
        return Ok(plain.trim_start_matches('+').to_owned());
    }
    let unclear = text.chars().any(|c| c.is_alphabetic() || ".,-/\\()[]".contains(c));
    let first = text.split(|c: char| !c.is_ascii_digit()).find(|part| !part.is_empty());
    match first {
        Some(number) if !unclear => Ok(number.to_owned()),
        _ => Err(Failure::failed(format!("the response is not a number: {}", short(answer)))),
    }
}

/// Converts a response to the value of a text or numeric module.
pub(crate) fn value(answer: &[u8], kind: Kind) -> Result<String, Failure> {
    match kind {
        Kind::Text => Ok(text(answer).into_owned()),
        _ => number(answer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("42", Some("42"))]
    #[case(" 42\r\n", Some("42"))]
    #[case("-3.5\n", Some("-3.5"))]
    #[case("3,5", Some("3.5"))]
    #[case("* 17 *", Some("17"))]
    #[case("load 17", None)]
    #[case("1/2", None)]
    #[case("", None)]
    #[case("1.2.3", None)]
    fn a_number_is_taken_only_where_it_is_clear(#[case] answer: &str, #[case] wanted: Option<&str>) {
        assert_eq!(number(answer.as_bytes()).ok().as_deref(), wanted);
    }

    fn all(send: &str, expect: &str) -> Result<Vec<Exchange>, Failure> {
        exchanges(&Check { send: send.into(), expect: expect.into(), ..Check::default() })
    }

    #[test]
    fn several_texts_are_several_exchanges() {
        let all = all("HELO x^M|QUIT\\|now^M", "^250|^221").unwrap();
        assert_eq!(all.len(), 2);
        assert_eq!(
            (all[0].send.as_slice(), all[1].send.as_slice()),
            (&b"HELO x\r\n"[..], &b"QUIT|now\r\n"[..])
        );
        assert_eq!(all[0].expect.as_ref().unwrap().is_in("250 hello"), Some(true));
        assert_eq!(all[0].expect.as_ref().unwrap().is_in("221 bye"), Some(false));
    }

    #[test]
    fn one_or_the_other_is_expected_of_a_single_exchange() {
        let one = all("", "ready|busy").unwrap();
        let expect = one[0].expect.as_ref().unwrap();
        assert_eq!(
            (one.len(), expect.is_in("READY"), expect.is_in("busy"), expect.is_in("no")),
            (1, Some(true), Some(true), Some(false))
        );
        assert_eq!(all("", r"a\|b").unwrap()[0].expect.as_ref().unwrap().is_in("a|b"), Some(true));
        assert!(all("", "(").is_err());
    }

    #[test]
    fn bytes_that_are_no_utf_8_are_latin_1() {
        assert_eq!(text(b"K\xfcche"), "Küche");
    }
}
