//! A one-line description of what this process is doing, shown by `systemctl status`.
//!
//! The text is global to the process. Any component may set it, and the main program forwards the value from
//! [`subscribe`] to systemd.

use std::sync::LazyLock;
use tokio::sync::watch;

use crate::Role;
use crate::types::{ClusterMap, NodeId, SHARDS};

pub(crate) const WAITING_FOR_DAEMON: &str = "waiting for the node daemon";

static STATUS_TEXT: LazyLock<watch::Sender<String>> = LazyLock::new(watch::Sender::default);

/// Subscribes to this process's status text, which is empty until it is first set.
pub fn subscribe() -> watch::Receiver<String> {
    STATUS_TEXT.subscribe()
}

/// Sets this process's status text.
pub fn set(text: String) {
    STATUS_TEXT.send_if_modified(|current| {
        let changed = *current != text;
        *current = text;
        changed
    });
}

/// Returns the status text of the service with this role on node `me`. `health_error` is empty if the service
/// is healthy.
pub(crate) fn service_status(
    role: Role,
    me: NodeId,
    map: &ClusterMap,
    has_lease: bool,
    health_error: &str,
) -> String {
    if !health_error.is_empty() {
        return format!("unhealthy: {health_error}");
    }
    let busy = match role {
        Role::DataServer => !map.owned(me).is_empty(),
        Role::NetworkServer => !map.probed(me).is_empty(),
        _ => false,
    };
    if !busy && !map.has_role(me, role) {
        return "idle: the role is disabled on this node".to_owned();
    }
    match role {
        Role::DataServer | Role::NetworkServer | Role::VipManager | Role::Worker if !has_lease => {
            "waiting: this node has no lease".to_owned()
        }
        Role::DataServer => {
            format!(
                "running, owns {} of {} shards",
                with_separator(map.owned(me).len()),
                with_separator(SHARDS)
            )
        }
        Role::NetworkServer => {
            let shards = with_separator(map.probed(me).len());
            format!("running checks for {shards} of {} shards", with_separator(SHARDS))
        }
        Role::VipManager => match map.virtual_ips(me).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "running, no virtual IP assigned".to_owned(),
            addresses => format!("running, holds {addresses}"),
        },
        Role::Worker => match map.worker_jobs(me).map(|(name, _)| name).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "running, no jobs assigned".to_owned(),
            jobs => format!("running, jobs: {jobs}"),
        },
        Role::DatabaseProxy => match &map.database {
            Some(database) if database.is_external() => "idle: the database is external".to_owned(),
            database => database.as_ref().and_then(|database| map.nodes.get(&database.primary)).map_or_else(
                || "waiting: the database has no primary".to_owned(),
                |node| format!("running, database primary is on {}", node.name),
            ),
        },
        Role::TentacleServer | Role::Console if !has_lease => {
            "running, but this node has no lease".to_owned()
        }
        Role::TentacleServer | Role::Console => "running".to_owned(),
    }
}

/// Formats a number with a thousands separator, such as `4,096`.
fn with_separator(number: usize) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", number / 1000, number % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Database, Job, Move, Node, Owner};

    #[test]
    fn describes_each_service() {
        let mut map =
            ClusterMap { shards: vec![Owner { node: 2, epoch: 1 }; SHARDS], ..ClusterMap::default() };
        map.shards[..1367].fill(Owner { node: 1, epoch: 1 });
        map.moves.push(Move { shard: 0, from: 1, to: 2, epoch: 2 });
        let text_of = |role, map: &ClusterMap, has_lease| service_status(role, 1, map, has_lease, "");
        assert_eq!(text_of(Role::DataServer, &map, true), "running, owns 1,366 of 4,096 shards");
        map.probers.insert(9, Owner { node: 2, epoch: 1 });
        let probes = "running checks for 1,366 of 4,096 shards";
        assert_eq!(text_of(Role::NetworkServer, &map, true), probes);
        let mut off = map.clone();
        off.off.insert(1, Role::SWITCHABLE.into());
        assert_eq!(
            text_of(Role::DataServer, &off, true),
            "running, owns 1,366 of 4,096 shards",
            "a disabled role runs until its shards have moved"
        );
        let idle = "idle: the role is disabled on this node";
        assert_eq!(text_of(Role::Console, &off, true), idle);
        off.shards.fill(Owner { node: 2, epoch: 1 });
        assert_eq!(
            (text_of(Role::DataServer, &off, true), text_of(Role::NetworkServer, &off, true)),
            (idle.into(), idle.into())
        );
        assert_eq!(text_of(Role::DataServer, &map, false), "waiting: this node has no lease");
        assert_eq!(text_of(Role::Console, &map, true), "running");
        assert_eq!(text_of(Role::TentacleServer, &map, false), "running, but this node has no lease");
        let why = "the database is not responding";
        assert_eq!(service_status(Role::DataServer, 1, &map, true, why), format!("unhealthy: {why}"));

        assert_eq!(text_of(Role::VipManager, &map, true), "running, no virtual IP assigned");
        for (address, node) in [("10.0.0.50", 1), ("10.0.0.51", 2), ("10.0.0.52", 1)] {
            map.jobs.insert(format!("{}{address}", crate::VIP_JOB_PREFIX), Job { node, epoch: 1 });
        }
        assert_eq!(text_of(Role::VipManager, &map, true), "running, holds 10.0.0.50, 10.0.0.52");
        assert_eq!(text_of(Role::VipManager, &map, false), "waiting: this node has no lease");

        assert_eq!(text_of(Role::Worker, &map, true), "running, no jobs assigned");
        map.jobs.insert("purge".into(), Job { node: 1, epoch: 1 });
        assert_eq!(text_of(Role::Worker, &map, true), "running, jobs: purge");
    }

    #[test]
    fn proxy_status_names_the_primary() {
        let mut map = ClusterMap::default();
        assert_eq!(
            service_status(Role::DatabaseProxy, 1, &map, true, ""),
            "waiting: the database has no primary"
        );
        let node = Node {
            name: "north".into(),
            session: 1,
            live: true,
            spool_address: String::new(),
            spki: String::new(),
            gate_address: String::new(),
        };
        map.nodes.insert(2, node);
        map.database = Some(Database {
            epoch: 1,
            url: String::new(),
            user: String::new(),
            password: String::new(),
            mode: "managed".into(),
            ready: true,
            primary: 2,
        });
        assert_eq!(
            service_status(Role::DatabaseProxy, 1, &map, false, ""),
            "running, database primary is on north"
        );
        map.database.as_mut().unwrap().mode = "endpoint".into();
        assert_eq!(service_status(Role::DatabaseProxy, 1, &map, true, ""), "idle: the database is external");
    }
}
