//! Tests the choice between HTTP/2 and HTTP/1.1.

use super::servers::{Nginx, read_request, tls_listener};
use super::{OK, assert_starts, run};
use h2::Reason;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Starts a server that echoes the body of HTTP/2 requests, or resets them.
async fn start(protocols: &'static [&str], reset: Option<Reason>) -> String {
    let (listener, acceptor, url) = tls_listener(protocols).await;
    tokio::spawn(async move {
        loop {
            let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            if protocols.contains(&"http/1.1") && stream.get_ref().1.alpn_protocol() != Some(b"h2") {
                read_request(&mut stream).await.unwrap();
                stream.write_all(format!("{OK}one").as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
                continue;
            }
            let Ok(mut connection) = h2::server::handshake(stream).await else { continue };
            while let Some(Ok((mut request, mut respond))) = connection.accept().await {
                if let Some(reason) = reset {
                    respond.send_reset(reason);
                    continue;
                }
                tokio::spawn(async move {
                    let body = request.body_mut().data().await.map_or("two".into(), Result::unwrap);
                    respond
                        .send_response(http::Response::new(()), false)
                        .unwrap()
                        .send_data(body, true)
                        .unwrap();
                });
            }
        }
    });
    url
}

#[tokio::test]
async fn prefers_http2_unless_the_check_depends_on_http1() {
    let nginx = Nginx::start().await;
    for (definition, expected) in [
        ("http-text @/version", "HTTP/2.0 shop.test"),
        ("http-text @/version header 'Host: other.test' header 'TE: gzip'", "HTTP/2.0 other.test"),
        ("http-text @/version header 'Connection: close'", "HTTP/1.1 shop.test"),
        ("http-text @/version method POST body unread", "HTTP/2.0 shop.test"),
        ("http-status @/version", "HTTP/1.1 200 OK"),
        ("http @/version method HEAD", "1"),
        ("http @/large header 'Accept-Encoding: identity'", "1"),
        ("http-text @/moved user ada password hunter22", "members only"),
    ] {
        let definition = definition.replace('@', &nginx.https);
        assert_eq!(
            run(&definition, &[("target", "127.0.0.1"), ("ca", &nginx.ca)]).await,
            expected,
            "{definition}"
        );
    }
}

#[tokio::test]
async fn reaches_a_server_that_speaks_only_http2() {
    let url = start(&["h2"], None).await;
    assert_eq!(run(&format!("http-text {url}"), &[]).await, "two");
    assert_eq!(run(&format!("http-text {url} method POST body sent"), &[]).await, "sent");
    assert_eq!(run(&format!("http-text {url} header 'Connection: close'"), &[]).await, "two");
    assert_eq!(run(&format!("http-status {url}"), &[]).await, "HTTP/2 200 OK");
}

#[tokio::test]
async fn falls_back_to_http1_only_if_the_request_is_safe_to_repeat() {
    let declining = start(&["h2", "http/1.1"], Some(Reason::HTTP_1_1_REQUIRED)).await;
    assert_eq!(run(&format!("http-text {declining} method POST body sent"), &[]).await, "one");
    let failing = start(&["h2", "http/1.1"], Some(Reason::INTERNAL_ERROR)).await;
    assert_eq!(run(&format!("http-text {failing}"), &[]).await, "one");
    assert_starts(&run(&format!("http {failing} method POST"), &[]).await, "down: response: HTTP/2 failed: ");
    let broken = start(&["h2"], Some(Reason::INTERNAL_ERROR)).await;
    assert_starts(&run(&format!("http {broken}"), &[]).await, "down: response: HTTP/2 failed: ");
}

/// Starts a server that sends `first` after the first request's body "sent", and answers later requests in HTTP/1.1.
async fn start_failing_once(protocols: &[&str], first: &'static [u8]) -> String {
    let (listener, acceptor, url) = tls_listener(protocols).await;
    tokio::spawn(async move {
        let mut failing = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        let mut request: Vec<u8> = Vec::new();
        while !request.ends_with(b"sent") {
            request.push(failing.read_u8().await.unwrap());
        }
        failing.write_all(first).await.unwrap();
        failing.flush().await.unwrap();
        while let Ok(mut stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
            if read_request(&mut stream).await.is_some() {
                stream.write_all(OK.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
            }
        }
    });
    url
}

#[tokio::test]
async fn does_not_repeat_a_request_in_the_same_version() {
    let url = start_failing_once(&["http/1.1"], b"HTTP/1.1 505 No\r\n\r\n").await;
    assert_eq!(run(&format!("http-status {url} method POST body sent"), &[]).await, "HTTP/1.1 505 No");
}

#[tokio::test]
async fn does_not_repeat_a_post_whose_response_has_begun() {
    // SETTINGS, HEADERS with the status 200, and RST_STREAM with HTTP_1_1_REQUIRED.
    let frames = b"\0\0\0\x04\0\0\0\0\0\
        \0\0\x01\x01\x04\0\0\0\x01\x88\
        \0\0\x04\x03\0\0\0\0\x01\0\0\0\x0d";
    let url = start_failing_once(&["h2", "http/1.1"], frames).await;
    let result = run(&format!("http {url} method POST body sent"), &[]).await;
    assert_starts(&result, "down: response: HTTP/2 failed: ");
}
