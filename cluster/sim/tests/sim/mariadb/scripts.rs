//! Replication scenarios for three servers, and the observations that they record.

use elpis_sim::mariadb::{Outcome, ReplicationError, Role};

/// Three servers, either real or modelled.
pub(crate) trait ServerGroup {
    /// Starts a server with `id` as its `server_id`.
    fn start(&mut self, server: usize, role: Role, id: u32);
    fn kill(&mut self, server: usize);
    fn terminate(&mut self, server: usize);
    fn insert(&mut self, server: usize, row: u64) -> Outcome;
    /// Returns the outcome that the row's client sees after a short wait.
    fn outcome(&mut self, row: u64) -> Outcome;
    /// Sets `read_only`. Returns `false` if the statement hangs.
    fn read_only(&mut self, server: usize, on: bool) -> bool;
    fn semi_master(&mut self, server: usize, on: bool);
    fn set_id(&mut self, server: usize, id: u32);
    fn semi_slave(&mut self, server: usize, on: bool);
    fn follow(&mut self, server: usize, source: usize, demote: bool);
    fn start_io(&mut self, server: usize);
    fn start_sql(&mut self, server: usize);
    fn stop_io(&mut self, server: usize);
    fn stop_sql(&mut self, server: usize);
    fn stop_slave(&mut self, server: usize);
    fn reset_slave(&mut self, server: usize);
    fn rows(&mut self, server: usize) -> Vec<u64>;
    /// Returns the last received and the last applied sequence number.
    fn positions(&mut self, server: usize) -> (u64, u64);
    /// Returns the sequence number and server id of the last transaction in the binary log.
    fn binlog(&mut self, server: usize) -> Option<(u64, u32)>;
    fn error(&mut self, server: usize) -> Option<ReplicationError>;
    /// Runs replication until it makes no more progress.
    fn settle(&mut self);
    /// Records an observation. The model and the real servers must record the same ones.
    fn record(&mut self, observation: String);
    fn observations(&self) -> &[String];
}

type Script = fn(&mut dyn ServerGroup);

pub(crate) const SCRIPTS: &[(&str, Script)] = &[
    ("one acknowledgement releases a commit", one_acknowledgement_releases),
    (
        "a replica does not acknowledge what it received before becoming semi-synchronous",
        late_semi_sync_replica,
    ),
    ("two such commits hang until a restart", never_acknowledged),
    ("a commit hangs without a replica, and disabling semi-sync returns OK", disabling_semi_sync_returns_ok),
    ("STOP SLAVE loses what was acknowledged", stop_slave_loses),
    ("STOP SLAVE IO_THREAD keeps it", stop_io_keeps),
    ("restarting the replica loses it", restart_loses),
    ("role MASTER keeps an unacknowledged commit", role_master_diverges),
    ("role SLAVE truncates it", role_slave_rejoins),
    ("a server with a new id rejoins without acknowledging", another_id_rejoins),
    ("SIGTERM commits waiting transactions", sigterm_diverges),
    ("read_only hangs behind a waiting commit", read_only_hangs),
    ("a write on a replica stops its SQL thread, but it still acknowledges", errant_write),
];

/// Starts server 0 as the primary and the others as semi-synchronous replicas.
fn start_group(servers: &mut dyn ServerGroup) {
    servers.start(0, Role::Master, 1);
    for (replica, id) in [(1, 2), (2, 3)] {
        servers.start(replica, Role::Slave, id);
        servers.follow(replica, 0, false);
    }
    servers.semi_master(0, true);
    servers.read_only(0, false);
}

fn insert(servers: &mut dyn ServerGroup, server: usize, row: u64) {
    let outcome = servers.insert(server, row);
    servers.record(format!("row {row} at {server}: {outcome:?}"));
}

fn outcome(servers: &mut dyn ServerGroup, row: u64) -> Outcome {
    let outcome = servers.outcome(row);
    servers.record(format!("row {row}: {outcome:?}"));
    outcome
}

fn rows(servers: &mut dyn ServerGroup, server: usize) -> Vec<u64> {
    let rows = servers.rows(server);
    servers.record(format!("rows of {server}: {rows:?}"));
    rows
}

fn error(servers: &mut dyn ServerGroup, server: usize) -> Option<ReplicationError> {
    let error = servers.error(server);
    servers.record(format!("{error:?}"));
    error
}

