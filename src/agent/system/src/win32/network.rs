//! Network interfaces, their addresses, and sockets.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::os::windows::io::AsRawSocket;
use std::ptr::{null, null_mut};
use std::slice;

use windows_sys::Win32::Foundation::HANDLE;
use windows_sys::Win32::NetworkManagement::IpHelper::{
    FreeMibTable, GetIfTable2, GetIpForwardTable2, GetUnicastIpAddressTable, MIB_IF_ROW2, MIB_IPFORWARD_ROW2,
    MIB_UNICASTIPADDRESS_ROW,
};
use windows_sys::Win32::Networking::WinSock::{AF_INET, AF_INET6, AF_UNSPEC, IpDadStatePreferred};
use windows_sys::Win32::System::IO::CancelIoEx;

use super::{check, check_code, from_wide};

const HARDWARE_INTERFACE: u8 = 1;
const FILTER_INTERFACE: u8 = 2;

pub(crate) struct Interface {
    /// The name that the user sees, such as `Ethernet`.
    pub name: String,
    /// Whether it is an adapter, and not a tunnel, a virtual switch or a filter on an adapter.
    pub is_hardware: bool,
    /// Received and sent.
    pub bytes: [u64; 2],
}

pub(crate) fn interfaces() -> io::Result<Vec<Interface>> {
    let convert = |row: &MIB_IF_ROW2| Interface {
        name: from_wide(&row.Alias),
        is_hardware: row.InterfaceAndOperStatusFlags._bitfield & (HARDWARE_INTERFACE | FILTER_INTERFACE)
            == HARDWARE_INTERFACE,
        bytes: [row.InOctets, row.OutOctets],
    };
    let mut table = null_mut();
    // SAFETY: after a success, the table has `NumEntries` rows. They are copied before it is freed.
    unsafe {
        check_code(GetIfTable2(&mut table))?;
        let rows = slice::from_raw_parts((&raw const (*table).Table).cast(), (*table).NumEntries as usize);
        let interfaces = rows.iter().map(convert).collect();
        FreeMibTable(table.cast());
        Ok(interfaces)
    }
}

/// Each usable address, with the index of its interface.
pub(crate) fn addresses() -> io::Result<Vec<(u32, IpAddr)>> {
    let convert = |row: &MIB_UNICASTIPADDRESS_ROW| {
        // SAFETY: the family says which member of the union is set.
        let address = unsafe {
            match row.Address.si_family {
                AF_INET => IpAddr::from(row.Address.Ipv4.sin_addr.S_un.S_addr.to_ne_bytes()),
                AF_INET6 => IpAddr::from(row.Address.Ipv6.sin6_addr.u.Byte),
                _ => return None,
            }
        };
        (row.DadState == IpDadStatePreferred).then_some((row.InterfaceIndex, address))
    };
    let mut table = null_mut();
    // SAFETY: after a success, the table has `NumEntries` rows. They are copied before it is freed.
    unsafe {
        check_code(GetUnicastIpAddressTable(AF_UNSPEC, &mut table))?;
        let rows = slice::from_raw_parts((&raw const (*table).Table).cast(), (*table).NumEntries as usize);
        let addresses = rows.iter().filter_map(convert).collect();
        FreeMibTable(table.cast());
        Ok(addresses)
    }
}

/// The indexes of the interfaces that have a default IPv4 route.
pub(crate) fn default_interfaces() -> io::Result<Vec<u32>> {
    let convert =
        |row: &MIB_IPFORWARD_ROW2| (row.DestinationPrefix.PrefixLength == 0).then_some(row.InterfaceIndex);
    let mut table = null_mut();
    // SAFETY: after a success, the table has `NumEntries` rows. They are copied before it is freed.
    unsafe {
        check_code(GetIpForwardTable2(AF_INET, &mut table))?;
        let rows = slice::from_raw_parts((&raw const (*table).Table).cast(), (*table).NumEntries as usize);
        let indexes = rows.iter().filter_map(convert).collect();
        FreeMibTable(table.cast());
        Ok(indexes)
    }
}

/// Cancels the reads and writes that any thread of this process has in progress on a socket.
pub(crate) fn cancel_io(socket: &TcpStream) -> io::Result<()> {
    // SAFETY: the socket is an open handle, and null selects all of its operations.
    check(unsafe { CancelIoEx(socket.as_raw_socket() as HANDLE, null()) })
}
