//! The simulator's model servers, with replication running automatically as on real servers.

use super::scripts::ServerGroup;
use elpis_sim::mariadb::{Outcome, ReplicationError, Role, Servers};

pub(crate) struct ModelServers {
    servers: Servers,
    observations: Vec<String>,
}

impl ModelServers {
    pub(crate) fn new() -> ModelServers {
        ModelServers { servers: Servers::new(3), observations: Vec::new() }
    }

    fn replicate(&mut self) {
        while (0..3).any(|server| self.servers.receive(server) | self.servers.apply(server)) {}
    }
}

impl ServerGroup for ModelServers {
    fn start(&mut self, server: usize, role: Role, id: u32) {
        self.servers.start(server, role, id);
    }

    fn kill(&mut self, server: usize) {
        self.servers.kill(server);
    }

    fn terminate(&mut self, server: usize) {
        self.servers.terminate(server);
    }

    fn insert(&mut self, server: usize, row: u64) -> Outcome {
        self.servers.insert(server, row);
        self.outcome(row)
    }

    fn outcome(&mut self, row: u64) -> Outcome {
        self.replicate();
        self.servers.outcome(row)
    }

    fn read_only(&mut self, server: usize, on: bool) -> bool {
        self.servers.set_read_only(server, on)
    }

    fn semi_master(&mut self, server: usize, on: bool) {
        self.servers.set_semi_master(server, on);
    }

    fn set_id(&mut self, server: usize, id: u32) {
        self.servers.set_id(server, id);
    }

    fn semi_slave(&mut self, server: usize, on: bool) {
        self.servers.set_semi_slave(server, on);
    }

    fn follow(&mut self, server: usize, source: usize, demote: bool) {
        self.servers.follow(server, source, demote);
    }

    fn start_io(&mut self, server: usize) {
        self.servers.start_io(server);
    }

    fn start_sql(&mut self, server: usize) {
        self.servers.start_sql(server);
    }

    fn stop_io(&mut self, server: usize) {
        self.servers.stop_io(server);
    }

    fn stop_sql(&mut self, server: usize) {
        self.servers.stop_sql(server);
    }

    fn stop_slave(&mut self, server: usize) {
        self.servers.stop_slave(server);
    }

    fn reset_slave(&mut self, server: usize) {
        self.servers.reset_slave(server);
    }

    fn rows(&mut self, server: usize) -> Vec<u64> {
        self.replicate();
        self.servers.get(server).rows().into_iter().collect()
    }

    fn positions(&mut self, server: usize) -> (u64, u64) {
        (self.servers.get(server).io_pos(), self.servers.get(server).slave_pos())
    }

    fn binlog(&mut self, server: usize) -> Option<(u64, u32)> {
        self.servers.get(server).binlog_pos().map(|event| (event.seq, event.server))
    }

    fn error(&mut self, server: usize) -> Option<ReplicationError> {
        self.servers.get(server).error
    }

    fn settle(&mut self) {
        self.servers.settle();
    }

    fn record(&mut self, observation: String) {
        self.observations.push(observation);
    }

    fn observations(&self) -> &[String] {
        &self.observations
    }
}