/// Promotes server 1 after server 0 has died, as a failover does.
fn promote(servers: &mut dyn ServerGroup) {
    servers.stop_io(1);
    servers.settle();
    servers.stop_slave(1);
    servers.reset_slave(1);
    servers.read_only(1, false);
}

fn one_acknowledgement_releases(servers: &mut dyn ServerGroup) {
    start_group(servers);
    servers.stop_io(2);
    insert(servers, 0, 1);
    assert_eq!(outcome(servers, 1), Outcome::Acknowledged);
    servers.stop_io(1);
    insert(servers, 0, 2);
    assert_eq!(outcome(servers, 2), Outcome::Hangs);
    assert_eq!(rows(servers, 0), [1], "a row is invisible until it is acknowledged");
    servers.start_io(1);
    assert_eq!(outcome(servers, 2), Outcome::Acknowledged);
    servers.settle();
    assert_eq!((rows(servers, 0), rows(servers, 1), rows(servers, 2)), (vec![1, 2], vec![1, 2], vec![]));
}

/// A replica receives a row asynchronously and then becomes semi-synchronous.
fn late_semi_sync_replica(servers: &mut dyn ServerGroup) {
    start_group(servers);
    servers.settle();
    servers.stop_io(2);
    servers.stop_io(1);
    servers.semi_slave(1, false);
    servers.start_io(1);
    insert(servers, 0, 1);
    assert_eq!(outcome(servers, 1), Outcome::Hangs);
    servers.settle();
    assert_eq!(rows(servers, 1), [1]);
    servers.stop_io(1);
    servers.semi_slave(1, true);
    servers.start_io(1);
    servers.settle();
    let late = outcome(servers, 1);
    insert(servers, 0, 2);
    assert_eq!(
        (late, outcome(servers, 1), outcome(servers, 2)),
        (late, Outcome::Acknowledged, Outcome::Acknowledged)
    );
}

/// The replica has received two commit groups before it becomes semi-synchronous. The third group is not
/// written until the first has completed.
fn never_acknowledged(servers: &mut dyn ServerGroup) {
    start_group(servers);
    servers.settle();
    servers.stop_io(2);
    servers.stop_io(1);
    servers.semi_slave(1, false);
    servers.start_io(1);
    for row in [1, 2] {
        insert(servers, 0, row);
    }
    servers.settle();
    assert_eq!(rows(servers, 1), [1, 2]);
    servers.stop_io(1);
    servers.semi_slave(1, true);
    servers.start_io(1);
    servers.settle();
    insert(servers, 0, 3);
    servers.settle();
    for row in 1..=3 {
        assert_eq!(outcome(servers, row), Outcome::Hangs);
    }
    assert_eq!(rows(servers, 1), [1, 2]);
    servers.kill(0);
    servers.start(0, Role::Master, 1);
    assert_eq!(rows(servers, 0), [1, 2]);
    servers.read_only(0, false);
    servers.semi_master(0, true);
    servers.settle();
    insert(servers, 0, 4);
    servers.settle();
    assert_eq!((outcome(servers, 3), outcome(servers, 4)), (Outcome::Unknown, Outcome::Acknowledged));
}

fn disabling_semi_sync_returns_ok(servers: &mut dyn ServerGroup) {
    servers.start(0, Role::Master, 1);
    servers.semi_master(0, true);
    servers.read_only(0, false);
    insert(servers, 0, 1);
    assert_eq!(outcome(servers, 1), Outcome::Hangs);
    servers.semi_master(0, false);
    assert_eq!(outcome(servers, 1), Outcome::Acknowledged);
}

/// Writes five rows that only server 1 receives and acknowledges but does not apply, then kills the primary.
fn leave_rows_unapplied(servers: &mut dyn ServerGroup) {
    start_group(servers);
    servers.settle();
    servers.stop_io(2);
    servers.stop_sql(1);
    for row in 1..=5 {
        insert(servers, 0, row);
        assert_eq!(outcome(servers, row), Outcome::Acknowledged);
    }
    servers.kill(0);
    let positions = servers.positions(1);
    servers.record(format!("received and applied: {positions:?}"));
    assert_eq!(positions, (5, 0));
}

fn stop_slave_loses(servers: &mut dyn ServerGroup) {
    leave_rows_unapplied(servers);
    servers.stop_slave(1);
    servers.start_sql(1);
    servers.settle();
    assert!(rows(servers, 1).is_empty());
}

