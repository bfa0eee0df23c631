//! Tests for clients that are slow, open many connections, or disconnect early.

use crate::sign_in::{PASSWORD, api, audit_log, signed_in, start};
use crate::support::console_process::wait_until;
use crate::support::node::World;
use crate::support::trust;
use crate::support::web::WebClient;
use rustls::pki_types::ServerName;
use serde_json::json;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::client::TlsStream;

/// Sends the headers of a form of `length` bytes.
async fn begin_form(world: &World, path: &str, length: usize) -> TlsStream<TcpStream> {
    let connector = trust::connector(&world.dir.path().join("console.crt"));
    let stream = TcpStream::connect(world.listen).await.unwrap();
    let mut stream = connector.connect(ServerName::try_from("localhost").unwrap(), stream).await.unwrap();
    let headers = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
         content-type: application/x-www-form-urlencoded\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(headers.as_bytes()).await.unwrap();
    stream
}

/// Returns what the console sends before it closes the connection.
async fn read_until_closed(mut stream: impl AsyncRead + Unpin, timeout_s: u64) -> String {
    let mut received = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(timeout_s), stream.read_to_end(&mut received));
    if let Err(error) = read.await.expect("the connection is still open") {
        use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
        assert!(matches!(error.kind(), ConnectionReset | UnexpectedEof), "{error}");
    }
    String::from_utf8_lossy(&received).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_body_is_disconnected_and_a_slow_one_is_not() {
    let world = start().await;
    let stalled = async |path: &str| {
        let mut stream = begin_form(&world, path, 100).await;
        stream.write_all(b"name=").await.unwrap();
        read_until_closed(stream, 60).await
    };
    // At 2 kB/s, this takes longer than a body without progress may.
    let slow = async {
        let form = format!("name=kim&password={PASSWORD}&padding={}", "x".repeat(48_000));
        let mut stream = begin_form(&world, "/sign-in", form.len()).await;
        let mut pace = tokio::time::interval(Duration::from_secs(1));
        for chunk in form.as_bytes().chunks(2000) {
            pace.tick().await;
            stream.write_all(chunk).await.unwrap();
        }
        read_until_closed(stream, 60).await
    };
    let (sign_in, theme, slow) = tokio::join!(stalled("/sign-in"), stalled("/theme"), slow);
    assert_eq!([sign_in, theme], ["", ""]);
    assert!(slow.starts_with("HTTP/1.1 303"), "{slow}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_address_gets_most_connections_but_not_all() {
    let world = start().await;
    let mut idle = Vec::new();
    for _ in 0..383 {
        idle.push(TcpStream::connect(world.listen).await.unwrap());
    }
    let _last_admitted = WebClient::open(&world).await;
    assert_eq!(read_until_closed(TcpStream::connect(world.listen).await.unwrap(), 5).await, "");
    assert_eq!(WebClient::open_from(&world, 2).await.get("/sign-in").await.status, 200);

    for stream in &mut idle {
        stream.shutdown().await.unwrap();
        read_until_closed(stream, 15).await;
    }
    signed_in(&world, "kim").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_is_completed_after_the_client_has_disconnected() {
    let world = start().await;
    // The attempt waits for this directory, which never answers.
    let directory = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let servers = format!("ldaps://{}", directory.local_addr().unwrap());
    let provider = json!({"name": "corp", "type": "ldap", "servers": servers, "base_dn": "dc=elpis,dc=test"});
    api(&world, "POST", "/identity-providers", provider).await;
    let form = "name=pat&password=wrong";
    let mut client = begin_form(&world, "/sign-in", form.len()).await;
    client.write_all(form.as_bytes()).await.unwrap();
    let waiting = tokio::time::timeout(Duration::from_secs(30), directory.accept()).await.unwrap().unwrap();
    client.shutdown().await.unwrap();
    assert_eq!(read_until_closed(client, 30).await, "");
    drop((waiting, directory));

    wait_until("the attempt is audited", async || audit_log(&world, "sign in").await.len() == 1).await;
    let counted = world.db.rows("SELECT source FROM tsign_in_failure WHERE failures>0").await.unwrap();
    assert_eq!(counted, [""; 0], "an unreachable directory is not the user's failure");
}
