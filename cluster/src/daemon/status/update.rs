//! Update section of the status.

use crate::daemon::messages::MasterInfo;
use crate::state::ClusterState;
use crate::update::{Rollout, UpdateStep};
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};

/// Status of the most recent update rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateStatus {
    pub version: String,
    /// `going`, `done` or `stopped`.
    pub state: String,
    /// Reason why the rollout stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// Start of the rollout in cluster time, Unix milliseconds.
    pub begun_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<i64>,
    /// The nodes in update order.
    pub nodes: Vec<NodeUpdateStatus>,
}

/// Update progress of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUpdateStatus {
    pub name: String,
    /// The node's version before the update.
    pub from: String,
    /// `waits`, `writes`, `drains`, `restarts`, `settles` or `done`.
    pub step: String,
    /// Description of the current step, for operators.
    pub text: String,
}

impl UpdateStatus {
    /// Returns a one-line summary.
    #[must_use]
    pub fn text(&self) -> String {
        let done = self.nodes.iter().filter(|node| node.step == "done").count();
        let (total, version) = (self.nodes.len(), &self.version);
        match (&self.why, self.state.as_str()) {
            (Some(why), _) => format!("to {version} stopped, {done} of {total} nodes done: {why}"),
            (None, "done") => format!("to {version} done, {total} nodes"),
            _ => {
                let current = self.nodes.iter().find(|node| node.step != "done");
                let current =
                    current.map(|node| format!(": {} {}", node.name, node.text)).unwrap_or_default();
                format!("to {version}, {done} of {total} nodes done{current}")
            }
        }
    }
}

/// Returns the status of the most recent rollout, with the activity that each node reports.
pub(super) fn update_status(state: &ClusterState, info: Option<&MasterInfo>) -> Option<UpdateStatus> {
    let rollout = state.rollout.as_ref()?;
    let name = |id: NodeId| state.nodes.get(&id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let activity = |id: NodeId| {
        let report = info.and_then(|info| info.updates.get(&id));
        report
            .map(|report| report.activity.clone())
            .filter(|activity| !activity.is_empty() && rollout.is_in_progress())
    };
    let step = |step: UpdateStep| {
        let text = serde_json::to_value(step).unwrap_or_default();
        text.as_str().unwrap_or_default().to_owned()
    };
    Some(UpdateStatus {
        version: rollout.image.version.clone(),
        state: match rollout {
            Rollout { stopped: Some(_), .. } => "stopped",
            Rollout { ended_ms: Some(_), .. } => "done",
            _ => "going",
        }
        .to_owned(),
        why: rollout.stopped.clone(),
        begun_ms: rollout.begun_ms,
        ended_ms: rollout.ended_ms,
        nodes: rollout
            .turns
            .iter()
            .map(|turn| NodeUpdateStatus {
                name: name(turn.node),
                from: turn.from.clone(),
                step: step(turn.step),
                text: activity(turn.node).unwrap_or_else(|| turn.step.description().to_owned()),
            })
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summarizes_progress_in_one_line() {
        let node = |name: &str, step: &str, text: &str| NodeUpdateStatus {
            name: name.into(),
            step: step.into(),
            text: text.into(),
            ..NodeUpdateStatus::default()
        };
        let mut status = UpdateStatus {
            version: "2".into(),
            state: "going".into(),
            nodes: vec![node("n1", "done", "done"), node("n2", "restarts", "restarting")],
            ..UpdateStatus::default()
        };
        assert_eq!(status.text(), "to 2, 1 of 2 nodes done: n2 restarting");
        (status.state, status.why) = ("stopped".into(), Some("no space".into()));
        assert_eq!(status.text(), "to 2 stopped, 1 of 2 nodes done: no space");
        (status.state, status.why) = ("done".into(), None);
        assert_eq!(status.text(), "to 2 done, 2 nodes");
    }
}
