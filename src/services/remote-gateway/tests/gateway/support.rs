//! A gateway in the test's runtime, and a client that plays the console.

use elpis_remote_gateway::{GatewayConfig, serve};
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{
    ConsoleMessage, Destination, Failure, Frame, FrameReader, FrameWriter, GatewayMessage, HostKey, Login,
    Prompt, Protocol, Request, Secret, TerminalSize,
};
use elpis_test_devices::Sshd;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Turns a hang into a failure.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
pub(crate) const SIZE: TerminalSize = TerminalSize { columns: 80, rows: 24 };

/// Awaits a future that is expected to finish.
pub(crate) async fn finish<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_LIMIT, future).await.expect("the operation did not finish")
}

/// Returns a policy that allows the tests' own servers.
pub(crate) fn local_policy() -> Policy {
    Policy { allows_local: true, ..Policy::default() }
}

/// Returns a destination on 127.0.0.1.
pub(crate) fn destination(protocol: Protocol, port: u16) -> Destination {
    Destination { protocol, host: "127.0.0.1".to_owned(), port, repeater: None }
}

/// Returns a login for the account of [`Sshd`].
pub(crate) fn ssh_login(password: Option<&str>, private_key: Option<&str>) -> Login {
    let secret = |text: &str| Secret(text.to_owned());
    Login {
        user: Sshd::USER.to_owned(),
        password: password.map(secret),
        private_key: private_key.map(secret),
        legacy_algorithms: false,
    }
}

/// Listens on a free port, sends `greeting` to each client, and holds the connection until the client closes it.
pub(crate) async fn start_greeter(greeting: &'static [u8]) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                stream.write_all(greeting).await?;
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
            });
        }
    });
    port
}

pub(crate) struct Gateway {
    directory: TempDir,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Gateway {
    pub(crate) fn start() -> Gateway {
        Gateway::start_with(GatewayConfig::default())
    }

    pub(crate) fn start_with(config: GatewayConfig) -> Gateway {
        let directory = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(directory.path().join("socket")).unwrap();
        let stop = CancellationToken::new();
        Gateway { directory, task: tokio::spawn(serve(listener, config, stop.clone())), stop }
    }

    /// Stops the gateway and waits for it.
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        finish(self.task).await.unwrap();
    }

    /// Connects without sending a request.
    pub(crate) async fn connect(&self) -> Client {
        let (reader, writer) =
            UnixStream::connect(self.directory.path().join("socket")).await.unwrap().into_split();
        Client { reader: FrameReader::new(reader), writer: FrameWriter::new(writer), unread: Vec::new() }
    }

    pub(crate) async fn request(&self, request: &Request) -> Client {
        let mut client = self.connect().await;
        client.writer.write_message(request).await.unwrap();
        client
    }

    /// Runs a connection test and returns the greeting.
    pub(crate) async fn test(&self, destination: Destination) -> Result<String, Failure> {
        match self.request(&Request::Test { destination, policy: local_policy() }).await.message().await {
            GatewayMessage::Greeting { text, .. } => Ok(text),
            GatewayMessage::Failed(failure) => Err(failure),
            other => panic!("expected the result of a test, got {other:?}"),
        }
    }

    /// Requests a session.
    pub(crate) async fn open(
        &self,
        destination: Destination,
        login: Login,
        pinned_key: Option<HostKey>,
    ) -> Client {
        self.request(&Request::Open { destination, policy: local_policy(), login, size: SIZE, pinned_key })
            .await
    }

    /// Requests an SSH session and accepts the host key.
    pub(crate) async fn open_ssh(&self, sshd: &Sshd, login: Login) -> Client {
        let mut client = self.open(destination(Protocol::Ssh, sshd.port()), login, None).await;
        client.accept_host_key().await;
        client
    }

    /// Logs in with a key and waits for the shell's prompt.
    pub(crate) async fn open_shell(&self, sshd: &Sshd) -> Client {
        let mut client = self.open_ssh(sshd, ssh_login(None, Some(&sshd.private_key()))).await;
        client.expect_connected().await;
        client.read_until(Sshd::PROMPT).await;
        client
    }