fn stop_io_keeps(servers: &mut dyn ServerGroup) {
    leave_rows_unapplied(servers);
    servers.start_sql(1);
    servers.stop_io(1);
    servers.settle();
    assert_eq!(rows(servers, 1), [1, 2, 3, 4, 5]);
}

fn restart_loses(servers: &mut dyn ServerGroup) {
    leave_rows_unapplied(servers);
    servers.kill(1);
    servers.start(1, Role::Slave, 2);
    servers.start_sql(1);
    servers.settle();
    assert!(rows(servers, 1).is_empty());
}

/// Writes row 1, which is acknowledged, and row 2, which is not. Then stops the primary with `end` and
/// promotes server 1.
fn fail_over_unacknowledged(servers: &mut dyn ServerGroup, end: fn(&mut dyn ServerGroup)) {
    start_group(servers);
    insert(servers, 0, 1);
    servers.settle();
    servers.stop_io(1);
    servers.stop_io(2);
    insert(servers, 0, 2);
    assert_eq!(outcome(servers, 2), Outcome::Hangs);
    end(servers);
    promote(servers);
    insert(servers, 1, 3);
    servers.settle();
    let binlog = servers.binlog(1);
    servers.record(format!("binary log of 1 ends at {binlog:?}"));
}

fn role_master_diverges(servers: &mut dyn ServerGroup) {
    fail_over_unacknowledged(servers, |servers| servers.kill(0));
    servers.start(0, Role::Master, 1);
    assert_eq!(rows(servers, 0), [1, 2]);
    servers.follow(0, 1, true);
    servers.settle();
    let error = error(servers, 0);
    assert_eq!(error, Some(ReplicationError::Diverged));
}

fn role_slave_rejoins(servers: &mut dyn ServerGroup) {
    fail_over_unacknowledged(servers, |servers| servers.kill(0));
    servers.start(0, Role::Slave, 1);
    // Whether the acknowledged row 1 is truncated as well depends on timing. If so, it is fetched again.
    assert!(!servers.rows(0).contains(&2));
    servers.follow(0, 1, true);
    servers.settle();
    let error = error(servers, 0);
    assert_eq!((error, rows(servers, 0)), (None, vec![1, 3]));
}

/// Checks that a former primary rejoins under a new server ID. With semi-sync disabled, a replica skips
/// transactions that carry its own server ID, so rows truncated in crash recovery would never return. With a
/// new ID it fetches them again, without having to enable semi-sync and acknowledge commits too early.
fn another_id_rejoins(servers: &mut dyn ServerGroup) {
    fail_over_unacknowledged(servers, |servers| servers.kill(0));
    servers.start(0, Role::Slave, 1);
    assert!(!servers.rows(0).contains(&2));
    let binlog = servers.binlog(0);
    servers.record(format!("{binlog:?}"));
    servers.set_id(0, 11);
    servers.semi_slave(0, false);
    servers.follow(0, 1, true);
    servers.settle();
    let error = error(servers, 0);
    assert_eq!((error, rows(servers, 0)), (None, vec![1, 3]));
}

fn sigterm_diverges(servers: &mut dyn ServerGroup) {
    fail_over_unacknowledged(servers, |servers| servers.terminate(0));
    servers.start(0, Role::Slave, 1);
    assert_eq!(rows(servers, 0), [1, 2], "a clean shutdown leaves nothing to truncate");
    servers.follow(0, 1, true);
    servers.settle();
    let error = error(servers, 0);
    assert_eq!(error, Some(ReplicationError::Diverged));
}

fn read_only_hangs(servers: &mut dyn ServerGroup) {
    start_group(servers);
    servers.settle();
    servers.stop_io(1);
    servers.stop_io(2);
    insert(servers, 0, 1);
    let set = servers.read_only(0, true);
    servers.record(format!("read_only set: {set}"));
    assert!(!set);
}

fn errant_write(servers: &mut dyn ServerGroup) {
    start_group(servers);
    servers.settle();
    servers.stop_io(2);
    servers.read_only(1, false);
    insert(servers, 1, 100);
    insert(servers, 0, 1);
    servers.settle();
    let error = error(servers, 1);
    assert_eq!(error, Some(ReplicationError::OutOfOrder));
    insert(servers, 0, 2);
    assert_eq!(outcome(servers, 2), Outcome::Acknowledged);
    assert_eq!(rows(servers, 1), [100]);
}
