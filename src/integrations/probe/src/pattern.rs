//! Parses a check's send and expect strings, and interprets responses. If several texts are sent, `|`
//! separates the exchanges. `^M` stands for CR LF.

use crate::{Failure, credentials};
use elpis_monitor::{Check, Pattern, ValueKind};
use elpis_panics::inherit_blocking;
use elpis_regex::Budget;
use elpis_text::decode;
use std::borrow::Cow;
use tokio::sync::Semaphore;

const EXCERPT_CHARS: usize = 60;
/// Shorter words of a request, such as `USER` and `AUTH`, may appear in an excerpt.
const MIN_SECRET_BYTES: usize = 5;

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
pub(crate) fn parse_exchanges(check: &Check) -> Result<Vec<Exchange>, Failure> {
    let sends = split_unescaped(&check.send);
    let expects = if sends.len() > 1 { split_unescaped(&check.expect) } else { vec![check.expect.clone()] };
    let count = sends.len().max(expects.len());
    (0..count)
        .map(|i| {
            let send = sends.get(i).map(|s| s.replace("\\|", "|").replace("^M", "\r\n"));
            let send = send.map(|text| credentials::decode(&text).into_bytes());
            let expect = expects.get(i).map(|e| e.replace("^M", "\r\n")).filter(|e| !e.is_empty());
            Ok(Exchange { send: send.unwrap_or_default(), expect: expect.map(compile).transpose()? })
        })
        .collect()
}

/// Splits `text` at each `|` that is not escaped as `\|`.
fn split_unescaped(text: &str) -> Vec<String> {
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
    let pattern = Pattern::case_insensitive(text);
    match pattern.compile_error() {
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
    let (text, mut linear_only) = (decode(response), Budget::EMPTY);
    if let Ok(found) = linear_only.run(|| expect.find(&text)) {
        return Ok(found == Some(true));
    }
    let (expect, text, mut remaining) = (expect.clone(), text.into_owned(), *budget);
    let found;
    (found, *budget) = run_expensive(move || (remaining.run(|| expect.find(&text)), remaining)).await?;
    found.map(|found| found == Some(true)).map_err(|why| Failure::failed(format!("expected text: {why}")))
}

/// Runs an expensive search on a blocking thread, after those that are already waiting.
pub(crate) async fn run_expensive<T: Send + 'static>(
    search: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let permit = EXPENSIVE_SEARCH.acquire().await;
    let search = tokio::task::spawn_blocking(inherit_blocking(move || {
        let _permit = permit;
        search()
    }));
    search.await.map_err(|error| Failure::failed(format!("cannot search the response: {error}")))
}

/// Returns the start of a response, quoted for use in a message. A server may repeat a password in its response, so the
/// words of the `sent` exchanges are removed.
pub(crate) fn excerpt(response: &[u8], sent: &[Exchange]) -> String {
    let sent: Vec<Cow<'_, str>> = sent.iter().map(|exchange| decode(&exchange.send)).collect();
    let is_separator = |c: char| c.is_whitespace() || "=&?:,;\"'".contains(c);
    let mut words: Vec<&str> = sent.iter().flat_map(|request| request.split(is_separator)).collect();
    words.retain(|word| word.len() >= MIN_SECRET_BYTES && !word.starts_with("HTTP/"));
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    let response = decode(response);
    let (mut rest, mut start) = (response.trim(), String::new());
    for _ in 0..EXCERPT_CHARS {
        let Some(first) = rest.chars().next() else { break };
        let word = words.iter().find(|word| rest.starts_with(**word));
        start.push(if word.is_some() { '…' } else { first });
        rest = &rest[word.map_or(first.len_utf8(), |word| word.len())..];
    }
    format!("{start:?}")
}

