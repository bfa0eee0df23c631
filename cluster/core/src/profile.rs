//! The timing profile: the election and lease timings that the whole cluster has agreed on, and how they
//! change while the cluster is running.
//!
//! Pure. At any time a node uses a profile for each of two quantities, and lease safety rests on one rule
//! between them:
//!
//! * The **election delay** is the profile that the node's Raft instance was started with. After contact with
//!   a leader, the node votes for no replacement for this profile's `election_max`. As a new leader, it waits
//!   for this profile's lease duration and `election_max` before it declares any node dead.
//! * The **lease validity** is the profile that leases are measured by: how long a grant is valid, and how
//!   long a quorum's acknowledgement lets a leader act. A leader takes it from the replicated state, and
//!   never uses one longer than its own election delay.
//!
//! **No lease validity in effect is longer than the election delay of any member.** Given this rule, it does
//! not matter which node leads, votes or grants. A voter that acknowledged a leader elects another only after
//! the validity that the leader derived from that acknowledgement has ended. Every grant of an old leader was
//! therefore issued before its successor's election, and the successor waits at least as long as such a grant
//! is valid. An election delay that is longer than necessary costs time, never safety.
//!
//! A change therefore has two phases, and [`ProfileState`] records its progress:
//!
//! | direction | first phase | condition for the second phase | second phase |
//! |---|---|---|---|
//! | slower | [`ProfileChange::Requested`]: the election delay grows | all members, and all nodes in Raft's membership, have reported that they run with it | [`ProfileChange::LeaseValidity`] |
//! | faster | [`ProfileChange::Requested`]: the lease validity shrinks immediately | the longest earlier lease has expired by the leader's clock; every new leader restarts this wait | [`ProfileChange::ElectionDelay`] |
//!
//! A leader uses a lease validity only after it has applied the first entry of its term, and with it
//! everything agreed earlier. A node that was offline thus cannot use an outdated validity, so a change to a
//! faster profile waits for no member. A change to a slower profile waits for every member, because an
//! offline member may return with its old, shorter election delay. A node that joins during a change is a
//! member from its admission on, and gets its election delay from a state that includes its admission.
//!
//! Raft reads its timings only at startup, so a node daemon must restart when its election delay changes. It
//! first writes the new value to `node.json` ([`SavedProfile`]), and exits when the leader instructs it to,
//! one node at a time. The saved value carries the number of the step it came from, and only a later step
//! replaces it. A node that starts with an old state therefore does not revert to a shorter election delay
//! after it has reported a longer one.

pub mod headroom;

use crate::mutants;
use crate::timings::Timings;
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

/// A set of timings. Variants are ordered from fastest to slowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// For a single site with machines that do not stall.
    Lan,
    /// For machines that stall.
    Safe,
    /// For two sites, or machines that stall heavily.
    Metro,
}

impl Profile {
    /// All profiles, fastest first.
    pub const ALL: [Profile; 3] = [Profile::Lan, Profile::Safe, Profile::Metro];

    /// Returns the name that users and scripts use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Profile::Lan => "lan",
            Profile::Safe => "safe",
            Profile::Metro => "metro",
        }
    }

    /// Returns the timings that Raft is started with.
    #[must_use]
    pub const fn timings(self) -> Timings {
        match self {
            Profile::Lan => Timings::LAN,
            Profile::Safe => Timings::SAFE,
            Profile::Metro => Timings::METRO,
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Profile {
    type Err = String;

    fn from_str(text: &str) -> Result<Profile, String> {
        let known = Profile::ALL.into_iter().find(|profile| profile.name() == text);
        known.ok_or_else(|| "the profile must be lan, safe or metro".to_owned())
    }
}

/// The timing profile state that the cluster has agreed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreed {
    /// The most recently requested profile, on which the other two fields converge.
    pub wanted: Profile,
    /// The profile that leases are measured by.
    pub claim: Profile,
    /// The profile that nodes must run Raft with. Never faster than the lease validity.
    pub patience: Profile,
    /// Incremented by every change. 0 means that no profile has been agreed: each node runs with the profile
    /// it was started with, and uses no longer lease validity.
    pub step: u64,
}

impl Default for Agreed {
    fn default() -> Self {
        Agreed { wanted: Profile::Metro, claim: Profile::Metro, patience: Profile::Metro, step: 0 }
    }
}

/// A Raft entry that changes the timing profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The cluster is created with this profile.
    Formed(Profile),
    /// An operator requests a different profile.
    Wanted(Profile),
    /// Extends the lease validity to the target profile. The nodes in `confirmed` have reported a sufficient
    /// election delay at this step.
    Claim { step: u64, heard: BTreeSet<NodeId> },
    /// Shortens the election delay to the target profile, because no longer lease is still valid.
    Patience { step: u64 },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Formed(profile) => write!(f, "the cluster starts with profile {profile}"),
            Change::Wanted(profile) => write!(f, "profile {profile} requested"),
            Change::Claim { step, .. } => {
                write!(f, "lease validity set to the requested profile (step {step})")
            }
            Change::Patience { step } => {
                write!(f, "election delay reduced to the requested profile (step {step})")
            }
        }
    }
}

impl Agreed {
    /// Returns whether both phases of the latest change are complete.
    #[must_use]
    pub fn settled(&self) -> bool {
        self.claim == self.wanted && self.patience == self.wanted
    }

