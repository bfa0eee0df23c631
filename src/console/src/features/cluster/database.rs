//! The managed database on the Cluster page: the primary, the ack set, replication lag and the history of
//! primary changes.

use super::page::MAX_ENTRIES;
use crate::node_status::{Database, Disk, Node, PrimaryChange, PrimaryWait, ReplicaStatus, Status};
use crate::ui::{format_utc, labelled_badge, relative_time};
use maud::{Markup, html};

/// Renders the database status in the page's summary, as one short statement that an on-call operator can
/// rely on.
pub(super) fn summary(database: &Database) -> Markup {
    if database.primary.is_none() {
        let ready = database.ready;
        return html! {
            (labelled_badge(if ready { "normal" } else { "warning" }, if ready { "ready" } else { "not ready" }))
            small { @if database.mode == "endpoint" { "external database" } @else { (database.mode) } ", epoch " (database.epoch) }
        };
    }
    if let Some(waits) = &database.waits {
        return html! { (labelled_badge("critical", "no primary")) small { (describe_wait(waits)) } };
    }
    let ack_set = database.ack_set.join(", ");
    let (mark, label, detail) = match database.mode.as_str() {
        _ if database.failing_over => ("critical", "no primary", "failover in progress".to_owned()),
        "sync" => ("normal", "replicated", format!("every commit is also stored on one of {ack_set}")),
        "waiting" => (
            "warning",
            "catching up",
            format!("replicating to {ack_set}; not yet confirmed to have all data"),
        ),
        _ => ("critical", "no replica", "losing this node would lose data: add a node".to_owned()),
    };
    html! { (labelled_badge(mark, label)) small { (detail) "; epoch " (database.epoch) } }
}

/// Describes which nodes the database is waiting for, the position of each replica, and the recovery command.
fn describe_wait(waits: &PrimaryWait) -> String {
    let mut text = waits.text.clone();
    if waits.since > 0 {
        text.push_str(&format!("; since {}", format_utc(waits.since / 1000, "%Y-%m-%d %H:%M:%S")));
    }
    for one in &waits.positions {
        let reachability = if one.is_online { "online" } else { "unreachable" };
        text.push_str(&match one.position {
            Some(position) => {
                let last_seen = format_utc(one.heard / 1000, "%H:%M:%S");
                format!("; {} ({reachability}) is at position {position}, last seen {last_seen}", one.node)
            }
            None => format!("; {} ({reachability}): position unknown", one.node),
        });
    }
    if !waits.command.is_empty() {
        text.push_str(&format!("; if they are permanently lost, run: {}", waits.command));
    }
    text
}

/// Renders a node's database role for the node table.
pub(super) fn role_badge(node: &Node) -> Markup {
    let Some(ReplicaStatus { main, lag_ms, in_ack_set: in_s, is_working: works }) = &node.database else {
        return html! { span.muted { "none" } };
    };
    if node.state == "down" {
        return html! { span.muted { "unreachable" } };
    }
    let lag =
        lag_ms.filter(|ms| *ms >= 1000).map(|ms| format!(", {} s behind", ms / 1000)).unwrap_or_default();
    match (main.as_str(), *in_s, *works) {
        ("primary", _, true) => labelled_badge("normal", "primary"),
        ("primary", ..) => labelled_badge("critical", "primary, not writable"),
        ("replica", true, true) => labelled_badge("normal", &format!("semi-sync replica{lag}")),
        ("replica", true, false) => labelled_badge("critical", "semi-sync replica, not acknowledging"),
        ("replica", ..) => labelled_badge("warning", &format!("async replica{lag}")),
        ("joining", ..) => labelled_badge("not_init", "seeding"),
        (other, ..) => html! { span.muted { (other) } },
    }
}

/// Renders the free space on a node's database disk.
pub(super) fn disk_space(node: &Node) -> Markup {
    let Some(Disk { room, free_bytes, reserve_bytes, reserve_wanted_bytes, .. }) = &node.disk else {
        return html! { span.muted { "unknown" } };
    };
    let free = match free_bytes {
        0..0x4000_0000 => format!("{} MiB free", free_bytes >> 20),
        _ => format!("{} GiB free", free_bytes >> 30),
    };
    let reserve_note = if reserve_bytes < reserve_wanted_bytes { ", reserve in use" } else { "" };
    match room.as_str() {
        "enough" => html! { (free) },
        "low" => labelled_badge("warning", &format!("low: {free}{reserve_note}")),
        level => labelled_badge("critical", &format!("{level}: {free}{reserve_note}")),
    }
}

