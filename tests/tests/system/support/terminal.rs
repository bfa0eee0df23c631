//! A client for remote terminal sessions that speaks the browser's protocol. The benchmark uses it too.

use anyhow::{Context, Result, bail, ensure};
use futures_util::{SinkExt, StreamExt};
use http_body_util::BodyExt;
use hyper::header::{CONTENT_TYPE, COOKIE, HOST, ORIGIN, SET_COOKIE};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The administrator's session at one console.
pub(crate) struct SignedInClient {
    address: String,
    connector: TlsConnector,
    cookie: String,
    csrf_token: String,
}

impl SignedInClient {
    pub(crate) async fn sign_in(
        address: &str,
        connector: TlsConnector,
        password: &str,
    ) -> Result<SignedInClient> {
        let mut client = SignedInClient {
            address: address.to_owned(),
            connector,
            cookie: String::new(),
            csrf_token: String::new(),
        };
        let request = Request::post("/sign-in").header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response =
            client.send(request, format!("name=admin&password={}&next=%2F", password.trim())).await?;
        let cookies = response.headers().get_all(SET_COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut cookies = cookies.filter_map(|cookie| cookie.split(';').next());
        let cookie = cookies.find(|cookie| cookie.starts_with("__Host-elpis="));
        cookie.with_context(|| format!("cannot sign in: {response:?}"))?.clone_into(&mut client.cookie);
        let session = client.call_api(Request::get("/api/v1/session"), String::new()).await?;
        session["csrf"].as_str().context("the session has no CSRF token")?.clone_into(&mut client.csrf_token);
        Ok(client)
    }

    async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        Ok(self.connector.connect("localhost".try_into()?, stream).await?)
    }

    async fn send(&self, request: hyper::http::request::Builder, body: String) -> Result<Response<String>> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(self.connect().await?)).await?;
        tokio::spawn(connection);
        let request = request.header(HOST, &self.address).header(COOKIE, &self.cookie).body(body)?;
        let (head, body) = timeout(TIMEOUT, sender.send_request(request)).await??.into_parts();
        Ok(Response::from_parts(
            head,
            String::from_utf8_lossy(&body.collect().await?.to_bytes()).into_owned(),
        ))
    }

    async fn call_api(&self, request: hyper::http::request::Builder, body: String) -> Result<Value> {
        let request =
            request.header(CONTENT_TYPE, "application/json").header("x-csrf-token", &self.csrf_token);
        let response = self.send(request, body).await?;
        ensure!(response.status().is_success(), "{}: {}", response.status(), response.body());
        Ok(serde_json::from_str(response.body())?)
    }

    /// Requests a ticket, opens the WebSocket, and presents the ticket.
    pub(crate) async fn start_ssh(&self, agent: &str, user: &str, private_key: &str) -> Result<Terminal> {
        let body = json!({ "agent": agent, "protocol": "ssh" }).to_string();
        let ticket = self.call_api(Request::post("/api/v1/remote/tickets"), body).await?["ticket"].take();
        let mut request = format!("wss://{}/remote/socket", self.address).into_client_request()?;
        request.headers_mut().insert(COOKIE, self.cookie.parse()?);
        request.headers_mut().insert(ORIGIN, format!("https://{}", self.address).parse()?);
        let (socket, _) = tokio_tungstenite::client_async(request, self.connect().await?).await?;
        let terminal = Terminal::start(socket);
        let open = json!({ "type": "open", "ticket": ticket, "columns": 80, "rows": 24, "user": user, "private_key": private_key });
        terminal.send(&open)?;
        Ok(terminal)
    }

    /// Starts a session, and waits until the device has accepted the login.
    pub(crate) async fn open_ssh(&self, agent: &str, user: &str, private_key: &str) -> Result<Terminal> {
        let mut terminal = self.start_ssh(agent, user, private_key).await?;
        let connected = terminal.wait_for_message("connected").await?;
        connected["node"].as_str().context("the message names no node")?.clone_into(&mut terminal.node);
        Ok(terminal)
    }
}

