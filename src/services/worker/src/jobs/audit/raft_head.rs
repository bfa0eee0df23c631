//! Reads and commits the head in Raft, through the node daemon.

use super::Context;
use crate::job::JobError;
use elpis_node_api::{AuditHead, AuditSealUpdate, DatabaseRecovery, read_audit_seal, write_audit_seal};
use elpis_store::audit_integrity::SignedHead;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time that this node may need to apply a head that the master has committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the head, if there is one yet, and the recovery that needs a checkpoint.
pub(super) async fn read(
    context: &Context,
) -> Result<(Option<SignedHead>, Option<DatabaseRecovery>), JobError> {
    let Some(seal) = read_audit_seal(context.run.link.socket()).await? else { return Ok((None, None)) };
    let AuditHead { sequence, hash, settled_id, signed_at, public_key, signature } = seal.head;
    Ok((Some(SignedHead { sequence, hash, settled_id, signed_at, public_key, signature }), seal.recovery))
}

/// Commits a head, and waits until [`read`] returns it.
pub(super) async fn commit(
    context: &Context,
    signed: &SignedHead,
    recovery_index: Option<u64>,
) -> Result<(), JobError> {
    let SignedHead { sequence, hash, settled_id, signed_at, public_key, signature } = signed.clone();
    let head = AuditHead { sequence, hash, settled_id, signed_at, public_key, signature };
    write_audit_seal(context.run.link.socket(), &AuditSealUpdate { head, recovery_index }).await?;
    let started = Instant::now();
    while read(context).await?.0.as_ref() != Some(signed) {
        if started.elapsed() > APPLY_TIMEOUT {
            return Err(
                "this node has not received the new head from the master; see `elpis cluster status`".into(),
            );
        }
        sleep(APPLY_POLL_INTERVAL).await;
    }
    Ok(())
}
