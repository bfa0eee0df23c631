//! The protocol between a poller and the gateway in a node's console.
//!
//! A poller enrolls with a signed JSON request. It then keeps one HTTPS connection, which it upgrades to a stream of
//! [frames](crate::FrameReader). It cannot request anything: the gateway sends what the poller's site needs.
//!
//! Pollers are updated independently of the cluster, so this is a released interface. Add optional JSON fields, and append
//! variants under a new [`VERSION`]. The gateway must then still serve the earlier ones, or their pollers could not be updated.

use crate::{AgentChecks, Reading, RepeatRequest, RepeatResult};
use elpis_agent_protocol::update::{UpdateOffer, UpdateStatus};
use elpis_monitor::ModuleId;
use elpis_monitor::trap::{DatagramReply, ForwardedDatagram};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// `POST` an [`EnrollRequest`], signed with the key to enroll. Returns [`Enrollment`]. Repeating it is harmless.
pub const ENROLL_PATH: &str = "/poller/v1/enroll";
/// `GET`, signed with an enrolled key and with the header `Upgrade:` [`UPGRADE`]. Status 410 means that the key is
/// unknown or revoked.
pub const CONNECT_PATH: &str = "/poller/v1/connect";
/// The protocol's name in an HTTP upgrade.
pub const UPGRADE: &str = "elpis-poller";
/// The protocol version.
pub const VERSION: u16 = 1;
/// The type of source in a data server's log.
pub const SOURCE: &str = "poller";

/// The interval of a poller's heartbeats, to each of which the gateway responds.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A connection on which nothing arrives for this long has failed.
pub const MAX_SILENCE: Duration = Duration::from_secs(6);
/// Maximum size of a poller's message, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// A poller sends no further results while this many bytes of them are uncommitted.
pub const WINDOW_BYTES: usize = 256 << 10;
/// Results that have waited for longer than this many seconds are a replay.
pub const REPLAY_AFTER_S: u32 = 10;
/// Maximum number of datagrams in a message.
pub const MAX_DATAGRAMS: usize = 1_000;

const TOKEN_PREFIX: &str = "elpis_site_";

/// A site's enrollment token. It also identifies the cluster, so that it is all that a poller needs besides an address.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The random secret, in hex.
    pub secret: String,
    /// The SHA-256 digest of the public key that the nodes present, in hex.
    pub pin: String,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").field("pin", &self.pin).finish_non_exhaustive()
    }
}

impl Token {
    /// Returns the text that users copy.
    pub fn expose(&self) -> String {
        format!("{TOKEN_PREFIX}{}_{}", self.secret, self.pin)
    }

    /// Parses that text, which may have been saved with a byte order mark, quotes or line breaks.
    pub fn parse(text: &str) -> Option<Token> {
        let text = text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '"' | '\''));
        let (secret, pin) = text.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
        let is_hex = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_hex(secret) && is_hex(pin) && pin.len() == 64)
            .then(|| Token { secret: secret.to_owned(), pin: pin.to_ascii_lowercase() })
    }
}

/// A request to register the signing key as a poller of the token's site.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrollRequest {
    /// The token's secret.
    pub secret: String,
    /// The name that the poller proposes.
    pub name: String,
}

impl std::fmt::Debug for EnrollRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EnrollRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A poller's registration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrollment {
    /// The name of its site.
    pub site: String,
    /// Its name within the site.
    pub name: String,
}

/// A message from a poller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromPoller {
    /// The first message. A heartbeat must follow. Its encoding must be the same in all versions.
    Hello {
        /// The protocol version.
        version: u16,
        /// The program's version.
        release: String,
        /// The names of the check types that it runs.
        check_types: Vec<String>,
    },
    /// Sent every second, and before the first results of a replay.
    Heartbeat(Heartbeat),
    /// Results of checks and reports of agents, in order, with a number that identifies them in [`ToPoller::Committed`].
    Results(u64, Vec<Reading>),
    /// Responses to [`ToPoller::Repeat`].
    Repeated(Vec<RepeatResult>),
    /// A response to the [`ToPoller::Request`] with this number.
    Response(u64, Vec<u8>),
    /// What has arrived on the trap port, in order. The next such message must wait for [`ToPoller::DatagramsProcessed`].
    Datagrams(Vec<ForwardedDatagram>),
}

