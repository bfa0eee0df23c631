//! The targets to which a credential may be sent. Performs no I/O.
//!
//! Targets are compared as written, without name resolution: a host name never matches an address range, and an
//! address never matches a name pattern. An entry applies in the cluster's own network, unless it ends with `@SITE` or
//! `@*`. That includes `*`, because a poller gets the secret itself, and can invent agents that a policy selects.

use elpis_monitor::alert::matches_wildcard;
use elpis_monitor::site;
use std::fmt;
use std::net::IpAddr;

const MAX_TARGETS: usize = 100;
const MAX_NAME_BYTES: usize = 253;

/// One entry of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Target {
    Any,
    /// An address, and the number of leading bits that must match.
    Network(IpAddr, u32),
    /// A host name in lower case. `*` stands for any text within one label, and a leading `*.` for any subdomain.
    Name(String),
}

/// Returns an address as a number, with its length in bits.
fn to_bits(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

fn is_host_name(text: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_*".contains(c);
    // Resolvers read a name that ends with a number, such as 0x0a.1, as an address.
    let is_numeric =
        text.rsplit('.').next().is_some_and(|last| last.starts_with(|c: char| c.is_ascii_digit()));
    text.len() <= MAX_NAME_BYTES
        && !is_numeric
        && text.split('.').all(|label| !label.is_empty() && label.chars().all(is_valid))
}

/// Returns whether a pattern matches a host name, or every name that another pattern matches.
fn matches_name(pattern: &str, name: &str) -> bool {
    let (mut patterns, mut labels) = (pattern.rsplit('.').peekable(), name.rsplit('.').peekable());
    while let Some((pattern, label)) = patterns.next().zip(labels.next()) {
        let (is_first_pattern, is_first_label) = (patterns.peek().is_none(), labels.peek().is_none());
        if is_first_pattern && pattern == "*" {
            return true;
        }
        if !matches_wildcard(pattern, label) || is_first_label && label == "*" {
            return false;
        }
        if is_first_pattern || is_first_label {
            return is_first_pattern && is_first_label;
        }
    }
    false
}

impl Target {
    fn parse(input: &str) -> Result<Target, String> {
        let text = input.to_ascii_lowercase();
        let (address, length) = text.split_once('/').map_or((text.as_str(), None), |(a, n)| (a, Some(n)));
        if let Ok(address) = address.parse::<IpAddr>() {
            let width = to_bits(address).1;
            let length = length.map_or(Some(width), |length| length.parse().ok().filter(|n| *n <= width));
            let length =
                length.ok_or_else(|| format!("{input:?} needs a prefix length from 0 to {width}"))?;
            return Ok(Target::Network(address, length));
        }
        let name = text.strip_suffix('.').unwrap_or(&text);
        match name.rsplit_once('.') {
            _ if text == "*" => Ok(Target::Any),
            Some((_, last)) if last.contains('*') => Err(format!(
                "{input:?} would allow other domains; end a name with its domain, such as *.example.org, and write \
                 addresses as a range, such as 10.0.0.0/24"
            )),
            _ if name != "*" && is_host_name(name) => Ok(Target::Name(name.to_owned())),
            _ => Err(format!("{input:?} is not a host name, an IP address or a range such as 10.0.0.0/24")),
        }
    }

    /// Returns whether this entry allows everything that `other` allows.
    fn covers(&self, other: &Target) -> bool {
        match (self, other) {
            (Target::Any, _) => true,
            (Target::Network(network, length), Target::Network(address, other_length)) => {
                let ((network, width), (address, other_width)) = (to_bits(*network), to_bits(*address));
                let difference = (network ^ address).checked_shr(width - length).unwrap_or(0);
                width == other_width && length <= other_length && difference == 0
            }
            (Target::Name(pattern), Target::Name(name)) => matches_name(pattern, name),
            _ => false,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Any => f.write_str("*"),
            Target::Network(address, length) if *length == to_bits(*address).1 => write!(f, "{address}"),
            Target::Network(address, length) => write!(f, "{address}/{length}"),
            Target::Name(name) => f.write_str(name),
        }
    }
}

/// Stands for all sites and the cluster's own network.
const EVERYWHERE: &str = "*";

/// A target in a site; empty = the cluster's own network.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry(Target, String);

impl Entry {
    fn parse(input: &str) -> Result<Entry, String> {
        let Some((target, site)) = input.rsplit_once('@') else {
            return Ok(Entry(Target::parse(input)?, String::new()));
        };
        let site = match site {
            EVERYWHERE => Ok(site.to_owned()),
            _ if site.eq_ignore_ascii_case(site::CLUSTER) => Ok(String::new()),
            _ => site::parse_name(site)
                .map_err(|why| format!("{input:?} does not end with a site's name: {why}")),
        };
        Ok(Entry(Target::parse(target)?, site?))
    }

    fn covers(&self, target: &Target, site: &str) -> bool {
        (self.1 == EVERYWHERE || self.1 == site) && self.0.covers(target)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.0, self.1.as_str()) {
            (target, "") => write!(f, "{target}"),
            (target, site) => write!(f, "{target}@{site}"),
        }
    }
}

/// The host names, addresses and address ranges to which a credential may be sent. The default allows none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedTargets(Vec<Entry>);

