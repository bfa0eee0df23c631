//! Replication between the model servers, and the statements that control it.

use super::{ReplicationError, Servers};

impl Servers {
    /// Runs `STOP SLAVE`, then `SET GLOBAL gtid_slave_pos=@@gtid_binlog_pos` for a former primary, `CHANGE
    /// MASTER TO …, MASTER_USE_GTID=slave_pos` and `START SLAVE`.
    pub fn follow(&mut self, server: usize, source: usize, demote: bool) {
        self.stop_slave(server);
        let replica = &mut self.all[server];
        if !replica.is_responsive() {
            return;
        }
        replica.source = Some(source);
        if demote {
            replica.slave_pos = replica.slave_pos.max(replica.last_seq());
        }
        self.start_slave(server);
    }

    /// Runs `START SLAVE`. If both threads were stopped, transactions that were received but not applied are
    /// discarded.
    pub fn start_slave(&mut self, server: usize) {
        self.start_sql(server);
        self.start_io(server);
    }

    fn discard_relay_log_if_stopped(&mut self, server: usize) {
        let replica = &mut self.all[server];
        if !replica.io && !replica.sql {
            replica.relay.clear();
            replica.io_pos = replica.slave_pos;
        }
    }

    /// Runs `START SLAVE SQL_THREAD`.
    pub fn start_sql(&mut self, server: usize) {
        if self.all[server].is_responsive() && self.all[server].source.is_some() {
            self.discard_relay_log_if_stopped(server);
            (self.all[server].sql, self.all[server].error) = (true, None);
        }
    }

    /// Runs `START SLAVE IO_THREAD`.
    pub fn start_io(&mut self, server: usize) {
        if self.all[server].is_responsive() && self.all[server].source.is_some() {
            self.discard_relay_log_if_stopped(server);
            let replica = &mut self.all[server];
            (replica.io, replica.acks, replica.position_validated, replica.error) =
                (true, replica.semi_slave, false, None);
        }
    }

    /// Runs `STOP SLAVE IO_THREAD`.
    pub fn stop_io(&mut self, server: usize) {
        if self.all[server].is_responsive() {
            (self.all[server].io, self.all[server].acks) = (false, false);
        }
    }

    /// Runs `STOP SLAVE SQL_THREAD`.
    pub fn stop_sql(&mut self, server: usize) {
        if self.all[server].is_responsive() {
            self.all[server].sql = false;
        }
    }

    /// Runs `STOP SLAVE`.
    pub fn stop_slave(&mut self, server: usize) {
        self.stop_io(server);
        self.stop_sql(server);
    }

    /// Runs `RESET SLAVE ALL`, which requires a preceding `STOP SLAVE`.
    pub fn reset_slave(&mut self, server: usize) {
        let replica = &mut self.all[server];
        if replica.is_responsive() && !replica.io && !replica.sql {
            (replica.source, replica.io_pos) = (None, 0);
            replica.relay.clear();
        }
    }

    /// Returns whether the replica is connected to its source.
    #[must_use]
    pub fn is_connected(&self, server: usize) -> bool {
        let Some(source) = self.all[server].source else { return false };
        let link = (server.min(source), server.max(source));
        let runs =
            self.all[server].is_responsive() && self.all[server].io && self.all[source].is_responsive();
        runs && !self.cut.contains(&link) && !self.blocked.contains(&(source, server))
    }

    /// Lets the IO thread receive the next transaction. Returns `false` if none is available.
    pub fn receive(&mut self, server: usize) -> bool {
        let Some(source) = self.all[server].source.filter(|_| self.is_connected(server)) else {
            self.all[server].position_validated = false;
            return false;
        };
        let at = self.all[server].io_pos;
        let from = &self.all[source];
        let known = at == 0 || from.binlog.iter().any(|event| event.seq == at);
        let local_event = self.all[server].binlog.iter().rev().find(|event| event.seq == at).copied();
        let same = local_event.is_none_or(|local_event| from.binlog.contains(&local_event));
        let validated = std::mem::replace(&mut self.all[server].position_validated, true);
        let diverged = !known || !same;
        if diverged && !validated {
            let replica = &mut self.all[server];
            (replica.io, replica.acks, replica.error) = (false, false, Some(ReplicationError::Diverged));
            return true;
        }
        let from = &self.all[source];
        let Some(event) = from.binlog.iter().find(|event| event.seq > at).copied() else {
            let stuck = from.semi_master && from.waiting() > 0 && self.all[server].acks;
            self.all[source].stuck |= stuck;
            return false;
        };
        let upto = from.binlog.iter().position(|replica| *replica == event).map_or(0, |at| at + 1);
        let replica = &mut self.all[server];
        replica.io_pos = event.seq;
        // A replica skips transactions with its own id, unless it is semi-synchronous and strict.
        if event.server != replica.id || (replica.semi_slave && replica.strict) {
            replica.relay.push_back(event);
        }
        if replica.acks && self.all[source].semi_master {
            self.release(source, upto);
        }
        true
    }

    /// Lets the SQL thread apply the next transaction. Returns `false` if there is none.
    pub fn apply(&mut self, server: usize) -> bool {
        let replica = &mut self.all[server];
        if !replica.is_responsive() || !replica.sql {
            return false;
        }
        let Some(event) = replica.relay.front().copied() else { return false };
        if replica.strict && event.seq <= replica.last_seq() {
            (replica.sql, replica.error) = (false, Some(ReplicationError::OutOfOrder));
            return true;
        }
        replica.relay.pop_front();
        replica.binlog.push(event);
        replica.commit(replica.binlog.len());
        replica.slave_pos = event.seq;
        true
    }

    /// Runs replication until it makes no more progress, then flushes the engine logs.
    pub fn settle(&mut self) {
        let count = self.all.len();
        while (0..count).any(|server| self.receive(server) | self.apply(server)) {}
        self.idle();
    }
}
