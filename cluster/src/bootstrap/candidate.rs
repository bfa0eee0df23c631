//! The waiting machine's side of an invitation. The machine has its own six-word join code, which appears
//! only on its screen. A member that proves the code receives the machine's join request and may direct it to
//! a cluster.

use super::admission::audit;
use super::proof::{ChannelBinding, JoinKey, ProofRole, derive_key, exporter, random_code_bits};
use super::protocol::{
    CHECKS_TIMEOUT, JoinRequest, Offer, OfferAccepted, Proof, STEP_TIMEOUT, Welcome, receive,
    sanitize_reasons, send, send_rejection,
};
use super::{CODE_LIFETIME_MS, JoinError, JoinInvitation, MAX_ATTEMPTS};
use crate::join_code;
use crate::raft_node::{Inner, RaftNode};
use crate::types::monotonic_ms;
use elpis_tls::spki_pin;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::server::TlsStream;

/// Maximum number of members served concurrently.
const MAX_CONCURRENT_INVITATIONS: usize = 4;
/// Lockout after the last failed attempt, in milliseconds. It limits both the rate of guesses and the number
/// of audit records.
const LOCKOUT_MS: i64 = 60_000;

/// The actions of a waiting machine for a member that has proven its join code.
pub trait Candidate: Send + Sync {
    /// Returns a message for each reason why the machine cannot join another cluster.
    fn blockers(&self) -> BoxFuture<'static, Vec<String>>;
    /// Makes the machine discard its state and join with this invitation. Returns once that is certain to
    /// happen, not when the join is complete.
    fn start_join(&self, offer: JoinInvitation) -> BoxFuture<'static, Result<(), String>>;
}

/// The state of a machine that may be waiting to join. It has a join code only while it waits.
#[derive(Debug)]
pub(crate) struct CandidateState {
    permits: Semaphore,
    code: Mutex<CodeState>,
}

impl Default for CandidateState {
    fn default() -> Self {
        CandidateState { permits: Semaphore::new(MAX_CONCURRENT_INVITATIONS), code: Mutex::default() }
    }
}

#[derive(Debug, Default)]
struct CodeState {
    active: Option<ActiveCode>,
    /// End of the lockout, in milliseconds of `CLOCK_MONOTONIC`. No new join code is generated before then.
    locked_until_ms: i64,
}

/// A join code that is valid until it expires or runs out of attempts.
struct ActiveCode {
    bits: u64,
    key: JoinKey,
    attempts_left: u32,
    expires_ms: i64,
    candidate: Arc<dyn Candidate>,
}

impl std::fmt::Debug for ActiveCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ActiveCode({} attempts, until {})", self.attempts_left, self.expires_ms)
    }
}

/// The result of verifying a proof.
#[derive(Debug, PartialEq, Eq)]
enum ProofResult {
    /// The proof matches the join code.
    Valid,
    /// The proof does not match. Holds the number of attempts left.
    Invalid(u32),
    /// No code is active.
    NoCode,
}

impl CodeState {
    fn active_at(&self, now_ms: i64) -> Option<&ActiveCode> {
        self.active.as_ref().filter(|open| now_ms < open.expires_ms)
    }

    /// Verifies a proof and counts a failure. The last failed attempt revokes the join code and starts the
    /// lockout.
    fn verify(&mut self, now_ms: i64, is_valid: impl FnOnce(&JoinKey) -> bool) -> ProofResult {
        let Some(open) = self.active.as_mut().filter(|open| now_ms < open.expires_ms) else {
            return ProofResult::NoCode;
        };
        if is_valid(&open.key) {
            return ProofResult::Valid;
        }
        open.attempts_left = open.attempts_left.saturating_sub(1);
        let left = open.attempts_left;
        if left == 0 {
            (self.active, self.locked_until_ms) = (None, now_ms + LOCKOUT_MS);
        }
        ProofResult::Invalid(left)
    }
}

/// Makes this node wait for an invitation from another cluster: generates a join code if none is active and
/// the lockout is over. Call it periodically while the node waits. The code exists only in this process, so a
/// restart changes it.
///
/// # Errors
/// If the system cannot provide random numbers or memory.
pub async fn wait_for_invitation(node: &RaftNode, candidate: Arc<dyn Candidate>) -> Result<(), JoinError> {
    let inner = node.inner();
    {
        let words = inner.candidate.code.lock();
        let now_ms = monotonic_ms();
        if words.active_at(now_ms).is_some() || now_ms < words.locked_until_ms {
            return Ok(());
        }
    }
    let bits = random_code_bits()?;
    let key = derive_key(bits, &inner.snapshot().uuid).await?;
    let expires_ms = monotonic_ms() + CODE_LIFETIME_MS;
    inner.candidate.code.lock().active =
        Some(ActiveCode { bits, key, attempts_left: MAX_ATTEMPTS, expires_ms, candidate });
    Ok(())
}

/// Stops waiting for an invitation and discards the join code.
pub fn stop_waiting(node: &RaftNode) {
    node.inner().candidate.code.lock().active = None;
}

/// Returns the join code to display, as words separated by spaces, or `None` if the node is not waiting. The
/// code is a secret.
#[must_use]
pub fn displayed_code(node: &RaftNode) -> Option<String> {
    node.inner().candidate.code.lock().active_at(monotonic_ms()).map(|open| join_code::encode(open.bits))
}

