//! An encrypted connection to an SSH server, and the reasons for which it can end.

use super::transport::Transport;
use super::{algorithms, greeting, sanitize, sanitize_line};
use elpis_remote_protocol::{Failure, FailureKind, HostKey};
use parking_lot::Mutex;
use russh::client::{AuthResult, Config, DisconnectReason, GexParams, Handle, Handler, Session};
use russh::keys::{HashAlg, PublicKeyOrCertificate, ssh_encoding};
use russh::{AlgorithmKind, Disconnect, Error, SshId};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The output that a server may send ahead. `russh` extends the window only as the channel is read, and discards data
/// beyond it, so this limits the memory of a session whose console has stalled.
pub(super) const WINDOW_BYTES: u32 = 256 * 1024;
const KEY_EXCHANGE_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for a server to accept or reject a password after it has sent a message that `russh` ignores.
const IGNORED_REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const MAX_UNANSWERED_KEEPALIVES: usize = 3;
const MAX_BANNER_CHARS: usize = 8000;
const MAX_REASON_CHARS: usize = 600;

/// A connection whose key exchange is complete. Dropping it closes the socket.
pub(super) struct Connection {
    pub(super) handle: Handle<Observer>,
    pub(super) address: SocketAddr,
    /// Cancelled when the task of `russh` has ended.
    pub(super) ended: CancellationToken,
    observations: Observations,
    /// Whether the server has sent anything since the latest password or banner.
    has_input: watch::Sender<bool>,
    _abort: DropGuard,
}

impl Connection {
    /// Exchanges keys, and returns the host key that the server has proved to own. The caller must verify that key
    /// before it authenticates.
    pub(super) async fn open(
        mut stream: TcpStream,
        address: SocketAddr,
        pinned_key: Option<&HostKey>,
        allows_legacy: bool,
    ) -> Result<(Connection, HostKey), Failure> {
        let received = greeting::exchange(&mut stream, address).await?;
        let (abort, ended) = (CancellationToken::new(), CancellationToken::new());
        let has_input = watch::Sender::new(false);
        let transport = Transport::new(stream, received, abort.clone(), has_input.clone());
        let abort = abort.drop_guard();
        let observations = Observations::default();
        let observer = Observer {
            address,
            observations: observations.clone(),
            has_input: has_input.clone(),
            _ended: ended.clone().drop_guard(),
        };
        let config =
            build_config(pinned_key, allows_legacy).map_err(|error| describe_error(address, &error))?;
        let key_exchange = russh::client::connect_stream(Arc::new(config), transport, observer);
        let handle = match timeout(KEY_EXCHANGE_TIMEOUT, key_exchange).await {
            Ok(Ok(handle)) => handle,
            Ok(Err(error)) => {
                return Err(observations
                    .0
                    .lock()
                    .end
                    .take()
                    .unwrap_or_else(|| describe_error(address, &error)));
            }
            Err(_) => {
                let seconds = KEY_EXCHANGE_TIMEOUT.as_secs();
                let message = format!("{address} did not complete the key exchange within {seconds} s");
                return Err(Failure::new(FailureKind::Timeout, message));
            }
        };
        let host_key = observations.0.lock().host_key.take();
        let host_key = host_key.ok_or_else(|| {
            Failure::new(FailureKind::WrongProtocol, format!("{address} presented no host key"))
        })?;
        Ok((Connection { handle, address, ended, observations, has_input, _abort: abort }, host_key))
    }

