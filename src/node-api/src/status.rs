//! A one-line description of what this process is doing, shown by `systemctl status`.
//!
//! The text is global to the process. Any component may set it, and the main program forwards the value from
//! [`subscribe`] to systemd.

use std::sync::LazyLock;
use tokio::sync::watch;

use crate::Role;
use crate::types::{Map, NodeId, SHARDS};

pub(crate) const WAITS: &str = "waiting for the node daemon";

static SAID: LazyLock<watch::Sender<String>> = LazyLock::new(watch::Sender::default);

/// Subscribes to this process's status text, which is empty until it is first set.
pub fn said() -> watch::Receiver<String> {
    SAID.subscribe()
}

/// Sets this process's status text.
pub fn say(text: String) {
    SAID.send_if_modified(|held| {
        let changed = *held != text;
        *held = text;
        changed
    });
}

/// Returns the status text of the service with this role on node `me`. `health_error` is empty if the service
/// is healthy.
pub(crate) fn of_server(role: Role, me: NodeId, map: &Map, leased: bool, unfit: &str) -> String {
    if !unfit.is_empty() {
        return format!("unhealthy: {unfit}");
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
        Role::DataServer | Role::NetworkServer | Role::AddressKeeper | Role::Worker if !leased => {
            "waiting: this node has no lease".to_owned()
        }
        Role::DataServer => {
            format!("running, owns {} of {} shards", grouped(map.owned(me).len()), grouped(SHARDS))
        }
        Role::NetworkServer => {
            let shards = grouped(map.probed(me).len());
            format!("running checks for {shards} of {} shards", grouped(SHARDS))
        }
        Role::AddressKeeper => match map.addresses(me).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "running, no virtual IP assigned".to_owned(),
            addresses => format!("running, holds {addresses}"),
        },
        Role::Worker => match map.work(me).map(|(name, _)| name).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "running, no jobs assigned".to_owned(),
            jobs => format!("running, jobs: {jobs}"),
        },
        Role::DbGate => match &map.database {
            Some(database) if database.mode == "endpoint" => "idle: the database is external".to_owned(),
            database => database.as_ref().and_then(|database| map.nodes.get(&database.primary)).map_or_else(
                || "waiting: the database has no primary".to_owned(),
                |node| format!("running, database primary is on {}", node.name),
            ),
        },
        Role::TentacleServer | Role::Console if !leased => "running, but this node has no lease".to_owned(),
        Role::TentacleServer | Role::Console => "running".to_owned(),
    }
}

/// Formats a number with a thousands separator, such as `4,096`.
fn grouped(number: usize) -> String {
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
    fn a_server_says_what_it_does() {
        let mut map = Map { shards: vec![Owner { node: 2, epoch: 1 }; SHARDS], ..Map::default() };
        map.shards[..1367].fill(Owner { node: 1, epoch: 1 });
        map.moves.push(Move { shard: 0, from: 1, to: 2, epoch: 2 });
        let said = |role, map: &Map, leased| of_server(role, 1, map, leased, "");
        assert_eq!(said(Role::DataServer, &map, true), "running, owns 1,366 of 4,096 shards");
        map.probers.insert(9, Owner { node: 2, epoch: 1 });
        let probes = "running checks for 1,366 of 4,096 shards";
        assert_eq!(said(Role::NetworkServer, &map, true), probes);
        let mut off = map.clone();
        off.off.insert(1, Role::SWITCHED.into());
        assert_eq!(
            said(Role::DataServer, &off, true),
            "running, owns 1,366 of 4,096 shards",
            "a disabled role runs until its shards have moved"
        );
        let rests = "idle: the role is disabled on this node";
        assert_eq!(said(Role::Console, &off, true), rests);
        off.shards.fill(Owner { node: 2, epoch: 1 });
        assert_eq!(
            (said(Role::DataServer, &off, true), said(Role::NetworkServer, &off, true)),
            (rests.into(), rests.into())
        );
        assert_eq!(said(Role::DataServer, &map, false), "waiting: this node has no lease");
        assert_eq!(said(Role::Console, &map, true), "running");
        assert_eq!(said(Role::TentacleServer, &map, false), "running, but this node has no lease");
        let why = "the database is not responding";
        assert_eq!(of_server(Role::DataServer, 1, &map, true, why), format!("unhealthy: {why}"));

        assert_eq!(said(Role::AddressKeeper, &map, true), "running, no virtual IP assigned");
        for (address, node) in [("10.0.0.50", 1), ("10.0.0.51", 2), ("10.0.0.52", 1)] {
            map.jobs.insert(format!("{}{address}", crate::ADDRESS_JOB), Job { node, epoch: 1 });
        }
        assert_eq!(said(Role::AddressKeeper, &map, true), "running, holds 10.0.0.50, 10.0.0.52");
        assert_eq!(said(Role::AddressKeeper, &map, false), "waiting: this node has no lease");

        assert_eq!(said(Role::Worker, &map, true), "running, no jobs assigned");
        map.jobs.insert("purge".into(), Job { node: 1, epoch: 1 });
        assert_eq!(said(Role::Worker, &map, true), "running, jobs: purge");
    }

    #[test]
    fn the_gate_names_the_primary() {
        let mut map = Map::default();
        assert_eq!(of_server(Role::DbGate, 1, &map, true, ""), "waiting: the database has no primary");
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
        assert_eq!(of_server(Role::DbGate, 1, &map, false, ""), "running, database primary is on north");
        map.database.as_mut().unwrap().mode = "endpoint".into();
        assert_eq!(of_server(Role::DbGate, 1, &map, true, ""), "idle: the database is external");
    }
}
