//! Classifies the responses of HTTP targets. Performs no I/O.

use elpis_monitor::format::ellipsize;
use std::time::Duration;

const MAX_QUOTED_CHARS: usize = 200;
/// A target cannot postpone the next attempt for longer than this.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(600);
/// The errors with which Mimir discards single samples or series, and stores the rest of the request.
const MIMIR_PARTIAL_ERRORS: [&str; 5] = [
    "err-mimir-sample-timestamp-too-old",
    "err-mimir-sample-out-of-order",
    "err-mimir-sample-duplicate-timestamp",
    "err-mimir-max-series-per-user",
    "err-mimir-max-series-per-metric",
];

/// The parts of a response that matter.
#[derive(Debug, Default)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: String,
    pub(super) retry_after: String,
}

/// What a response means for the samples of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted,
    /// This many samples were refused, and the others were stored.
    Partial(u64),
    /// An unknown number of samples was refused, and the others were stored. Sending them again would gain nothing.
    PartialWithoutCount,
    /// At least one sample is unacceptable, or there are too many. The others may not have been stored.
    Refused(Refusal),
    /// The same request may succeed later, perhaps after an operator has fixed something.
    Temporary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// A sample's time is outside the range that the target stores, whatever its series.
    OutOfBounds,
    /// A sample is older than the newest one of its series.
    OutOfOrder,
    Other,
}

impl Response {
    pub(super) fn verdict(&self) -> Verdict {
        let mentions = |text: &str| self.body.contains(text);
        match self.status {
            200..=299 if self.is_web_page() => Verdict::Temporary,
            200..=299 => Verdict::Accepted,
            400 if MIMIR_PARTIAL_ERRORS.into_iter().any(mentions) => Verdict::PartialWithoutCount,
            // Mimir skips the whole series, including its valid samples.
            400 if mentions("err-mimir-too-far-in-") => Verdict::Refused(Refusal::OutOfBounds),
            // Older versions of Prometheus use 500 for a sample that precedes their out-of-order window.
            400 | 500 if mentions("too old sample") => Verdict::Refused(Refusal::OutOfBounds),
            400 | 409 | 413 | 422 => match self.dropped_points() {
                // Lines that cannot be parsed are not included in the count.
                Some(count) if count > 0 && !mentions("unable to parse") => Verdict::Partial(count),
                _ if mentions("out of bounds") => Verdict::Refused(Refusal::OutOfBounds),
                _ if mentions("out of order") => Verdict::Refused(Refusal::OutOfOrder),
                _ => Verdict::Refused(Refusal::Other),
            },
            _ => Verdict::Temporary,
        }
    }

    /// Returns whether the body is HTML. Web interfaces and sign-in proxies answer any path with 200, and store nothing.
    fn is_web_page(&self) -> bool {
        let body = self.body.to_ascii_lowercase();
        body.contains("<!doctype html") || body.contains("<html")
    }

    /// Returns the count in InfluxDB's message `partial write: … dropped=N`.
    fn dropped_points(&self) -> Option<u64> {
        let (_, count) = self.body.split_once("partial write")?.1.rsplit_once("dropped=")?;
        count.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    }

    /// Returns whether a request without samples got past the checks of its URL, headers and credentials. Some
    /// versions of InfluxDB then complain that it has no points.
    pub(super) fn accepts_empty_request(&self) -> bool {
        let is_about_content =
            ["requires points", "write was empty"].iter().any(|text| self.body.contains(text));
        self.verdict() == Verdict::Accepted || (self.status == 400 && is_about_content)
    }

    /// Returns the delay that `Retry-After` requests, as seconds or as a date.
    pub(super) fn retry_after(&self, now: jiff::Timestamp) -> Option<Duration> {
        let text = self.retry_after.trim();
        let until_date = || {
            let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
            u64::try_from(date.as_second() - now.as_second()).ok()
        };
        text.parse().ok().or_else(until_date).map(|seconds| Duration::from_secs(seconds).min(MAX_RETRY_AFTER))
    }

