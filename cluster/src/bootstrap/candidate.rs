//! The waiting machine's side of an invitation. The machine has its own six-word code, which appears only on
//! its screen. A member that proves the code receives the machine's join request and may direct it to a
//! cluster.

use super::admission::audit;
use super::proof::{Key, Role, Tie, derive, exporter, new_bits};
use super::protocol::{Going, Offer, Proof, Request, STEP, Welcome, plain, receive, refuse, send};
use super::{JoinError, JoinWords, OPEN_MS, TRIES};
use crate::join_code;
use crate::raft_node::{Inner, RaftNode};
use crate::types::monotonic_ms;
use elpis_tls::spki_pin;
use futures_util::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::server::TlsStream;

/// Maximum number of members served concurrently.
const AT_ONCE: usize = 4;
/// Lockout after the last failed attempt, in milliseconds. It limits both the rate of guesses and the number
/// of audit records.
const PAUSE_MS: i64 = 60_000;
/// Timeout for the member to run its checks and create a join code.
const CHECKS: Duration = Duration::from_secs(20);

/// The actions of a waiting machine for a member that has proven its code.
pub trait Guest: Send + Sync {
    /// Returns a message for each reason why the machine cannot join another cluster.
    fn against(&self) -> BoxFuture<'static, Vec<String>>;
    /// Makes the machine discard its state and join with this invitation. Returns once that is certain to
    /// happen, not when the join is complete.
    fn go(&self, offer: JoinWords) -> BoxFuture<'static, Result<(), String>>;
}

/// The state of a machine that may be waiting to join. It has a code only while it waits.
#[derive(Debug)]
pub(crate) struct Waits {
    places: Semaphore,
    words: Mutex<Words>,
}

impl Default for Waits {
    fn default() -> Self {
        Waits { places: Semaphore::new(AT_ONCE), words: Mutex::default() }
    }
}

#[derive(Debug, Default)]
struct Words {
    open: Option<Open>,
    /// End of the lockout, in milliseconds of `CLOCK_MONOTONIC`. No new code is generated before then.
    pause_until_ms: i64,
}

/// A code that is valid until it expires or runs out of attempts.
struct Open {
    bits: u64,
    key: Key,
    tries: u32,
    until_ms: i64,
    guest: Arc<dyn Guest>,
}

impl std::fmt::Debug for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ActiveCode({} attempts, until {})", self.tries, self.until_ms)
    }
}

/// The result of verifying a proof.
#[derive(Debug, PartialEq, Eq)]
enum Judged {
    /// The proof matches the code.
    Right,
    /// The proof does not match. Holds the number of attempts left.
    Wrong(u32),
    /// No code is active.
    Closed,
}

impl Words {
    fn open_at(&self, now_ms: i64) -> Option<&Open> {
        self.open.as_ref().filter(|open| now_ms < open.until_ms)
    }

    /// Verifies a proof and counts a failure. The last failed attempt revokes the code and starts the
    /// lockout.
    fn judge(&mut self, now_ms: i64, known: impl FnOnce(&Key) -> bool) -> Judged {
        let Some(open) = self.open.as_mut().filter(|open| now_ms < open.until_ms) else {
            return Judged::Closed;
        };
        if known(&open.key) {
            return Judged::Right;
        }
        open.tries = open.tries.saturating_sub(1);
        let left = open.tries;
        if left == 0 {
            (self.open, self.pause_until_ms) = (None, now_ms + PAUSE_MS);
        }
        Judged::Wrong(left)
    }
}

