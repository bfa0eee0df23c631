//! Prevents one address from taking all connections of a listener. The limit applies only when the listener is nearly
//! full, because a reverse proxy or NAT needs many connections.

use crate::auth::sign_in::network;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// Returns whether a network that has `own` of the `total` open connections may open another. In the last quarter of
/// the capacity, it must have fewer than are free.
fn has_room(capacity: usize, total: usize, own: usize) -> bool {
    let free = capacity.saturating_sub(total);
    free > capacity / 4 || own < free
}

#[derive(Default)]
struct NetworkUsage {
    connections: usize,
    is_refusal_logged: bool,
}

/// The open connections of a listener, by network.
pub struct ConnectionLimit {
    capacity: usize,
    networks: Mutex<HashMap<String, NetworkUsage>>,
}

/// Counts as an open connection until it is dropped.
pub struct ConnectionSlot {
    limit: Arc<ConnectionLimit>,
    network: String,
}

impl ConnectionLimit {
    pub fn new(capacity: usize) -> Arc<ConnectionLimit> {
        Arc::new(ConnectionLimit { capacity, networks: Mutex::default() })
    }

    /// Counts a new connection, or returns `None` if it must be closed.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Option<ConnectionSlot> {
        let network = network(address);
        let mut networks = self.networks.lock();
        let total = networks.values().map(|usage| usage.connections).sum();
        if let Some(usage) = networks.get_mut(&network)
            && !has_room(self.capacity, total, usage.connections)
        {
            if !std::mem::replace(&mut usage.is_refusal_logged, true) {
                tracing::warn!(
                    address = network,
                    connections = usage.connections,
                    "the console's port is nearly full; refusing further connections from this address"
                );
            }
            return None;
        }
        networks.entry(network.clone()).or_default().connections += 1;
        Some(ConnectionSlot { limit: self.clone(), network })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut networks = self.limit.networks.lock();
        let Some(usage) = networks.get_mut(&self.network) else { return };
        usage.connections -= 1;
        if usage.connections == 0 {
            networks.remove(&self.network);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_network_leaves_room_for_others() {
        let limit = ConnectionLimit::new(512);
        let fill = |address: &str| -> Vec<ConnectionSlot> {
            std::iter::from_fn(|| limit.admit(address.parse().unwrap())).take(512).collect()
        };
        let slots = ["2001:db8::1", "2001:db8::2", "192.0.2.1", "192.0.2.2"].map(fill);
        assert_eq!(slots.each_ref().map(Vec::len), [384, 0, 64, 32]);
        drop(slots);
        assert!(limit.networks.lock().is_empty());
    }
}