/// The content of [`ToPoller::Request`]. Each response is an encoded `Result` whose error is a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteRequest {
    /// A test run or a walk, which `elpis-probe` encodes.
    Probe(Vec<u8>),
    /// A scan, which `elpis-discovery` encodes. It has many responses.
    Scan(Vec<u8>),
    /// A TCP connection for a remote session. The first response holds the address or the failure as JSON. Further ones, and the
    /// input, are those of a [tunnel](crate::tunnel).
    Tunnel {
        /// A host name or an IP address.
        host: String,
        /// The port.
        port: u16,
        /// Whether loopback and link-local addresses are allowed.
        allows_local: bool,
    },
}

/// A poller's periodic status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The poller's boot clock in milliseconds, which [`ToPoller::Time`] returns.
    pub sent_at_ms: i64,
    /// The long-running checks, each with its shard.
    pub in_progress: Vec<(u16, ModuleId)>,
    /// How well it keeps up.
    pub load: Load,
    /// The state of its updates; `None` = it does not update itself.
    pub updates: Option<UpdateStatus>,
}

/// How well a poller keeps up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// The number of its checks.
    pub checks: u32,
    /// Seconds for which due checks wait to be started.
    pub lag_s: u32,
    /// The size of the uncommitted results, in bytes.
    pub buffered_bytes: u64,
    /// The age in seconds of the oldest result that is unsent, or was sent late and is uncommitted.
    pub delay_s: u32,
    /// The results that it has recently had to discard.
    pub losses: Losses,
}

/// The numbers of results that a poller has discarded, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses {
    /// The buffer or the disk was full.
    pub overflow: u64,
    /// The clock was wrong by an unknown amount.
    pub wrong_time: u64,
    /// The number of buffer files whose remaining results could not be read.
    pub damaged_files: u64,
    /// The number of traps that were discarded for any of these reasons, or because they arrived too fast.
    pub traps: u64,
}

/// A message to a poller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToPoller {
    /// The reason why the gateway is closing the connection. Its encoding must be the same in all versions.
    Closing(String),
    /// How to reach the cluster from now on.
    Cluster(ClusterAccess),
    /// The response to a heartbeat.
    Time {
        /// The heartbeat's [`Heartbeat::sent_at_ms`].
        sent_at_ms: i64,
        /// The cluster time in Unix milliseconds.
        cluster_ms: i64,
    },
    /// Sent while heartbeats are held up behind other data.
    KeepAlive,
    /// The complete check assignments of these shards.
    Shards(Vec<(u16, Vec<AgentChecks>)>),
    /// The complete check assignments of these agents.
    Agents(Vec<AgentChecks>),
    /// The results with this number are stored.
    Committed(u64),
    /// The poller must run these checks once, now.
    Repeat(Vec<RepeatRequest>),
    /// The poller must process this request, such as a test run, and respond with the same number.
    Request(u64, Vec<u8>),
    /// The poller must stop processing the request with this number.
    RequestEnded(u64),
    /// The traps in the last datagrams are stored, and these replies are due. `None` = send the datagrams again.
    DatagramsProcessed(Option<Vec<DatagramReply>>),
    /// Further input for the request with this number.
    RequestInput(u64, Vec<u8>),
    /// The poller should verify, download and try this release. It is repeated until the poller has, or reports a failure.
    Update(UpdateOffer),
}

/// The addresses and keys of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterAccess {
    /// The consoles of all nodes, as `HOST:PORT`.
    pub servers: Vec<String>,
    /// The [pins](Token::pin) to trust: the current one and, during a rotation, the next.
    pub pins: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_an_editor_but_not_truncation() {
        let token = Token { secret: "0a1b".to_owned(), pin: "c".repeat(64) };
        let text = token.expose();
        assert_eq!(Token::parse(&format!("\u{feff}\"{text}\"\r\n")), Some(token));
        for invalid in [&text[..text.len() - 1], "elpis_enroll_0a1b", ""] {
            assert_eq!(Token::parse(invalid), None, "{invalid}");
        }
    }
}
