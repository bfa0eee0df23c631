//! Model of the parts of MariaDB that matter for failover: binary log, storage engine, relay log and
//! semi-synchronous acknowledgements.
//!
//! No I/O. The model reproduces the measured behaviour of MariaDB 10.11, including its flaws;
//! `tests/sim/mariadb` runs the same scripts on the model and on real servers. A transaction is one row.
//! Every server is configured like those on the nodes (docs/internals/decisions/0010-settings-of-mariadb.md): binary
//! log synced on each commit, `AFTER_SYNC`, no acknowledgement timeout, one GTID domain.

mod replication;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A transaction in a binary log. Its GTID is `0-server-seq`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// Sequence number of the GTID.
    pub seq: u64,
    /// `server_id` of the server that originally wrote the transaction.
    pub server: u32,
    /// The inserted row.
    pub row: u64,
}

/// `init_rpl_role`: how crash recovery treats transactions that are in the binary log but not yet durable in
/// the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// They are committed.
    Master,
    /// They are truncated from the binary log, even if they were acknowledged.
    Slave,
}

/// The outcome of a transaction, as seen by its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The server returned OK.
    Acknowledged,
    /// The COMMIT has not returned.
    Hangs,
    /// The server died or returned an error, so the outcome is unknown.
    Unknown,
    /// The transaction was rejected: the server is `read_only` or down.
    Refused,
}

/// Why a replication thread stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationError {
    /// Error 1236: the source does not have the replica's position.
    Diverged,
    /// Error 1950: a local write has taken the sequence number of the next transaction.
    OutOfOrder,
}

/// One server. The public fields are those that can be observed through SQL.
#[derive(Clone, Debug, Default)]
pub struct Server {
    /// `server_id` since the last start.
    pub id: u32,
    /// Whether the process is running.
    pub up: bool,
    /// Whether the process is stopped by a signal: it does not respond, but keeps its state.
    pub stopped: bool,
    /// `read_only`.
    pub read_only: bool,
    /// `rpl_semi_sync_master_enabled`.
    pub semi_master: bool,
    /// `rpl_semi_sync_slave_enabled`.
    pub semi_slave: bool,
    /// `gtid_strict_mode`.
    pub strict: bool,
    /// The replication source.
    pub source: Option<usize>,
    /// Whether the IO thread is running, connected or not.
    pub io: bool,
    /// Whether the SQL thread is running.
    pub sql: bool,
    /// The error that stopped a replication thread.
    pub error: Option<ReplicationError>,
    binlog: Vec<Event>,
    /// Number of events visible to readers. Later events are waiting for an acknowledgement.
    committed: usize,
    /// Rows that are not in the binary log yet. The log accepts only one more commit group behind a waiting
    /// one.
    queued: Vec<u64>,
    /// Whether commits are waiting although a semi-synchronous replica is connected and has received
    /// everything. Only a restart resolves this.
    stuck: bool,
    /// Number of events whose commit is also durable in the engine.
    flushed: usize,
    relay: VecDeque<Event>,
    io_pos: u64,
    slave_pos: u64,
    /// Whether the IO thread connected as a semi-synchronous replica.
    acks: bool,
    /// Whether the source has validated this replica's position, which it does once per connection.
    position_validated: bool,
}

impl Server {
    fn last_seq(&self) -> u64 {
        self.binlog.last().map_or(0, |event| event.seq)
    }

    /// Returns the rows that are visible to readers.
    #[must_use]
    pub fn rows(&self) -> BTreeSet<u64> {
        self.binlog.iter().take(self.committed).map(|event| event.row).collect()
    }

    /// Returns `@@gtid_binlog_pos`: the sequence number and server id.
    #[must_use]
    pub fn binlog_pos(&self) -> Option<Event> {
        self.binlog.last().copied()
    }

    /// Returns the sequence number of `Gtid_IO_Pos`.
    #[must_use]
    pub fn io_pos(&self) -> u64 {
        self.io_pos
    }

    /// Returns the sequence number of `@@gtid_slave_pos`.
    #[must_use]
    pub fn slave_pos(&self) -> u64 {
        self.slave_pos
    }