    /// Describes an unsuccessful response, with the remedy. A `secret` that the target repeats is removed.
    pub(super) fn describe(&self, secret: &str) -> String {
        let body = if secret.is_empty() { self.body.clone() } else { self.body.replace(secret, "(secret)") };
        let words: Vec<&str> = body
            .split(|c: char| c.is_whitespace() || c.is_control())
            .filter(|word| !word.is_empty())
            .collect();
        let quote = ellipsize(&words.join(" "), MAX_QUOTED_CHARS);
        let remedy = match self.status {
            200..=299 => "; this is a web page, so check that the URL is that of the write API",
            300..=399 => "; redirects are not followed, so enter the final URL",
            400 if self.verdict() == Verdict::PartialWithoutCount => {
                "; the whole request counts as refused, although the target stored its valid samples"
            }
            401 | 403 => "; check the user, the password or token, and the header",
            404 | 405 => {
                "; check the URL, and that the database exists or the remote write receiver is enabled"
            }
            429 => "; the target limits the rate, so raise its limit or export fewer modules",
            _ => "",
        };
        match quote.is_empty() {
            true => format!("the target responded with HTTP {}{remedy}", self.status),
            false => format!("the target responded with HTTP {} ({quote}){remedy}", self.status),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(status: u16, body: &str) -> Response {
        Response { status, body: body.to_owned(), ..Response::default() }
    }

    #[test]
    fn only_complaints_about_samples_are_permanent() {
        for status in [301, 401, 403, 404, 405, 408, 415, 429, 500, 503] {
            assert_eq!(
                response(status, "partial write: dropped=1").verdict(),
                Verdict::Temporary,
                "{status}"
            );
        }
        for (status, body, expected) in [
            (204, "", Verdict::Accepted),
            (400, "out of bounds\n", Verdict::Refused(Refusal::OutOfBounds)),
            (400, "out of order sample", Verdict::Refused(Refusal::OutOfOrder)),
            (400, "too old sample\n", Verdict::Refused(Refusal::OutOfBounds)),
            (500, "too old sample\n", Verdict::Refused(Refusal::OutOfBounds)),
            (
                400,
                "too large (err-mimir-distributor-max-write-message-size)",
                Verdict::Refused(Refusal::Other),
            ),
            (400, "skipped (err-mimir-too-far-in-future)", Verdict::Refused(Refusal::OutOfBounds)),
            (200, "{}", Verdict::Accepted),
            (200, "\n<!DOCTYPE html><title>Sign in</title>", Verdict::Temporary),
            (413, "", Verdict::Refused(Refusal::Other)),
            (422, r#"{"message":"partial write: field type conflict dropped=12"}"#, Verdict::Partial(12)),
            (400, "partial write: unable to parse 'x' dropped=0", Verdict::Refused(Refusal::Other)),
        ] {
            assert_eq!(response(status, body).verdict(), expected, "{body}");
        }
        assert!(!response(200, "<html lang=en>").accepts_empty_request());
        assert!(response(400, "writing requires points").accepts_empty_request());
        assert!(!response(400, "Client sent an HTTP request to an HTTPS server").accepts_empty_request());
        assert!(response(401, "bad\ntoken hush").describe("hush").contains("(bad token (secret)); check"));
    }

    #[test]
    fn limits_the_requested_delay() {
        let now = "2026-01-01T00:00:00Z".parse().unwrap();
        let delay =
            |text: &str| Response { retry_after: text.into(), ..Response::default() }.retry_after(now);
        let delays = ["7", "Thu, 01 Jan 2026 00:00:30 GMT", "99999", "soon", ""]
            .map(|text| delay(text).map(|delay| delay.as_secs()));
        assert_eq!(delays, [Some(7), Some(30), Some(600), None, None]);
    }
}
