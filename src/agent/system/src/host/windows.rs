//! Facts about this machine.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use windows_sys::Win32::System::Threading::{
    ABOVE_NORMAL_PRIORITY_CLASS, BELOW_NORMAL_PRIORITY_CLASS, NORMAL_PRIORITY_CLASS,
};

use crate::win32::{network, security, storage, system};

const VERSION_KEY: &str = r"SOFTWARE\Microsoft\Windows NT\CurrentVersion";
/// From this build on, the product that the registry calls Windows 10 is Windows 11.
const FIRST_WINDOWS_11_BUILD: u32 = 22_000;

pub fn name() -> io::Result<String> {
    system::host_name()
}

/// The operating system family: `windows`.
pub fn os_name() -> &'static str {
    std::env::consts::OS
}

/// The product's name and build number, or else `unknown`.
pub fn os_version() -> String {
    let read = |value| system::registry_text(VERSION_KEY, value);
    let (Ok(mut product), Ok(build)) = (read("ProductName"), read("CurrentBuildNumber")) else {
        return "unknown".to_owned();
    };
    if build.parse().is_ok_and(|build: u32| build >= FIRST_WINDOWS_11_BUILD) {
        product = product.replace("Windows 10", "Windows 11");
    }
    format!("{product} (build {build})")
}

/// The addresses of the connected interfaces, without loopback and link-local ones. Those of the default
/// route's interface come first, and IPv4 before IPv6.
pub fn addresses() -> io::Result<Vec<IpAddr>> {
    // The route affects only the order, and a host need not have one.
    let preferred = network::default_interfaces().unwrap_or_default();
    let mut found = network::addresses()?;
    found.retain(|(_, ip)| match ip {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unicast_link_local(),
    });
    found.sort_by_key(|(interface, ip)| (!preferred.contains(interface), ip.is_ipv6()));
    let mut seen = std::collections::BTreeSet::new();
    Ok(found.into_iter().map(|(_, ip)| ip).filter(|ip| seen.insert(*ip)).collect())
}

/// Whether the agent is known to run as an administrator.
pub fn is_privileged() -> bool {
    security::is_administrator().unwrap_or(false)
}

/// The space available to this user on the volume that holds the directory `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    Ok(storage::space_for_user(path)?.available)
}

/// Gives the agent the priority class that corresponds to a Unix nice value.
pub fn set_priority(nice: i32) -> io::Result<()> {
    system::set_priority_class(match nice {
        ..0 => ABOVE_NORMAL_PRIORITY_CLASS,
        0 => NORMAL_PRIORITY_CLASS,
        1.. => BELOW_NORMAL_PRIORITY_CLASS,
    })
}
