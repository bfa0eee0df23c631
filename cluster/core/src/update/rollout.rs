//! The agreed state of a rollout: the image, the node being updated, and its progress. Performs no I/O.

use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum length of a stored reason, in characters.
pub const MAX_REASON_CHARS: usize = 400;

/// An image that nodes are updated with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    pub version: String,
    /// The SHA-256 of the whole file, in hex.
    pub sha256: String,
    pub bytes: u64,
}

/// The progress of a node's update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateStep {
    /// The node may fetch the image, but do nothing else.
    #[serde(rename = "waits")]
    Waiting,
    /// The node is writing the image next to the running version.
    #[serde(rename = "writes")]
    Writing,
    /// The node is being drained.
    #[serde(rename = "drains")]
    Draining,
    /// The node is restarting.
    #[serde(rename = "restarts")]
    Restarting,
    /// The node has resumed its work and is being observed.
    #[serde(rename = "settles")]
    Settling,
    Done,
}

impl UpdateStep {
    /// Returns a human-readable description of the step.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            UpdateStep::Waiting => "waiting",
            UpdateStep::Writing => "writing the image",
            UpdateStep::Draining => "draining",
            UpdateStep::Restarting => "restarting",
            UpdateStep::Settling => "online, being observed",
            UpdateStep::Done => "done",
        }
    }
}

/// The update of one node within a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUpdate {
    pub node: NodeId,
    /// The version that the node ran before the update.
    pub from: String,
    /// Whether the node was already drained before the rollout. If so, it stays drained.
    pub drained: bool,
    pub step: UpdateStep,
    /// The cluster time at which this step began, in Unix milliseconds.
    pub since_ms: i64,
}

/// The most recent rollout, which may be in progress, stopped or complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub image: Image,
    /// The node that had the image first. The other nodes fetch it from there.
    pub holder: NodeId,
    /// The node updates, in order.
    pub turns: Vec<NodeUpdate>,
    /// Whether the operator accepted that monitoring pauses if the cluster cannot tolerate a node failure.
    pub with_pause: bool,
    /// How long each node is observed on its new version before the next node is updated.
    pub watch_ms: i64,
    /// The start time: cluster time, in Unix milliseconds.
    pub begun_ms: i64,
    /// When the rollout stopped or completed.
    pub ended_ms: Option<i64>,
    /// The reason why the rollout stopped. `None` after the end means that it succeeded.
    pub stopped: Option<String>,
}

/// A Raft entry that changes the rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutEntry {
    Begin {
        image: Image,
        holder: NodeId,
        turns: Vec<NodeUpdate>,
        with_pause: bool,
        watch_ms: i64,
        at_ms: i64,
    },
    /// Advances the node to this step from the preceding one.
    #[serde(rename = "Go")]
    Advance {
        node: NodeId,
        step: UpdateStep,
        at_ms: i64,
    },
    /// All nodes have been updated.
    End {
        at_ms: i64,
    },
    Stop {
        why: String,
        at_ms: i64,
    },
}

impl fmt::Display for RolloutEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RolloutEntry::Begin { image, turns, .. } => {
                write!(f, "update of {} nodes to {}", turns.len(), image.version)
            }
            RolloutEntry::Advance { node, step, .. } => {
                write!(f, "update: node {node} {}", step.description())
            }
            RolloutEntry::End { .. } => f.write_str("update done"),
            RolloutEntry::Stop { why, .. } => write!(f, "update stopped: {why}"),
        }
    }
}

/// The reason why a Raft log entry was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RolloutError {
    #[error("an update to {0} is in progress: stop it first with `elpis update stop`")]
    #[serde(rename = "GoesOn")]
    InProgress(String),
    #[error("no update is in progress")]
    #[serde(rename = "Nothing")]
    NotInProgress,
    #[error("there are no nodes to update")]
    #[serde(rename = "Nobody")]
    NoNodes,
}

impl Rollout {
    #[must_use]
    pub fn is_in_progress(&self) -> bool {
        self.ended_ms.is_none()
    }

    /// Returns the update of the current node: the first one that is not done.
    #[must_use]
    pub fn current(&self) -> Option<&NodeUpdate> {
        self.turns.iter().find(|turn| turn.step != UpdateStep::Done)
    }

    /// Returns when the latest step of any node began.
    #[must_use]
    pub fn last_progress_ms(&self) -> i64 {
        self.turns.iter().map(|turn| turn.since_ms).max().unwrap_or(self.begun_ms)
    }

