//! Remote sessions under test: a console with the real gateway, users, and a client that plays the browser's part.
#![allow(dead_code)] // each test file uses only some of the helpers

use super::node::{World, socket_request};
use super::trust;
use super::web::{Response, WebClient};
use elpis_remote_gateway::GatewayConfig;
use futures_util::{SinkExt, StreamExt};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tokio::net::{TcpStream, UnixListener};
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The agent of a [`RemoteSite`]. It has the ID 1, the address 127.0.0.1 and the group [`GROUP`].
pub(crate) const AGENT: &str = "device";
pub(crate) const GROUP: &str = "Databases";
pub(crate) const ORIGIN: &str = "https://localhost";
const PASSWORD: &str = "correct-horse-battery-7";
const TIMEOUT: Duration = Duration::from_secs(60);

/// A gateway in this process, stopped on drop.
pub(crate) struct Gateway(DropGuard);

impl Gateway {
    /// Starts the gateway of the node with this directory.
    pub(crate) fn start(dir: &Path) -> Gateway {
        let stop = CancellationToken::new();
        tokio::spawn(elpis_remote_gateway::serve(Gateway::bind(dir), GatewayConfig::default(), stop.clone()));
        Gateway(stop.drop_guard())
    }

    /// Binds the gateway's socket, replacing any earlier one.
    pub(crate) fn bind(dir: &Path) -> UnixListener {
        let path = dir.join("remote-gateway.sock");
        let _ = std::fs::remove_file(&path);
        UnixListener::bind(path).unwrap()
    }
}

/// A node with remote access turned on, also for loopback addresses, and the agent [`AGENT`].
pub(crate) struct RemoteSite {
    pub(crate) world: World,
    pub(crate) gateway: Option<Gateway>,
}

impl RemoteSite {
    pub(crate) async fn start() -> RemoteSite {
        let world = World::start().await;
        world.password().await;
        let site = RemoteSite { gateway: Some(Gateway::start(world.dir.path())), world };
        site.api("PATCH", "/settings", json!({ "remote_access": true, "remote_allow_local": true })).await;
        let settings = json!({ "address": "127.0.0.1", "group": GROUP });
        site.api("POST", "/agents", json!({ "name": AGENT, "settings": settings })).await;
        site
    }

    /// Sends a request below `/api/v1` as an administrator, and expects it to succeed. `null` is an empty body.
    pub(crate) async fn api(&self, method: &str, path: &str, body: Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, text) =
            socket_request(&self.world.api_socket(), method, &format!("/api/v1{path}"), &body).await;
        assert!((200..300).contains(&status), "{method} {path}: {status} {text}");
        serde_json::from_str(&text).unwrap()
    }

    /// Configures a target of [`AGENT`] on 127.0.0.1, with further settings in the object `settings`.
    pub(crate) async fn set_target(&self, protocol: &str, port: u16, mut settings: Value) {
        (settings["host"], settings["port"]) = ("127.0.0.1".into(), port.into());
        self.api("PUT", &format!("/agents/{AGENT}/remote-targets/{protocol}"), settings).await;
    }

    /// Signs in as the first user.
    pub(crate) async fn admin(&self) -> RemoteUser {
        RemoteUser::new(WebClient::signed_in(&self.world).await).await
    }

    /// Adds a user with a role in one group, and signs in.
    pub(crate) async fn add_user(&self, name: &str, role: &str, group: &str) -> RemoteUser {
        self.api(
            "POST",
            "/users",
            json!({ "name": name, "password": PASSWORD, "role": role, "group": group }),
        )
        .await;
        let mut web = WebClient::open(&self.world).await;
        let response = web.post("/sign-in", &format!("name={name}&password={PASSWORD}")).await;
        assert_eq!(response.status, 303, "{}", response.text);
        RemoteUser::new(web).await
    }

    /// Requests a ticket for [`AGENT`], and presents it.
    pub(crate) async fn open(&self, user: &mut RemoteUser, protocol: &str) -> SessionClient {
        let ticket = user.ticket(protocol).await;
        self.present(user, &ticket).await
    }

    pub(crate) async fn present(&self, user: &RemoteUser, ticket: &str) -> SessionClient {
        let mut client = self.connect(&user.web.cookie, ORIGIN).await.unwrap();
        client.send(json!({ "type": "open", "ticket": ticket, "columns": 80, "rows": 24 })).await;
        client
    }

    /// Opens the WebSocket. The error is the HTTP status of a refusal.
    pub(crate) async fn connect(&self, cookie: &str, origin: &str) -> Result<SessionClient, u16> {
        let connector = trust::connector(&self.world.dir.path().join("console.crt"));
        let stream = TcpStream::connect(self.world.listen).await.unwrap();
        let stream = connector.connect(ServerName::try_from("localhost").unwrap(), stream).await.unwrap();
        let mut request = "wss://localhost/remote/socket".into_client_request().unwrap();
        request.headers_mut().insert("cookie", cookie.parse().unwrap());
        request.headers_mut().insert("origin", origin.parse().unwrap());
        match Box::pin(tokio_tungstenite::client_async(request, stream)).await {
            Ok((socket, _)) => Ok(SessionClient { socket, output: Vec::new(), acknowledges: true }),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }
}

