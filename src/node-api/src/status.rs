//! What this process is doing, in a sentence for whoever looks after it on its machine: `systemctl status` shows it.
//!
//! As a process is one, so is its sentence: the part that knows says it, and the program passes on what [`said`] holds.

use std::sync::LazyLock;
use tokio::sync::watch;

use crate::Role;
use crate::types::{Map, NodeId, SHARDS};

pub(crate) const WAITS: &str = "waits for the node agent";

static SAID: LazyLock<watch::Sender<String>> = LazyLock::new(watch::Sender::default);

/// What this process is doing; empty = nobody said it yet.
pub fn said() -> watch::Receiver<String> {
    SAID.subscribe()
}

/// Says what this process is doing.
pub fn say(text: String) {
    SAID.send_if_modified(|held| {
        let changed = *held != text;
        *held = text;
        changed
    });
}

/// PURE: what the server of this role on node `me` is doing, as its link has it; `unfit` = why it cannot work.
pub(crate) fn of_server(role: Role, me: NodeId, map: &Map, leased: bool, unfit: &str) -> String {
    if !unfit.is_empty() {
        return format!("cannot work: {unfit}");
    }
    let busy = match role {
        Role::DataServer => !map.owned(me).is_empty(),
        Role::NetworkServer => !map.probed(me).is_empty(),
        _ => false,
    };
    if !busy && !map.has_role(me, role) {
        return "rests: its role is switched off on this node".to_owned();
    }
    match role {
        Role::DataServer | Role::NetworkServer | Role::AddressKeeper | Role::Worker if !leased => {
            "waits: this node holds no lease".to_owned()
        }
        Role::DataServer => {
            format!("works, owns {} of {} shards", grouped(map.owned(me).len()), grouped(SHARDS))
        }
        Role::NetworkServer => {
            let shards = grouped(map.probed(me).len());
            format!("works, runs the checks of {shards} of {} shards", grouped(SHARDS))
        }
        Role::AddressKeeper => match map.addresses(me).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "works, has no address to hold".to_owned(),
            addresses => format!("works, holds {addresses}"),
        },
        Role::Worker => match map.work(me).map(|(name, _)| name).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "works, has no job to run".to_owned(),
            jobs => format!("works, has the jobs {jobs}"),
        },
        Role::DbGate => match &map.database {
            Some(database) if database.mode == "endpoint" => {
                "rests: the database is outside the nodes".to_owned()
            }
            database => database.as_ref().and_then(|database| map.nodes.get(&database.primary)).map_or_else(
                || "waits: the database has no primary".to_owned(),
                |node| format!("works, the database's primary is on {}", node.name),
            ),
        },
        Role::TentacleServer | Role::Console if !leased => "works, but this node holds no lease".to_owned(),
        Role::TentacleServer | Role::Console => "works".to_owned(),
    }
}

/// PURE: `4,096`.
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
        assert_eq!(said(Role::DataServer, &map, true), "works, owns 1,366 of 4,096 shards");
        map.probers.insert(9, Owner { node: 2, epoch: 1 });
        let probes = "works, runs the checks of 1,366 of 4,096 shards";
        assert_eq!(said(Role::NetworkServer, &map, true), probes);
        let mut off = map.clone();
        off.off.insert(1, Role::SWITCHED.into());
        assert_eq!(
            said(Role::DataServer, &off, true),
            "works, owns 1,366 of 4,096 shards",
            "until they are gone"
        );
        let rests = "rests: its role is switched off on this node";
        assert_eq!(said(Role::Console, &off, true), rests);
        off.shards.fill(Owner { node: 2, epoch: 1 });
        assert_eq!(
            (said(Role::DataServer, &off, true), said(Role::NetworkServer, &off, true)),
            (rests.into(), rests.into())
        );
        assert_eq!(said(Role::DataServer, &map, false), "waits: this node holds no lease");
        assert_eq!(said(Role::Console, &map, true), "works");
        assert_eq!(said(Role::TentacleServer, &map, false), "works, but this node holds no lease");
        let why = "the database does not answer";
        assert_eq!(of_server(Role::DataServer, 1, &map, true, why), format!("cannot work: {why}"));

        assert_eq!(said(Role::AddressKeeper, &map, true), "works, has no address to hold");
        for (address, node) in [("10.0.0.50", 1), ("10.0.0.51", 2), ("10.0.0.52", 1)] {
            map.jobs.insert(format!("{}{address}", crate::ADDRESS_JOB), Job { node, epoch: 1 });
        }
        assert_eq!(said(Role::AddressKeeper, &map, true), "works, holds 10.0.0.50, 10.0.0.52");
        assert_eq!(said(Role::AddressKeeper, &map, false), "waits: this node holds no lease");

        assert_eq!(said(Role::Worker, &map, true), "works, has no job to run");
        map.jobs.insert("purge".into(), Job { node: 1, epoch: 1 });
        assert_eq!(said(Role::Worker, &map, true), "works, has the jobs purge");
    }

    #[test]
    fn the_gate_names_the_primary() {
        let mut map = Map::default();
        assert_eq!(of_server(Role::DbGate, 1, &map, true, ""), "waits: the database has no primary");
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
        assert_eq!(of_server(Role::DbGate, 1, &map, false, ""), "works, the database's primary is on north");
        map.database.as_mut().unwrap().mode = "endpoint".into();
        assert_eq!(of_server(Role::DbGate, 1, &map, true, ""), "rests: the database is outside the nodes");
    }
}
