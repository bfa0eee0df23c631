//! HTTP requests to a provider, with a timeout and a size limit. Redirects are not followed.

use super::quote;
use elpis_tls::outbound::Outbound;
use reqwest::header::LOCATION;
use reqwest::{RequestBuilder, StatusCode};
use std::time::Duration;
use url::Url;

/// Timeout for a whole request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Sends a request, and returns the status and body of the response.
pub(crate) async fn send(
    outbound: &Outbound,
    request: RequestBuilder,
) -> Result<(StatusCode, String), String> {
    let describe = |error: reqwest::Error| match error.is_timeout() && !error.is_connect() {
        true => format!("no response within {} s", TIMEOUT.as_secs()),
        false => outbound.describe_error(&error),
    };
    let mut response = request.timeout(TIMEOUT).send().await.map_err(describe)?;
    if response.status().is_redirection() {
        let target = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
        return Err(format!("it redirects to {}; use the final URL", quote(target.unwrap_or_default())));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(describe)? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(format!("the response is larger than {} KiB", MAX_RESPONSE_BYTES >> 10));
        }
        body.extend_from_slice(&chunk);
    }
    Ok((response.status(), String::from_utf8_lossy(&body).trim_start_matches('\u{feff}').to_owned()))
}

/// Downloads a public document.
pub(crate) async fn download(outbound: &Outbound, url: &Url) -> Result<String, String> {
    match send(outbound, outbound.http().get(url.clone())).await {
        Ok((StatusCode::OK, body)) => Ok(body),
        Ok((status, _)) => Err(format!("cannot download {url}: HTTP status {status}; check the URL")),
        Err(why) => Err(format!("cannot download {url}: {why}")),
    }
}
