//! Decides whether a redirect is followed, and what the next request may contain. Performs no I/O.

use super::error::Error;
use super::head::Head;
use super::request::{Request, host_name, is_http, is_https};
use bytes::Bytes;
use elpis_monitor::check::http::Step;
use http::header::{self, HeaderValue};
use http::{Method, StatusCode};
use percent_encoding::{CONTROLS, percent_encode};
use url::Url;

const MAX_LOCATION_BYTES: usize = 16 * 1024;
/// The configured headers that follow a redirect to another origin.
const PUBLIC_HEADERS: [&str; 4] = ["accept", "accept-encoding", "accept-language", "user-agent"];

/// Returns whether a response is a redirect that must be followed. A step that expects the redirect itself stops
/// at it.
pub(super) fn is_followed(head: &Head, step: &Step, max_redirects: u32) -> bool {
    let status = head.status.as_u16();
    let is_expected = step.status.contains(status) && !step.status.contains(200);
    matches!(status, 301 | 302 | 303 | 307 | 308) && !is_expected && max_redirects > 0
}

/// Returns the request that follows a redirect. Authentication, custom headers and the body stay with their origin.
pub(super) fn follow(
    mut request: Request,
    status: StatusCode,
    location: &HeaderValue,
) -> Result<Request, Error> {
    let url = request.url.join(&percent_encode(location.as_bytes(), CONTROLS).to_string()).ok();
    let url = url
        .filter(|url| is_http(url) && url.as_str().len() <= MAX_LOCATION_BYTES)
        .ok_or_else(|| Error::target("redirect", "the location is not a valid HTTP or HTTPS URL"))?;
    if !matches!(status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) {
        if request.method != Method::HEAD {
            request.method = Method::GET;
        }
        request.body = Bytes::new();
        for name in [header::CONTENT_TYPE, header::CONTENT_ENCODING, header::CONTENT_LANGUAGE] {
            request.headers.remove(name);
        }
    }
    if !is_trusted(&request.url, &url) {
        if !request.body.is_empty() {
            let origin = url.origin().ascii_serialization();
            let reason =
                format!("the request body is not sent to another origin, {origin}; check that URL directly");
            return Err(Error::target("redirect", reason));
        }
        let public = request.headers.iter().filter(|(name, _)| PUBLIC_HEADERS.contains(&name.as_str()));
        request.headers = public.map(|(name, value)| (name.clone(), value.clone())).collect();
        request.login = None;
    }
    Ok(Request { url, ..request })
}

/// Returns whether `to` has the same origin as `from`, or only upgrades it to HTTPS on the default ports.
fn is_trusted(from: &Url, to: &Url) -> bool {
    let has_default_ports = from.port().is_none() && to.port().is_none();
    from.origin() == to.origin() || (is_https(to) && has_default_ports && host_name(from) == host_name(to))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("http://a.example/x", "http://A.example:80/y", true)]
    #[case("http://a.example/", "https://a.example/", true)]
    #[case("https://a.example/", "http://a.example/", false)]
    #[case("http://a.example/", "https://a.example:8443/", false)]
    #[case("http://a.example:8080/", "https://a.example/", false)]
    #[case("https://a.example/", "https://www.a.example/", false)]
    fn trusts_only_the_same_origin_and_its_upgrade(
        #[case] from: Url,
        #[case] to: Url,
        #[case] expected: bool,
    ) {
        assert_eq!(is_trusted(&from, &to), expected);
    }
}