/// A user who has signed in.
pub(crate) struct RemoteUser {
    pub(crate) web: WebClient,
    pub(crate) csrf: String,
}

impl RemoteUser {
    async fn new(mut web: WebClient) -> RemoteUser {
        let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
        RemoteUser { web, csrf: session["csrf"].as_str().unwrap().to_owned() }
    }

    /// Posts to a path below `/api/v1`.
    pub(crate) async fn post(&mut self, path: &str, body: Value) -> Response {
        self.web
            .send("POST", &format!("/api/v1{path}"), &body.to_string(), &[("x-csrf-token", &self.csrf)])
            .await
    }

    pub(crate) async fn request_ticket(&mut self, protocol: &str) -> Response {
        self.post("/remote/tickets", json!({ "agent": AGENT, "protocol": protocol })).await
    }

    pub(crate) async fn ticket(&mut self, protocol: &str) -> String {
        let response = self.request_ticket(protocol).await;
        assert_eq!(response.status, 200, "{}", response.text);
        serde_json::from_str::<Value>(&response.text).unwrap()["ticket"].as_str().unwrap().to_owned()
    }
}

/// The browser's end of a session.
pub(crate) struct SessionClient {
    socket: WebSocketStream<TlsStream<TcpStream>>,
    /// All data received so far.
    pub(crate) output: Vec<u8>,
    /// Whether received data is acknowledged.
    pub(crate) acknowledges: bool,
}

impl SessionClient {
    pub(crate) async fn send(&mut self, message: Value) {
        self.socket.send(Message::text(message.to_string())).await.unwrap();
    }

    pub(crate) async fn send_data(&mut self, data: impl AsRef<[u8]>) {
        self.socket.send(Message::binary(data.as_ref().to_vec())).await.unwrap();
    }

    /// Receives one frame. Returns a JSON message, or `null` for anything else.
    pub(crate) async fn receive(&mut self) -> Value {
        match self.socket.next().await {
            Some(Ok(Message::Text(text))) => return serde_json::from_str(text.as_str()).unwrap(),
            Some(Ok(Message::Binary(data))) => {
                self.output.extend_from_slice(&data);
                if self.acknowledges {
                    // If the session has just ended, the next frames say why.
                    let ack = json!({ "type": "ack", "bytes": data.len() });
                    let _ = self.socket.send(Message::text(ack.to_string())).await;
                }
            }
            Some(Ok(Message::Ping(_))) => {}
            other => panic!("the connection has ended: {other:?}"),
        }
        Value::Null
    }

    /// Receives until `is_done` accepts a message or the output so far. Fails if the session ends before that.
    pub(crate) async fn receive_until(
        &mut self,
        what: &str,
        is_done: impl Fn(&Value, &[u8]) -> bool,
    ) -> Value {
        let receive = async {
            let mut message = Value::Null;
            while !is_done(&message, &self.output) {
                assert!(
                    message["type"] != "failed" && message["type"] != "closed",
                    "expected {what}: {message}"
                );
                message = self.receive().await;
            }
            message
        };
        let received = tokio::time::timeout(TIMEOUT, receive).await;
        received.unwrap_or_else(|_| {
            panic!("timed out waiting for {what}: {:.2000}", String::from_utf8_lossy(&self.output))
        })
    }

    /// Returns the next message of this type.
    pub(crate) async fn expect(&mut self, message_type: &str) -> Value {
        self.receive_until(message_type, |message, _| message["type"] == message_type).await
    }

    pub(crate) async fn wait_for_output(&mut self, text: &str) {
        self.receive_until(text, |_, output| String::from_utf8_lossy(output).contains(text)).await;
    }
}
