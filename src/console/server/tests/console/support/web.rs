//! Minimal HTTPS client: one TLS connection that trusts the console's own certificate and stores the session
//! cookie.

use super::node::World;
use super::trust;
use axum::body::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::SendRequest;
use hyper::header::{HeaderMap, SET_COOKIE};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::time::{Duration, Instant};
use tokio_rustls::TlsConnector;

const POLL_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct WebClient {
    sender: SendRequest<Full<Bytes>>,
    connector: TlsConnector,
    address: std::net::SocketAddr,
    pub(crate) cookie: String,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) text: String,
    pub(crate) bytes: bytes::Bytes,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

async fn connect(connector: &TlsConnector, address: std::net::SocketAddr) -> SendRequest<Full<Bytes>> {
    handshake(connector, tokio::net::TcpStream::connect(address).await.unwrap()).await
}

async fn handshake(connector: &TlsConnector, stream: tokio::net::TcpStream) -> SendRequest<Full<Bytes>> {
    let stream = connector.connect(ServerName::try_from("localhost").unwrap(), stream).await.unwrap();
    let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

impl WebClient {
    pub(crate) async fn open(world: &World) -> WebClient {
        WebClient::open_at(world.listen, &world.dir.path().join("console.crt")).await
    }

    /// Connects to any console whose certificate is, or was issued by, `trusted`.
    pub(crate) async fn open_at(address: std::net::SocketAddr, trusted: &std::path::Path) -> WebClient {
        let connector = trust::connector(trusted);
        let sender = connect(&connector, address).await;
        WebClient { sender, connector, address, cookie: String::new() }
    }

    /// Opens a connection from the loopback address 127.0.0.`host`.
    pub(crate) async fn open_from(world: &World, host: u8) -> WebClient {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, host], 0).into()).unwrap();
        let connector = trust::connector(&world.dir.path().join("console.crt"));
        let sender = handshake(&connector, socket.connect(world.listen).await.unwrap()).await;
        WebClient { sender, connector, address: world.listen, cookie: String::new() }
    }

    pub(crate) async fn open_with(world: &World, connector: TlsConnector) -> WebClient {
        let sender = connect(&connector, world.listen).await;
        WebClient { sender, connector, address: world.listen, cookie: String::new() }
    }

    /// Opens a connection and signs in as the first user.
    pub(crate) async fn signed_in(world: &World) -> WebClient {
        let mut web = WebClient::open(world).await;
        let form = format!("name=admin&password={}&next=%2F", world.password().await);
        let response = web.post("/sign-in", &form).await;
        assert_eq!((response.status, response.header("location")), (303, "/"), "{}", response.text);
        web
    }

    pub(crate) async fn get(&mut self, path: &str) -> Response {
        self.send("GET", path, "", &[]).await
    }

    /// Polls `path` until the response contains `expected`. Polling is needed because the console refreshes
    /// the node daemon's status only periodically.
    pub(crate) async fn wait_for(&mut self, path: &str, expected: &str) -> String {
        let start = Instant::now();
        loop {
            let text = self.get(path).await.text;
            if text.contains(expected) {
                return text;
            }
            assert!(start.elapsed() < POLL_TIMEOUT, "timed out waiting for {expected:?} on {path}: {text}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub(crate) async fn post(&mut self, path: &str, form: &str) -> Response {
        self.send("POST", path, form, &[("content-type", "application/x-www-form-urlencoded")]).await
    }

    pub(crate) async fn send(
        &mut self,
        method: &str,
        path: &str,
        body: &str,
        headers: &[(&str, &str)],
    ) -> Response {
        let mut request = hyper::Request::builder().method(method).uri(path);
        if !headers.iter().any(|(name, _)| *name == "host") {
            request = request.header("host", "localhost");
        }
        if !self.cookie.is_empty() {
            request = request.header("cookie", &self.cookie);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        // The server closes the connection after it rejects a request body.
        if self.sender.ready().await.is_err() {
            self.sender = connect(&self.connector, self.address).await;
        }
        let response =
            self.sender.send_request(request.body(Full::new(Bytes::from(body.to_owned()))).unwrap()).await;
        let (parts, body) = response.unwrap().into_parts();
        for set_cookie in parts.headers.get_all(SET_COOKIE) {
            let pair = set_cookie.to_str().unwrap().split(';').next().unwrap();
            if pair.starts_with("__Host-elpis=") {
                pair.clone_into(&mut self.cookie);
            }
        }
        let bytes = body.collect().await.unwrap().to_bytes();
        let text = String::from_utf8_lossy(&bytes).into_owned();
        super::schema::assert_matches_schema(method, path, parts.status.as_u16(), &parts.headers, &text);
        Response { status: parts.status.as_u16(), headers: parts.headers, text, bytes }
    }
}
