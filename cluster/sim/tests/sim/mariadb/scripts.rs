//! Replication scenarios for three servers, and the observations that they record.

use elpis_sim::mariadb::{Outcome, Role, Stopped};

/// Three servers, either real or modelled.
pub(crate) trait Trio {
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
    fn error(&mut self, server: usize) -> Option<Stopped>;
    /// Runs replication until it makes no more progress.
    fn settle(&mut self);
    /// Records an observation. The model and the real servers must record the same ones.
    fn see(&mut self, what: String);
    fn seen(&self) -> &[String];
}

type Script = fn(&mut dyn Trio);

pub(crate) const SCRIPTS: &[(&str, Script)] = &[
    ("one acknowledgement releases a commit", one_acknowledgement_releases),
    ("a replica does not acknowledge what it received before becoming semi-synchronous", late_acknowledger),
    ("two such commits hang until a restart", never_acknowledged),
    ("a commit hangs without a replica, and disabling semi-sync returns OK", switching_off_lies),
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
fn group(trio: &mut dyn Trio) {
    trio.start(0, Role::Master, 1);
    for (replica, id) in [(1, 2), (2, 3)] {
        trio.start(replica, Role::Slave, id);
        trio.follow(replica, 0, false);
    }
    trio.semi_master(0, true);
    trio.read_only(0, false);
}

fn insert(trio: &mut dyn Trio, server: usize, row: u64) {
    let outcome = trio.insert(server, row);
    trio.see(format!("row {row} at {server}: {outcome:?}"));
}

fn outcome(trio: &mut dyn Trio, row: u64) -> Outcome {
    let outcome = trio.outcome(row);
    trio.see(format!("row {row}: {outcome:?}"));
    outcome
}

fn rows(trio: &mut dyn Trio, server: usize) -> Vec<u64> {
    let rows = trio.rows(server);
    trio.see(format!("rows of {server}: {rows:?}"));
    rows
}

fn error(trio: &mut dyn Trio, server: usize) -> Option<Stopped> {
    let error = trio.error(server);
    trio.see(format!("{error:?}"));
    error
}

/// Promotes server 1 after server 0 has died, as a failover does.
fn promote(trio: &mut dyn Trio) {
    trio.stop_io(1);
    trio.settle();
    trio.stop_slave(1);
    trio.reset_slave(1);
    trio.read_only(1, false);
}

fn one_acknowledgement_releases(trio: &mut dyn Trio) {
    group(trio);
    trio.stop_io(2);
    insert(trio, 0, 1);
    assert_eq!(outcome(trio, 1), Outcome::Acknowledged);
    trio.stop_io(1);
    insert(trio, 0, 2);
    assert_eq!(outcome(trio, 2), Outcome::Hangs);
    assert_eq!(rows(trio, 0), [1], "a row is invisible until it is acknowledged");
    trio.start_io(1);
    assert_eq!(outcome(trio, 2), Outcome::Acknowledged);
    trio.settle();
    assert_eq!((rows(trio, 0), rows(trio, 1), rows(trio, 2)), (vec![1, 2], vec![1, 2], vec![]));
}

/// A replica receives a row asynchronously and then becomes semi-synchronous.
fn late_acknowledger(trio: &mut dyn Trio) {
    group(trio);
    trio.settle();
    trio.stop_io(2);
    trio.stop_io(1);
    trio.semi_slave(1, false);
    trio.start_io(1);
    insert(trio, 0, 1);
    assert_eq!(outcome(trio, 1), Outcome::Hangs);
    trio.settle();
    assert_eq!(rows(trio, 1), [1]);
    trio.stop_io(1);
    trio.semi_slave(1, true);
    trio.start_io(1);
    trio.settle();
    let late = outcome(trio, 1);
    insert(trio, 0, 2);
    assert_eq!(
        (late, outcome(trio, 1), outcome(trio, 2)),
        (late, Outcome::Acknowledged, Outcome::Acknowledged)
    );
}

/// The replica has received two commit groups before it becomes semi-synchronous. The third group is not
/// written until the first has completed.
fn never_acknowledged(trio: &mut dyn Trio) {
    group(trio);
    trio.settle();
    trio.stop_io(2);
    trio.stop_io(1);
    trio.semi_slave(1, false);
    trio.start_io(1);
    for row in [1, 2] {
        insert(trio, 0, row);
    }
    trio.settle();
    assert_eq!(rows(trio, 1), [1, 2]);
    trio.stop_io(1);
    trio.semi_slave(1, true);
    trio.start_io(1);
    trio.settle();
    insert(trio, 0, 3);
    trio.settle();
    for row in 1..=3 {
        assert_eq!(outcome(trio, row), Outcome::Hangs);
    }
    assert_eq!(rows(trio, 1), [1, 2]);
    trio.kill(0);
    trio.start(0, Role::Master, 1);
    assert_eq!(rows(trio, 0), [1, 2]);
    trio.read_only(0, false);
    trio.semi_master(0, true);
    trio.settle();
    insert(trio, 0, 4);
    trio.settle();
    assert_eq!((outcome(trio, 3), outcome(trio, 4)), (Outcome::Unknown, Outcome::Acknowledged));
}

fn switching_off_lies(trio: &mut dyn Trio) {
    trio.start(0, Role::Master, 1);
    trio.semi_master(0, true);
    trio.read_only(0, false);
    insert(trio, 0, 1);
    assert_eq!(outcome(trio, 1), Outcome::Hangs);
    trio.semi_master(0, false);
    assert_eq!(outcome(trio, 1), Outcome::Acknowledged);
}

/// Writes five rows that only server 1 receives and acknowledges but does not apply, then kills the primary.
fn received_only(trio: &mut dyn Trio) {
    group(trio);
    trio.settle();
    trio.stop_io(2);
    trio.stop_sql(1);
    for row in 1..=5 {
        insert(trio, 0, row);
        assert_eq!(outcome(trio, row), Outcome::Acknowledged);
    }
    trio.kill(0);
    let positions = trio.positions(1);
    trio.see(format!("received and applied: {positions:?}"));
    assert_eq!(positions, (5, 0));
}

fn stop_slave_loses(trio: &mut dyn Trio) {
    received_only(trio);
    trio.stop_slave(1);
    trio.start_sql(1);
    trio.settle();
    assert!(rows(trio, 1).is_empty());
}

fn stop_io_keeps(trio: &mut dyn Trio) {
    received_only(trio);
    trio.start_sql(1);
    trio.stop_io(1);
    trio.settle();
    assert_eq!(rows(trio, 1), [1, 2, 3, 4, 5]);
}

fn restart_loses(trio: &mut dyn Trio) {
    received_only(trio);
    trio.kill(1);
    trio.start(1, Role::Slave, 2);
    trio.start_sql(1);
    trio.settle();
    assert!(rows(trio, 1).is_empty());
}

/// Writes row 1, which is acknowledged, and row 2, which is not. Then stops the primary with `end` and
/// promotes server 1.
fn unacknowledged(trio: &mut dyn Trio, end: fn(&mut dyn Trio)) {
    group(trio);
    insert(trio, 0, 1);
    trio.settle();
    trio.stop_io(1);
    trio.stop_io(2);
    insert(trio, 0, 2);
    assert_eq!(outcome(trio, 2), Outcome::Hangs);
    end(trio);
    promote(trio);
    insert(trio, 1, 3);
    trio.settle();
    let binlog = trio.binlog(1);
    trio.see(format!("binary log of 1 ends at {binlog:?}"));
}

fn role_master_diverges(trio: &mut dyn Trio) {
    unacknowledged(trio, |trio| trio.kill(0));
    trio.start(0, Role::Master, 1);
    assert_eq!(rows(trio, 0), [1, 2]);
    trio.follow(0, 1, true);
    trio.settle();
    let error = error(trio, 0);
    assert_eq!(error, Some(Stopped::Diverged));
}

fn role_slave_rejoins(trio: &mut dyn Trio) {
    unacknowledged(trio, |trio| trio.kill(0));
    trio.start(0, Role::Slave, 1);
    // Whether the acknowledged row 1 is truncated as well depends on timing. If so, it is fetched again.
    assert!(!trio.rows(0).contains(&2));
    trio.follow(0, 1, true);
    trio.settle();
    let error = error(trio, 0);
    assert_eq!((error, rows(trio, 0)), (None, vec![1, 3]));
}

/// With semi-sync disabled, a replica skips transactions with its own id, so truncated rows would never
/// return. With a new id it applies them like any others, and need not acknowledge before it is allowed to.
fn another_id_rejoins(trio: &mut dyn Trio) {
    unacknowledged(trio, |trio| trio.kill(0));
    trio.start(0, Role::Slave, 1);
    assert!(!trio.rows(0).contains(&2));
    let binlog = trio.binlog(0);
    trio.see(format!("{binlog:?}"));
    trio.set_id(0, 11);
    trio.semi_slave(0, false);
    trio.follow(0, 1, true);
    trio.settle();
    let error = error(trio, 0);
    assert_eq!((error, rows(trio, 0)), (None, vec![1, 3]));
}

fn sigterm_diverges(trio: &mut dyn Trio) {
    unacknowledged(trio, |trio| trio.terminate(0));
    trio.start(0, Role::Slave, 1);
    assert_eq!(rows(trio, 0), [1, 2], "a clean shutdown leaves nothing to truncate");
    trio.follow(0, 1, true);
    trio.settle();
    let error = error(trio, 0);
    assert_eq!(error, Some(Stopped::Diverged));
}

fn read_only_hangs(trio: &mut dyn Trio) {
    group(trio);
    trio.settle();
    trio.stop_io(1);
    trio.stop_io(2);
    insert(trio, 0, 1);
    let set = trio.read_only(0, true);
    trio.see(format!("read_only set: {set}"));
    assert!(!set);
}

fn errant_write(trio: &mut dyn Trio) {
    group(trio);
    trio.settle();
    trio.stop_io(2);
    trio.read_only(1, false);
    insert(trio, 1, 100);
    insert(trio, 0, 1);
    trio.settle();
    let error = error(trio, 1);
    assert_eq!(error, Some(Stopped::OutOfOrder));
    insert(trio, 0, 2);
    assert_eq!(outcome(trio, 2), Outcome::Acknowledged);
    assert_eq!(rows(trio, 1), [100]);
}
