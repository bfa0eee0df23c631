//! What verification finds wrong with the chain. Performs no I/O.

use serde::{Deserialize, Serialize};

/// A kind of tampering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// A record or its link differs from its hash.
    Modified,
    /// A record is gone, but its link remains.
    Deleted,
    /// Links are gone from the middle of the chain.
    Missing,
    /// The chain ends before the sealed head.
    Truncated,
    /// A record has an ID that was already sealed as unused.
    Inserted,
    /// The links are consistent, but lead to another hash than a signed head.
    Recomputed,
    /// A head or checkpoint has no trusted signature.
    Forged,
    /// A recovery lost more of the sealed links than a lagging replica explains.
    Unconfirmed,
}

impl FindingKind {
    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            FindingKind::Modified => "modified",
            FindingKind::Deleted => "deleted",
            FindingKind::Missing => "missing",
            FindingKind::Truncated => "truncated",
            FindingKind::Inserted => "inserted",
            FindingKind::Recomputed => "recomputed",
            FindingKind::Forged => "forged",
            FindingKind::Unconfirmed => "unconfirmed",
        }
    }
}

/// Damage to consecutive links. Checkpoints store it as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The kind of damage.
    pub kind: FindingKind,
    /// The sequence number of the first affected link. For records without a link, that of the link before them.
    pub first: u64,
    /// The sequence number of the last affected link.
    pub last: u64,
    /// The ID of the first affected record. If its link is gone, the ID of the last record before the gap.
    pub record_id: Option<u64>,
    /// The number of affected links or records.
    pub count: u64,
    /// A hash of what was found instead, so that an acceptance covers no later change.
    pub(super) fingerprint: String,
}

impl Finding {
    pub(super) fn new(
        kind: FindingKind,
        (first, last): (u64, u64),
        record_id: Option<u64>,
        fingerprint: &str,
    ) -> Finding {
        let count = last.saturating_sub(first).saturating_add(1);
        Finding { kind, first, last, record_id, count, fingerprint: fingerprint.to_owned() }
    }

    /// Returns whether accepting this finding also accepts `found`.
    pub(super) fn covers(&self, found: &Finding) -> bool {
        let is_same_start = (self.first, &self.fingerprint) == (found.first, &found.fingerprint);
        match (self.kind, found.kind) {
            // Retention shortens the range.
            (FindingKind::Recomputed, FindingKind::Recomputed) => {
                self.first <= found.first && found.last <= self.last
            }
            // Later links turn a truncated tail into a gap.
            (FindingKind::Truncated, FindingKind::Missing) => is_same_start,
            (accepted, kind) => accepted == kind && is_same_start && self.last == found.last,
        }
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let links = match (self.first, self.last) {
            (first, last) if first == last => format!("link {first}"),
            (first, last) => format!("links {first} to {last}"),
        };
        let record =
            self.record_id.map_or_else(|| "a checkpoint".to_owned(), |id| format!("audit record {id}"));
        let others = self.count.saturating_sub(1);
        let after =
            self.record_id.map_or_else(|| "at its start".to_owned(), |id| format!("after audit record {id}"));
        match self.kind {
            FindingKind::Modified if others == 0 => write!(f, "{record} was modified ({links})"),
            FindingKind::Modified => write!(f, "{record} and {others} more were modified ({links})"),
            FindingKind::Deleted if others == 0 => write!(f, "{record} was deleted ({links})"),
            FindingKind::Deleted => write!(f, "{record} and {others} more were deleted ({links})"),
            FindingKind::Inserted if others == 0 => write!(f, "{record} was inserted among sealed records"),
            FindingKind::Inserted => {
                write!(f, "{record} and {others} more were inserted among sealed records")
            }
            FindingKind::Missing => write!(f, "the log has a gap {after} ({links} missing)"),
            FindingKind::Truncated => write!(f, "the log was truncated {after} ({links} missing)"),
            FindingKind::Unconfirmed => {
                write!(f, "a recovery lost the head, and no recent one remains ({links} lost or unconfirmed)")
            }
            FindingKind::Recomputed if self.record_id.is_none() => {
                write!(f, "the chain was recomputed ({links} differ from the signed head)")
            }
            FindingKind::Recomputed => {
                write!(
                    f,
                    "the chain was recomputed from {record} or a later one ({links} differ from the signed head)"
                )
            }
            FindingKind::Forged => write!(f, "a head or checkpoint has no trusted signature ({links})"),
        }
    }
}
