//! Reports agents that cannot connect to the operator, with their address and the remedy.

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Minimum interval between notices about the same address.
const AGAIN: Duration = Duration::from_secs(3600);
/// Maximum number of tracked addresses, and therefore of notices per interval.
const MOST: usize = 50;

/// Reason why a connection was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnedAway {
    /// Plaintext from a network that must use TLS.
    Plain,
    /// TLS, although it is not enabled on this server.
    Tls,
    /// TLS 1.1 or older, or equally outdated cipher suites.
    Outdated,
}

impl fmt::Display for TurnedAway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TurnedAway::Plain => {
                "connects without TLS: set `server_ssl 1` in the agent's configuration, or add its \
                 network to the `plain` setting"
            }
            TurnedAway::Tls => {
                "connects with TLS, which is not enabled on this server: start the server with --tls"
            }
            TurnedAway::Outdated => {
                "does not support TLS 1.2 or newer: update the agent's OpenSSL, or allow it to connect \
                 without TLS"
            }
        })
    }
}

impl std::error::Error for TurnedAway {}

impl From<TurnedAway> for io::Error {
    fn from(why: TurnedAway) -> io::Error {
        io::Error::other(why)
    }
}

/// Returns the rejection reason behind a connection error, if there is one.
fn reason(error: &io::Error) -> Option<TurnedAway> {
    let inner = error.get_ref()?;
    let outdated = matches!(inner.downcast_ref::<rustls::Error>(), Some(rustls::Error::PeerIncompatible(_)));
    inner.downcast_ref::<TurnedAway>().copied().or_else(|| outdated.then_some(TurnedAway::Outdated))
}

/// Reports each rejected address at most once an hour.
#[derive(Debug)]
pub(super) struct Notices {
    to: Option<mpsc::Sender<String>>,
    told: Mutex<HashMap<IpAddr, Instant>>,
}

impl Notices {
    pub(super) fn new(to: Option<mpsc::Sender<String>>) -> Notices {
        Notices { to, told: Mutex::default() }
    }

    /// Reports a failed connection if it is a rejection and within the rate limit. Returns whether it was
    /// reported.
    pub(super) fn take(&self, peer: IpAddr, error: &io::Error) -> bool {
        let Some(why) = reason(error) else { return false };
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        told.retain(|_, at| at.elapsed() < AGAIN);
        if told.len() >= MOST || told.contains_key(&peer) {
            return false;
        }
        told.insert(peer, Instant::now());
        let peer = peer.to_canonical();
        tracing::warn!(%peer, "agent connection rejected: the client {why}");
        if let Some(to) = &self.to {
            // If the channel is full or closed, the notice is still in the log.
            let _ = to.try_send(format!("{peer} {why}"));
        }
        true
    }
}
