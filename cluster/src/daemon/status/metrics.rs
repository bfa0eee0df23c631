//! `GET /healthz` and `GET /metrics`, for load balancers and metrics collectors.

use super::super::sock::HttpError;
use super::super::{Daemon, lock, timing};
use super::{disk, update};
use crate::types::boot_ms;
use hyper::StatusCode;
use std::fmt::Write;

/// Handles `GET /healthz`. Succeeds if this node is a member, knows a master and holds a lease.
pub(in crate::daemon) fn health(daemon: &Daemon) -> Result<String, HttpError> {
    let unavailable = |why: &str| HttpError(StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
    let member = daemon.member().ok_or_else(|| daemon.not_member_error())?;
    let view = member.node.raft_view();
    if let Some(why) = &view.failed {
        return Err(unavailable(&format!("Raft stopped: {why}")));
    }
    if view.leader.is_none() {
        return Err(unavailable("no master"));
    }
    if member.publish().until_boot_ms <= boot_ms() {
        return Err(unavailable("this node has no lease"));
    }
    Ok("ok\n".to_owned())
}

/// Handles `GET /metrics` in the Prometheus text format. Makes no calls to other nodes, since a collector
/// scrapes each node.
pub(in crate::daemon) fn metrics(daemon: &Daemon) -> String {
    let mut text = String::new();
    let mut emit = |name: &str, labels: &str, value: i64| {
        let _ = writeln!(text, "elpis_node_{name}{labels} {value}");
    };
    {
        let registry = lock(&daemon.registry);
        for (role, state) in registry.services(boot_ms()) {
            emit("service_up", &format!("{{service=\"{role}\"}}"), i64::from(state == "up"));
        }
        for (role, incarnation) in registry.incarnations() {
            let labels = format!("{{service=\"{}\"}}", role.as_str());
            emit("service_incarnation", &labels, i64::try_from(incarnation).unwrap_or(i64::MAX));
        }
        for (role, refused) in registry.rejected_counts() {
            let labels = format!("{{service=\"{}\"}}", role.as_str());
            emit("refused_total", &labels, i64::try_from(refused).unwrap_or(i64::MAX));
        }
    }
    let Some(member) = daemon.member() else {
        emit("member", "", 0);
        return text;
    };
    let (view, state) = (member.node.raft_view(), member.state());
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    emit("member", "", 1);
    emit("leads", "", i64::from(view.is_leader));
    emit("term", "", number(view.term));
    emit("applied_index", "", number(view.applied_index));
    emit("lease_ms_left", "", (member.publish().until_boot_ms - boot_ms()).max(0));
    emit("session", "", number(state.nodes.get(&member.id()).map_or(0, |node| node.session)));
    emit("shards_owned", "", i64::try_from(state.owned_count(member.id())).unwrap_or(i64::MAX));
    emit("shards_probed", "", i64::try_from(state.probed_count(member.id())).unwrap_or(i64::MAX));
    let margins = timing::margins(daemon);
    for (what, ms) in [
        ("stall_max", Some(margins.stall_max_ms)),
        ("stall_p999", Some(margins.stall_p999_ms)),
        ("sync_p99", margins.sync_p99_ms),
        ("greet_p90", margins.handshake_p90_ms),
        ("trip_p99", margins.trip_p99_ms),
    ] {
        if let Some(ms) = ms {
            emit(&format!("margin_{what}_ms"), "", i64::from(ms));
        }
    }
    for (part, profile) in [
        ("wanted", state.profile.target),
        ("claim", state.profile.lease_validity),
        ("runs", member.node.election_profile()),
    ] {
        emit("profile", &format!("{{part=\"{part}\",profile=\"{profile}\"}}"), 1);
    }
    if let Some(update) = update::update_status(&state, None) {
        emit("update", &format!("{{version=\"{}\",state=\"{}\"}}", update.version, update.state), 1);
    }
    emit("moves", "", i64::try_from(state.moves().count()).unwrap_or(i64::MAX));
    if let Some(report) = member.supervisors.main.last_report() {
        for (name, labels, value) in disk::disk_metrics(&state, &report.disks) {
            emit(name, &labels, value);
        }
        let (local, memory) = (report.report.local, report.report.memory);
        emit("database_up", "", i64::from(local.up));
        emit("database_leads", "", i64::from(memory.leading.is_some()));
        emit("database_acknowledges", "", i64::from(local.acks && local.connected));
        emit("database_position", "", number(local.received()));
        emit(
            "database_applied",
            "",
            number(local.applied_seq.max(if local.source.is_none() { local.binlog_seq } else { 0 })),
        );
    }
    emit("watch_streams", "", i64::try_from(member.lease.receiver_count()).unwrap_or(i64::MAX));
    text
}
