//! Decides whether a forced failover or quorum recovery explains a lost head. Performs no I/O.

use super::finding::{Finding, FindingKind};
use super::key::SignedHead;
use super::link::Position;

/// Seconds by which the last surviving head may be older than the lost one. Replication lags less than this.
const MAX_LOSS_S: i64 = 3600;

/// Returns the finding for a lost head, unless a lagging replica explains it. `surviving` is the last authentic head that
/// the chain still contains, and `is_replaced` is whether another link has the sequence number of the lost one.
pub(super) fn find_unexplained_loss(
    lost: &SignedHead,
    surviving: Option<&SignedHead>,
    tip: &Position,
    is_replaced: bool,
) -> Option<Finding> {
    let is_recent = surviving.is_some_and(|head| lost.signed_at.saturating_sub(head.signed_at) <= MAX_LOSS_S);
    let first = surviving.map_or(0, |head| head.sequence).saturating_add(1).min(lost.sequence);
    let kind = if is_replaced { FindingKind::Recomputed } else { FindingKind::Unconfirmed };
    (is_replaced || !is_recent).then(|| Finding::new(kind, (first, lost.sequence), None, &tip.hash))
}