/// Renders the history of primary changes.
pub(super) fn primary_changes(status: &Status, now: i64) -> Markup {
    let row = |change: &PrimaryChange| {
        html! { tr {
            td.nowrap.muted { (relative_time(now, change.at / 1000)) }
            td.nowrap { (format_utc(change.at / 1000, "%Y-%m-%d %H:%M:%S")) }
            td.nowrap { (change.from) @if change.from == change.to { " (same node)" } @else { " → " strong { (change.to) } } }
            td.num { (change.epoch) }
            td.num { (change.promoted_ms) " ms" }
            td.num { (change.opened_ms) " ms" }
            td.text { (change.reason) }
        } }
    };
    html! {
        @if status.database.moved.is_empty() {
            div.empty { strong { "The primary has not changed" } "Failovers and switchovers appear here with their timings. To switch over manually, run " code { "elpis database switchover NODE" } "." }
        } @else {
            div.scroll { table {
                thead { tr { th {} th { "Time" } th { "Primary" } th.num { "Epoch" } th.num { "Promoted after" } th.num { "Writable after" } th { "Reason" } } }
                tbody { @for change in status.database.moved.iter().take(MAX_ENTRIES) { (row(change)) } }
            } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_status::Position;

    #[test]
    fn shows_database_faults() {
        let mut database =
            Database { primary: Some("n1".into()), mode: "sync".into(), ..Database::default() };
        database.ack_set = vec!["n2".into(), "n3".into()];
        let render = |database: &Database| summary(database).into_string();
        assert!(render(&database).contains("every commit is also stored on one of n2, n3"));
        database.mode = "single".into();
        assert!(render(&database).contains("losing this node would lose data"));
        database.failing_over = true;
        assert!(render(&database).contains("no primary"));
        database.waits = Some(PrimaryWait {
            text: "n1 must come back".into(),
            since: 1_000,
            positions: vec![Position { node: "n<1>".into(), position: Some(7), ..Position::default() }],
            command: "elpis database adopt n2 --without n1".into(),
        });
        let waiting = render(&database);
        for expected in
            ["n1 must come back", "n&lt;1&gt; (unreachable) is at position 7", "elpis database adopt n2"]
        {
            assert!(waiting.contains(expected), "{waiting}");
        }
        let render_role = |value: Option<ReplicaStatus>| {
            role_badge(&Node { database: value, ..Node::default() }).into_string()
        };
        assert!(render_role(None).contains("none"));
        let behind =
            ReplicaStatus { main: "replica".into(), in_ack_set: true, is_working: true, lag_ms: Some(4_200) };
        assert!(render_role(Some(behind.clone())).contains("semi-sync replica, 4 s behind"));
        assert!(
            render_role(Some(ReplicaStatus { is_working: false, ..behind })).contains("not acknowledging")
        );
        let render_disk =
            |value: Option<Disk>| disk_space(&Node { disk: value, ..Node::default() }).into_string();
        assert!(render_disk(None).contains("unknown"));
        let value =
            Disk { room: "enough".into(), free_bytes: 7 << 30, reserve_wanted_bytes: 9, ..Disk::default() };
        assert!(render_disk(Some(value.clone())).contains("7 GiB free"));
        let short = render_disk(Some(Disk { room: "full".into(), free_bytes: 5 << 20, ..value }));
        assert!(short.contains("full: 5 MiB free, reserve in use"), "{short}");
        let moved = PrimaryChange {
            from: "n1".into(),
            to: "n<2>".into(),
            opened_ms: 700,
            ..PrimaryChange::default()
        };
        let status = Status { database: Database { moved: vec![moved], ..database }, ..Status::default() };
        let rendered = primary_changes(&status, 0).into_string();
        assert!(rendered.contains("n&lt;2&gt;") && rendered.contains("700 ms"), "{rendered}");
    }
}
