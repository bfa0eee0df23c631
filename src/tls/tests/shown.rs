//! Replacing the certificate of a TLS port while the port is open.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a panic fails the test

use elpis_tls::{Shown, Verifier, client, custom_cert, fingerprint, seen};
use rustls::ClientConfig;
use std::path::Path;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

/// Connects with `config` and returns the fingerprint of the certificate that the server presents.
async fn shown(port: u16, config: Arc<ClientConfig>) -> std::io::Result<String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let stream = TlsConnector::from(config).connect("localhost".try_into().unwrap(), stream).await?;
    Ok(fingerprint(&stream.get_ref().1.peer_certificates().unwrap()[0]))
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor) {
    while let Ok((stream, _)) = listener.accept().await {
        let acceptor = acceptor.clone();
        tokio::spawn(async move {
            // The handshake fails if the client rejects the certificate.
            if let Ok(mut stream) = acceptor.accept(stream).await {
                tokio::io::AsyncWriteExt::shutdown(&mut stream).await.ok();
            }
        });
    }
}

fn pair(name: &str) -> (String, String) {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let pem = format!("{}{}", made.signing_key.serialize_pem(), made.cert.pem());
    (pem, fingerprint(made.cert.der()))
}

#[tokio::test]
async fn what_is_given_is_shown_until_it_is_gone_and_nothing_broken_ever_is() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let (certificate, key, file) = (path("own.crt"), path("own.key"), path(custom_cert::FILE));
    elpis_tls::make(&certificate, &key, "north", [10, 0, 0, 1].into()).unwrap();
    let port = Shown::open(&certificate, &key, Some(file.clone())).unwrap();
    let own = port.facts().0;
    assert_eq!(own.names, ["localhost", "127.0.0.1", "::1", "north", "10.0.0.1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let number = listener.local_addr().unwrap().port();
    tokio::spawn(serve(listener, Arc::new(port.server(None, &[]).unwrap()).into()));
    let any = client::that(Verifier::any()).unwrap();
    assert_eq!(shown(number, any.clone()).await.unwrap(), own.sha256);

    let stop = CancellationToken::new();
    let follows = tokio::spawn(port.clone().follow(stop.clone()));
    let becomes = async |wanted: &str| {
        let begin = std::time::Instant::now();
        while shown(number, any.clone()).await.unwrap() != wanted {
            assert!(begin.elapsed().as_secs() < 20, "the port does not present {wanted}: {port:?}");
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    let (first, print) = pair("localhost");
    write(&file, first.as_bytes());
    becomes(&print).await;
    assert_eq!(seen(&certificate, &file).unwrap().sha256, print);
    assert!(
        port.facts().1 && port.pem().starts_with("-----BEGIN CERTIFICATE") && !port.pem().contains("KEY")
    );
    // A client that trusts the certificate connects. Any other gets an error.
    let trusted = path("trusted.pem");
    std::fs::write(&trusted, port.pem()).unwrap();
    assert_eq!(shown(number, client::known_by(&trusted).unwrap()).await.unwrap(), print);
    assert!(shown(number, client::known_by(&certificate).unwrap()).await.is_err());
    assert!(client::known_by(&key).unwrap_err().to_string().contains("no usable certificate"));

    let (second, print) = pair("localhost");
    write(&file, second.as_bytes());
    becomes(&print).await;
    write(&file, &second.as_bytes()[..second.len() / 2]);
    let begin = std::time::Instant::now();
    while port.trouble().is_none() {
        assert!(begin.elapsed().as_secs() < 20, "the truncated file was not detected");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    // The running port keeps the previous certificate, but a process that starts now falls back to the
    // default one.
    assert_eq!(shown(number, any.clone()).await.unwrap(), print);
    assert_eq!(seen(&certificate, &file).unwrap().sha256, own.sha256);
    assert!(!Shown::open(&certificate, &key, Some(file.clone())).unwrap().facts().1);
    write(&file, first.as_bytes());
    std::fs::remove_file(&file).unwrap();
    port.look();
    assert_eq!(port.trouble(), None);
    assert_eq!(shown(number, any.clone()).await.unwrap(), own.sha256);
    stop.cancel();
    follows.await.unwrap();
}

/// Writes the file atomically, as the console does.
fn write(path: &Path, body: &[u8]) {
    elpis_node_api::atomic_file::write_whole(path, body, 0o640).unwrap();
}
