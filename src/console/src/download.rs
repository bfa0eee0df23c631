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
const ANSWER: Duration = Duration::from_secs(30);
/// Maximum number of redirects.
const MOVES: usize = 5;

/// Starts downloading an `http://` or `https://` URL. Follows redirects, except from HTTPS to HTTP.
///
/// # Errors
/// If the URL is invalid, the request fails or times out, or the server responds with an error status.
pub async fn fetch(address: &str, settings: &OutboundSettings) -> Result<Fetched, String> {
    let body = request(address, settings).await?;
    let broke = Arc::new(OnceLock::new());
    let noted = broke.clone();
    let body = body.map_err(move |error| {
        let error = error.without_url();
        let _ = noted.set(describe(&error));
        error
    });
    Ok(Fetched { body: body.boxed_unsync(), broke })
}

/// A download in progress.
#[derive(Debug)]
pub struct Fetched {
    /// The response body.
    pub body: UnsyncBoxBody<Bytes, reqwest::Error>,
    broke: Arc<OnceLock<String>>,
}

/// The outcome of a download, for callers whose consumer of the body sees only that the stream ended.
#[derive(Clone, Debug)]
pub struct Ending(Arc<OnceLock<String>>);

impl Fetched {
    /// Returns a handle with which to check the outcome after the body has been read.
    #[must_use]
    pub fn ending(&self) -> Ending {
        Ending(self.broke.clone())
    }
}

impl Ending {
    /// Returns an error message if the download was interrupted.
    #[must_use]
    pub fn broke(&self) -> Option<String> {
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
    let response = timeout(ANSWER, outbound.http_with_redirects(redirects)?.get(url).send()).await;
    let response = response.map_err(|_| format!("{host} did not respond within {} s", ANSWER.as_secs()))?;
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
    if previous.len() > MOVES {
        return Err(format!("the server redirected more than {MOVES} times"));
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
    fn nothing_leads_out_of_tls() {
        let url = |text: &str| Url::parse(text).unwrap();
        let start = [url("https://dl.example.org/a")];
        assert_eq!(check_redirect(&start, &url("https://other.example.org:444/c")), Ok(()));
        assert!(check_redirect(&start, &url("http://dl.example.org/b")).unwrap_err().contains("unencrypted"));
    }

    fn files() -> Router {
        Router::new()
            .route("/image", get(|| async { "I".repeat(3 << 20) }))
            .route("/moved", get(|| async { Redirect::temporary("/image") }))
            .route("/round", get(|| async { Redirect::temporary("/round") }))
            .route("/gone", get(|| async { StatusCode::GONE }))
    }

    async fn length(address: &str, ca_certificates: &str) -> Result<usize, String> {
        let settings =
            OutboundSettings { ca_certificates: ca_certificates.to_owned(), ..OutboundSettings::default() };
        let body = request(address, &settings).await?;
        Ok(body.collect().await.map_err(|error| error.to_string())?.to_bytes().len())
    }

    #[tokio::test]
    async fn a_file_comes_from_where_it_has_moved_to() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, files()).await });
        let none = "";
        assert_eq!(length(&format!("{at}/moved"), none).await, Ok(3 << 20));
        for (path, says) in [("gone", "410 Gone"), ("none", "404 Not Found"), ("round", "more than 5 times")]
        {
            let error = length(&format!("{at}/{path}"), none).await.unwrap_err();
            assert!(error.contains(says), "{error}");
        }
        let error = length("http://127.0.0.1:1/x", none).await.unwrap_err();
        assert!(error.contains("refused"), "{error}");
    }

    #[tokio::test]
    async fn tls_is_spoken_with_who_is_vouched_for() {
        let folder = tempfile::tempdir().unwrap();
        let CertifiedKey { cert, signing_key } =
            rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (certificate, key) = (folder.path().join("crt"), folder.path().join("key"));
        std::fs::write(&certificate, cert.pem()).unwrap();
        std::fs::write(&key, signing_key.serialize_pem()).unwrap();
        let shown = elpis_tls::Shown::open(&certificate, &key, None).unwrap();
        let acceptor = std::sync::Arc::new(shown.server(None, &[]).unwrap()).into();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let stop = tokio_util::sync::CancellationToken::new();
        let _end = stop.clone().drop_guard();
        tokio::spawn(crate::serve::tls(listener, acceptor, files(), stop));
        assert_eq!(length(&format!("https://localhost:{port}/moved"), &cert.pem()).await, Ok(3 << 20));
        let error = length(&format!("https://127.0.0.1:{port}/image"), &cert.pem()).await.unwrap_err();
        assert!(error.contains("certificate"), "{error}");
        let error = length(&format!("https://localhost:{port}/image"), "").await.unwrap_err();
        assert!(error.contains("--ca-certificates-file"), "{error}");
    }
}