/// Parses the value of a numeric check. The whole response must be a decimal number. Otherwise its first
/// integer is used, provided that the response contains no letters and no punctuation that could change the
/// number's meaning.
pub(crate) fn number(response: &[u8], sent: &[Exchange]) -> Result<String, Failure> {
    let text = decode(response);
    let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\0');
    if text.is_empty() {
        return Err(Failure::failed("expected a number, but the response is empty"));
    }
    // A 64-bit counter has more digits than a float.
    if let Ok(integer) = text.parse::<u64>() {
        return Ok(integer.to_string());
    }
    if let Some(number) = elpis_text::number::parse(text) {
        return Ok(number.to_string());
    }
    let is_ambiguous = text.chars().any(|c| c.is_alphabetic() || ".,-/\\()[]".contains(c));
    let first = text.split(|c: char| !c.is_ascii_digit()).find(|part| !part.is_empty());
    match first {
        Some(number) if !is_ambiguous => Ok(number.to_owned()),
        _ => Err(Failure::failed(format!("the response is not a number: {}", excerpt(response, sent)))),
    }
}

/// Converts a response to the value of a text or numeric module.
pub(crate) fn to_value(response: &[u8], kind: ValueKind, sent: &[Exchange]) -> Result<String, Failure> {
    match kind {
        ValueKind::Text => Ok(decode(response).into_owned()),
        _ => number(response, sent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpt_omits_words_that_were_sent() {
        let sent =
            [Exchange { send: b"GET /?key=hush-1 HTTP/1.0\r\nAUTH hunter2\r\n".to_vec(), expect: None }];
        assert_eq!(
            excerpt(b"HTTP/1.0 400 AUTH 'hunter2' key=hush-1\n", &sent),
            "\"HTTP/1.0 400 AUTH '…' key=…\""
        );
        let cut_in_password = format!("{}hunter2", "x".repeat(EXCERPT_CHARS - 4));
        assert!(excerpt(cut_in_password.as_bytes(), &sent).ends_with("x…\""));
    }

    #[rstest::rstest]
    #[case("42", Some("42"))]
    #[case(" 42\r\n", Some("42"))]
    #[case("-3.5\n", Some("-3.5"))]
    #[case("3,5", Some("3.5"))]
    #[case("1.6777216e+09", Some("1677721600"))]
    #[case(".5", Some("0.5"))]
    #[case("18446744073709551615", Some("18446744073709551615"))]
    #[case("NaN", None)]
    #[case("500 Server error", None)]
    #[case("* 17 *", Some("17"))]
    #[case("load 17", None)]
    #[case("1/2", None)]
    #[case("", None)]
    #[case("1.2.3", None)]
    fn parses_only_unambiguous_numbers(#[case] response: &str, #[case] expected: Option<&str>) {
        assert_eq!(number(response.as_bytes(), &[]).ok().as_deref(), expected);
    }

    fn parse(send: &str, expect: &str) -> Result<Vec<Exchange>, Failure> {
        parse_exchanges(&Check { send: send.into(), expect: expect.into(), ..Check::default() })
    }

    #[test]
    fn splits_multiple_exchanges() {
        let parsed = parse("HELO x^M|QUIT\\|now^M", "^250|^221").unwrap();
        assert_eq!(parsed.len(), 2);
        assert_eq!(
            (parsed[0].send.as_slice(), parsed[1].send.as_slice()),
            (&b"HELO x\r\n"[..], &b"QUIT|now\r\n"[..])
        );
        assert_eq!(parsed[0].expect.as_ref().unwrap().is_match("250 hello"), Some(true));
        assert_eq!(parsed[0].expect.as_ref().unwrap().is_match("221 bye"), Some(false));
    }

    #[test]
    fn pipe_means_alternation_in_single_exchange() {
        let single = parse("", "ready|busy").unwrap();
        let expect = single[0].expect.as_ref().unwrap();
        assert_eq!(
            (single.len(), expect.is_match("READY"), expect.is_match("busy"), expect.is_match("no")),
            (1, Some(true), Some(true), Some(false))
        );
        assert_eq!(parse("", r"a\|b").unwrap()[0].expect.as_ref().unwrap().is_match("a|b"), Some(true));
        assert!(parse("", "(").is_err());
    }
}
