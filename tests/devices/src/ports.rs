//! Port allocation for servers that tests start.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Ports to allocate from: below the kernel's ephemeral range, and separate from the ports of `elpis dev`.
const PORTS: Range<u16> = 12_000..20_000;
const PORTS_PER_SLOT: u32 = 250;

/// Returns a loopback address that is free for both TCP and UDP, and that no outgoing connection can take
/// before the server binds it.
pub fn free_address() -> SocketAddr {
    static NEXT_OFFSET: AtomicU32 = AtomicU32::new(0);
    // Test processes that run concurrently start at different offsets. Under nextest, each has its own slot.
    let slot = std::env::var("NEXTEST_TEST_GLOBAL_SLOT").map(|slot| slot.parse::<u32>().unwrap());
    let first = slot
        .map_or(std::process::id().wrapping_mul(61), |slot| slot * PORTS_PER_SLOT + std::process::id() % 50);
    for _ in PORTS {
        let offset = first.wrapping_add(NEXT_OFFSET.fetch_add(1, Ordering::Relaxed)) % PORTS.len() as u32;
        let address = SocketAddr::from(([127, 0, 0, 1], PORTS.start + offset as u16));
        if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
            return address;
        }
    }
    panic!("no free port in {PORTS:?}");
}