/// Serves a connection from a member that wants to invite this machine.
pub(crate) async fn serve_invitation(inner: Arc<Inner>, mut stream: TlsStream<TcpStream>, from: SocketAddr) {
    let result = match inner.candidate.permits.try_acquire() {
        Ok(_permit) => handle_invitation(&inner, &mut stream, from).await,
        Err(_) => Err(JoinError::Refused(vec![
            "the machine is handling too many invitations; try again".to_owned(),
        ])),
    };
    match &result {
        Ok(address) => tracing::info!(%from, address, "accepted an invitation to join a cluster"),
        Err(JoinError::Refused(reasons)) => {
            tracing::warn!(%from, ?reasons, "rejected an invitation to join a cluster");
            if let Err(error) = send_rejection(&mut stream, reasons).await {
                tracing::debug!(%from, %error, "cannot send the rejection");
            }
        }
        Err(error) => tracing::warn!(%from, %error, "an invitation to join a cluster was aborted"),
    }
    let _ = tokio::time::timeout(Duration::from_secs(1), stream.shutdown()).await;
}

fn not_waiting_error() -> JoinError {
    let why = "no machine is waiting at that address: it has agents or other nodes, is not an appliance, or had \
        five failed attempts in the last minute; see its screen for details, or run `elpis cluster \
        add-node` and enter the join code on that machine";
    JoinError::Refused(vec![why.to_owned()])
}

async fn handle_invitation(
    inner: &Arc<Inner>,
    stream: &mut TlsStream<TcpStream>,
    from: SocketAddr,
) -> Result<String, JoinError> {
    let connection = stream.get_ref().1;
    let exporter = exporter(connection)?;
    let spki = connection.peer_certificates().and_then(|chain| chain.first()).and_then(|c| spki_pin(c));
    let spki = spki.ok_or_else(|| JoinError::Protocol("the peer presented no key".to_owned()))?;
    if inner.candidate.code.lock().active_at(monotonic_ms()).is_none() {
        return Err(not_waiting_error());
    }
    send(stream, &Welcome { cluster: inner.snapshot().uuid.clone() }).await?;
    let proof: Proof = receive(stream, STEP_TIMEOUT).await?;
    let binding = ChannelBinding { role: ProofRole::Inviter, exporter: &exporter, spki: &spki };
    let result = inner.candidate.code.lock().verify(monotonic_ms(), |key| key.verify(&binding, &proof.mac));
    match result {
        ProofResult::Valid => {}
        ProofResult::NoCode => return Err(not_waiting_error()),
        ProofResult::Invalid(left) => {
            let now_ms = inner.cluster_time_ms().await;
            audit(
                inner,
                from,
                format!("wrong join code for this machine; {left} of {MAX_ATTEMPTS} attempts left"),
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
    let (mac, candidate) = {
        let words = inner.candidate.code.lock();
        let open = words.active_at(monotonic_ms()).ok_or_else(not_waiting_error)?;
        let own_binding =
            ChannelBinding { role: ProofRole::Candidate, exporter: &exporter, spki: inner.spki() };
        (open.key.prove(&own_binding), Arc::clone(&open.candidate))
    };
    send(stream, &Proof { mac }).await?;
    send(stream, &JoinRequest::new(inner.config(), candidate.blockers().await)?).await?;

    let offer: Offer = match receive(stream, CHECKS_TIMEOUT).await {
        // The member has already reported the rejection to its operator, so do not send it back.
        Err(JoinError::Refused(reasons)) => return Err(JoinError::Protocol(reasons.join("; "))),
        other => other?,
    };
    let address = sanitize_reasons(vec![offer.address]).remove(0);
    join_code::decode(&offer.words.0)?;
    let offer = JoinInvitation { address: address.clone(), words: offer.words.0, expires_ms: i64::MAX };
    // Take the code out, so that it is used only once and by one member at a time.
    let taken = inner.candidate.code.lock().active.take().ok_or_else(not_waiting_error)?;
    if let Err(why) = candidate.start_join(offer).await {
        inner.candidate.code.lock().active = Some(taken);
        return Err(JoinError::Refused(vec![why]));
    }
    send(stream, &OfferAccepted {}).await?;
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoopCandidate;

    impl Candidate for NoopCandidate {
        fn blockers(&self) -> BoxFuture<'static, Vec<String>> {
            Box::pin(async { Vec::new() })
        }

        fn start_join(&self, _: JoinInvitation) -> BoxFuture<'static, Result<(), String>> {
            Box::pin(async { Ok(()) })
        }
    }

    #[test]
    fn code_ends_after_five_failed_attempts_or_expiry() {
        let key = JoinKey::from_verifier(&"07".repeat(32)).unwrap();
        let open = || ActiveCode {
            bits: 1,
            key: key.clone(),
            attempts_left: MAX_ATTEMPTS,
            expires_ms: 100,
            candidate: Arc::new(NoopCandidate),
        };
        let mut words = CodeState { active: Some(open()), locked_until_ms: 0 };
        assert_eq!(words.verify(99, |_| true), ProofResult::Valid);
        assert_eq!(words.verify(100, |_| true), ProofResult::NoCode, "expired");
        for left in (0..MAX_ATTEMPTS).rev() {
            assert_eq!(words.verify(50, |_| false), ProofResult::Invalid(left));
        }
        assert_eq!(
            words.verify(50, |_| true),
            ProofResult::NoCode,
            "the correct code is rejected after the lockout begins"
        );
        assert_eq!(words.locked_until_ms, 50 + LOCKOUT_MS);
        assert!(!format!("{:?}", open()).contains("07"), "the debug output must not contain the key");
    }
}
