//! Virtual IPs. Each one is assigned to one node as a job.

use super::{ApplyOutcome, ClusterState, CommandError, Node};
use elpis_node_api::VIP_JOB_PREFIX;
use std::net::Ipv4Addr;

/// The maximum number of virtual IPs.
pub const MAX_VIRTUAL_IPS: usize = 8;

impl ClusterState {
    pub(super) fn set_virtual_ip(
        &mut self,
        address: &str,
        present: bool,
    ) -> Result<ApplyOutcome, CommandError> {
        let Some(address) = parse(address) else {
            return Err(CommandError::InvalidAddress(address.chars().take(64).collect()));
        };
        if !present {
            self.jobs.remove(&format!("{VIP_JOB_PREFIX}{address}"));
            return match self.addresses.remove(&address) {
                true => Ok(ApplyOutcome::Done),
                false => Err(CommandError::UnknownAddress(address)),
            };
        }
        if self.addresses.contains(&address) {
            return Ok(ApplyOutcome::Unchanged);
        }
        let uses_address = |node: &Node| {
            let all = [&node.address, &node.spool_address, &node.console_address, &node.gate_address];
            all.iter().any(|endpoint| endpoint.rsplit_once(':').is_some_and(|(host, _)| host == address))
        };
        if let Some((id, _)) = self.members().find(|(_, node)| uses_address(node)) {
            return Err(CommandError::AddressOfNode { address, node: id });
        }
        if self.addresses.len() >= MAX_VIRTUAL_IPS {
            return Err(CommandError::TooManyAddresses(self.addresses.len()));
        }
        self.addresses.insert(address);
        Ok(ApplyOutcome::Done)
    }

    /// Checks that none of a node's addresses is a virtual IP, which moves between nodes. A node may take
    /// another node's former address, and two nodes may swap addresses.
    pub fn ensure_not_virtual(&self, addresses: &[&String]) -> Result<(), CommandError> {
        let is_virtual = |address: &&&String| {
            address.rsplit_once(':').is_some_and(|(is_virtual, _)| self.addresses.contains(is_virtual))
        };
        match addresses.iter().find(is_virtual) {
            Some(address) => Err(CommandError::VirtualAddress((*address).clone())),
            None => Ok(()),
        }
    }

    /// Returns the names of all jobs that need a node: the singletons and one per virtual IP.
    #[must_use]
    pub fn job_names(&self, singletons: &[&str]) -> Vec<String> {
        let addresses = self.addresses.iter().map(|address| format!("{VIP_JOB_PREFIX}{address}"));
        singletons.iter().map(|name| (*name).to_owned()).chain(addresses).collect()
    }
}

/// Parses an IPv4 address and returns its canonical form, or `None` if it is not a valid host address.
fn parse(text: &str) -> Option<String> {
    let address: Ipv4Addr = text.parse().ok()?;
    let is_reserved = address.is_unspecified()
        || address.is_loopback()
        || address.is_multicast()
        || address.is_link_local()
        || address.is_broadcast();
    (!is_reserved).then(|| address.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Command;

    #[test]
    fn node_can_change_address_but_not_to_virtual_ip() {
        let mut state = crate::state::testing::live_cluster(3);
        let ids: Vec<u64> = state.nodes.keys().copied().collect();
        state.apply(290, &Command::Address { address: "10.0.0.50".into(), keep: true }).unwrap();
        let mut move_node = |address: &str| {
            state.ensure_not_virtual(&[&address.to_owned()])?;
            let command = Command::UpdateNode {
                node: ids[0],
                address: address.into(),
                spool_address: String::new(),
                console_address: String::new(),
                version: String::new(),
                gate_address: String::new(),
            };
            state.apply(300, &command)
        };
        assert_eq!(move_node("10.0.0.1:7946"), Ok(ApplyOutcome::Done));
        assert_eq!(move_node("10.0.0.1:7946"), Ok(ApplyOutcome::Unchanged));
        assert_eq!(move_node("10.0.0.50:7946"), Err(CommandError::VirtualAddress("10.0.0.50:7946".into())));
        // Two nodes swap addresses: the first takes the address that is still recorded for the second.
        assert_eq!(move_node(&format!("a{}", ids[1])), Ok(ApplyOutcome::Done));
    }

    #[test]
    fn adds_and_removes_virtual_ips_and_rejects_invalid_ones() {
        let mut state = ClusterState::default();
        let mut set_address = |address: &str, keep| {
            let outcome = state.apply(9, &Command::Address { address: address.into(), keep });
            (outcome, state.job_names(&["purge"]))
        };
        assert_eq!(
            set_address("10.0.0.50", true),
            (Ok(ApplyOutcome::Done), vec!["purge".into(), "address/10.0.0.50".into()])
        );
        assert_eq!(set_address("10.0.0.50", true).0, Ok(ApplyOutcome::Unchanged));
        assert_eq!(set_address("10.0.0.51", false).0, Err(CommandError::UnknownAddress("10.0.0.51".into())));
        for text in ["", "10.0.0.50/24", "127.0.0.1", "224.0.0.1", "fe80::1", "10.0.0.050"] {
            assert!(matches!(set_address(text, true).0, Err(CommandError::InvalidAddress(_))), "{text}");
        }
        for last in 1..8 {
            assert_eq!(set_address(&format!("10.1.0.{last}"), true).0, Ok(ApplyOutcome::Done));
        }
        assert_eq!(set_address("10.1.0.9", true).0, Err(CommandError::TooManyAddresses(8)));
        assert_eq!(set_address("10.0.0.50", false).0, Ok(ApplyOutcome::Done));
        assert_eq!(state.addresses.len(), 7);
    }

    #[test]
    fn removing_virtual_ip_removes_its_job() {
        let mut state = crate::state::testing::live_cluster(1);
        let address = |keep| Command::Address { address: "10.0.0.50".into(), keep };
        state.apply(290, &address(true)).unwrap();
        let node = state.members().next().unwrap().0;
        state.nodes.get_mut(&node).unwrap().console_address = "10.0.0.60:443".into();
        let own = Command::Address { address: "10.0.0.60".into(), keep: true };
        let refused = CommandError::AddressOfNode { address: "10.0.0.60".into(), node };
        assert_eq!(state.apply(291, &own), Err(refused));
        state.apply(292, &Command::SetJob { name: "address/10.0.0.50".into(), node }).unwrap();
        assert_eq!(state.map().virtual_ips(node).collect::<Vec<_>>(), ["10.0.0.50"]);
        state.apply(293, &address(false)).unwrap();
        assert!(state.map().virtual_ips(node).next().is_none());
    }
}
