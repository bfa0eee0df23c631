//! The member's side of adding a waiting machine. The member connects to the machine, proves the code from
//! the machine's screen and receives its join request. If all checks pass, it sends the machine an address
//! and a join code.

use super::admission::{audit, clip};
use super::checks::{Found, reasons};
use super::joiner::{Steps, connect};
use super::proof::{Role, Tie, derive, exporter};
use super::protocol::{Going, Offer, Proof, Request, STEP, Welcome, receive, refuse, send};
use super::{JoinError, Progress, Step, add_node};
use crate::raft_node::RaftNode;
use crate::state::{JoinCode, Secret};
use crate::{join_code, tls};
use elpis_tls::spki_pin;
use std::time::Duration;

/// Timeout for the machine's join request. The machine first counts its agents to check that it may be reset.
const LOOKS: Duration = Duration::from_secs(25);

/// Invites the machine that waits at `address` (its cluster port, as `host:port`) and displays the code
/// `words`. Returns the machine's name once it has been sent the invitation; a normal join follows.
///
/// # Errors
/// If the code is malformed or wrong, no machine is waiting at the address, or checks fail. The error then
/// lists every failed check.
pub async fn accept(
    node: &RaftNode,
    address: &str,
    words: &str,
    progress: impl Fn(Progress) + Send + Sync,
) -> Result<String, JoinError> {
    let inner = node.inner();
    let bits = join_code::decode(words)?;
    let mut steps = Steps::new(&progress);
    steps.begin(Step::Connect);
    let mut stream = connect(inner.identity(), address, tls::ALPN_ACCEPT).await?;
    let from = stream.get_ref().0.peer_addr().map_err(|error| JoinError::Talk(error.to_string()))?;
    let connection = stream.get_ref().1;
    if connection.alpn_protocol() != Some(tls::ALPN_ACCEPT) {
        return Err(JoinError::Talk("the address is not the cluster port of a node".to_owned()));
    }
    let exporter = exporter(connection)?;
    let spki = connection.peer_certificates().and_then(|chain| chain.first()).and_then(|c| spki_pin(c));
    let spki = spki.ok_or_else(|| JoinError::Talk("the peer presented no key".to_owned()))?;
    if spki == inner.spki() {
        let why = "that is the address of this node itself; enter the address shown on the other machine's \
             screen";
        return Err(JoinError::Refused(vec![why.to_owned()]));
    }

    steps.begin(Step::Prove);
    let welcome: Welcome = receive(&mut stream, STEP).await?;
    if !(8..=64).contains(&welcome.cluster.len()) {
        return Err(JoinError::Talk("the peer sent no valid cluster ID".to_owned()));
    }
    let key = derive(bits, &welcome.cluster).await?;
    let mine = Tie { role: Role::Host, exporter: &exporter, spki: inner.spki() };
    send(&mut stream, &Proof { mac: key.prove(&mine) }).await?;
    let proof: Proof = receive(&mut stream, STEP).await?;
    if !key.proven(&Tie { role: Role::Guest, exporter: &exporter, spki: &spki }, &proof.mac) {
        return Err(JoinError::NotTheMachine);
    }

    steps.begin(Step::Check);
    let request: Request = receive(&mut stream, LOOKS).await?;
    let leader = inner.catch_up().await;
    let now_ms = inner.cluster_time_ms().await;
    // Run the checks of the join now, before the machine discards its state. This connection proves that it
    // is reachable.
    let code = JoinCode { verifier: Secret::default(), expires_ms: i64::MAX, tries: 1, replaces: None };
    let found = Found { request: &request, spki: &spki, code: &code, now_ms, unreachable: None, leader };
    let reasons = reasons(&inner.snapshot(), &found);
    if !reasons.is_empty() {
        audit(inner, from, format!("node {} not added: {}", clip(&request.name), reasons.join("; ")), now_ms)
            .await;
        refuse(&mut stream, &reasons).await?;
        return Err(JoinError::Refused(reasons));
    }

    steps.begin(Step::Offer);
    let open = add_node(node).await?;
    send(&mut stream, &Offer { address: open.address, words: Secret(open.words) }).await?;
    match receive::<_, Going>(&mut stream, STEP).await {
        Ok(Going {}) => {}
        Err(JoinError::Refused(reasons)) => return Err(JoinError::Refused(reasons)),
        // The machine is resetting itself, so its confirmation may be lost.
        Err(error) => tracing::info!(%from, %error, "the invited machine did not confirm the invitation"),
    }
    steps.end();
    audit(inner, from, format!("node {} invited with its join code", request.name), now_ms).await;
    Ok(request.name)
}
