//! Decides which addresses a gateway may connect to. It applies to resolved addresses, so a host name cannot bypass it.

use crate::{Failure, FailureKind, Secret};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The services from which a cloud's machines obtain their configuration and credentials. The link-local ones are listed
/// because they stay forbidden when local addresses are allowed.
const METADATA_ADDRESSES: [IpAddr; 15] = [
    // Most clouds, and OpenStack's IPv6 equivalent
    IpAddr::V4(Ipv4Addr::new(169, 254, 169, 254)),
    IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0xa9fe, 0xa9fe)),
    // AWS: EC2, ECS and EKS
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
    // Alibaba Cloud
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    // Azure
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    // Google Cloud
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    // Linode
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xa9fe, 0xa9fe, 0, 0, 0, 0, 1)),
    // Oracle Cloud
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xc1, 0, 0, 0, 0, 0xa9fe, 0xa9fe)),
    // Scaleway
    IpAddr::V4(Ipv4Addr::new(169, 254, 42, 42)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42)),
    // Tencent Cloud
    IpAddr::V4(Ipv4Addr::new(169, 254, 0, 23)),
];
const METADATA_NAMES: [&str; 6] = [
    "instance-data",
    "instance-data.ec2.internal",
    "metadata",
    "metadata.goog",
    "metadata.google.internal",
    "metadata.tencentyun.com",
];
/// The names that common hosts files give to the loopback address, besides `localhost`.
const LOOPBACK_NAMES: [&str; 7] = [
    "ip6-localhost",
    "ip6-loopback",
    "localhost.localdomain",
    "localhost4",
    "localhost4.localdomain4",
    "localhost6",
    "localhost6.localdomain6",
];

/// The cluster's addresses and the operator's exceptions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// Whether loopback and link-local addresses are allowed.
    pub allows_local: bool,
    /// The IP addresses of the cluster's nodes, and its virtual IPs.
    pub cluster_addresses: Vec<IpAddr>,
    /// The TCP ports of the cluster's services.
    pub cluster_ports: Vec<u16>,
    /// For a device in a site, the only way to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay: Option<Relay>,
}

/// A console's loopback port, which leads through a poller to one device. A gateway sends the token. The console replies with a
/// 16-bit length and the JSON of the device's address or of a [`Failure`], and then passes data on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    /// The address of the port.
    pub address: SocketAddr,
    /// Keeps the machine's other processes out.
    pub token: Secret,
}

impl Policy {
    /// Checks an address to connect to.
    pub fn check(&self, address: SocketAddr) -> Result<(), Failure> {
        self.check_as(address, address.ip().to_canonical())?;
        embedded_ipv4(address.ip()).map_or(Ok(()), |embedded| self.check_as(address, embedded.into()))
    }

    /// Checks a host that another machine will resolve. Only literal addresses and well-known names can be refused.
    pub fn check_unresolved(&self, host: &str, port: u16) -> Result<(), Failure> {
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        if METADATA_NAMES.contains(&name.as_str()) {
            return Err(Failure::new(
                FailureKind::Forbidden,
                format!("{name} is a cloud's metadata service"),
            ));
        }
        let is_loopback =
            name.rsplit('.').next() == Some("localhost") || LOOPBACK_NAMES.contains(&name.as_str());
        let ip = if is_loopback { Some(IpAddr::V4(Ipv4Addr::LOCALHOST)) } else { name.parse().ok() };
        ip.map_or(Ok(()), |ip| self.check(SocketAddr::new(ip, port)))
    }

    /// Checks `address` on the assumption that it leads to `ip`.
    fn check_as(&self, address: SocketAddr, ip: IpAddr) -> Result<(), Failure> {
        let forbid =
            |reason: &str| Err(Failure::new(FailureKind::Forbidden, format!("{address} is {reason}")));
        let (is_link_local, is_special) = match ip {
            IpAddr::V4(ip) => (ip.is_link_local(), ip.is_broadcast() || ip.octets()[0] == 0),
            IpAddr::V6(ip) => (ip.is_unicast_link_local(), ip.is_unspecified()),
        };
        if is_special || ip.is_multicast() || address.port() == 0 {
            return forbid("not the address of a single device");
        }
        if METADATA_ADDRESSES.contains(&ip) {
            return forbid("a cloud's metadata service");
        }
        let is_node = ip.is_loopback() || self.cluster_addresses.iter().any(|own| own.to_canonical() == ip);
        if is_node && self.cluster_ports.contains(&address.port()) {
            return forbid("one of the cluster's own services");
        }
        match (self.allows_local, ip.is_loopback(), is_link_local) {
            (false, true, _) => forbid("a loopback address"),
            (false, _, true) => forbid("a link-local address"),
            _ => Ok(()),
        }
    }
}

