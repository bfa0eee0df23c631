//! Counts the packets that did not fit into an ICMP socket's receive buffer. The count comes from `/proc`, because ping
//! sockets accept the option `SO_RXQ_OVFL` but never report it.

use socket2::Socket;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

/// The column of a socket table that has the inode. The last column has the number of drops.
const INODE_COLUMN: usize = 9;

pub(super) struct DropCounter {
    table: &'static str,
    inode: String,
    last_read: AtomicU32,
}

impl DropCounter {
    pub(super) fn new(socket: &Socket, raw: bool, v6: bool) -> io::Result<DropCounter> {
        let table = match (raw, v6) {
            (true, false) => "/proc/net/raw",
            (true, true) => "/proc/net/raw6",
            (false, false) => "/proc/net/icmp",
            (false, true) => "/proc/net/icmp6",
        };
        let inode = nix::sys::stat::fstat(socket)?.st_ino.to_string();
        Ok(DropCounter { table, inode, last_read: AtomicU32::new(0) })
    }

    /// Returns the result of the latest [`DropCounter::read`], which is too slow to call for every check.
    pub(super) fn last_read(&self) -> u32 {
        self.last_read.load(Ordering::Relaxed)
    }

    /// Returns the current count, or the previous one if it cannot be read.
    pub(super) fn read(&self) -> u32 {
        let count = std::fs::read_to_string(self.table).map(|table| {
            let row =
                table.lines().find(|row| row.split_whitespace().nth(INODE_COLUMN) == Some(&self.inode))?;
            row.split_whitespace().last()?.parse().ok()
        });
        match count {
            Ok(Some(count)) => self.last_read.store(count, Ordering::Relaxed),
            other => tracing::debug!(table = self.table, ?other, "cannot count the dropped ICMP packets"),
        }
        self.last_read()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// ICMP sockets need privileges, and the table of UDP sockets has the same format.
    #[test]
    fn counts_the_packets_that_overflow_the_receive_buffer() {
        let udp = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let (address, socket) = (udp.local_addr().unwrap(), Socket::from(udp));
        socket.set_recv_buffer_size(1).unwrap();
        let counter =
            DropCounter { table: "/proc/net/udp", ..DropCounter::new(&socket, false, false).unwrap() };
        assert_eq!(counter.read(), 0);
        let has_dropped = (0..10_000).any(|_| {
            socket.send_to(b"x", &address.into()).unwrap();
            counter.read() > 0
        });
        assert!(has_dropped && counter.last_read() > 0);
    }
}
