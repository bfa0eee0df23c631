//! The agreed state of a rollout: the image, the node being updated, and its progress. Pure.

use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum length of a stored reason, in characters.
pub const MAX_WORDS: usize = 400;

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
pub enum Step {
    /// The node may fetch the image, but do nothing else.
    Waits,
    /// The node is writing the image next to the running version.
    Writes,
    /// The node is being drained.
    Drains,
    /// The node is restarting.
    Restarts,
    /// The node has resumed its work and is being observed.
    Settles,
    Done,
}

impl Step {
    /// Returns a human-readable description of the step.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Step::Waits => "waiting",
            Step::Writes => "writing the image",
            Step::Drains => "draining",
            Step::Restarts => "restarting",
            Step::Settles => "online, being observed",
            Step::Done => "done",
        }
    }
}

/// The update of one node within a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    pub node: NodeId,
    /// The version that the node ran before the update.
    pub from: String,
    /// Whether the node was already drained before the rollout. If so, it stays drained.
    pub drained: bool,
    pub step: Step,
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
    pub turns: Vec<Turn>,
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
pub enum Entry {
    Begin {
        image: Image,
        holder: NodeId,
        turns: Vec<Turn>,
        with_pause: bool,
        watch_ms: i64,
        at_ms: i64,
    },
    /// Advances the node to this step from the preceding one.
    Go {
        node: NodeId,
        step: Step,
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

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Entry::Begin { image, turns, .. } => {
                write!(f, "update of {} nodes to {}", turns.len(), image.version)
            }
            Entry::Go { node, step, .. } => write!(f, "update: node {node} {}", step.words()),
            Entry::End { .. } => f.write_str("update done"),
            Entry::Stop { why, .. } => write!(f, "update stopped: {why}"),
        }
    }
}

/// The reason why an entry was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    #[error("an update to {0} is in progress: stop it first with `elpis update stop`")]
    GoesOn(String),
    #[error("no update is in progress")]
    Nothing,
    #[error("there are no nodes to update")]
    Nobody,
}

impl Rollout {
    #[must_use]
    pub fn goes_on(&self) -> bool {
        self.ended_ms.is_none()
    }

    /// Returns the update of the current node: the first one that is not done.
    #[must_use]
    pub fn current(&self) -> Option<&Turn> {
        self.turns.iter().find(|turn| turn.step != Step::Done)
    }

    /// Returns when the latest step of any node began.
    #[must_use]
    pub fn moved_ms(&self) -> i64 {
        self.turns.iter().map(|turn| turn.since_ms).max().unwrap_or(self.begun_ms)
    }

    /// Applies an entry. Returns `Ok(false)` if the entry has no effect because it is stale or was already
    /// applied.
    ///
    /// # Errors
    /// If the entry starts a rollout without nodes or while another is in progress, or if it needs a rollout
    /// and none is in progress.
    pub fn apply(rollout: &mut Option<Rollout>, entry: &Entry) -> Result<bool, Refused> {
        let going = rollout.as_mut().filter(|rollout| rollout.goes_on());
        match (entry, going) {
            (Entry::Begin { .. }, Some(going)) => Err(Refused::GoesOn(going.image.version.clone())),
            (Entry::Begin { turns, .. }, None) if turns.is_empty() => Err(Refused::Nobody),
            (Entry::Begin { image, holder, turns, with_pause, watch_ms, at_ms }, None) => {
                let waits = |turn: &Turn| Turn { step: Step::Waits, since_ms: *at_ms, ..turn.clone() };
                *rollout = Some(Rollout {
                    image: image.clone(),
                    holder: *holder,
                    turns: turns.iter().map(waits).collect(),
                    with_pause: *with_pause,
                    watch_ms: *watch_ms,
                    begun_ms: *at_ms,
                    ended_ms: None,
                    stopped: None,
                });
                Ok(true)
            }
            (_, None) => Err(Refused::Nothing),
            (Entry::Go { node, step, at_ms }, Some(going)) => {
                let turn = going.turns.iter_mut().find(|turn| turn.step != Step::Done);
                // Only the current node may advance, and only by one step.
                let Some(turn) = turn.filter(|turn| turn.node == *node && turn.step as u8 + 1 == *step as u8)
                else {
                    return Ok(false);
                };
                (turn.step, turn.since_ms) = (*step, *at_ms);
                Ok(true)
            }
            (Entry::End { at_ms }, Some(going)) if going.current().is_none() => {
                going.ended_ms = Some(*at_ms);
                Ok(true)
            }
            (Entry::End { .. }, Some(_)) => Ok(false),
            (Entry::Stop { why, at_ms }, Some(going)) => {
                going.ended_ms = Some(*at_ms);
                going.stopped = Some(why.chars().take(MAX_WORDS).collect());
                Ok(true)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(nodes: &[NodeId]) -> Entry {
        let turn = |node: &NodeId| Turn {
            node: *node,
            from: "1".into(),
            drained: false,
            step: Step::Done,
            since_ms: 0,
        };
        let image = Image { version: "2".into(), sha256: "ab".into(), bytes: 9 };
        Entry::Begin {
            image,
            holder: 2,
            turns: nodes.iter().map(turn).collect(),
            with_pause: false,
            watch_ms: 9,
            at_ms: 5,
        }
    }

    #[test]
    fn one_node_after_the_other_and_one_step_after_the_other() {
        let mut rollout = None;
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[])), Err(Refused::Nobody));
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[3, 2])), Ok(true));
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[3])), Err(Refused::GoesOn("2".into())));
        let go = |rollout: &mut _, node, step| Rollout::apply(rollout, &Entry::Go { node, step, at_ms: 7 });
        assert_eq!(go(&mut rollout, 2, Step::Writes), Ok(false), "node 2 is not the current node");
        assert_eq!(go(&mut rollout, 3, Step::Drains), Ok(false), "a step is skipped");
        for node in [3, 2] {
            assert_eq!(Rollout::apply(&mut rollout, &Entry::End { at_ms: 8 }), Ok(false));
            for step in [Step::Writes, Step::Drains, Step::Restarts, Step::Settles, Step::Done] {
                assert_eq!(go(&mut rollout, node, step), Ok(true), "{node} {step:?}");
                assert_eq!(go(&mut rollout, node, step), Ok(false), "the entry is repeated");
            }
        }
        assert_eq!(Rollout::apply(&mut rollout, &Entry::End { at_ms: 8 }), Ok(true));
        assert_eq!(go(&mut rollout, 2, Step::Done), Err(Refused::Nothing));
        assert!(rollout.unwrap().stopped.is_none());
    }

    #[test]
    fn what_stopped_is_over_and_another_may_begin() {
        let mut rollout = None;
        let stop = Entry::Stop { why: "x".repeat(1_000), at_ms: 6 };
        assert_eq!(Rollout::apply(&mut rollout, &stop), Err(Refused::Nothing));
        Rollout::apply(&mut rollout, &begin(&[2])).unwrap();
        assert_eq!(Rollout::apply(&mut rollout, &stop), Ok(true));
        let stopped = rollout.clone().unwrap();
        assert_eq!((stopped.ended_ms, stopped.stopped.unwrap().len()), (Some(6), MAX_WORDS));
        assert_eq!(Rollout::apply(&mut rollout, &begin(&[2])), Ok(true));
    }
}
