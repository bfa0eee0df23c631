//! Downloads an update image as a streaming body. The image's signature proves its authenticity; TLS only
//! adds confidentiality.

use bytes::Bytes;
use elpis_monitor::channel::parse_url;
use elpis_tls::outbound::{Outbound, OutboundSettings, describe};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use reqwest::redirect::Policy;
use reqwest::{Body, Url};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for the response headers. The consumer of the body applies its own timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of redirects.
const MAX_REDIRECTS: usize = 5;

/// Starts downloading an `http://` or `https://` URL. Follows redirects, except from HTTPS to HTTP.
///
/// # Errors
/// If the URL is invalid, the request fails or times out, or the server responds with an error status.
pub async fn download(address: &str, settings: &OutboundSettings) -> Result<Download, String> {
    let body = request(address, settings).await?;
    let failure = Arc::new(OnceLock::new());
    let failure_slot = failure.clone();
    let body = body.map_err(move |error| {
        let error = error.without_url();
        let _ = failure_slot.set(describe(&error));
        error
    });
    Ok(Download { body: body.boxed_unsync(), failure })
}

/// A download in progress.
#[derive(Debug)]
pub struct Download {
    /// The response body.
    pub body: UnsyncBoxBody<Bytes, reqwest::Error>,
    failure: Arc<OnceLock<String>>,
}

/// The outcome of a download, for callers whose consumer of the body sees only that the stream ended.
#[derive(Clone, Debug)]
pub struct DownloadOutcome(Arc<OnceLock<String>>);

impl Download {
    /// Returns a handle with which to check the outcome after the body has been read.
    #[must_use]
    pub fn outcome(&self) -> DownloadOutcome {
        DownloadOutcome(self.failure.clone())
    }
}

impl DownloadOutcome {
    /// Returns an error message if the download was interrupted.
    #[must_use]
    pub fn interruption(&self) -> Option<String> {
        let why = self.0.get()?;
        Some(format!("cannot download the image: the transfer was interrupted ({why}); try again"))
    }
}

async fn request(address: &str, settings: &OutboundSettings) -> Result<Body, String> {
    let url = parse_url(address)
        .map_err(|why| format!("expected a URL such as https://HOST/elpis-VERSION.iso: {why}"))?;
    let host = url.host_str().unwrap_or_default().to_owned();
    let redirects = Policy::custom(|attempt| match check_redirect(attempt.previous(), attempt.url()) {
        Ok(()) => attempt.follow(),
        Err(why) => attempt.error(why),
    });
    let outbound = Outbound::new(settings)?;
    let response = timeout(RESPONSE_TIMEOUT, outbound.http_with_redirects(redirects)?.get(url).send()).await;
    let response =
        response.map_err(|_| format!("{host} did not respond within {} s", RESPONSE_TIMEOUT.as_secs()))?;
    let response = response.map_err(|error| format!("{host}: {}", outbound.describe_error(&error)))?;
    if !response.status().is_success() {
        return Err(format!(
            "{} responded with {}",
            response.url().host_str().unwrap_or(&host),
            response.status()
        ));
    }
    Ok(response.into())
}

fn check_redirect(previous: &[Url], next: &Url) -> Result<(), String> {
    if previous.len() > MAX_REDIRECTS {
        return Err(format!("the server redirected more than {MAX_REDIRECTS} times"));
    }
    if next.scheme() != "https" && previous.iter().any(|url| url.scheme() == "https") {
        return Err(format!(
            "the server redirected from HTTPS to unencrypted HTTP at {}",
            next.host_str().unwrap_or_default()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::http::StatusCode;
    use axum::response::Redirect;
    use axum::routing::get;
    use http_body_util::BodyExt;
    use rcgen::CertifiedKey;

    #[test]
    fn rejects_redirect_from_https_to_http() {
        let url = |text: &str| Url::parse(text).unwrap();
        let start = [url("https://dl.example.org/a")];
        assert_eq!(check_redirect(&start, &url("https://other.example.org:444/c")), Ok(()));
        assert!(check_redirect(&start, &url("http://dl.example.org/b")).unwrap_err().contains("unencrypted"));
    }

    fn test_routes() -> Router {
        Router::new()
            .route("/image", get(|| async { "I".repeat(3 << 20) }))
            .route("/moved", get(|| async { Redirect::temporary("/image") }))
            .route("/round", get(|| async { Redirect::temporary("/round") }))
            .route("/gone", get(|| async { StatusCode::GONE }))
    }

    async fn download_length(address: &str, ca_certificates: &str) -> Result<usize, String> {
        let settings =
            OutboundSettings { ca_certificates: ca_certificates.to_owned(), ..OutboundSettings::default() };
        let body = request(address, &settings).await?;
        Ok(body.collect().await.map_err(|error| error.to_string())?.to_bytes().len())
    }

    #[tokio::test]
    async fn follows_redirects_and_reports_errors() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base_url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, test_routes()).await });
        let no_ca = "";
        assert_eq!(download_length(&format!("{base_url}/moved"), no_ca).await, Ok(3 << 20));
        for (path, expected) in
            [("gone", "410 Gone"), ("none", "404 Not Found"), ("round", "more than 5 times")]
        {
            let error = download_length(&format!("{base_url}/{path}"), no_ca).await.unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let error = download_length("http://127.0.0.1:1/x", no_ca).await.unwrap_err();
        assert!(error.contains("refused"), "{error}");
    }

    #[tokio::test]
    async fn verifies_server_certificate() {
        let folder = tempfile::tempdir().unwrap();
        let CertifiedKey { cert, signing_key } =
            rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (certificate, key) = (folder.path().join("crt"), folder.path().join("key"));
        std::fs::write(&certificate, cert.pem()).unwrap();
        std::fs::write(&key, signing_key.serialize_pem()).unwrap();
        let resolver = elpis_tls::CertResolver::open(&certificate, &key, None).unwrap();
        let config = std::sync::Arc::new(resolver.server_config(None, &[]).unwrap());
        let (_sender, config) = tokio::sync::watch::channel(config);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let stop = tokio_util::sync::CancellationToken::new();
        let _end = stop.clone().drop_guard();
        tokio::spawn(elpis_console_core::http::serve::tls(listener, config, test_routes(), stop));
        assert_eq!(
            download_length(&format!("https://localhost:{port}/moved"), &cert.pem()).await,
            Ok(3 << 20)
        );
        let error =
            download_length(&format!("https://127.0.0.1:{port}/image"), &cert.pem()).await.unwrap_err();
        assert!(error.contains("certificate"), "{error}");
        let error = download_length(&format!("https://localhost:{port}/image"), "").await.unwrap_err();
        assert!(error.contains("--ca-certificates-file"), "{error}");
    }
}
