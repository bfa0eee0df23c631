//! Compares checks with curl on irregular responses. They agree, or the manual describes the difference.

use super::servers::Server;
use super::{OK, curl, run};
use flate2::Compression;
use flate2::read::{GzEncoder, ZlibEncoder};
use futures_util::{StreamExt, stream};
use std::io::Read;

const WELCOME: Option<&str> = Some("Welcome");
const BROTLI: &[u8] = b"\x0b\x03\x80Welcome\x03";

fn status(line: &str) -> Vec<u8> {
    format!("{line}\r\n\r\nWelcome").into()
}

fn headers(lines: &str) -> Vec<u8> {
    status(&format!("HTTP/1.1 200 OK\r\n{lines}"))
}

fn chunked(body: &str) -> Vec<u8> {
    format!("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nTransfer-Encoding: Chunked\r\n\r\n{body}").into()
}

fn encoded(name: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 200 OK\r\nContent-Encoding: {name}\r\n\r\n").as_bytes(), body].concat()
}

fn read_all(mut reader: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).unwrap();
    bytes
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    read_all(GzEncoder::new(bytes, Compression::fast()))
}

/// Serves a response, and asserts the body that a check reads. Returns the URL.
async fn assert_check(response: &[u8], expected: Option<&str>) -> String {
    let served = response.to_vec();
    let url = Server::responding(move |_| served.clone()).await.url;
    let result = run(&format!("http-text {url}"), &[]).await;
    let is_down =
        ["response", "status", "redirect"].iter().any(|kind| result.starts_with(&format!("error: {kind}: ")));
    assert_eq!((!is_down).then_some(result.as_str()), expected, "{result} for {}", response.escape_ascii());
    url
}

#[tokio::test]
async fn reads_the_same_body_as_curl() {
    let (gz, zlib) =
        (gzip(b"Welcome"), read_all(ZlibEncoder::new(b"Welcome".as_slice(), Compression::fast())));
    let cases = [
        (status("HTTP/1.1 200"), WELCOME),
        (status("http/1.1 200 ok"), WELCOME),
        (status("HTTP/1.0 299 \x01Schön"), WELCOME),
        (
            status("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK"),
            WELCOME,
        ),
        (status("HTTP/1.1 204 No Content"), Some("")),
        (status("HTTP/1.1 304 Not Modified\r\nContent-Length: 99"), Some("")),
        (status("HTTP/1.1 403.14 Forbidden"), None),
        (status("HTTP/1.1 999 Denied"), None),
        (status("HTTP/1.1 OK"), None),
        (status("<html>"), None),
        (Vec::new(), None),
        ("HTTP/1.1 100 Continue\r\n\r\n".into(), None),
        ("HTTP/1.1 200 OK\nA: b\n\nWelcome".into(), WELCOME),
        ("HTTP/1.1 200 OK\r\r\nA: b\r\r\n\r\r\nWelcome".into(), WELCOME),
        ("HTTP/1.0 200 OK\r\nA: b\r\n".into(), Some("")),
        (headers("A: b\r\n\tc"), WELCOME),
        (headers("A b : c\r\nHTTP_X:"), WELCOME),
        (headers("Set-Cookie: a=\x01b"), WELCOME),
        (headers(&format!("A: {}", "b".repeat(70_000))), WELCOME),
        (headers(&["A: b"; 400].join("\r\n")), WELCOME),
        (headers(&format!("A: {}", "b".repeat(310_000))), None),
        (headers("content-length:007 "), WELCOME),
        (headers("Content-Length: 7, 7\r\nContent-Length: 7"), WELCOME),
        (headers("Content-Length: 3"), Some("Wel")),
        (headers("Content-Length: 8"), None),
        (headers("Content-Length: -1"), None),
        (headers("Transfer-Encoding: identity"), WELCOME),
        (chunked("3;a=b\r\nWel\r\n0004 \r\ncome\r\n0\r\nA: b\r\n\r\n"), WELCOME),
        (chunked("7\nWelcome\n0\n\n"), WELCOME),
        (chunked("7\r\nWelcome\r\n"), None),
        (chunked("3\r\nWelcome\r\n0\r\n\r\n"), None),
        (chunked("Welcome\r\n"), None),
        (chunked("fffffffffffffffff\r\nWelcome"), None),
        ("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n7\r\nWelcome\r\n0\r\n\r\n".into(), WELCOME),
        (encoded("none", b"Welcome"), WELCOME),
        (encoded("X-GZIP, identity", &gz), WELCOME),
        (encoded("gzip", &gz[..gz.len() - 8]), WELCOME),
        (encoded("gzip", &[&gz[..gz.len() - 8], &[0; 8]].concat()), None),
        (encoded("gzip", &zlib), WELCOME),
        (encoded("gzip", b"Welcome"), None),
        (encoded("gzip", b""), Some("")),
        (encoded("deflate", &zlib), WELCOME),
        (encoded("deflate", &zlib[..zlib.len() - 4]), WELCOME),
        (encoded("deflate", &zlib[2..zlib.len() - 4]), WELCOME),
        (encoded("br", BROTLI), WELCOME),
        (encoded("br", b"\x11\x1eWelcome"), None),
        (encoded("br\r\nContent-Encoding: gzip", &gzip(BROTLI)), WELCOME),
    ];
    let comparisons = stream::iter(cases).for_each_concurrent(4, |(response, expected)| async move {
        let url = assert_check(&response, expected).await;
        assert_eq!(curl(&url, &[]).await.as_deref(), expected, "curl for {}", response.escape_ascii());
    });
    comparisons.await;
}

