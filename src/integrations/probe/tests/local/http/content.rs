//! Tests how the text of a response is decoded and searched.

use super::servers::Server;
use super::{OK, assert_starts, run};
use tokio::io::AsyncWriteExt;

async fn serve(content_type: &str, body: &[u8]) -> String {
    let response =
        [format!("HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\n\r\n").as_bytes(), body].concat();
    Server::responding(move |_| response.clone()).await.url
}

#[tokio::test]
async fn finds_the_text_that_a_browser_shows() {
    let late = [b"<!--".as_slice(), &[b'x'; 2000], b"--><meta charset=cp1251>\xf1\xe1\xee\xe9"].concat();
    let pages: &[(&str, &[u8], &str)] = &[
        ("text/html", &late, "сбой"),
        ("text/html", b"<!-- <meta charset=koi8-r> --><meta\ncharset = 'cp1251'/>\xf1\xe1\xee\xe9", "сбой"),
        ("text/html", "<script>'<meta charset=koi8-r>'</script>сбой".as_bytes(), "сбой"),
        ("text/html", "<meta name=a content=\"charset=koi8-r\">сбой".as_bytes(), "сбой"),
        ("text/html", "<meta charset=utf-16>сбой".as_bytes(), "сбой"),
        ("application/json", "[\"<meta charset=koi8-r>сбой\"]".as_bytes(), "сбой"),
        ("text/html; charset='cp1251'", b"<meta charset=utf-8>\xf1\xe1\xee\xe9", "сбой"),
        ("text/html\r\nContent-Type: text/html;\r\n charset=cp1251", b"\xf1\xe1\xee\xe9", "сбой"),
        ("text/html; charset=latin1", "\u{feff}сбой".as_bytes(), "сбой"),
        ("text/plain; charset=gb2312", b"\xb4\xed\xce\xf3", "错误"),
        ("text/plain", b"\xff\xfeu\0p\0", "up"),
        ("text/html; charset=none", b"5 \x80", "5 €"),
        ("text/html", b"\xff St\xc3\xb6rung", "Störung"),
        ("text/html", b"St&ouml;&shy;r&#117;&#x6e;g", "Störung"),
        ("text/html", b"St&ouml;rung", "St&ouml;rung"),
        ("text/html", b"Out&nbsp;of\r\n   order", "out of order"),
        ("application/json", br#"{"a":"St\u00f6rung \/"}"#, "Störung /"),
    ];
    for (content_type, body, text) in pages {
        let definition = format!("http {}", serve(content_type, body).await);
        assert_eq!(run(&definition, &[("expect", text)]).await, "1", "{}", body.escape_ascii());
        assert_starts(&run(&definition, &[("reject", text)]).await, "down: content: the response contains");
    }
    let url = serve("text/html", b"K&uuml;che: 21,5&nbsp;&deg;C").await;
    assert_eq!(run(&format!("http-number {url}"), &[("regex", "Küche: (.*) °C")]).await, "21.5");
    let url = serve("text/plain", b"a&amp;b").await;
    assert_eq!(run(&format!("http {url} reject a&b"), &[]).await, "1");
}

#[tokio::test]
async fn tests_every_selected_json_node() {
    let json = br#"{"s":["up","down"],"a":1.10,"b":1.0,"c":"1.10","d":10,"id":9007199254740993}"#;
    let url = serve("application/json", json).await;
    for (test, expected) in [
        ("$.s[*] expect up", "down: content: $.s[*] is \"down\""),
        ("$.s[*] reject DOWN", "down: content: the response contains the text \"DOWN\" at $.s[*]"),
        ("$.s[0] reject down", "1"),
        ("$.none reject down", "down: content: the response does not contain a value"),
        ("$.a expect 1.10", "1"),
        ("$.b expect 1", "1"),
        ("$.c expect 1.1", "down"),
        ("$.d reject 0", "1"),
        ("$.d reject 10", "down"),
        ("$.id expect 9007199254740992", "down"),
    ] {
        let result = run(&format!("http {url} json_path {test}"), &[]).await;
        assert!(result.starts_with(expected), "{test}: {result}");
    }
}

#[tokio::test]
async fn a_stream_need_not_end() {
    let cases = [
        ("audio/mpeg\r\n\r\nsound", "", "1"),
        ("multipart/x-mixed-replace; boundary=a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n--a", "", "1"),
        ("text/event-stream\r\n\r\n", "", "1"),
        ("text/event-stream\r\n\r\ndata: up", "expect up", "1"),
        ("text/event-stream\r\n\r\ndata: up", "reject down", "down: content: cannot rule out"),
        ("audio/mpeg\r\n\r\n", "", "down: timeout"),
        ("audio/mpeg\r\nContent-Length: 9\r\n\r\nsound", "", "down: timeout"),
        ("text/html\r\n\r\n<html>", "", "down: timeout"),
    ];
    futures_util::future::join_all(cases.map(|(rest, test, expected)| async move {
        let server = Server::start(move |_, mut stream| async move {
            stream.write_all(format!("HTTP/1.1 200 OK\r\nContent-Type: {rest}").as_bytes()).await.unwrap();
            std::future::pending::<()>().await;
        })
        .await;
        let result = run(&format!("http {} timeout 2 {test}", server.url), &[]).await;
        assert!(result.starts_with(expected), "{rest}: {result}");
    }))
    .await;
}

#[tokio::test]
async fn reads_a_number_with_an_exponent() {
    let server = Server::responding(|_| format!("{OK}free_bytes 1.6777216e+09\n")).await;
    assert_eq!(run(&format!("http-number {}", server.url), &[("regex", r"bytes (\S+)")]).await, "1677721600");
}