/// Returns the IPv4 address to which a translator or tunnel would deliver packets for an IPv6 address. A NAT64 prefix
/// that an operator has chosen from their own addresses cannot be recognized.
fn embedded_ipv4(ip: IpAddr) -> Option<Ipv4Addr> {
    let IpAddr::V6(ip) = ip else { return None };
    let (high, low) = match ip.segments() {
        _ if ip.is_loopback() => return None,
        // IPv4-compatible (RFC 4291), IPv4-translated (RFC 2765), and the well-known NAT64 prefix (RFC 6052).
        [0, 0, 0, 0, 0 | 0xffff, 0, high, low] | [0x64, 0xff9b, 0, 0, 0, 0, high, low] => (high, low),
        // A /96 prefix in the local-use NAT64 range (RFC 8215). Shorter prefixes leave the first octet here zero.
        [0x64, 0xff9b, 1, _, _, _, high @ 0x100..=0xffff, low] => (high, low),
        // 6to4 (RFC 3056).
        [0x2002, high, low, ..] => (high, low),
        _ => return None,
    };
    Some(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALLOWED: &str = "";
    const LOOPBACK: &str = "a loopback address";
    const LINK_LOCAL: &str = "a link-local address";
    const SPECIAL: &str = "not the address of a single device";
    const SERVICE: &str = "one of the cluster's own services";
    const METADATA: &str = "a cloud's metadata service";

    #[test]
    fn well_known_names_are_refused_without_resolving_them() {
        for (host, by_default, with_local) in [
            ("pc-7.example", ALLOWED, ALLOWED),
            ("metadata.example", ALLOWED, ALLOWED),
            ("localhost.example", ALLOWED, ALLOWED),
            ("192.0.2.9", ALLOWED, ALLOWED),
            ("127.0.0.1", LOOPBACK, ALLOWED),
            ("LocalHost.", LOOPBACK, ALLOWED),
            ("a.localhost", LOOPBACK, ALLOWED),
            ("localhost.localdomain", LOOPBACK, ALLOWED),
            ("ip6-loopback", LOOPBACK, ALLOWED),
            ("100.100.100.200", METADATA, METADATA),
            ("Metadata.Google.Internal.", METADATA, METADATA),
        ] {
            for (allows_local, reason) in [(false, by_default), (true, with_local)] {
                let result = Policy { allows_local, ..Policy::default() }.check_unresolved(host, 5900);
                let message = result.err().map(|failure| failure.message).unwrap_or_default();
                assert_eq!(message.split_once(" is ").map_or(ALLOWED, |(_, why)| why), reason, "{host}");
            }
        }
    }

    #[test]
    fn addresses_are_refused_with_the_reason() {
        // The address, the decision by default, and the decision if local addresses are allowed.
        let cases = [
            ("192.0.2.9:22", ALLOWED, ALLOWED),
            ("192.0.2.9:3306", ALLOWED, ALLOWED),
            ("[2001:db8::9]:3306", ALLOWED, ALLOWED),
            ("[fd00::9]:22", ALLOWED, ALLOWED),
            ("192.0.2.1:22", ALLOWED, ALLOWED),
            ("192.0.2.1:3306", SERVICE, SERVICE),
            ("192.0.2.2:3306", SERVICE, SERVICE),
            ("[2001:db8::1]:3306", SERVICE, SERVICE),
            ("127.0.0.1:3306", SERVICE, SERVICE),
            ("127.9.9.9:3306", SERVICE, SERVICE),
            ("[::1]:3306", SERVICE, SERVICE),
            ("127.0.0.1:22", LOOPBACK, ALLOWED),
            ("127.255.255.254:22", LOOPBACK, ALLOWED),
            ("[::1]:22", LOOPBACK, ALLOWED),
            ("169.254.1.1:80", LINK_LOCAL, ALLOWED),
            ("[fe80::1%2]:22", LINK_LOCAL, ALLOWED),
            ("[febf::1]:22", LINK_LOCAL, ALLOWED),
            ("0.0.0.0:22", SPECIAL, SPECIAL),
            ("0.1.2.3:22", SPECIAL, SPECIAL),
            ("[::]:22", SPECIAL, SPECIAL),
            ("255.255.255.255:22", SPECIAL, SPECIAL),
            ("224.0.0.1:22", SPECIAL, SPECIAL),
            ("[ff02::1]:22", SPECIAL, SPECIAL),
            ("192.0.2.9:0", SPECIAL, SPECIAL),
            // Metadata services, and their neighbours
            ("169.254.169.254:80", METADATA, METADATA),
            ("[fe80::a9fe:a9fe%2]:80", METADATA, METADATA),
            ("100.100.100.200:80", METADATA, METADATA),
            ("168.63.129.16:32526", METADATA, METADATA),
            ("192.0.0.192:80", METADATA, METADATA),
            ("[fd00:ec2::254]:80", METADATA, METADATA),
            ("[fd20:ce::254]:80", METADATA, METADATA),
            ("[::ffff:100.100.100.200]:80", METADATA, METADATA),
            ("[64:ff9b::168.63.129.16]:80", METADATA, METADATA),
            ("100.100.100.201:22", ALLOWED, ALLOWED),
            ("[fd00:ec2::255]:22", ALLOWED, ALLOWED),
            // IPv4-mapped
            ("[::ffff:192.0.2.9]:22", ALLOWED, ALLOWED),
            ("[::ffff:192.0.2.1]:3306", SERVICE, SERVICE),
            ("[::ffff:127.0.0.1]:22", LOOPBACK, ALLOWED),
            ("[::ffff:169.254.1.1]:80", LINK_LOCAL, ALLOWED),
            ("[::ffff:0.0.0.0]:22", SPECIAL, SPECIAL),
            // IPv4-compatible and IPv4-translated
            ("[::127.0.0.1]:22", LOOPBACK, ALLOWED),
            ("[::192.0.2.1]:3306", SERVICE, SERVICE),
            ("[::ffff:0:169.254.1.1]:80", LINK_LOCAL, ALLOWED),
            // NAT64
            ("[64:ff9b::192.0.2.9]:22", ALLOWED, ALLOWED),
            ("[64:ff9b::192.0.2.1]:3306", SERVICE, SERVICE),
            ("[64:ff9b::127.0.0.1]:22", LOOPBACK, ALLOWED),
            ("[64:ff9b::224.0.0.1]:22", SPECIAL, SPECIAL),
            ("[64:ff9b:1::169.254.1.1]:80", LINK_LOCAL, ALLOWED),
            ("[64:ff9b:1:c000:2:900::]:22", ALLOWED, ALLOWED),
            // 6to4
            ("[2002:c000:209::1]:22", ALLOWED, ALLOWED),
            ("[2002:c000:201::1]:3306", SERVICE, SERVICE),
            ("[2002:7f00:1::1]:22", LOOPBACK, ALLOWED),
            // An ordinary address that only ends like an IPv4 one
            ("[2001:db8::127.0.0.1]:22", ALLOWED, ALLOWED),
        ];
        let cluster = ["192.0.2.1", "::ffff:192.0.2.2", "2001:db8::1"].map(|ip| ip.parse().unwrap());
        for (text, by_default, with_local) in cases {
            let address: SocketAddr = text.parse().unwrap();
            for (allows_local, reason) in [(false, by_default), (true, with_local)] {
                let policy = Policy {
                    allows_local,
                    cluster_addresses: cluster.to_vec(),
                    cluster_ports: vec![3306],
                    relay: None,
                };
                let expected = match reason {
                    ALLOWED => Ok(()),
                    _ => Err(Failure::new(FailureKind::Forbidden, format!("{address} is {reason}"))),
                };
                assert_eq!(policy.check(address), expected, "{text}, allows_local = {allows_local}");
            }
        }
    }
}