    /// Applies a Raft log entry. Returns `Ok(false)` if the entry has no effect because it is stale or was
    /// already applied.
    ///
    /// # Errors
    /// If the entry starts a rollout without nodes or while another is in progress, or if it needs a rollout
    /// and none is in progress.
    pub fn apply(rollout: &mut Option<Rollout>, entry: &RolloutEntry) -> Result<bool, RolloutError> {
        let running = rollout.as_mut().filter(|rollout| rollout.is_in_progress());
        match (entry, running) {
            (RolloutEntry::Begin { .. }, Some(running)) => {
                Err(RolloutError::InProgress(running.image.version.clone()))
            }
            (RolloutEntry::Begin { turns, .. }, None) if turns.is_empty() => Err(RolloutError::NoNodes),
            (RolloutEntry::Begin { image, holder, turns, with_pause, watch_ms, at_ms }, None) => {
                let reset = |turn: &NodeUpdate| NodeUpdate {
                    step: UpdateStep::Waiting,
                    since_ms: *at_ms,
                    ..turn.clone()
                };
                *rollout = Some(Rollout {
                    image: image.clone(),
                    holder: *holder,
                    turns: turns.iter().map(reset).collect(),
                    with_pause: *with_pause,
                    watch_ms: *watch_ms,
                    begun_ms: *at_ms,
                    ended_ms: None,
                    stopped: None,
                });
                Ok(true)
            }
            (_, None) => Err(RolloutError::NotInProgress),
            (RolloutEntry::Advance { node, step, at_ms }, Some(running)) => {
                let turn = running.turns.iter_mut().find(|turn| turn.step != UpdateStep::Done);
                // Only the current node may advance, and only by one step.
                let Some(turn) = turn.filter(|turn| turn.node == *node && turn.step as u8 + 1 == *step as u8)
                else {
                    return Ok(false);
                };
                (turn.step, turn.since_ms) = (*step, *at_ms);
                Ok(true)
            }
            (RolloutEntry::End { at_ms }, Some(running)) if running.current().is_none() => {
                running.ended_ms = Some(*at_ms);
                Ok(true)
            }
            (RolloutEntry::End { .. }, Some(_)) => Ok(false),
            (RolloutEntry::Stop { why, at_ms }, Some(running)) => {
                running.ended_ms = Some(*at_ms);
                running.stopped = Some(why.chars().take(MAX_REASON_CHARS).collect());
                Ok(true)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(nodes: &[NodeId]) -> RolloutEntry {
        let turn = |node: &NodeId| NodeUpdate {
            node: *node,
            from: "1".into(),
            drained: false,
            step: UpdateStep::Done,
            since_ms: 0,
        };
        let image = Image { version: "2".into(), sha256: "ab".into(), bytes: 9 };
        RolloutEntry::Begin {
            image,
            holder: 2,
            turns: nodes.iter().map(turn).collect(),
            with_pause: false,
            watch_ms: 9,
            at_ms: 5,
        }
    }

    #[test]
    fn advances_one_node_and_one_step_at_a_time() {
        let mut rollout = None;
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[])), Err(RolloutError::NoNodes));
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[3, 2])), Ok(true));
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[3])), Err(RolloutError::InProgress("2".into())));
        let advance = |rollout: &mut _, node, step| {
            Rollout::apply(rollout, &RolloutEntry::Advance { node, step, at_ms: 7 })
        };
        assert_eq!(
            advance(&mut rollout, 2, UpdateStep::Writing),
            Ok(false),
            "node 2 is not the current node"
        );
        assert_eq!(advance(&mut rollout, 3, UpdateStep::Draining), Ok(false), "a step is skipped");
        for node in [3, 2] {
            assert_eq!(Rollout::apply(&mut rollout, &RolloutEntry::End { at_ms: 8 }), Ok(false));
            for step in [
                UpdateStep::Writing,
                UpdateStep::Draining,
                UpdateStep::Restarting,
                UpdateStep::Settling,
                UpdateStep::Done,
            ] {
                assert_eq!(advance(&mut rollout, node, step), Ok(true), "{node} {step:?}");
                assert_eq!(advance(&mut rollout, node, step), Ok(false), "the entry is repeated");
            }
        }
        assert_eq!(Rollout::apply(&mut rollout, &RolloutEntry::End { at_ms: 8 }), Ok(true));
        assert_eq!(advance(&mut rollout, 2, UpdateStep::Done), Err(RolloutError::NotInProgress));
        assert!(rollout.unwrap().stopped.is_none());
    }

    #[test]
    fn new_rollout_can_start_after_stop() {
        let mut rollout = None;
        let stop = RolloutEntry::Stop { why: "x".repeat(1_000), at_ms: 6 };
        assert_eq!(Rollout::apply(&mut rollout, &stop), Err(RolloutError::NotInProgress));
        Rollout::apply(&mut rollout, &begin(&[2])).unwrap();
        assert_eq!(Rollout::apply(&mut rollout, &stop), Ok(true));
        let stopped = rollout.clone().unwrap();
        assert_eq!((stopped.ended_ms, stopped.stopped.unwrap().len()), (Some(6), MAX_REASON_CHARS));
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[2])), Ok(true));
    }
}