    /// Returns the number of commits waiting for an acknowledgement. MariaDB's own counter shows 1 however
    /// many are waiting.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.binlog.len() - self.committed
    }

    /// Returns whether this server's binary log matches that of `other` up to this server's position.
    #[must_use]
    pub fn is_prefix_of(&self, other: &Server) -> bool {
        let other = other.binlog.iter().filter(|event| event.seq <= self.last_seq());
        self.binlog.iter().map(|event| event.row).eq(other.map(|event| event.row))
    }

    /// Returns whether the server responds to SQL.
    #[must_use]
    pub fn is_responsive(&self) -> bool {
        self.up && !self.stopped
    }

    /// Returns whether the waiting commits will never be acknowledged.
    #[must_use]
    pub fn stuck(&self) -> bool {
        self.stuck
    }

    fn write(&mut self, row: u64) {
        let seq = self.last_seq().max(self.slave_pos) + 1;
        self.binlog.push(Event { seq, server: self.id, row });
    }

    fn commit(&mut self, upto: usize) {
        self.committed = self.committed.max(upto);
        // Flushing the prepare of the next transaction also flushes the commit of the previous one.
        self.flushed = self.flushed.max(self.committed.saturating_sub(1));
    }
}

/// Maximum number of commit groups that wait in the binary log. Each transaction is its own group.
const MAX_WAITING_GROUPS: usize = 2;

/// A set of servers and the links between them.
#[derive(Clone, Debug, Default)]
pub struct Servers {
    all: Vec<Server>,
    /// Cut links, with the lower server number first.
    cut: BTreeSet<(usize, usize)>,
    /// Pairs of a server and a replica that it blocks.
    blocked: BTreeSet<(usize, usize)>,
    outcomes: BTreeMap<u64, Outcome>,
    /// Transactions that clients are waiting for, as a map from row to server.
    clients: BTreeMap<u64, usize>,
}

impl Servers {
    /// Creates `count` servers, all down and empty.
    #[must_use]
    pub fn new(count: usize) -> Servers {
        Servers { all: vec![Server::default(); count], ..Servers::default() }
    }

    /// Returns the server with this number.
    #[must_use]
    pub fn get(&self, server: usize) -> &Server {
        &self.all[server]
    }

    /// Starts a server with the product's settings: a semi-synchronous, strict, read-only replica.
    pub fn start(&mut self, server: usize, role: Role, id: u32) {
        let instance = &mut self.all[server];
        if instance.up {
            return;
        }
        instance.id = id;
        match role {
            Role::Master => instance.committed = instance.binlog.len(),
            Role::Slave => {
                instance.binlog.truncate(instance.flushed);
                instance.committed = instance.binlog.len();
            }
        }
        instance.flushed = instance.committed;
        instance.slave_pos = instance.slave_pos.min(instance.last_seq());
        (instance.up, instance.stopped, instance.read_only) = (true, false, true);
        (instance.semi_master, instance.semi_slave, instance.strict) = (false, true, true);
        instance.error = None;
    }

    fn on_exit(&mut self, server: usize) {
        let instance = &mut self.all[server];
        (instance.up, instance.stopped, instance.io, instance.sql, instance.acks) =
            (false, false, false, false, false);
        instance.relay.clear();
        instance.queued.clear();
        instance.stuck = false;
        for replica in self.all.iter_mut().filter(|replica| replica.source == Some(server)) {
            replica.position_validated = false;
        }
        self.clients.retain(|row, at| {
            if *at == server {
                self.outcomes.insert(*row, Outcome::Unknown);
            }
            *at != server
        });
    }

    /// Simulates SIGKILL.
    pub fn kill(&mut self, server: usize) {
        self.on_exit(server);
    }

    /// Simulates SIGTERM: a clean shutdown, which commits the transactions that are waiting for an
    /// acknowledgement.
    pub fn terminate(&mut self, server: usize) {
        let instance = &mut self.all[server];
        if !instance.is_responsive() {
            return;
        }
        instance.committed = instance.binlog.len();
        instance.flushed = instance.committed;
        self.on_exit(server);
    }

    /// Simulates SIGSTOP or SIGCONT.
    pub fn pause(&mut self, server: usize, stopped: bool) {
        self.all[server].stopped = stopped && self.all[server].up;
    }

    /// Simulates one second without commits, after which the engine's log is flushed.
    pub fn idle(&mut self) {
        self.all
            .iter_mut()
            .filter(|instance| instance.is_responsive())
            .for_each(|instance| instance.flushed = instance.committed);
    }

    /// Cuts or restores the replication link between two servers.
    pub fn cut(&mut self, a: usize, b: usize, cut: bool) {
        let link = (a.min(b), a.max(b));
        if cut {
            self.cut.insert(link)
        } else {
            self.cut.remove(&link)
        };
    }

