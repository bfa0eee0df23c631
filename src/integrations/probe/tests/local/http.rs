//! Tests HTTP checks against nginx and scripted servers.

mod content;
mod digest;
mod irregular;
mod servers;
mod versions;

use elpis_monitor::Module;
use elpis_monitor::check::definition;
use elpis_monitor::setting::{apply_changes, module_settings};
use elpis_probe::{Limits, Outcome, ProbeResult, Prober};
use servers::{Nginx, Server};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

const OK: &str = "HTTP/1.1 200 OK\r\n\r\n";

fn module(definition: &str, settings: &[(&str, &str)]) -> Module {
    let mut module = definition::parse(definition, None, 0).unwrap();
    let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    apply_changes(module_settings(), &mut module, &settings).unwrap();
    module
}

async fn probe(prober: &Prober, module: &Module) -> ProbeResult {
    let check = module.check.as_ref().unwrap();
    prober.run(check, module.module_type, &check.target).await
}

/// Runs a check once. Returns its value, `down: REASON` or `error: REASON`.
async fn run(definition: &str, settings: &[(&str, &str)]) -> String {
    let prober = Prober::new(Limits { tcp_checks: 1, ..Limits::default() }, Arc::new(|| true));
    let result = probe(&prober, &module(definition, settings)).await;
    match result.outcome {
        Outcome::Data(value) if result.note.is_empty() => value,
        Outcome::Data(value) => {
            assert_eq!(value, "0");
            format!("down: {}", result.note)
        }
        Outcome::Error(reason) => format!("error: {reason}"),
        Outcome::Cancelled => panic!("the lease is valid"),
    }
}

