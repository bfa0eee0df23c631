//! Selects the node's port and address where the settings leave them open.

use super::{Network, Port};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;

/// Time that the first port has to negotiate a link, before another is used.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for the port that was used before. After a power failure, its switch may boot more slowly than the machine.
const PREVIOUS_LINK_TIMEOUT: Duration = Duration::from_secs(300);
/// Time that a driver has to find its port.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that the previous port has to get a DHCP lease. Spanning tree can block it for 30 s.
const LEASE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time to wait for an address of the preferred IP version.
const IP_VERSION_TIMEOUT: Duration = Duration::from_secs(45);

/// What was selected at the last start. It is preferred, so that the order in which links and leases arrive does not
/// move the node to another network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub port: Option<String>,
    /// The machine's first port, which version 0.3.0 would use instead.
    pub first_port: Option<String>,
    /// The node's address, if it was assigned automatically.
    pub automatic_address: Option<IpAddr>,
}

impl Selection {
    /// Returns the ports that may get the node's address. A [last resort](Network::is_last_resort) is among them only
    /// after a delay, and never while the port that had the address exists.
    #[must_use]
    pub fn usable_ports(&self, network: &Network, ports: &[Port], since_start: Duration) -> Vec<Port> {
        let has_proven_port =
            ports.iter().any(|port| !port.is_usb && self.proven_port() == Some(port.name.as_str()));
        let accepts_any = !has_proven_port && since_start >= DRIVER_TIMEOUT;
        ports.iter().filter(|port| accepts_any || !network.is_last_resort(port)).cloned().collect()
    }

    /// Returns the port for a main interface that names none.
    #[must_use]
    pub fn default_port<'a>(
        &'a self,
        network: &Network,
        ports: &'a [Port],
        waited: Duration,
    ) -> Option<&'a str> {
        let missing = self.port.as_deref().filter(|name| ports.iter().all(|port| port.name != *name));
        if missing.is_some() && waited < DRIVER_TIMEOUT {
            return missing;
        }
        let free = network.free_ports(ports);
        let (preferred, timeout) = match free.iter().find(|port| self.port.as_ref() == Some(&port.name)) {
            Some(previous) => (*previous, PREVIOUS_LINK_TIMEOUT),
            None => (*free.first()?, LINK_TIMEOUT),
        };
        let is_given_up = !preferred.has_link && waited >= timeout;
        Some(&free.into_iter().find(|port| is_given_up && port.has_link).unwrap_or(preferred).name)
    }

    /// Returns whether the node may take its address from this port, if all ports use DHCP.
    #[must_use]
    pub fn accepts_lease(&self, port: &str, waited: Duration) -> bool {
        waited >= LEASE_TIMEOUT || self.proven_port().is_none_or(|previous| previous == port)
    }

    /// Returns the port that had the address. Without `first_port`, that is only a guess at what version 0.3.0 used.
    fn proven_port(&self) -> Option<&str> {
        self.port.as_deref().filter(|_| self.first_port.is_some())
    }

    /// Returns the node's address among those of the main interface, or `None` to wait for it.
    #[must_use]
    pub fn address(&self, network: &Network, assigned: &[IpAddr], waited: Duration) -> Option<IpAddr> {
        if let Some(configured) = network.static_address() {
            return assigned.contains(&configured).then_some(configured);
        }
        let is_automatic = |ip: &IpAddr| {
            !matches!(ip, IpAddr::V4(ip) if ip.is_link_local())
                && network.static_addresses().all(|own| own != *ip)
        };
        let automatic = || assigned.iter().copied().filter(is_automatic);
        let (ipv4, ipv6) = (automatic().find(IpAddr::is_ipv4), automatic().find(IpAddr::is_ipv6));
        let (preferred, fallback) = match self.automatic_address {
            Some(previous) if automatic().any(|ip| ip == previous) => return Some(previous),
            // A DHCP server that is down must not move the node to IPv6, which its peers may lack.
            Some(IpAddr::V4(_)) => (ipv4, None),
            Some(IpAddr::V6(_)) => (ipv6, ipv4),
            None => (ipv4, ipv6),
        };
        preferred.or(fallback.filter(|_| waited >= IP_VERSION_TIMEOUT))
    }
}
