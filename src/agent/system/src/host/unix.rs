//! Facts about this machine.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use nix::net::if_::InterfaceFlags;

use crate::{disk_usage, procfs};

pub fn name() -> io::Result<String> {
    Ok(nix::unistd::gethostname()?.to_string_lossy().into_owned())
}

/// The operating system family, such as `linux`.
pub fn os_name() -> &'static str {
    std::env::consts::OS
}

/// The distribution's name and version, or else the kernel release, or else `unknown`.
pub fn os_version() -> String {
    procfs::load("/etc/os-release", pretty_name)
        .or_else(|_| procfs::load("/usr/lib/os-release", pretty_name))
        .or_else(|_| {
            procfs::load("/proc/sys/kernel/osrelease", |text| Some(format!("Linux {}", text.trim())))
        })
        .unwrap_or_else(|_| "unknown".to_owned())
}

fn pretty_name(os_release: &str) -> Option<String> {
    let value = os_release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="))?;
    Some(value.trim().trim_matches(['"', '\'']).to_owned()).filter(|name| !name.is_empty())
}

/// The addresses of the interfaces that are up, without loopback and link-local ones. Those of the default
/// route's interface come first, and IPv4 before IPv6.
pub fn addresses() -> io::Result<Vec<IpAddr>> {
    // The route affects only the order, and a host need not have one.
    let preferred = procfs::load("/proc/net/route", default_interface).ok();
    let mut found = Vec::new();
    for interface in nix::ifaddrs::getifaddrs()?.filter(|i| i.flags.contains(InterfaceFlags::IFF_UP)) {
        let Some(address) = interface.address else { continue };
        let v4 = address.as_sockaddr_in().map(|a| a.ip()).filter(|ip| !ip.is_link_local());
        let v6 = address.as_sockaddr_in6().map(|a| a.ip()).filter(|ip| !ip.is_unicast_link_local());
        if let Some(ip) = v4.map(IpAddr::V4).or(v6.map(IpAddr::V6))
            && !ip.is_loopback()
            && !found.iter().any(|(_, known)| *known == ip)
        {
            found.push((preferred.as_ref() != Some(&interface.interface_name), ip));
        }
    }
    found.sort_by_key(|(secondary, ip)| (*secondary, ip.is_ipv6()));
    Ok(found.into_iter().map(|(_, ip)| ip).collect())
}

fn default_interface(routes: &str) -> Option<String> {
    routes.lines().find_map(|line| match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
        [name, "00000000", _, _, _, _, _, "00000000", ..] => Some(name.to_owned()),
        _ => None,
    })
}

/// Whether the agent runs as root.
pub fn is_privileged() -> bool {
    nix::unistd::geteuid().is_root()
}

/// The space available to unprivileged users on the file system that holds `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    Ok(disk_usage::query(path)?.available_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_release_and_route() {
        assert_eq!(
            pretty_name("ID=debian\nPRETTY_NAME=\"Debian 13 (trixie)\"\n").unwrap(),
            "Debian 13 (trixie)"
        );
        assert_eq!(pretty_name("PRETTY_NAME=\"\"\n"), None);
        let routes = "docker0\t000011AC\t00000000\t1\t0\t0\t0\t0000FFFF\neth0\t00000000\t0100000A\t3\t0\t0\t0\t00000000\n";
        assert_eq!(default_interface(routes).unwrap(), "eth0");
    }

    #[test]
    fn describes_this_host() {
        assert!(!name().unwrap().is_empty());
        assert!(!addresses().unwrap().iter().any(IpAddr::is_loopback));
        assert!(free_bytes(Path::new("/no/such/directory")).is_err());
    }
}