/// Returns the body that curl prints with the options that equal a check's defaults, or `None` if it fails.
async fn curl(url: &str, options: &[&str]) -> Option<String> {
    let mut command = tokio::process::Command::new("curl");
    command.args([
        "-q",
        "--silent",
        "--fail",
        "--location",
        "--compressed",
        "--cookie",
        "",
        "--noproxy",
        "*",
    ]);
    let output = command.args(["--max-time", "20"]).args(options).arg(url).output().await.unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[track_caller]
fn assert_starts(actual: &str, expected: &str) {
    assert!(actual.starts_with(expected), "{actual:?} does not start with {expected:?}");
}

#[tokio::test]
async fn evaluates_status_and_content_from_nginx() {
    let nginx = Nginx::start().await;
    for (definition, expected) in [
        ("http @/ expect 'add TO cart' reject error regex '[0-9]+ ITEMS'", "1"),
        ("http @/ method HEAD", "1"),
        ("http @/ expect checkout", "down: content: the response does not contain the text \"checkout\""),
        ("http @/ reject CART", "down: content: the response contains the text \"CART\""),
        ("http @/none", "down: status: 404 Not Found, expected 200-399"),
        ("http @/none expect_status 404", "1"),
        ("http-time @/none", "error: status: 404 Not Found, expected 200-399"),
        ("http-status @/none expect anything", "HTTP/1.1 404 Not Found"),
        ("http-text @/", "Add to cart: 17 items (127.0.0.1//gzip)"),
        ("http-number @/ regex '([0-9]+) items'", "17"),
        ("http @/json json_path $.status expect up", "1"),
        (
            "http @/json json_path $.status expect down",
            "down: content: $.status is \"UP\", expected \"down\"",
        ),
        ("http @/json json_path $.x", "down: content: the response does not contain a value at $.x"),
        ("http @/ json_path $.x", "down: content: the response is not valid JSON"),
        ("http-number @/json json_path $.ready", "1"),
        ("http-number @/json json_path $.load", "0.0000001"),
        ("http-number @/json json_path $..queue[0]", "4"),
        ("http-number @/json json_path $.status", "error: content: the response is not a number: \"UP\""),
        ("http @/moved", "down: status: 401 Unauthorized, expected 200-399"),
        ("http-text @/moved user ada password hunter22", "members only"),
        ("http @/moved expect_status 301", "1"),
        ("http-status @/moved redirects 0", "HTTP/1.1 301 Moved Permanently"),
        ("http @/loop redirects 3", "down: redirect: more than 3 redirects"),
    ] {
        assert_eq!(run(&definition.replace('@', &nginx.http), &[]).await, expected, "{definition}");
    }
}

#[tokio::test]
async fn verifies_tls_against_a_private_authority() {
    let nginx = Nginx::start().await;
    let (url, ca) = (format!("{}/ target 127.0.0.1", nginx.https), [("ca", nginx.ca.as_str())]);
    assert_eq!(
        run(&format!("http-text {url}"), &ca).await,
        "Add to cart: 17 items (shop.test/shop.test/gzip)"
    );
    assert_starts(
        &run(&format!("http {url}"), &[]).await,
        "down: TLS: the certificate has an unknown issuer",
    );
    assert_eq!(run(&format!("http {url} verify_tls no"), &[]).await, "1");
    let other_name = format!("http {}", url.replace("shop.test", "other.test"));
    assert_starts(
        &run(&other_name, &ca).await,
        "down: TLS: the certificate is not valid for the name other.test",
    );
    assert_starts(&run(&format!("http {}", nginx.http.replace("http:", "https:")), &[]).await, "down: TLS: ");
    assert!(run(&format!("http-time {url} phase tls"), &ca).await.parse::<f64>().unwrap() > 0.0);
    assert_eq!(run(&format!("http-time {} phase tls", nginx.http), &[]).await, "0.000000");
}

#[tokio::test]
async fn presents_a_client_certificate_only_to_the_urls_host() {
    let nginx = Nginx::start().await;
    for (path, expected) in [("client", "SUCCESS"), ("elsewhere", "NONE")] {
        let mut module =
            module(&format!("http-text {}/{path} target 127.0.0.1 verify_tls no", nginx.https), &[]);
        let credential = format!("\0s{}\0", hex::encode(&nginx.identity));
        module.check.as_mut().unwrap().set_parameter("client_certificate", credential);
        assert_eq!(probe(&super::prober(), &module).await.outcome, Outcome::Data(expected.to_owned()));
    }
}

#[tokio::test]
async fn limits_compressed_and_endless_bodies() {
    let nginx = Nginx::start().await;
    let endless = Server::start(|_, mut stream| async move {
        let (mut data, filler) = (format!("{OK}start"), "é".repeat(10_000));
        while stream.write_all(data.as_bytes()).await.is_ok() {
            data.clone_from(&filler);
        }
    })
    .await;
    for url in [format!("{}/large", nginx.http), endless.url] {
        assert_eq!(run(&format!("http {url}"), &[]).await, "1");
        assert_eq!(run(&format!("http {url} expect starté"), &[]).await, "1");
        assert!(
            run(&format!("http {url} expect end"), &[]).await.ends_with("first 2 MiB; the rest is not read")
        );
        assert_starts(&run(&format!("http {url} reject end"), &[]).await, "down: content: cannot rule out");
        assert_eq!(run(&format!("http-text {url}"), &[]).await.len(), 64 * 1024 - 1);
    }
}

#[tokio::test]
async fn timeout_names_its_phase() {
    let server = Server::start(|request, mut stream| async move {
        if request.starts_with("GET /body") {
            stream.write_all(OK.as_bytes()).await.unwrap();
        }
        std::future::pending::<()>().await;
    })
    .await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let cases = [
        (server.url.clone(), "while waiting for the response"),
        (format!("{}/body", server.url), "during the transfer of the response"),
        (format!("https://{}", silent.local_addr().unwrap()), "during the TLS handshake"),
    ];
    futures_util::future::join_all(cases.iter().map(|(url, phase)| async move {
        let expected = format!("down: timeout: the limit of 2 s was reached {phase}");
        assert_eq!(run(&format!("http {url} timeout 2"), &[]).await, expected);
    }))
    .await;
}

#[tokio::test]
async fn classifies_broken_servers() {
    let closed = elpis_test_devices::free_address();
    assert_starts(&run(&format!("http http://{closed}/"), &[]).await, "down: connect: cannot connect to");
    assert_starts(&run(&format!("http http://shop.test/ proxy http://{closed}"), &[]).await, "down: proxy: ");
    // The resolver rejects an empty label without sending a query.
    let mut unresolvable = module("http http://shop.test/ tries 1", &[]);
    unresolvable.check.as_mut().unwrap().target = "a..invalid".to_owned();
    assert_starts(&probe(&super::prober(), &unresolvable).await.note, "DNS: cannot resolve a..invalid");
    for (response, expected) in [
        ("", "response: the server closed the connection without a response"),
        ("SSH-2.0-OpenSSH\r\n", "response: not valid HTTP"),
        (
            "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx",
            "response: the server closed the connection before",
        ),
        ("HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\nx", "response: cannot decompress the body"),
        ("HTTP/1.1 302 Found\r\nLocation: ftp://127.0.0.1/\r\n\r\n", "redirect: the location is not a valid"),
        ("HTTP/1.1 302 Found\r\n\r\n", "redirect: 302 Found without a Location header"),
    ] {
        let server = Server::responding(move |_| response).await;
        assert_starts(
            &run(&format!("http {} expect x", server.url), &[]).await,
            &format!("down: {expected}"),
        );
    }
}

#[tokio::test]
async fn expensive_pattern_is_evaluated_or_reported_as_an_error() {
    let server = Server::responding(|_| format!("{OK}{}", "x".repeat(40))).await;
    let result = run(&format!("http {}", server.url), &[("regex", r"(x+x+)+\1y")]).await;
    assert!(result.starts_with("error: ") && result.contains("too many steps for this text"), "{result}");
    assert_eq!(run(&format!("http {}", server.url), &[("regex", r"^(x+)(x+)\1\2y|x$")]).await, "1");
}

#[tokio::test]
async fn decodes_the_charset_and_keeps_the_servers_reason_phrase() {
    let response = b"HTTP/1.0 200 Fine\r\nContent-Type: text/plain; Charset=\"ISO-8859-15\"\r\n\r\n5 \xa4";
    let server = Server::responding(|_| *response).await;
    assert_eq!(run(&format!("http-text {}", server.url), &[]).await, "5 €");
    assert_eq!(run(&format!("http-status {}", server.url), &[]).await, "HTTP/1.0 200 Fine");
}

#[tokio::test]
async fn decodes_the_charset_that_the_document_declares() {
    for declaration in [
        "<html><META charset=windows-1251>",
        r#"<meta http-equiv="Content-Type" content="text/html; charset=windows-1251">"#,
        "<?xml version='1.0' encoding='windows-1251'?>",
    ] {
        let response = [OK.as_bytes(), declaration.as_bytes(), b"\xf1\xe1\xee\xe9"].concat();
        let server = Server::responding(move |_| response.clone()).await;
        assert_eq!(run(&format!("http {} expect сбой", server.url), &[]).await, "1", "{declaration}");
    }
}

#[tokio::test]
async fn tolerates_a_missing_close_notify() {
    let (listener, acceptor, url) = servers::tls_listener(&[]).await;
    tokio::spawn(async move {
        let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        servers::read_request(&mut stream).await.unwrap();
        stream.write_all(format!("{OK}complete").as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
    });
    assert_eq!(run(&format!("http-text {url}"), &[]).await, "complete");
}

#[tokio::test]
async fn redirects_do_not_take_credentials_to_another_origin() {
    let other = Server::responding(|_| OK).await;
    let other_url = other.url.clone();
    let server = Server::responding(move |request| {
        let redirect =
            |status, location: &str| format!("HTTP/1.1 {status} Moved\r\nLocation: {location}\r\n\r\n");
        match request.split(' ').nth(1).unwrap() {
            "/keep" => redirect(307, "/away"),
            "/away" => redirect(303, &other_url),
            _ => redirect(308, &other_url),
        }
    })
    .await;
    let headers = "X-Api-Key: key-1\nUser-Agent: custom";
    let settings =
        [("method", "POST"), ("body", "{\"a\":1}"), ("bearer_token", "token-1"), ("headers", headers)];
    assert_eq!(run(&format!("http {}/keep", server.url), &settings).await, "1");
    let requests = server.take_requests();
    assert_starts(&requests[1], "POST /away HTTP/1.1\r\nHost: ");
    for expected in
        ["Bearer token-1", "X-Api-Key: key-1", "Agent: custom", "application/json", "\r\n{\"a\":1}"]
    {
        assert!(requests[1].contains(expected), "{expected} is missing from {requests:?}");
    }
    let expected = format!(
        "GET / HTTP/1.1\r\nHost: {}\r\nUser-Agent: custom\r\nAccept: */*\r\nAccept-Encoding: gzip\r\n\
         Connection: close\r\n\r\n",
        other.url.trim_start_matches("http://")
    );
    assert_eq!(other.take_requests(), [expected]);
    let refused = run(&format!("http {}/body", server.url), &settings).await;
    assert_starts(&refused, "down: redirect: the request body is not sent to another origin");
    assert!(other.take_requests().is_empty());
}

#[tokio::test]
async fn script_carries_cookies_and_variables() {
    let server = Server::responding(|request| match request.split([' ', '?']).nth(1).unwrap() {
        "/form" => "HTTP/1.1 200 OK\r\nSet-Cookie: visit=1\r\n\r\n<input value=\"a b&c\">",
        "/login" => "HTTP/1.1 302 Found\r\nSet-Cookie: session=2\r\nLocation: /home\r\n\r\n",
        _ => "HTTP/1.1 200 OK\r\n\r\nWelcome, you have 12 orders",
    })
    .await;
    let script = "task_begin\nget @/form\ncookie 1\nextract csrf value=\"(.*?)\"\ntask_end\n\
        task_begin\npost @/login\nvariable_name csrf\nvariable_value ${csrf}\ncheck_string welcome\ntask_end\n\
        task_begin\nget @/orders?a=${csrf}\nheader X-Form ${csrf}\nvariable_name b\nvariable_value 1\n\
        get_content_advanced (\\d+) orders\ntask_end"
        .replace('@', &server.url);
    assert_eq!(run("http-number script", &[("script", &script)]).await, "12");
    let requests = server.take_requests();
    assert!(
        requests[1].contains("Cookie: visit=1\r\n") && requests[1].ends_with("\r\ncsrf=a+b%26c"),
        "{requests:?}"
    );
    assert!(requests[2].starts_with("GET /home") && requests[2].contains("Cookie: session=2; visit=1\r\n"));
    assert_starts(&requests[3], "GET /orders?a=a%20b%26c&b=1 ");
    assert!(requests[3].contains("X-Form: a b&c\r\n"));
    let failed = run("http script", &[("script", &script.replace("welcome", "goodbye"))]).await;
    assert_starts(&failed, "down: step 2 of 3: content: ");
    assert_eq!(server.take_requests().len(), 3);
}

#[tokio::test]
async fn bounds_the_cookie_jar() {
    let cookies =
        |first: usize| (first..first + 150).map(|n| format!("Set-Cookie: c{n}=1\r\n")).collect::<String>();
    let server = Server::responding(move |request| {
        format!("HTTP/1.1 302 Found\r\nLocation: /\r\n{}\r\n", cookies(request.len()))
    })
    .await;
    assert_eq!(
        run(&format!("http {}", server.url), &[]).await,
        "down: response: the server set more than 200 cookies"
    );
}

#[tokio::test]
async fn uses_a_proxy_for_http_and_https() {
    let nginx = Nginx::start().await;
    let port: u16 = nginx.https.rsplit(':').next().unwrap().parse().unwrap();
    let proxy = Server::start(move |request, mut stream| async move {
        if !request.contains("Proxy-Authorization: Basic YWRhOmh1bnRlcjIy\r\n") {
            stream.write_all(b"HTTP/1.1 407 No\r\n\r\n").await.unwrap();
            return;
        }
        stream.write_all(OK.as_bytes()).await.unwrap();
        if request.starts_with("CONNECT") {
            let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut stream, &mut server).await;
        }
    })
    .await;
    let settings =
        [("proxy", &*proxy.url), ("ca", &nginx.ca), ("proxy_user", "ada"), ("proxy_password", "hunter22")];
    for (definition, request) in [
        (
            "http http://shop.test/a?b=1".to_owned(),
            "GET http://shop.test/a?b=1 HTTP/1.1\r\nHost: shop.test\r\n".to_owned(),
        ),
        (format!("http {}/ expect cart", nginx.https), format!("CONNECT shop.test:{port} HTTP/1.1\r\n")),
    ] {
        assert_starts(&run(&definition, &settings[..2]).await, "down: proxy: ");
        assert_eq!(run(&definition, &settings).await, "1");
        assert_starts(&proxy.take_requests()[1], &request);
    }
}

#[tokio::test]
async fn retries_only_failed_idempotent_requests() {
    let server = Server::responding(|_| "HTTP/1.1 503 Busy\r\n\r\n").await;
    for (arguments, requests) in [("", 2), ("method POST", 1), ("expect_status 503", 1)] {
        run(&format!("http {} tries 2 {arguments}", server.url), &[]).await;
        assert_eq!(server.take_requests().len(), requests, "{arguments}");
    }
}

#[tokio::test]
async fn removes_secrets_that_the_server_repeats() {
    let server = Server::responding(|request| format!("{OK}{request} hunter22")).await;
    let script = format!(
        "task_begin\nget {}/?q=private\nhttp_auth_user ada\nhttp_auth_pass hunter22\ntask_end",
        server.url
    );
    let text = run("http-text script", &[("script", &script)]).await;
    assert!(text.contains("Basic [redacted]\r\n") && text.ends_with(" [redacted]"), "{text}");
    assert_starts(
        &run("http-number script", &[("script", &script)]).await,
        "error: content: the response is not a number: \"GET /?q=… ",
    );
}

#[tokio::test]
async fn stops_when_the_lease_expires() {
    let is_valid = Arc::new(AtomicBool::new(true));
    let lease = Arc::clone(&is_valid);
    let server = Server::responding(move |_| {
        is_valid.store(false, Ordering::SeqCst);
        "HTTP/1.1 302 Found\r\nLocation: /next\r\n\r\n"
    })
    .await;
    let prober = Prober::new(Limits::default(), Arc::new(move || lease.load(Ordering::SeqCst)));
    assert_eq!(
        probe(&prober, &module(&format!("http {}", server.url), &[])).await.outcome,
        Outcome::Cancelled
    );
    assert_eq!(server.take_requests().len(), 1);
}

#[tokio::test]
async fn waiting_for_the_target_limit_does_not_count_towards_the_timeout() {
    let server = Server::start(|_, mut stream| async move {
        tokio::time::sleep(Duration::from_millis(500)).await;
        stream.write_all(OK.as_bytes()).await.unwrap();
    })
    .await;
    let prober = Prober::new(Limits { per_target: 1, ..Limits::default() }, Arc::new(|| true));
    let module = module(&format!("http-time {} timeout 2 tries 1", server.url), &[]);
    let start = std::time::Instant::now();
    for result in futures_util::future::join_all((0..6).map(|_| probe(&prober, &module))).await {
        let Outcome::Data(seconds) = result.outcome else { panic!("{result:?}") };
        assert!((0.5..2.0).contains(&seconds.parse::<f64>().unwrap()), "{seconds}");
    }
    assert!(start.elapsed() >= Duration::from_secs(3));
}