impl Waits {
    fn words(&self) -> MutexGuard<'_, Words> {
        self.words.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Makes this node wait for an invitation from another cluster: generates a code if none is active and the
/// lockout is over. Call it periodically while the node waits. The code exists only in this process, so a
/// restart changes it.
///
/// # Errors
/// If the system cannot provide random numbers or memory.
pub async fn wait(node: &RaftNode, guest: Arc<dyn Guest>) -> Result<(), JoinError> {
    let inner = node.inner();
    {
        let words = inner.waits.words();
        let now_ms = monotonic_ms();
        if words.open_at(now_ms).is_some() || now_ms < words.pause_until_ms {
            return Ok(());
        }
    }
    let bits = new_bits()?;
    let key = derive(bits, &inner.snapshot().uuid).await?;
    let until_ms = monotonic_ms() + OPEN_MS;
    inner.waits.words().open = Some(Open { bits, key, tries: TRIES, until_ms, guest });
    Ok(())
}

/// Stops waiting for an invitation and discards the code.
pub fn stop_waiting(node: &RaftNode) {
    node.inner().waits.words().open = None;
}

/// Returns the code to display, as words separated by spaces, or `None` if the node is not waiting. The code
/// is a secret.
#[must_use]
pub fn own_words(node: &RaftNode) -> Option<String> {
    node.inner().waits.words().open_at(monotonic_ms()).map(|open| join_code::encode(open.bits))
}

/// Serves a connection from a member that wants to invite this machine.
pub(crate) async fn serve_host(inner: Arc<Inner>, mut stream: TlsStream<TcpStream>, from: SocketAddr) {
    let served = match inner.waits.places.try_acquire() {
        Ok(_place) => talk(&inner, &mut stream, from).await,
        Err(_) => Err(JoinError::Refused(vec![
            "the machine is handling too many invitations; try again".to_owned(),
        ])),
    };
    match &served {
        Ok(address) => tracing::info!(%from, address, "accepted an invitation to join a cluster"),
        Err(JoinError::Refused(reasons)) => {
            tracing::warn!(%from, ?reasons, "rejected an invitation to join a cluster");
            if let Err(error) = refuse(&mut stream, reasons).await {
                tracing::debug!(%from, %error, "cannot send the rejection");
            }
        }
        Err(error) => tracing::warn!(%from, %error, "an invitation to join a cluster was aborted"),
    }
    let _ = tokio::time::timeout(Duration::from_secs(1), stream.shutdown()).await;
}

fn closed() -> JoinError {
    let why = "no machine is waiting at that address: it has agents or other nodes, is not an appliance, or had \
     five failed attempts in the last minute; see its screen for details, or run `elpis cluster \
     add-node` and enter the join code on that machine";
    JoinError::Refused(vec![why.to_owned()])
}

async fn talk(
    inner: &Arc<Inner>,
    stream: &mut TlsStream<TcpStream>,
    from: SocketAddr,
) -> Result<String, JoinError> {
    let connection = stream.get_ref().1;
    let exporter = exporter(connection)?;
    let spki = connection.peer_certificates().and_then(|chain| chain.first()).and_then(|c| spki_pin(c));
    let spki = spki.ok_or_else(|| JoinError::Talk("the peer presented no key".to_owned()))?;
    if inner.waits.words().open_at(monotonic_ms()).is_none() {
        return Err(closed());
    }
    send(stream, &Welcome { cluster: inner.snapshot().uuid.clone() }).await?;
    let proof: Proof = receive(stream, STEP).await?;
    let tie = Tie { role: Role::Host, exporter: &exporter, spki: &spki };
    let judged = inner.waits.words().judge(monotonic_ms(), |key| key.proven(&tie, &proof.mac));
    match judged {
        Judged::Right => {}
        Judged::Closed => return Err(closed()),
        Judged::Wrong(left) => {
            let now_ms = inner.cluster_time_ms().await;
            audit(
                inner,
                from,
                format!("wrong join code for this machine; {left} of {TRIES} attempts left"),
                now_ms,
            )
            .await;
            let mut why =
                "the join code is wrong; enter the six words that the machine's screen shows now".to_owned();
            if left == 0 {
                why.push_str(
                    "; that was the fifth failed attempt: the machine will show a new code in a minute",
                );
            }
            return Err(JoinError::Refused(vec![why]));
        }
    }
    let (mac, guest) = {
        let words = inner.waits.words();
        let open = words.open_at(monotonic_ms()).ok_or_else(closed)?;
        let mine = Tie { role: Role::Guest, exporter: &exporter, spki: inner.spki() };
        (open.key.prove(&mine), Arc::clone(&open.guest))
    };
    send(stream, &Proof { mac }).await?;
    send(stream, &Request::of(inner.config(), guest.against().await)?).await?;

    let offer: Offer = match receive(stream, CHECKS).await {
        // The member has already reported the rejection to its operator, so do not send it back.
        Err(JoinError::Refused(reasons)) => return Err(JoinError::Talk(reasons.join("; "))),
        other => other?,
    };
    let address = plain(vec![offer.address]).remove(0);
    join_code::decode(&offer.words.0)?;
    let offer = JoinWords { address: address.clone(), words: offer.words.0, expires_ms: i64::MAX };
    // Take the code out, so that it is used only once and by one member at a time.
    let taken = inner.waits.words().open.take().ok_or_else(closed)?;
    if let Err(why) = guest.go(offer).await {
        inner.waits.words().open = Some(taken);
        return Err(JoinError::Refused(vec![why]));
    }
    send(stream, &Going {}).await?;
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Nobody;

    impl Guest for Nobody {
        fn against(&self) -> BoxFuture<'static, Vec<String>> {
            Box::pin(async { Vec::new() })
        }

        fn go(&self, _: JoinWords) -> BoxFuture<'static, Result<(), String>> {
            Box::pin(async { Ok(()) })
        }
    }

    #[test]
    fn five_wrong_tries_end_the_words_and_time_does() {
        let key = Key::read(&"07".repeat(32)).unwrap();
        let open =
            || Open { bits: 1, key: key.clone(), tries: TRIES, until_ms: 100, guest: Arc::new(Nobody) };
        let mut words = Words { open: Some(open()), pause_until_ms: 0 };
        assert_eq!(words.judge(99, |_| true), Judged::Right);
        assert_eq!(words.judge(100, |_| true), Judged::Closed, "expired");
        for left in (0..TRIES).rev() {
            assert_eq!(words.judge(50, |_| false), Judged::Wrong(left));
        }
        assert_eq!(
            words.judge(50, |_| true),
            Judged::Closed,
            "the correct code is rejected after the lockout begins"
        );
        assert_eq!(words.pause_until_ms, 50 + PAUSE_MS);
        assert!(!format!("{:?}", open()).contains("07"), "the debug output must not contain the key");
    }
}