/// An open terminal session. As in a browser, pings are answered in the background, and output is acknowledged only
/// when it is read. A terminal that is not read therefore stalls, which also limits its queue.
pub(crate) struct Terminal {
    outgoing: Sender<Message>,
    incoming: Receiver<Result<Received>>,
    /// The node whose gateway carries the session.
    pub(crate) node: String,
    unacknowledged_bytes: usize,
}

enum Received {
    Output(Vec<u8>),
    Message(Value),
}

/// Passes messages between a WebSocket and its terminal until either is closed.
async fn forward(
    mut socket: WebSocketStream<TlsStream<TcpStream>>,
    mut outgoing: Receiver<Message>,
    incoming: &Sender<Result<Received>>,
) -> Result<()> {
    loop {
        let received = tokio::select! {
            message = outgoing.recv() => {
                let Some(message) = message else { return Ok(()) };
                socket.send(message).await?;
                continue;
            }
            message = socket.next() => match message.context("the console closed the WebSocket")?? {
                Message::Text(text) => Received::Message(serde_json::from_str(&text)?),
                Message::Binary(bytes) => Received::Output(bytes.into()),
                _ => continue,
            },
        };
        if incoming.send(Ok(received)).await.is_err() {
            return Ok(());
        }
    }
}

impl Terminal {
    fn start(socket: WebSocketStream<TlsStream<TcpStream>>) -> Terminal {
        // Large enough for all output that the console sends without an acknowledgement, even in single bytes.
        const QUEUE_LENGTH: usize = 1 << 20;
        let ((outgoing, to_send), (received, incoming)) = (channel(QUEUE_LENGTH), channel(QUEUE_LENGTH));
        tokio::spawn(async move {
            if let Err(error) = forward(socket, to_send, &received).await {
                // This fails only if the terminal is gone.
                let _ = received.send(Err(error)).await;
            }
        });
        Terminal { outgoing, incoming, node: String::new(), unacknowledged_bytes: 0 }
    }

    pub(crate) fn send(&self, message: &Value) -> Result<()> {
        self.outgoing.try_send(Message::text(message.to_string())).context("the session has ended")
    }

    pub(crate) fn type_text(&self, text: &str) -> Result<()> {
        self.outgoing.try_send(Message::binary(text.as_bytes().to_vec())).context("the session has ended")
    }

    /// Reads output until it contains `text`.
    pub(crate) async fn wait_for_output(&mut self, text: &str) -> Result<()> {
        let mut output = Vec::new();
        let read = async {
            while !String::from_utf8_lossy(&output).contains(text) {
                match self.receive().await? {
                    Received::Output(bytes) => output.extend(bytes),
                    Received::Message(message) => ensure_open(&message)?,
                }
            }
            anyhow::Ok(())
        };
        let result = timeout(TIMEOUT, read).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.with_context(|| format!("no {text:?} in {:?}", String::from_utf8_lossy(&output)))
    }

    /// Returns the next control message of this type, and discards output.
    pub(crate) async fn wait_for_message(&mut self, message_type: &str) -> Result<Value> {
        let read = async {
            loop {
                match self.receive().await? {
                    Received::Message(message) if message["type"] == message_type => {
                        return anyhow::Ok(message);
                    }
                    Received::Message(message) => ensure_open(&message)?,
                    Received::Output(_) => {}
                }
            }
        };
        timeout(TIMEOUT, read).await.with_context(|| format!("no message of type {message_type}"))?
    }

    async fn receive(&mut self) -> Result<Received> {
        const ACKNOWLEDGE_BYTES: usize = 64 * 1024;
        let received = self.incoming.recv().await.context("the session has ended")??;
        if let Received::Output(bytes) = &received {
            self.unacknowledged_bytes += bytes.len();
        }
        if self.unacknowledged_bytes >= ACKNOWLEDGE_BYTES {
            let ack = json!({ "type": "ack", "bytes": std::mem::take(&mut self.unacknowledged_bytes) });
            self.outgoing.try_send(Message::text(ack.to_string()))?;
        }
        Ok(received)
    }
}

/// Fails if the message ends the session, or asks for input that this client does not have.
fn ensure_open(message: &Value) -> Result<()> {
    match message["type"].as_str() {
        Some("failed" | "closed" | "prompt") => bail!("unexpected message: {message}"),
        _ => Ok(()),
    }
}
