//! `GET /healthz` and `GET /metrics`, for load balancers and metrics collectors.

use super::super::sock::HttpError;
use super::super::{Daemon, timing};
use super::{disk, update};
use crate::types::boot_ms;
use elpis_node_api::Exposition;
use hyper::StatusCode;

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
    let mut metrics = Exposition::new("elpis_node_");
    add_services(&mut metrics, daemon);
    let member = daemon.member();
    metrics.gauge("member", "Whether this node is a member of a cluster.").set(u8::from(member.is_some()));
    let Some(member) = member else { return metrics.to_string() };
    let (view, state) = (member.node.raft_view(), member.state());
    metrics.gauge("leads", "Whether this node is the master.").set(u8::from(view.is_leader));
    metrics.gauge("term", "Current Raft term.").set(view.term);
    metrics.gauge("applied_index", "Index of the last applied Raft log entry.").set(view.applied_index);
    metrics
        .gauge("lease_ms_left", "Milliseconds until this node's lease expires.")
        .set((member.publish().until_boot_ms - boot_ms()).max(0));
    metrics
        .gauge("session", "Number of this node's current session.")
        .set(state.nodes.get(&member.id()).map_or(0, |node| node.session));
    metrics
        .gauge("shards_owned", "Shards whose data this node evaluates.")
        .set(state.owned_count(member.id()));
    metrics
        .gauge("shards_probed", "Shards whose checks this node runs.")
        .set(state.probed_count(member.id()));
    add_margins(&mut metrics, daemon);
    for (part, profile) in [
        ("wanted", state.profile.target),
        ("claim", state.profile.lease_validity),
        ("runs", member.node.election_profile()),
    ] {
        metrics
            .gauge("profile", "Timing profile that is requested, used for leases and used for elections.")
            .add(&[("part", part), ("profile", &profile.to_string())], 1);
    }
    if let Some(update) = update::update_status(&state, None) {
        metrics
            .gauge("update", "Version and state of the rolling update.")
            .add(&[("version", &update.version), ("state", &update.state)], 1);
    }
    metrics.gauge("moves", "Shards that are moving between nodes.").set(state.moves().count());
    if let Some(report) = member.supervisors.main.last_report() {
        disk::add_metrics(&mut metrics, &state, &report.disks);
        let (local, memory) = (report.report.local, report.report.memory);
        metrics.gauge("database_up", "Whether this node's database server responds.").set(u8::from(local.up));
        metrics
            .gauge("database_leads", "Whether this node's database server is the primary.")
            .set(u8::from(memory.leading.is_some()));
        metrics
            .gauge("database_acknowledges", "Whether this node is a connected semi-synchronous replica.")
            .set(u8::from(local.acks && local.connected));
        metrics
            .gauge("database_position", "Sequence number of the last transaction received.")
            .set(local.received());
        metrics
            .gauge("database_applied", "Sequence number of the last transaction applied.")
            .set(local.applied_seq.max(if local.source.is_none() { local.binlog_seq } else { 0 }));
    }
    metrics.gauge("watch_streams", "Subscribers to this node's lease.").set(member.lease.receiver_count());
    metrics.to_string()
}

fn add_services(metrics: &mut Exposition, daemon: &Daemon) {
    let registry = daemon.registry.lock();
    super::load::add_metrics(metrics, &registry.health(boot_ms()));
    for (role, state) in registry.services(boot_ms()) {
        metrics
            .gauge("service_up", "Whether the service is running and healthy.")
            .add(&[("service", &role)], u8::from(state == "up"));
    }
    for (role, incarnation) in registry.incarnations() {
        metrics
            .gauge("service_incarnation", "Number that increases whenever the service starts.")
            .add(&[("service", role.as_str())], incarnation);
    }
    for (role, refused) in registry.rejected_counts() {
        metrics
            .counter("refused_total", "Values, reports and settings that the service could not use.")
            .add(&[("service", role.as_str())], refused);
    }
}

fn add_margins(metrics: &mut Exposition, daemon: &Daemon) {
    let margins = timing::margins(daemon);
    for (name, help, ms) in [
        ("stall_max", "Longest recent stall of this machine", Some(margins.stall_max_ms)),
        ("stall_p999", "99.9th percentile of this machine's stalls", Some(margins.stall_p999_ms)),
        ("sync_p99", "99th percentile of disk writes", margins.sync_p99_ms),
        ("greet_p90", "90th percentile of TLS handshakes", margins.handshake_p90_ms),
        ("trip_p99", "99th percentile of round trips to the master", margins.trip_p99_ms),
    ] {
        if let Some(ms) = ms {
            metrics.gauge(&format!("margin_{name}_ms"), &format!("{help}, in milliseconds.")).set(ms);
        }
    }
}