    /// Sends a password. Returns `None` if the server demands a new one (`SSH_MSG_USERAUTH_PASSWD_CHANGEREQ`).
    ///
    /// `russh` discards that message without reporting it, and cannot answer it. It is therefore recognised as a reply
    /// that is neither a result nor a banner, and is followed by silence. A server that is merely slow has sent nothing.
    pub(super) async fn send_password(
        &mut self,
        user: &str,
        password: String,
    ) -> Option<Result<AuthResult, Error>> {
        self.has_input.send_replace(false);
        let mut has_input = self.has_input.subscribe();
        let ignored_reply = async {
            loop {
                let has_replied = *has_input.borrow_and_update();
                if timeout(IGNORED_REPLY_TIMEOUT, has_input.changed()).await.is_err() && has_replied {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            response = self.handle.authenticate_password(user, password) => Some(response),
            () = ignored_reply => None,
        }
    }

    /// Returns the banner text that has arrived since the previous call.
    pub(super) fn take_banner(&self) -> String {
        std::mem::take(&mut self.observations.0.lock().banner)
    }

    /// Explains why an operation found the connection closed.
    pub(super) async fn describe_end(&self) -> Failure {
        // The operation can fail just before the task records the reason.
        timeout(CLOSE_TIMEOUT, self.ended.cancelled()).await.ok();
        let end = self.observations.0.lock().end.clone();
        end.unwrap_or_else(|| describe_error(self.address, &Error::Disconnect))
    }

    /// Returns whether the server has announced an orderly end of the connection.
    pub(super) fn was_closed_normally(&self) -> bool {
        self.observations.0.lock().was_closed_normally
    }

    /// Notifies the server, if it is still connected and reading, and closes the socket.
    pub(super) async fn close(self) {
        let disconnect = async {
            if self.handle.disconnect(Disconnect::ByApplication, "the session has ended", "en").await.is_ok()
            {
                self.ended.cancelled().await;
            }
        };
        timeout(CLOSE_TIMEOUT, disconnect).await.ok();
    }
}

fn build_config(pinned_key: Option<&HostKey>, allows_legacy: bool) -> Result<Config, Error> {
    let mut config = Config::default();
    config.client_id = SshId::Standard(greeting::CLIENT_ID.into());
    config.preferred = algorithms::offer(pinned_key, allows_legacy);
    config.gex = GexParams::new(2048, 3072, 8192)?;
    config.window_size = WINDOW_BYTES;
    config.keepalive_interval = Some(KEEPALIVE_INTERVAL);
    config.keepalive_max = MAX_UNANSWERED_KEEPALIVES;
    // The shell's channel is the only one.
    config.max_channels = 1;
    Ok(config)
}

#[derive(Default)]
struct Observed {
    host_key: Option<HostKey>,
    banner: String,
    end: Option<Failure>,
    was_closed_normally: bool,
}

#[derive(Clone, Default)]
struct Observations(Arc<Mutex<Observed>>);

/// Records the events that `russh` reports from its own task.
pub(super) struct Observer {
    address: SocketAddr,
    observations: Observations,
    has_input: watch::Sender<bool>,
    _ended: DropGuard,
}

impl Handler for Observer {
    type Error = Error;

    /// Records the key for the console's decision. `russh` itself refuses a different key in a later key exchange.
    async fn check_server_key(&mut self, presented: &PublicKeyOrCertificate) -> Result<bool, Error> {
        let PublicKeyOrCertificate::PublicKey { key, .. } = presented else { return Ok(false) };
        self.observations.0.lock().host_key = Some(HostKey {
            algorithm: algorithms::key_type(&key.algorithm()).to_owned(),
            fingerprint: key.fingerprint(HashAlg::Sha256).to_string(),
        });
        Ok(true)
    }

    async fn auth_banner(&mut self, text: &str, _session: &mut Session) -> Result<(), Error> {
        self.has_input.send_replace(false);
        let banner = &mut self.observations.0.lock().banner;
        let remaining = MAX_BANNER_CHARS.saturating_sub(banner.chars().count());
        banner.push_str(&sanitize(text, remaining));
        Ok(())
    }

    async fn disconnected(&mut self, reason: DisconnectReason<Error>) -> Result<(), Error> {
        let mut observed = self.observations.0.lock();
        observed.end = Some(match reason {
            DisconnectReason::ReceivedDisconnect(notice) => {
                observed.was_closed_normally = matches!(notice.reason_code, Disconnect::ByApplication);
                let message = match sanitize_line(&notice.message, MAX_REASON_CHARS).as_str() {
                    "" => format!("{} closed the connection", self.address),
                    text => format!("{} closed the connection: {text}", self.address),
                };
                Failure::new(FailureKind::ConnectionLost, message)
            }
            DisconnectReason::Error(error) => describe_error(self.address, &error),
        });
        Ok(())
    }
}

fn describe_error(address: SocketAddr, error: &Error) -> Failure {
    use FailureKind::{Authentication, ConnectionLost, HostKeyChanged, Unsupported, WrongProtocol};
    let (kind, problem) = match error {
        Error::NoCommonAlgo { kind, theirs, .. } => {
            let category = match kind {
                AlgorithmKind::Kex => "key exchange method",
                AlgorithmKind::Key => "host key type",
                AlgorithmKind::Cipher => "cipher",
                AlgorithmKind::Compression => "compression method",
                AlgorithmKind::Mac => "MAC algorithm",
            };
            let is_algorithm =
                |name: &&str| !name.starts_with("kex-strict-") && !name.starts_with("ext-info-");
            let offered: Vec<&str> = theirs.iter().map(String::as_str).filter(is_algorithm).collect();
            (Unsupported, format!("offers no supported {category}, only {}", offered.join(", ")))
        }
        Error::NoAuthMethod => (Authentication, "offers no supported authentication method".to_owned()),
        Error::UnknownKey => (HostKeyChanged, "presented an unexpected host key".to_owned()),
        Error::WrongServerSig => (WrongProtocol, "sent an invalid signature for its host key".to_owned()),
        Error::KexInit | Error::Kex => (Unsupported, "sent unusable key exchange parameters".to_owned()),
        Error::KeepaliveTimeout => (ConnectionLost, "has stopped responding".to_owned()),
        Error::IO(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => {
            (ConnectionLost, format!("is no longer connected: {error}"))
        }
        Error::IO(_) | Error::Disconnect | Error::HUP | Error::SendError | Error::RecvError => {
            (ConnectionLost, "closed the connection unexpectedly".to_owned())
        }
        // `russh` ends the connection instead of reporting the text, so it cannot be converted.
        Error::SshEncoding(ssh_encoding::Error::CharacterEncoding) => (
            Unsupported,
            "sent a login banner or prompt that is not UTF-8, which SSH requires; convert the device's banner to UTF-8 \
             or ASCII"
                .to_owned(),
        ),
        Error::SshEncoding(error) => (WrongProtocol, format!("sent an invalid message: {error}")),
        other => (WrongProtocol, format!("violated the SSH protocol: {other}")),
    };
    Failure::new(kind, format!("{address} {}", sanitize_line(&problem, MAX_REASON_CHARS)))
}