    /// Blocks these replicas from connecting to the server, and closes their open connections.
    pub fn block_replicas(&mut self, server: usize, replicas: &[usize]) {
        self.blocked.retain(|(at, _)| *at != server);
        self.blocked.extend(replicas.iter().map(|replica| (server, *replica)));
    }

    /// Discards the server's data and copies it from `source`, which can keep working during the copy.
    pub fn rebuild(&mut self, server: usize, source: usize) {
        self.on_exit(server);
        let from = &self.all[source];
        let binlog: Vec<Event> = from.binlog.iter().take(from.committed).copied().collect();
        let count = binlog.len();
        let slave_pos = binlog.last().map_or(0, |event| event.seq);
        self.all[server] =
            Server { binlog, committed: count, flushed: count, slave_pos, ..Server::default() };
    }

    /// Inserts a row as a client that waits for the response.
    pub fn insert(&mut self, server: usize, row: u64) -> Outcome {
        if self.all[server].read_only {
            self.outcomes.insert(row, Outcome::Refused);
            return Outcome::Refused;
        }
        self.insert_as_admin(server, row)
    }

    /// Inserts a row using an account with `READ_ONLY ADMIN`.
    pub fn insert_as_admin(&mut self, server: usize, row: u64) -> Outcome {
        let instance = &mut self.all[server];
        let outcome = if !instance.up {
            Outcome::Refused
        } else if instance.stopped {
            Outcome::Unknown
        } else {
            if instance.semi_master {
                if instance.waiting() < MAX_WAITING_GROUPS {
                    instance.write(row);
                } else {
                    instance.queued.push(row);
                }
                self.clients.insert(row, server);
                Outcome::Hangs
            } else {
                instance.write(row);
                instance.commit(instance.binlog.len());
                Outcome::Acknowledged
            }
        };
        self.outcomes.insert(row, outcome);
        outcome
    }

    /// Returns the outcome that the row's client has seen so far.
    #[must_use]
    pub fn outcome(&self, row: u64) -> Outcome {
        self.outcomes.get(&row).copied().unwrap_or(Outcome::Unknown)
    }

    /// Returns the rows that were acknowledged.
    pub fn acknowledged(&self) -> impl Iterator<Item = u64> + '_ {
        self.outcomes.iter().filter(|(_, outcome)| **outcome == Outcome::Acknowledged).map(|(row, _)| *row)
    }

    fn release(&mut self, server: usize, upto: usize) {
        let instance = &mut self.all[server];
        let before = instance.committed;
        instance.commit(upto);
        instance.stuck &= instance.committed == before;
        if instance.waiting() < MAX_WAITING_GROUPS {
            std::mem::take(&mut instance.queued).into_iter().for_each(|row| instance.write(row));
        }
        for event in instance.binlog.iter().take(instance.committed) {
            if self.clients.remove(&event.row).is_some() {
                self.outcomes.insert(event.row, Outcome::Acknowledged);
            }
        }
    }

    /// Runs `SET GLOBAL read_only`. Returns `false` if the statement hangs because a COMMIT is waiting.
    pub fn set_read_only(&mut self, server: usize, on: bool) -> bool {
        let instance = &mut self.all[server];
        if !instance.is_responsive() || (on && instance.waiting() > 0) {
            return false;
        }
        instance.read_only = on;
        true
    }

    /// Runs `SET GLOBAL rpl_semi_sync_master_enabled`. Disabling it returns OK to all waiting clients.
    pub fn set_semi_master(&mut self, server: usize, on: bool) {
        if !self.all[server].is_responsive() {
            return;
        }
        self.all[server].semi_master = on;
        if !on {
            self.release(server, self.all[server].binlog.len());
            // Also release the queued rows that the first call wrote to the binary log.
            self.release(server, self.all[server].binlog.len());
        }
    }

    /// Runs `SET GLOBAL rpl_semi_sync_slave_enabled`, which takes effect at the next start of the IO thread.
    pub fn set_semi_slave(&mut self, server: usize, on: bool) {
        if self.all[server].is_responsive() {
            self.all[server].semi_slave = on;
        }
    }

    /// Runs `SET GLOBAL server_id`.
    pub fn set_id(&mut self, server: usize, id: u32) {
        if self.all[server].is_responsive() {
            self.all[server].id = id;
        }
    }
}