    /// Applies an entry and returns whether it changed anything. `members` are the members in the replicated
    /// state. An entry for a stale step has no effect.
    pub(crate) fn apply(&mut self, change: &Change, members: &BTreeSet<NodeId>) -> bool {
        let before = *self;
        let wanted = self.wanted;
        match change {
            Change::Formed(profile) if self.step == 0 && members.is_empty() => {
                (self.wanted, self.claim, self.patience) = (*profile, *profile, *profile);
                self.step = 1;
            }
            Change::Wanted(profile) => {
                if self.step == 0 {
                    // The nodes' current profiles are unknown, so use the shortest lease validity until all
                    // have reported theirs.
                    self.claim = Profile::Lan;
                }
                self.wanted = *profile;
                self.patience = self.patience.max(*profile);
                self.claim = self.claim.min(*profile);
            }
            Change::Claim { step, heard }
                if *step == self.step && self.claim < wanted && members.is_subset(heard) =>
            {
                self.claim = wanted.min(self.patience);
            }
            Change::Patience { step } if *step == self.step => {
                self.patience = self.patience.min(wanted).max(self.claim);
            }
            _ => {}
        }
        if *self == before {
            return false;
        }
        self.step = before.step + 1;
        true
    }

    /// Returns the lease validity for a node whose Raft instance runs with `election_delay`.
    #[must_use]
    pub fn claims(&self, mine: Profile) -> Profile {
        self.claim.min(mine)
    }
}

/// The election delay that a node saves on disk, and runs with from its next start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    pub patience: Profile,
    /// The step of [`ProfileState`] that the value came from.
    pub step: u64,
}

impl Kept {
    /// Returns the value to save once the replicated state is `agreed`, or `None` if there is nothing newer
    /// to save.
    #[must_use]
    pub fn after(kept: Option<Kept>, agreed: &Agreed) -> Option<Kept> {
        let next = Kept { patience: agreed.patience, step: agreed.step };
        (agreed.step > kept.map_or(0, |kept| kept.step)).then_some(next)
    }
}

/// The profile that a node reports with its renewals: the election delay it is running with, and the latest
/// step it has saved.
pub type Shown = Kept;

/// Returns the second phase of a change if it is due. `reported` holds the members' reports, `raft` the nodes
/// in Raft's membership, and `elapsed_ms` the time since this leader first saw the current step.
#[must_use]
pub fn next(
    agreed: &Agreed,
    shown: &BTreeMap<NodeId, Shown>,
    members: &BTreeSet<NodeId>,
    raft: &BTreeSet<NodeId>,
    passed_ms: i64,
) -> Option<Change> {
    let step = agreed.step;
    if agreed.claim < agreed.wanted {
        let is_patient = |id: &&NodeId| {
            shown.get(*id).is_some_and(|shown| shown.step == step && shown.patience >= agreed.wanted)
        };
        let heard: BTreeSet<NodeId> = members.union(raft).filter(is_patient).copied().collect();
        let all = members.is_subset(&heard) && raft.is_subset(&heard);
        let heard = if mutants::on("claim-before-all") { members.clone() } else { heard };
        return (all || mutants::on("claim-before-all")).then_some(Change::Claim { step, heard });
    }
    let longest = crate::lease::LeaseTimings::of(agreed.patience);
    let over = passed_ms > longest.expired_after_ms().max(longest.predecessor_after_ms());
    let due = agreed.wanted < agreed.patience && (over || mutants::on("impatient-at-once"));
    due.then_some(Change::Patience { step })
}

/// Returns the members that have saved the agreed election delay but are not running with it yet. Each of
/// them must restart.
#[must_use]
pub fn waiting(agreed: &Agreed, shown: &BTreeMap<NodeId, Shown>) -> BTreeSet<NodeId> {
    let waits = |shown: &Shown| shown.step == agreed.step && shown.patience != agreed.patience;
    shown.iter().filter(|(_, shown)| waits(shown)).map(|(id, _)| *id).collect()
}

/// The timings that two nodes exchange when they connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Greeting {
    /// The profile that the node's Raft instance runs with.
    pub patience: Profile,
    /// The lease validity that the node would use, and the agreed step it is based on. The node with the
    /// later step is authoritative.
    pub claim: Profile,
    pub step: u64,
}

impl Greeting {
    /// Creates the handshake of a node that runs with `election_delay` and has applied `agreed`.
    #[must_use]
    pub fn new(patience: Profile, agreed: &Agreed) -> Greeting {
        Greeting { patience, claim: agreed.claims(patience), step: agreed.step }
    }

    /// Returns the reason why the two nodes must not work together, if the lease validity of one exceeds the
    /// election delay of the other. This cannot happen while the data directories are intact.
    #[must_use]
    pub fn misfit(&self, node: NodeId, other: &Greeting, its: NodeId) -> Option<String> {
        let sides = [(self, other, its), (other, self, node)];
        let (by, _, hasty) = sides.into_iter().find(|(by, waits, _)| {
            // The lease validity of a node that was offline and has an older step is obsolete.
            by.step >= waits.step && by.claim > waits.patience
        })?;
        Some(format!(
            "node {hasty} runs with faster timings than the cluster's leases allow (profile {}): its \
             data directory is out of date, or --profile was changed manually; reset node {hasty}, \
             empty its data directory and join it again",
            by.claim
        ))
    }
}

#[cfg(test)]
mod tests;
