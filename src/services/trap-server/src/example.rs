//! Encodes standard SNMPv2c traps and responses, for the demo and the benchmark.

pub mod device;

use async_snmp::message::CommunityMessage;
use async_snmp::{NotificationPdu, Value, VarBind, Version, oid};
use std::io;

/// The uptime in all examples: one minute.
const UPTIME: u32 = 6000;

/// A standard trap.
#[derive(Clone, Copy, Debug)]
pub enum Example {
    /// The device has restarted.
    ColdStart,
    /// The interface with this index is down.
    LinkDown(u16),
    /// The interface with this index is up.
    LinkUp(u16),
}

/// Returns the datagram of a trap with the community `public`.
///
/// # Errors
/// If the trap cannot be encoded.
pub fn encode(example: Example) -> io::Result<Vec<u8>> {
    // ifIndex, ifAdminStatus and ifOperStatus.
    let link = |index: u16, status: i32| -> Vec<VarBind> {
        let column = |(column, value)| {
            let oid = oid!(1, 3, 6, 1, 2, 1, 2, 2, 1).child(column).child(index.into());
            VarBind::new(oid, Value::Integer(value))
        };
        [(1, index.into()), (7, 1), (8, status)].map(column).into()
    };
    let (number, variables) = match example {
        Example::ColdStart => (1, Vec::new()),
        Example::LinkDown(index) => (3, link(index, 2)),
        Example::LinkUp(index) => (4, link(index, 1)),
    };
    let trap = oid!(1, 3, 6, 1, 6, 3, 1, 1, 5).child(number);
    let pdu = NotificationPdu::trap_v2(Version::V2c, 1, UPTIME, &trap, variables);
    let encoded = pdu.and_then(|pdu| CommunityMessage::v2c("public", pdu)?.encode());
    Ok(encoded.map_err(io::Error::other)?.to_vec())
}
