//! Port allocation for servers that tests start.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Ports to allocate from: below the kernel's ephemeral range, and separate from the ports of `elpis dev`.
const PORTS: Range<u16> = 12_000..20_000;
const PORTS_PER_SLOT: u32 = 250;

/// Returns the local ports of all sockets in this thread's network namespace. Binding a port to try it would be
/// a race: a process that another thread starts at that moment holds the socket until its `exec`.
fn ports_in_use() -> HashSet<u16> {
    let mut ports = HashSet::new();
    for table in ["tcp", "udp", "tcp6", "udp6"] {
        let sockets = match std::fs::read_to_string(format!("/proc/thread-self/net/{table}")) {
            Err(_) if table.ends_with('6') => continue, // A kernel without IPv6.
            read => read.unwrap(),
        };
        ports.extend(sockets.lines().skip(1).map(|socket| {
            let (_, port) = socket.split_whitespace().nth(1).unwrap().split_once(':').unwrap();
            u16::from_str_radix(port, 16).unwrap()
        }));
    }
    ports
}

/// Returns the number of this test among those that run concurrently.
fn slot() -> Option<u32> {
    std::env::var("NEXTEST_TEST_GLOBAL_SLOT").ok().map(|slot| slot.parse().unwrap())
}

/// Returns the environment variable that gives `elpis dev up` ports which no other test's cluster takes, even while this one is
/// stopped. They lie between the fixed ports of the clusters in `tests/releases`.
pub fn dev_cluster_ports() -> [(&'static str, String); 1] {
    static CLUSTERS: AtomicU32 = AtomicU32::new(0);
    let (slot, cluster) = (slot().unwrap_or_else(std::process::id), CLUSTERS.fetch_add(1, Ordering::Relaxed));
    [("ELPIS_DEV_FIRST_PORT", (25_000 + slot % 8 * 600 + cluster % 12 * 50).to_string())]
}

/// Returns a loopback address that is free for both TCP and UDP, and that no outgoing connection can take
/// before the server binds it.
pub fn free_address() -> SocketAddr {
    static NEXT_OFFSET: AtomicU32 = AtomicU32::new(0);
    // Test processes that run concurrently start at different offsets. Under nextest, each has its own slot.
    let first = slot()
        .map_or(std::process::id().wrapping_mul(61), |slot| slot * PORTS_PER_SLOT + std::process::id() % 50);
    let in_use = ports_in_use();
    for _ in PORTS {
        let offset = first.wrapping_add(NEXT_OFFSET.fetch_add(1, Ordering::Relaxed)) % PORTS.len() as u32;
        let address = SocketAddr::from(([127, 0, 0, 1], PORTS.start + offset as u16));
        if !in_use.contains(&address.port()) {
            return address;
        }
    }
    panic!("no free port in {PORTS:?}");
}