    pub(crate) async fn count_sessions(&self) -> u32 {
        match self.request(&Request::Status).await.message().await {
            GatewayMessage::Status { sessions, .. } => sessions,
            other => panic!("expected the status, got {other:?}"),
        }
    }

    pub(crate) async fn wait_for_sessions(&self, count: u32) {
        finish(async {
            while self.count_sessions().await != count {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }
}

/// The console's end of a connection.
pub(crate) struct Client {
    pub(crate) reader: FrameReader<OwnedReadHalf>,
    pub(crate) writer: FrameWriter<OwnedWriteHalf>,
    /// Data that has been received but not yet returned.
    pub(crate) unread: Vec<u8>,
}

impl Client {
    pub(crate) async fn send(&mut self, message: ConsoleMessage) {
        finish(self.writer.write_message(&message)).await.unwrap();
    }

    pub(crate) async fn write(&mut self, data: impl AsRef<[u8]>) {
        finish(self.writer.write_data(data.as_ref())).await.unwrap();
    }

    /// Returns the next message, and appends any data before it to `unread`.
    pub(crate) async fn message(&mut self) -> GatewayMessage {
        loop {
            match finish(self.reader.read()).await.unwrap().expect("the gateway closed the connection") {
                Frame::Message(message) => return message,
                Frame::Data(data) => self.unread.extend_from_slice(&data),
            }
        }
    }

    /// Appends the next data frame to `unread`.
    pub(crate) async fn receive_data(&mut self) {
        match tokio::time::timeout(WAIT_LIMIT, self.reader.read::<GatewayMessage>()).await {
            Ok(Ok(Some(Frame::Data(data)))) => self.unread.extend_from_slice(&data),
            other => {
                let tail = &self.unread[self.unread.len().saturating_sub(1000)..];
                panic!("expected data after \"{}\", got {other:?}", tail.escape_ascii())
            }
        }
    }

    /// Returns the data up to and including `text`.
    pub(crate) async fn read_until(&mut self, text: &str) -> String {
        let (mut searched, started) = (0, std::time::Instant::now());
        loop {
            let found =
                self.unread[searched..].windows(text.len()).position(|window| window == text.as_bytes());
            if let Some(offset) = found {
                let rest = self.unread.split_off(searched + offset + text.len());
                return String::from_utf8_lossy(&std::mem::replace(&mut self.unread, rest)).into_owned();
            }
            assert!(started.elapsed() < WAIT_LIMIT, "data keeps arriving, but not {text:?}");
            searched = self.unread.len().saturating_sub(text.len());
            self.receive_data().await;
        }
    }

    /// Checks that a shell evaluates input.
    pub(crate) async fn expect_shell(&mut self) {
        self.write("echo result-$((6 * 7))\r").await;
        self.read_until("result-42").await;
    }

    pub(crate) async fn accept_host_key(&mut self) -> HostKey {
        let message = self.message().await;
        let GatewayMessage::HostKey(key) = message else { panic!("expected a host key, got {message:?}") };
        self.send(ConsoleMessage::AcceptHostKey).await;
        key
    }

    /// Expects a prompt, answers it, and returns it.
    pub(crate) async fn answer(&mut self, responses: &[&str]) -> Prompt {
        let message = self.message().await;
        let GatewayMessage::Prompt(prompt) = message else { panic!("expected a prompt, got {message:?}") };
        let responses = responses.iter().map(|&response| Secret(response.to_owned())).collect();
        self.send(ConsoleMessage::Answer { responses }).await;
        prompt
    }

    /// Returns whether the connection is encrypted.
    pub(crate) async fn expect_connected(&mut self) -> bool {
        match self.message().await {
            GatewayMessage::Connected { is_encrypted, .. } => is_encrypted,
            other => panic!("expected the session to open, got {other:?}"),
        }
    }

    pub(crate) async fn expect_failure(&mut self) -> Failure {
        match self.message().await {
            GatewayMessage::Failed(failure) => failure,
            other => panic!("expected a failure, got {other:?}"),
        }
    }

    /// Returns the reason.
    pub(crate) async fn expect_closed(&mut self) -> String {
        match self.message().await {
            GatewayMessage::Closed { reason } => reason,
            other => panic!("expected the session to close, got {other:?}"),
        }
    }
}
