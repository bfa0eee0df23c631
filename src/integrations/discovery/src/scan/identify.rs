//! Reads the DNS name and the SNMP data of a host.

use super::scanner::{Scanner, is_timeout};
use crate::host::Host;
use crate::mib::{Columns, WALKS};
use crate::{ReverseDns, ScanError};
use elpis_monitor::Check;
use elpis_monitor::check::dns::parse_name;
use std::net::IpAddr;
use tokio::time::Instant;

/// Time limit for all walks of a host, in timeouts. Waiting for the rate limiter does not count.
const TOTAL_WALK_TIMEOUTS: u32 = 20;
/// Time limit for one walk, in timeouts.
const WALK_TIMEOUTS: u32 = 8;
/// Number of failed walks after which a host is left alone.
const MAX_FAILED_WALKS: usize = 4;

pub(super) async fn identify(scanner: &Scanner<'_>, mut host: Host) -> Result<Host, ScanError> {
    let (dns_name, ()) =
        tokio::try_join!(look_up_name(scanner, host.address), read_mibs(scanner, &mut host))?;
    Ok(Host { dns_name, ..host })
}

async fn look_up_name(scanner: &Scanner<'_>, address: IpAddr) -> Result<Option<String>, ScanError> {
    let mut check = Check { timeout_s: scanner.timeout_s(2), ..Check::default() };
    check.set_parameter("query", address.to_string());
    check.set_parameter("record_type", "PTR".to_owned());
    let server = match scanner.options.reverse_dns {
        ReverseDns::Off => return Ok(None),
        // Loopback addresses have no names in DNS.
        ReverseDns::System if address.is_loopback() => return Ok(None),
        ReverseDns::System => {
            check.set_parameter("resolver", "system".to_owned());
            address
        }
        ReverseDns::Server(server) => {
            check.port = server.port();
            server.ip()
        }
    };
    let _permit = scanner.reserve_socket().await;
    match scanner.run_check(&check, "remote_dns_string", server).await? {
        Ok(names) => Ok(names.split(", ").find_map(|name| parse_name(name).ok())),
        Err(why) => {
            // A name server that answers without a name is normal for private networks.
            if is_timeout(&why) || (why.contains("this node") && !why.contains("REFUSED")) {
                scanner.warnings.add(address, &format!("the reverse DNS lookup failed: {why}"));
            }
            Ok(None)
        }
    }
}

async fn read_mibs(scanner: &Scanner<'_>, host: &mut Host) -> Result<(), ScanError> {
    let Some(info) = &mut host.snmp else { return Ok(()) };
    let Some(access) = scanner.snmp_access(info.credential_index, host.address) else { return Ok(()) };
    let timeout = scanner.options.timeout;
    let (mut columns, mut time_left, mut failures) = (Columns::default(), timeout * TOTAL_WALK_TIMEOUTS, 0);
    for (root, limit) in WALKS {
        if time_left.is_zero() || failures == MAX_FAILED_WALKS {
            host.notes
                .push("the device is too slow or faulty for all of its SNMP data to be read".to_owned());
            break;
        }
        scanner.wait_for_slot().await?;
        let start = Instant::now();
        match scanner.walk(&access, root, limit, time_left.min(timeout * WALK_TIMEOUTS)).await {
            Ok(column) => drop(columns.0.insert(root, column)),
            Err(why) => {
                failures += 1;
                host.notes.push(why);
            }
        }
        time_left = time_left.saturating_sub(start.elapsed());
    }
    host.mib = columns.decode(info);
    Ok(())
}
