//! Decides when the rollback window starts and ends. Performs no I/O.

use elpis_monitor::clock::{ClockHistory, TOLERANCE_S};
use elpis_node_api::cluster_status::Status;
use elpis_store::rollback_window::{ChangeWindow, FORMAT_LEVEL};

/// Seconds for which data keeps its old format after an update, or after `elpis secret decrypt`, so that the cluster can be
/// rolled back.
pub const ROLLBACK_WINDOW_S: i64 = 7 * 86_400;

/// Seconds after which a running countdown is confirmed.
const CONFIRM_AFTER_S: i64 = 3600;
/// If the cluster has run this long without confirming it, all nodes had another version, so none could cancel it.
const MAX_UNCONFIRMED_S: i64 = 2 * CONFIRM_AFTER_S;

/// Whether all nodes support the new formats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Nodes {
    Updated,
    /// At least one does not.
    Outdated,
    /// It is not certain, for this reason.
    Uncertain(String),
}

impl Nodes {
    /// The level alone is not enough, because it omits nodes that have not reported to the current master, and a node that
    /// is down may be starting its previous version.
    pub(super) fn assess(status: &Status, level: Option<u16>) -> Nodes {
        if level.is_some_and(|level| level < FORMAT_LEVEL) {
            Nodes::Outdated
        } else if level.is_none() || !status.is_current() {
            Nodes::Uncertain("the nodes have not reported their versions yet".to_owned())
        } else if let Some(node) =
            status.nodes.iter().find(|node| matches!(node.state.as_str(), "down" | "joining"))
        {
            Nodes::Uncertain(format!("node {} is not up; start or remove it", node.name))
        } else if status.update.as_ref().is_some_and(|update| update.state == "going") {
            Nodes::Uncertain("an update is in progress".to_owned())
        } else if let Some(node) = status.nodes.iter().find(|node| node.services.is_empty() && !node.witness)
        {
            Nodes::Uncertain(format!("node {} has not reported its services yet", node.name))
        } else {
            Nodes::Updated
        }
    }

    /// Returns why the window cannot end.
    pub fn blocker(&self) -> Option<&str> {
        match self {
            Nodes::Updated => None,
            Nodes::Outdated => Some("a node runs an older version; update all nodes"),
            Nodes::Uncertain(why) => Some(why),
        }
    }
}

/// Returns the change that is due in a window that has not ended.
pub(super) fn next_change(
    started_at: Option<i64>,
    confirmed_at: i64,
    nodes: &Nodes,
    clock: &ClockHistory,
) -> Option<ChangeWindow> {
    let unconfirmed_s = clock.running_time_since(confirmed_at);
    match (started_at, nodes) {
        (Some(_), _) if unconfirmed_s > MAX_UNCONFIRMED_S => Some(ChangeWindow::Reset),
        (Some(_), Nodes::Outdated) => Some(ChangeWindow::Reset),
        (Some(at), _) if at > clock.now() + TOLERANCE_S => Some(ChangeWindow::Reset),
        (Some(at), Nodes::Updated) if seconds_left(at, clock) == 0 => Some(ChangeWindow::End),
        (Some(_), _) if unconfirmed_s > CONFIRM_AFTER_S => Some(ChangeWindow::Confirm),
        (None, Nodes::Updated) => Some(ChangeWindow::Start),
        _ => None,
    }
}

/// Returns the rest of the window. Only running time counts, so a wrong clock cannot end it early.
pub fn seconds_left(started_at: i64, clock: &ClockHistory) -> i64 {
    (ROLLBACK_WINDOW_S - clock.running_time_since(started_at)).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::cluster_status::NodeStatus;

    const NOW: i64 = 1_800_000_000;

    #[test]
    fn the_window_ends_after_a_week_of_running_with_only_updated_nodes() {
        let (clock, week_ago) = (ClockHistory::default().observe(NOW), NOW - ROLLBACK_WINDOW_S);
        for (started_at, nodes, expected) in [
            (None, Nodes::Outdated, None),
            (None, Nodes::Uncertain(String::new()), None),
            (None, Nodes::Updated, Some(ChangeWindow::Start)),
            (Some(week_ago + 1), Nodes::Updated, None),
            (Some(week_ago), Nodes::Updated, Some(ChangeWindow::End)),
            (Some(week_ago), Nodes::Uncertain(String::new()), None),
            (Some(week_ago), Nodes::Outdated, Some(ChangeWindow::Reset)),
            (Some(NOW + 3600), Nodes::Updated, Some(ChangeWindow::Reset)),
        ] {
            assert_eq!(next_change(started_at, NOW, &nodes, &clock), expected, "{started_at:?} {nodes:?}");
        }
        for (started_at, confirmed_at, expected) in [
            (NOW - 86_400, NOW - CONFIRM_AFTER_S - 1, ChangeWindow::Confirm),
            (week_ago, NOW - MAX_UNCONFIRMED_S - 1, ChangeWindow::Reset),
            (week_ago, 0, ChangeWindow::Reset),
        ] {
            assert_eq!(next_change(Some(started_at), confirmed_at, &Nodes::Updated, &clock), Some(expected));
        }
        let jumped = clock.observe(NOW + 100).observe(NOW * 2).observe(NOW * 2 + 20);
        assert_eq!(seconds_left(NOW + 10, &jumped), ROLLBACK_WINDOW_S - 110);
    }

    #[test]
    fn a_node_that_the_level_may_omit_keeps_the_window_open() {
        let node = |state: &str, has_reported: bool| NodeStatus {
            state: state.into(),
            services: has_reported.then(|| ("worker".into(), "up".into())).into_iter().collect(),
            ..NodeStatus::default()
        };
        for (other, is_updated) in
            [(node("draining", true), true), (node("down", true), false), (node("up", false), false)]
        {
            let status = Status {
                master: Some("n1".into()),
                nodes: vec![node("up", true), other],
                ..Status::default()
            };
            assert_eq!(
                Nodes::assess(&status, Some(FORMAT_LEVEL)) == Nodes::Updated,
                is_updated,
                "{status:?}"
            );
            assert!(Nodes::assess(&status, None).blocker().is_some());
        }
    }
}
