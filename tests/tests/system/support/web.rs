//! Signs in over TLS like a browser, for tests that need a session but no browser.

use super::trust;
use rustls::pki_types::ServerName;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Signs in as `admin` and returns the value of the session cookie.
pub(crate) async fn sign_in(address: &str, certificate: &Path, password: &str) -> String {
    sign_in_as(address, certificate, "admin", password).await
}

/// Signs in as a user and returns the value of the session cookie.
pub(crate) async fn sign_in_as(address: &str, certificate: &Path, user: &str, password: &str) -> String {
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let mut stream = trust::connector(certificate).connect(name, stream).await.unwrap();
    let form = format!("name={user}&password={password}&next=%2F");
    let request = format!(
        "POST /sign-in HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {}\r\n\
         content-type: application/x-www-form-urlencoded\r\n\r\n{form}",
        form.len()
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    // The server may close the connection without a TLS close_notify.
    let _ = stream.read_to_end(&mut response).await;
    let response = String::from_utf8_lossy(&response).into_owned();
    let cookie = response.split("__Host-elpis=").nth(1).unwrap_or_else(|| panic!("no session in {response}"));
    cookie.split(';').next().unwrap().to_owned()
}
