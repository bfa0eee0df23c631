//! Replication between the model servers, and the statements that control it.

use super::{Servers, Stopped};

impl Servers {
    /// Runs `STOP SLAVE`, then `SET GLOBAL gtid_slave_pos=@@gtid_binlog_pos` for a former primary, `CHANGE
    /// MASTER TO …, MASTER_USE_GTID=slave_pos` and `START SLAVE`.
    pub fn follow(&mut self, server: usize, source: usize, demote: bool) {
        self.stop_slave(server);
        let one = &mut self.all[server];
        if !one.answers() {
            return;
        }
        one.source = Some(source);
        if demote {
            one.slave_pos = one.slave_pos.max(one.last_seq());
        }
        self.start_slave(server);
    }

    /// Runs `START SLAVE`. If both threads were stopped, transactions that were received but not applied are
    /// discarded.
    pub fn start_slave(&mut self, server: usize) {
        self.start_sql(server);
        self.start_io(server);
    }

    fn both_stand(&mut self, server: usize) {
        let one = &mut self.all[server];
        if !one.io && !one.sql {
            one.relay.clear();
            one.io_pos = one.slave_pos;
        }
    }

    /// Runs `START SLAVE SQL_THREAD`.
    pub fn start_sql(&mut self, server: usize) {
        if self.all[server].answers() && self.all[server].source.is_some() {
            self.both_stand(server);
            (self.all[server].sql, self.all[server].error) = (true, None);
        }
    }

    /// Runs `START SLAVE IO_THREAD`.
    pub fn start_io(&mut self, server: usize) {
        if self.all[server].answers() && self.all[server].source.is_some() {
            self.both_stand(server);
            let one = &mut self.all[server];
            (one.io, one.acks, one.looked_at, one.error) = (true, one.semi_slave, false, None);
        }
    }

    /// Runs `STOP SLAVE IO_THREAD`.
    pub fn stop_io(&mut self, server: usize) {
        if self.all[server].answers() {
            (self.all[server].io, self.all[server].acks) = (false, false);
        }
    }

    /// Runs `STOP SLAVE SQL_THREAD`.
    pub fn stop_sql(&mut self, server: usize) {
        if self.all[server].answers() {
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
        let one = &mut self.all[server];
        if one.answers() && !one.io && !one.sql {
            (one.source, one.io_pos) = (None, 0);
            one.relay.clear();
        }
    }

    /// Returns whether the replica is connected to its source.
    #[must_use]
    pub fn connected(&self, server: usize) -> bool {
        let Some(source) = self.all[server].source else { return false };
        let link = (server.min(source), server.max(source));
        let runs = self.all[server].answers() && self.all[server].io && self.all[source].answers();
        runs && !self.cut.contains(&link) && !self.refused.contains(&(source, server))
    }

    /// Lets the IO thread receive the next transaction. Returns `false` if none is available.
    pub fn receive(&mut self, server: usize) -> bool {
        let Some(source) = self.all[server].source.filter(|_| self.connected(server)) else {
            self.all[server].looked_at = false;
            return false;
        };
        let at = self.all[server].io_pos;
        let from = &self.all[source];
        let known = at == 0 || from.binlog.iter().any(|event| event.seq == at);
        let mine = self.all[server].binlog.iter().rev().find(|event| event.seq == at).copied();
        let same = mine.is_none_or(|mine| from.binlog.contains(&mine));
        let looked_at = std::mem::replace(&mut self.all[server].looked_at, true);
        let wrong = !known || !same;
        if wrong && !looked_at {
            let one = &mut self.all[server];
            (one.io, one.acks, one.error) = (false, false, Some(Stopped::Diverged));
            return true;
        }
        let from = &self.all[source];
        let Some(event) = from.binlog.iter().find(|event| event.seq > at).copied() else {
            let stuck = from.semi_master && from.waiting() > 0 && self.all[server].acks;
            self.all[source].stuck |= stuck;
            return false;
        };
        let upto = from.binlog.iter().position(|one| *one == event).map_or(0, |at| at + 1);
        let one = &mut self.all[server];
        one.io_pos = event.seq;
        // A replica skips transactions with its own id, unless it is semi-synchronous and strict.
        if event.server != one.id || (one.semi_slave && one.strict) {
            one.relay.push_back(event);
        }
        if one.acks && self.all[source].semi_master {
            self.release(source, upto);
        }
        true
    }

    /// Lets the SQL thread apply the next transaction. Returns `false` if there is none.
    pub fn apply(&mut self, server: usize) -> bool {
        let one = &mut self.all[server];
        if !one.answers() || !one.sql {
            return false;
        }
        let Some(event) = one.relay.front().copied() else { return false };
        if one.strict && event.seq <= one.last_seq() {
            (one.sql, one.error) = (false, Some(Stopped::OutOfOrder));
            return true;
        }
        one.relay.pop_front();
        one.binlog.push(event);
        one.commit(one.binlog.len());
        one.slave_pos = event.seq;
        true
    }

    /// Runs replication until it makes no more progress, then flushes the engine logs.
    pub fn settle(&mut self) {
        let count = self.all.len();
        while (0..count).any(|server| self.receive(server) | self.apply(server)) {}
        self.idle();
    }
}