impl AllowedTargets {
    /// Parses a list that is separated by commas or spaces.
    ///
    /// # Errors
    /// If an entry is invalid, or the list is too long.
    pub fn parse(input: &str) -> Result<AllowedTargets, String> {
        let entries = input.split(|c: char| c == ',' || c.is_whitespace()).filter(|entry| !entry.is_empty());
        let targets = entries.take(MAX_TARGETS + 1).map(Entry::parse).collect::<Result<Vec<_>, _>>()?;
        if targets.len() > MAX_TARGETS {
            return Err(format!(
                "a credential can have at most {MAX_TARGETS} targets; use ranges or patterns"
            ));
        }
        Ok(AllowedTargets(targets))
    }

    /// Returns whether no target is allowed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a node may send the credential to this host name or IP address.
    pub fn allows(&self, target: &str) -> bool {
        self.allows_in(target, Some(""))
    }

    /// Like [`allows`](Self::allows), for a target in a site; `None` = in any one.
    pub(crate) fn allows_in(&self, target: &str, site: Option<&str>) -> bool {
        // Only `*` allows a target that is neither a plain name nor an address.
        let target =
            Target::parse(target).ok().filter(|_| !target.contains(['*', '/'])).unwrap_or(Target::Any);
        self.0.iter().any(|allowed| allowed.covers(&target, site.unwrap_or(&allowed.1)))
    }

    /// Returns whether each entry of `other` lies within one of these entries.
    pub fn covers(&self, other: &AllowedTargets) -> bool {
        other.0.iter().all(|Entry(target, site)| self.0.iter().any(|allowed| allowed.covers(target, site)))
    }
}

impl fmt::Display for AllowedTargets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(Entry::to_string).collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(list: &str) -> AllowedTargets {
        AllowedTargets::parse(list).unwrap()
    }

    #[test]
    fn allows_only_the_listed_targets() {
        for (list, allowed, refused) in [
            ("*", &["a.example", "10.0.0.1", "fe80::1%eth0"][..], &[][..]),
            ("", &[], &["a.example", "10.0.0.1", ""]),
            (
                "10.0.0.0/24",
                &["10.0.0.255"],
                &["10.0.1.0", "::10.0.0.1", "10.0.0.1.a.example", "10.0.0.0/25"],
            ),
            ("0.0.0.0/0, fd00::/8", &["1.2.3.4", "fd12::1"], &["fe80::1", "localhost"]),
            ("::/0", &["::1"], &["127.0.0.1"]),
            ("10.0.0.1 db", &["10.0.0.1", "DB"], &["10.0.0.2", "db.example", "a.db", "db2"]),
            (
                "*.site.example",
                &["a.site.example", "A.b.site.example."],
                &["site.example", "a.mysite.example"],
            ),
            ("sw-*.site.example", &["sw-1.site.example"], &["sw-1.a.site.example", "sw-1.site.example.org"]),
            ("sw-*", &["sw-1"], &["sw-1.other.example", "sw-*"]),
            ("*a*", &["mail"], &["0x0a000001", "a::1"]),
        ] {
            assert!(allowed.iter().all(|target| parse(list).allows(target)), "{list}");
            assert!(!refused.iter().any(|target| parse(list).allows(target)), "{list}");
        }
    }

    #[test]
    fn rejects_invalid_lists_and_normalizes_valid_ones() {
        for list in
            ["10.0.0.*", "db.*", "*.", "10.0.0.0/33", "10.0.0", "a..b", "db:25", "a/8", &"a,".repeat(101)]
        {
            assert!(AllowedTargets::parse(list).is_err(), "{list}");
        }
        assert_eq!(parse(" DB.example.,10.0.0.1/32\nFD00::/8").to_string(), "db.example, 10.0.0.1, fd00::/8");
    }

    #[test]
    fn distinguishes_narrower_lists_from_wider_ones() {
        for (wider, narrower) in [
            ("*", "10.0.0.0/8, *.example"),
            ("10.0.0.0/8", "10.0.0.0/16"),
            ("a, b", "b"),
            ("*.example", "*.site.example"),
            ("*.example", "sw-*.example"),
            ("*.example", "**.example"),
            ("sw-*", "sw-1*"),
        ] {
            assert!(parse(wider).covers(&parse(narrower)) && parse(wider).covers(&parse(wider)), "{wider}");
            assert!(!parse(narrower).covers(&parse(wider)), "{narrower}");
        }
    }

    #[test]
    fn an_address_is_allowed_only_in_its_site() {
        let sites = ["", "a", "b"];
        for (list, expected) in [
            ("10.0.0.0/8", [true, false, false]),
            ("10.0.0.0/8@a", [false, true, false]),
            ("10.0.0.0/8@*", [true; 3]),
            ("*@*", [true; 3]),
            ("*, *@b", [true, false, true]),
        ] {
            let targets = AllowedTargets::parse(list).unwrap();
            assert_eq!(sites.map(|site| targets.allows_in("10.0.0.1", Some(site))), expected, "{list}");
            assert_eq!(targets.to_string(), list);
        }
        let parse = |list| AllowedTargets::parse(list).unwrap();
        assert!(!parse("*@a").covers(&parse("10.0.0.1")) && parse("*@*").covers(&parse("10.0.0.1@a")));
        assert_eq!(parse("*@cluster"), parse("*"));
        assert!(AllowedTargets::parse("10.0.0.1@").is_err());
    }
}
