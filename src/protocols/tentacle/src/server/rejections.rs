//! Reports agents that cannot connect to the operator, with their address and the remedy.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Minimum interval between notices about the same address.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3600);
/// Maximum number of tracked addresses, and therefore of notices per interval.
const MAX_ADDRESSES: usize = 50;

/// Reason why a connection was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    /// Plaintext from a network that must use TLS.
    TlsRequired,
    /// TLS, although it is not enabled on this server.
    TlsDisabled,
    /// TLS 1.1 or older, or equally outdated cipher suites.
    OutdatedTls,
    /// No client certificate, or one that the configured authorities have not issued.
    UntrustedCertificate,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rejection::TlsRequired => {
                "connects without TLS: set `server_ssl 1` in the agent's configuration, or add its \
                 network to the `plain` setting"
            }
            Rejection::TlsDisabled => {
                "connects with TLS, which is not enabled on this server: start the server with --tls"
            }
            Rejection::OutdatedTls => {
                "does not support TLS 1.2 or newer: update the agent's OpenSSL, or allow it to connect \
                 without TLS"
            }
            Rejection::UntrustedCertificate => {
                "has no valid client certificate: give the agent one from an authority in the `agents_ca` setting"
            }
        })
    }
}

impl std::error::Error for Rejection {}

impl From<Rejection> for io::Error {
    fn from(why: Rejection) -> io::Error {
        io::Error::other(why)
    }
}

/// Returns the rejection reason behind a connection error, if there is one.
fn rejection_of(error: &io::Error) -> Option<Rejection> {
    if crate::tls::is_certificate_error(error) {
        return Some(Rejection::UntrustedCertificate);
    }
    let inner = error.get_ref()?;
    let outdated = matches!(inner.downcast_ref::<rustls::Error>(), Some(rustls::Error::PeerIncompatible(_)));
    inner.downcast_ref::<Rejection>().copied().or_else(|| outdated.then_some(Rejection::OutdatedTls))
}

/// Reports each rejected address at most once an hour.
#[derive(Debug)]
pub(super) struct RejectionReporter {
    sender: Option<mpsc::Sender<String>>,
    reported: Mutex<HashMap<IpAddr, Instant>>,
}

impl RejectionReporter {
    pub(super) fn new(sender: Option<mpsc::Sender<String>>) -> RejectionReporter {
        RejectionReporter { sender, reported: Mutex::default() }
    }

    /// Reports a failed connection if it is a rejection and within the rate limit. Returns whether it was
    /// reported.
    pub(super) fn report(&self, peer: IpAddr, error: &io::Error) -> bool {
        let Some(why) = rejection_of(error) else { return false };
        let mut reported = self.reported.lock();
        reported.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        if reported.len() >= MAX_ADDRESSES || reported.contains_key(&peer) {
            return false;
        }
        reported.insert(peer, Instant::now());
        let peer = peer.to_canonical();
        tracing::warn!(%peer, "agent connection rejected: the client {why}");
        if let Some(sender) = &self.sender {
            // If the channel is full or closed, the notice is still in the log.
            let _ = sender.try_send(format!("{peer} {why}"));
        }
        true
    }
}
