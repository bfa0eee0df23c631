//! Replacing the certificate of a TLS port while the port is open.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a panic fails the test

use elpis_tls::{CertResolver, Verifier, client, custom_cert, fingerprint, read_cert_info};
use rustls::ClientConfig;
use std::path::Path;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

/// Connects with `config` and returns the fingerprint of the certificate that the server presents.
async fn presented_fingerprint(port: u16, config: Arc<ClientConfig>) -> std::io::Result<String> {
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

fn generate_cert(name: &str) -> (String, String) {
    let generated = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let pem = format!("{}{}", generated.signing_key.serialize_pem(), generated.cert.pem());
    (pem, fingerprint(generated.cert.der()))
}

#[tokio::test]
async fn presents_custom_certificate_until_removed_and_ignores_invalid_one() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let (certificate, key, file) = (path("own.crt"), path("own.key"), path(custom_cert::FILE_NAME));
    elpis_tls::ensure_self_signed(&certificate, &key, "north", [10, 0, 0, 1].into()).unwrap();
    let port = CertResolver::open(&certificate, &key, Some(file.clone())).unwrap();
    let default_cert = port.info().0;
    assert_eq!(default_cert.names, ["localhost", "127.0.0.1", "::1", "north", "10.0.0.1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let number = listener.local_addr().unwrap().port();
    tokio::spawn(serve(listener, Arc::new(port.server_config(None, &[]).unwrap()).into()));
    let any = client::with_verifier(Verifier::accept_any()).unwrap();
    assert_eq!(presented_fingerprint(number, any.clone()).await.unwrap(), default_cert.sha256);

    let stop = CancellationToken::new();
    let watcher = tokio::spawn(port.clone().watch(stop.clone()));
    let wait_for_fingerprint = async |expected: &str| {
        let begin = std::time::Instant::now();
        while presented_fingerprint(number, any.clone()).await.unwrap() != expected {
            assert!(begin.elapsed().as_secs() < 20, "the port does not present {expected}: {port:?}");
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    let (first, sha256) = generate_cert("localhost");
    write(&file, first.as_bytes());
    wait_for_fingerprint(&sha256).await;
    assert_eq!(read_cert_info(&certificate, &file).unwrap().sha256, sha256);
    assert!(port.info().1 && port.pem().starts_with("-----BEGIN CERTIFICATE") && !port.pem().contains("KEY"));
    // A client that trusts the certificate connects. Any other gets an error.
    let trusted = path("trusted.pem");
    std::fs::write(&trusted, port.pem()).unwrap();
    assert_eq!(presented_fingerprint(number, client::with_ca_file(&trusted).unwrap()).await.unwrap(), sha256);
    assert!(presented_fingerprint(number, client::with_ca_file(&certificate).unwrap()).await.is_err());
    assert!(client::with_ca_file(&key).unwrap_err().to_string().contains("no usable certificate"));

    let (second, sha256) = generate_cert("localhost");
    write(&file, second.as_bytes());
    wait_for_fingerprint(&sha256).await;
    write(&file, &second.as_bytes()[..second.len() / 2]);
    let begin = std::time::Instant::now();
    while port.last_error().is_none() {
        assert!(begin.elapsed().as_secs() < 20, "the truncated file was not detected");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    // The running port keeps the previous certificate, but a process that starts now falls back to the
    // default one.
    assert_eq!(presented_fingerprint(number, any.clone()).await.unwrap(), sha256);
    assert_eq!(read_cert_info(&certificate, &file).unwrap().sha256, default_cert.sha256);
    assert!(!CertResolver::open(&certificate, &key, Some(file.clone())).unwrap().info().1);
    write(&file, first.as_bytes());
    std::fs::remove_file(&file).unwrap();
    port.reload();
    assert_eq!(port.last_error(), None);
    assert_eq!(presented_fingerprint(number, any.clone()).await.unwrap(), default_cert.sha256);
    stop.cancel();
    watcher.await.unwrap();
}

/// Writes the file atomically, as the console does.
fn write(path: &Path, body: &[u8]) {
    elpis_node_api::atomic_file::write_atomic(path, body, 0o640).unwrap();
}