/// For these responses, some or all versions of curl have another result.
#[tokio::test]
async fn the_manual_lists_the_differences_from_curl() {
    let manual = std::fs::read_to_string("../../../docs/reference/web-checks.md").unwrap();
    let gz = gzip(b"Welcome");
    for (response, expected, described) in [
        (status("HTTP/1.1  200  OK"), WELCOME, "irregular spacing"),
        (status("\r\nHTTP/1.1\t200OK"), WELCOME, "irregular spacing"),
        (status("HTTP/2.0 200 OK"), WELCOME, "any version"),
        (status("ICY 200 OK"), WELCOME, "`ICY`"),
        (headers(" A: b\r\nno colon\r\nB: \0\r\nC: a\rb"), WELCOME, "malformed header"),
        (headers("Content-Length: 3\r\nContent-Length: 7"), WELCOME, "Several lengths"),
        (headers(&["A: b"; 1001].join("\r\n")), None, "1,000 headers"),
        (chunked("7\r\nWelcome\r\n0\r\n"), WELCOME, "after the last chunk"),
        (encoded("UTF-8", b"Welcome"), WELCOME, "unknown encoding"),
        (headers("Transfer-Encoding: binary"), WELCOME, "unknown encoding"),
        (encoded("gzip", &[gz.as_slice(), b"\n"].concat()), WELCOME, "after the compressed data"),
        (encoded("br", &[BROTLI, b"\n"].concat()), WELCOME, "after the compressed data"),
        (encoded("gzip", &[gzip(b"Wel"), gzip(b"come")].concat()), WELCOME, "several gzip members"),
        (encoded("gzip", &gz[..gz.len() - 12]), None, "Compressed data that is incomplete"),
        (encoded("zstd", b"\x28\xb5\x2f\xfd\x20\x07\x39\0\0Welcome"), None, "Zstandard"),
        (status("HTTP/1.1 302 Found"), None, "without a `Location`"),
        (status("HTTP/1.1 300 Choices\r\nLocation: /"), WELCOME, "Status 300"),
    ] {
        assert_check(&response, expected).await;
        assert!(manual.contains(described), "{described}");
    }
}

#[tokio::test]
async fn follows_redirects_with_the_same_path_and_cookies_as_curl() {
    let cases: &[(&[u8], &str)] = &[
        (b"Location: /m\xfcde", "/m%fcde"),
        (b"location:/m\xc3\xbcde", "/m%c3%bcde"),
        (b"Location: ../a b/%2f?c=`|#d", "/a%20b/%2f?c=`|"),
        (b"Location: ?a=1\r\nLocation: ?a=1", "/start/here?a=1"),
        (b"Location: b\r\nSet-Cookie: a=\xfc\xa0", "/start/b a=ü\u{a0}"),
        (b"Location: b\r\nSet-Cookie: a=\"b c,%20=\"; Expires=never", "/start/b a=\"b c,%20=\""),
        (b"Location: b\r\nSet-Cookie: a=1; Domain=.shop.test", "/start/b a=1"),
        (b"Location: b\r\nSet-Cookie: a=1; Domain=other.test", "/start/b"),
        (b"Location: /b\r\nSet-Cookie: a=1", "/b"),
        (
            b"Location: b\r\nSet-Cookie: a=1\r\nSet-Cookie: a=; expires=Thu, 01-Jan-1970 00:00:01 GMT",
            "/start/b",
        ),
    ];
    for &(lines, expected) in cases {
        let server = Server::responding(move |request| match request.split(' ').nth(1).unwrap() {
            "/start/here" => [b"HTTP/1.1 302 Found\r\n", lines, b"\r\n\r\n"].concat(),
            path => {
                let cookie =
                    request.lines().find_map(|line| line.strip_prefix("Cookie:")).unwrap_or_default();
                format!("{OK}[{}{cookie}]", path.to_lowercase()).into_bytes()
            }
        })
        .await;
        let (url, expected) = (format!("{}/start/here", server.url), format!("[{expected}]"));
        assert_eq!(run(&format!("http-text {url} header 'Host: www.shop.test'"), &[]).await, expected);
        assert_eq!(curl(&url, &["--header", "Host: www.shop.test"]).await, Some(expected));
    }
}
