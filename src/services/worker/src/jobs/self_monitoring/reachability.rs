//! The module that reports a node or a poller which cannot reach targets that others reach. Performs no I/O.
//!
//! Data servers know this only in memory. After a restart or a shard move, their silence is therefore no recovery until
//! the affected checks have run again.

use super::report::{Report, boolean};
use super::status::ClusterStatus;
use elpis_monitor::self_monitoring::{node_module, poller_reachability_module};
use elpis_monitor::site::{qualify, site_of};
use elpis_node_api::cluster_status::NodeStatus;
use elpis_node_api::{Role, UnreachableTargets};
use elpis_store::sites::{Poller, SiteRow};

/// Seconds after a restart or a change of ownership in which findings may still disappear because of it.
const SETTLE_S: i64 = 20;
/// Checks that cannot be repeated need consecutive runs to fail before they move.
const REDISCOVERY_RUNS: i64 = 3;
/// Seconds for loading the shards, and for the timeouts of a run and its repetitions.
const REDISCOVERY_MARGIN_S: i64 = 300;
/// Seconds for which a node without checks is expected to get some again.
const MAX_IDLE_S: i64 = 3600;
/// Seconds in which a poller appears in the data servers' samples, if there are too many to list them all.
const MAX_OMITTED_S: i64 = 3600;

/// Adds a module for each node that runs checks. Returns whether one of them has just turned critical.
pub(super) fn measure(report: &mut Report<'_>, status: &ClusterStatus) -> bool {
    let is_settled = is_settled(report, status);
    let can_compare = status.nodes.len() > 1 && status.nodes.iter().any(|node| node.checks.is_some());
    let mut has_new_failure = false;
    for node in status.nodes.iter().filter(|node| node.is_online() && node.runs(Role::NetworkServer)) {
        let name = format!("{}: reachability", node_module(&node.name));
        let error = failure(
            report,
            &name,
            (&node.name, node.checks.unwrap_or(0), node.unreachable.as_ref()),
            is_settled,
        );
        if can_compare || error.is_some() {
            let was_critical = report.previous_timer(&name).is_some();
            let definition = boolean(name, "Whether the node reaches the targets that other nodes reach");
            // The data servers have already ruled out a single lost packet, so there is no grace period.
            let is_critical =
                report.add_check(definition, error, 0, node.drained || status.is_updating(node));
            has_new_failure |= is_critical && !was_critical;
        }
    }
    has_new_failure
}

/// Adds a module for each poller that cannot reach targets which another of its site reaches, until it has recovered.
pub(super) fn measure_pollers(report: &mut Report<'_>, status: &ClusterStatus, sites: &[SiteRow]) {
    let is_settled = is_settled(report, status);
    let health = status.nodes.iter().filter_map(|node| node.health(Role::DataServer));
    let lists = Vec::from_iter(health.map(|health| &health.metrics.unreachable));
    let is_sample = lists.iter().any(|list| {
        list.iter().filter(|one| !site_of(&one.node).is_empty()).count() >= UnreachableTargets::MAX_POLLERS
    });
    for SiteRow { site, pollers, .. } in sites {
        for poller in pollers {
            let (name, module) =
                (qualify(&poller.name, &site.name), poller_reachability_module(&poller.name, &site.name));
            let reported = lists.iter().copied().flatten().filter(|one| one.node == name);
            let targets = UnreachableTargets::merge(reported.cloned()).pop();
            let may_be_omitted = is_sample
                && targets.is_none()
                && report.previous_timer(&module).is_some()
                && report.duration_s(&format!("{module} omitted")) < MAX_OMITTED_S;
            let error = if may_be_omitted {
                report.keep_timer(&format!("{module} limit"));
                Some(Poller::describe_unreachable_targets(&poller.name))
            } else {
                failure(report, &module, (&name, poller.status.checks, targets.as_ref()), is_settled)
            };
            let error = match targets.map(|one| one.targets) {
                None => error,
                Some(targets) if targets.is_empty() => {
                    Some(Poller::describe_unreachable_targets(&poller.name))
                }
                Some(targets) => Some(format!(
                    "The poller cannot reach targets such as {}, so others run those checks; repair its routes, firewall rules or DNS",
                    targets.join(", ")
                )),
            };
            if error.is_some() || report.open_status(&module).is_some() {
                let definition = boolean(
                    module,
                    "Whether the poller reaches the targets that its site's other pollers reach",
                );
                report.add_check(definition, error, 0, false);
            }
        }
    }
}

/// Returns whether nothing has happened recently that makes data servers forget their findings.
fn is_settled(report: &mut Report<'_>, status: &ClusterStatus) -> bool {
    let is_steady = |node: &NodeStatus| {
        let mut roles = [Role::DataServer, Role::NetworkServer].into_iter().filter(|role| node.runs(*role));
        roles.all(|role| {
            node.health(role).is_some_and(|health| health.error.is_empty() && health.uptime_s >= SETTLE_S)
        })
    };
    let ownership =
        format!("revision {} under {}", status.revision, status.master.as_deref().unwrap_or_default());
    status.nodes.iter().filter(|node| node.is_online()).all(is_steady)
        && report.duration_s(&ownership) >= SETTLE_S
}

/// Describes the failure of a node or a poller that runs so many `checks`, unless it has none or has recovered.
fn failure(
    report: &mut Report<'_>,
    module: &str,
    (name, checks, unreachable): (&str, u32, Option<&UnreachableTargets>),
    is_settled: bool,
) -> Option<String> {
    let (limit, forgotten) = (format!("{module} limit"), format!("{module} forgotten"));
    if let Some(targets) = unreachable {
        report.timers.insert(limit, REDISCOVERY_RUNS * i64::from(targets.interval_s) + REDISCOVERY_MARGIN_S);
        return Some(targets.to_string());
    }
    // Findings during maintenance open no problem that would have to be kept.
    let limit_s = report.previous_timer(module).and(report.previous_timer(&limit))?;
    if is_settled && report.previous_timer(&forgotten).is_none() {
        return None;
    }
    if checks == 0 && report.duration_s(&format!("{module} idle")) < MAX_IDLE_S {
        // The wait begins when the node has checks again.
        report.timers.insert(forgotten, report.now);
    } else if report.duration_s(&forgotten) >= limit_s {
        return None;
    }
    report.keep_timer(&limit);
    Some(format!(
        "{name} could not reach some targets before a restart or a change in the cluster. The next runs of their checks will \
         show whether it has recovered"
    ))
}
