//! Hardening audit: evaluates a snapshot of the running system and gives one result per check. Performs no
//! I/O.

use crate::permissions::{PLACES, SECRETS};
use std::collections::{BTreeMap, BTreeSet};

/// The result of one audit check.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Line {
    /// Description of the checked requirement.
    pub what: &'static str,
    /// Reason for the failure, or `None` if the check passed.
    pub wrong: Option<String>,
}

/// The system state that the audit evaluates. An unreadable file is represented by an empty string, which
/// fails its check.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// `/proc/mounts`.
    pub mounts: String,
    /// `/proc/cmdline`.
    pub command_line: String,
    /// `/proc/net/tcp` and `tcp6`, concatenated.
    pub tcp: String,
    /// `/etc/nftables.conf`.
    pub filter: String,
    /// The kernel's active firewall rules, as printed by `nft list ruleset`.
    pub rules: String,
    /// `/etc/shadow`.
    pub shadow: String,
    /// `/usr/lib/sysctl.d/60-elpis.conf`.
    pub wanted: String,
    /// The kernel's current value for each sysctl in that file.
    pub set: BTreeMap<String, String>,
    /// `/sys/kernel/security/lockdown`.
    pub lockdown: String,
    /// `/sys/module/module/parameters/sig_enforce`.
    pub signed_modules: String,
    /// Setuid and setgid files on the root file system.
    pub set_id: Vec<String>,
    /// World-writable files and directories on the root file system.
    pub writable: Vec<String>,
    /// Keys and passwords of this node that users other than the owner can read.
    pub open_secrets: Vec<String>,
    /// The Elpis systemd units, as name and contents.
    pub units: Vec<(String, String)>,
    /// `/etc/passwd`.
    pub users: String,
    /// `/etc/group`.
    pub groups: String,
    /// The paths from [`crate::permissions`] that exist, as path, UID, GID and mode.
    pub owned: Vec<(String, u32, u32, u32)>,
    /// Installed programs that would provide a remote shell.
    pub ways_in: Vec<String>,
    /// Whether an SSH key is configured.
    pub ssh: bool,
    /// Whether the machine booted from a disk.
    pub installed: bool,
    /// Devices that the kernel encrypts, named as in `mounts`.
    pub encrypted: Vec<String>,
}

/// Runs all checks.
#[must_use]
pub fn audit(seen: &Seen) -> Vec<Line> {
    let line = |what, wrong: Option<String>| Line { what, wrong };
    let none = |found: &[String]| (!found.is_empty()).then(|| first(found));
    vec![
        line("the root file system is read-only and verified by dm-verity", root(seen)),
        line("writable file systems allow no setuid files or devices", mounts(seen)),
        encryption(seen),
        line("the kernel loads only signed modules", is("Y", &seen.signed_modules)),
        line(
            "the kernel is locked down",
            (!seen.lockdown.contains("[integrity]") && !seen.lockdown.contains("[confidentiality]"))
                .then(|| said(&seen.lockdown)),
        ),
        line("kernel settings match the image", settings(seen)),
        line("the firewall drops traffic by default", filter(seen)),
        line("services listen only on ports that the firewall allows", ports(seen)),
        line("no account has a password", passwords(seen)),
        line(
            if seen.ssh { "SSH allows only the configured keys" } else { "no remote shell is available" },
            none(&seen.ways_in).or_else(|| ssh(seen)),
        ),
        line("no file is setuid or setgid", none(&seen.set_id)),
        line("the root file system has no world-writable files", none(&seen.writable)),
        line("keys and passwords are accessible only to their owner", none(&seen.open_secrets)),
        line("each network-facing service has its own user", own_users(seen)),
        line("each service owns its files", owned(seen)),
    ]
}

/// Summarizes the audit results in one line.
#[must_use]
pub fn summary(lines: &[Line]) -> String {
    let wrong: Vec<String> =
        lines.iter().filter_map(|line| Some(format!("{}: {}", line.what, line.wrong.as_ref()?))).collect();
    if wrong.is_empty() {
        format!("{} checks passed", lines.len())
    } else {
        format!("{} of {} checks failed: {}", wrong.len(), lines.len(), wrong.join("; "))
    }
}

fn first(found: &[String]) -> String {
    let more = found.len() - 1;
    if more == 0 { found[0].clone() } else { format!("{} and {more} more", found[0]) }
}

fn said(text: &str) -> String {
    format!("the value is {:?}", text.trim())
}

fn is(wanted: &str, text: &str) -> Option<String> {
    (text.trim() != wanted).then(|| said(text))
}

fn root(seen: &Seen) -> Option<String> {
    let mount = seen.mounts.lines().rfind(|line| line.split(' ').nth(1) == Some("/")).unwrap_or_default();
    let mut fields = mount.split(' ');
    let (device, kind) = (fields.next().unwrap_or_default(), fields.nth(1).unwrap_or_default());
    let read_only = fields.next().is_some_and(|options| options.split(',').any(|option| option == "ro"));
    let verified = seen.command_line.contains("elpis.roothash=") && device == "/dev/mapper/root";
    (kind != "squashfs" || !read_only || !verified).then(|| format!("found {device}, {kind}"))
}

fn mounts(seen: &Seen) -> Option<String> {
    let mut points = vec![("/tmp", &["nosuid", "nodev"][..]), ("/var", &["nosuid", "nodev"])];
    if seen.installed {
        points.push(("/var/lib/elpis", &["nosuid", "nodev", "noexec"]));
        points.push(("/var/lib/elpis/database", &["nosuid", "nodev", "noexec"]));
    }
    let wrong: Vec<String> = points
        .into_iter()
        .filter_map(|(point, wanted)| {
            let mut options = seen.mounts.lines().filter_map(|line| {
                let mut fields = line.split(' ').skip(1);
                (fields.next() == Some(point)).then(|| fields.nth(1)).flatten()
            });
            let Some(options) = options.next_back() else {
                return Some(format!("{point} is not a mount point"));
            };
            let has: BTreeSet<&str> = options.split(',').collect();
            let lacks: Vec<&str> = wanted.iter().copied().filter(|option| !has.contains(option)).collect();
            (!lacks.is_empty()).then(|| format!("{point} lacks {}", lacks.join(", ")))
        })
        .collect();
    (!wrong.is_empty()).then(|| first(&wrong))
}

/// Checks the disk encryption. Encryption is chosen at installation, but must cover both partitions or
/// neither.
fn encryption(seen: &Seen) -> Line {
    let sources = ["/var/lib/elpis", "/var/lib/elpis/database"].map(|point| {
        let fields = seen.mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
        fields
            .filter(|fields| fields.get(1) == Some(&point))
            .filter_map(|fields| fields.first().copied())
            .next_back()
    });
    let plain =
        sources.iter().find(|source| !source.is_some_and(|on| seen.encrypted.iter().any(|one| one == on)));
    match plain {
        _ if seen.mounts.is_empty() => {
            Line { what: "the state on disk is encrypted", wrong: Some("cannot read the mounts".to_owned()) }
        }
        _ if !seen.installed => Line { what: "the state is stored in memory only", wrong: None },
        None => Line { what: "the state on disk is encrypted", wrong: None },
        Some(_) if seen.encrypted.is_empty() => {
            Line { what: "the state on disk is not encrypted, as chosen at installation", wrong: None }
        }
        Some(source) => Line {
            what: "the state on disk is encrypted",
            wrong: Some(format!("{} is not encrypted", source.unwrap_or("the data partition"))),
        },
    }
}

/// Parses a sysctl file into names and values.
#[must_use]
pub fn sysctls(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect()
}

/// Sysctls that can only be read with full administrative privileges, which the audit does not have.
const HIDDEN: [&str; 1] = ["net.core.bpf_jit_harden"];

fn settings(seen: &Seen) -> Option<String> {
    let mut wanted = sysctls(&seen.wanted);
    wanted.retain(|(name, _)| !HIDDEN.contains(&name.as_str()));
    if wanted.is_empty() {
        return Some("the image defines no settings".to_owned());
    }
    let plain = |value: &str| value.split_whitespace().collect::<Vec<_>>().join(" ");
    let wrong: Vec<String> = wanted
        .iter()
        .filter_map(|(name, value)| {
            let set = seen.set.get(name).map_or_else(String::new, |set| plain(set));
            (set != plain(value)).then(|| format!("{name} is {set:?}, expected {value:?}"))
        })
        .collect();
    (!wrong.is_empty()).then(|| first(&wrong))
}

/// Returns the ports that a firewall configuration opens.
fn open_ports(filter: &str) -> BTreeSet<u16> {
    let set = filter.lines().find_map(|line| line.trim().strip_prefix("tcp dport {"));
    let set = set.and_then(|line| line.split('}').next()).unwrap_or_default();
    set.split(',').filter_map(|port| port.trim().parse().ok()).collect()
}

fn filter(seen: &Seen) -> Option<String> {
    let drops = seen.rules.matches("policy drop").count();
    if drops < 2 {
        return Some("the rules are not loaded".to_owned());
    }
    let line = seen.rules.lines().find_map(|line| line.trim().strip_prefix("tcp dport {"));
    let loaded = line.map(|line| open_ports(&format!("tcp dport {{{line}"))).unwrap_or_default();
    let wanted = open_ports(&seen.filter);
    (wanted.is_empty() || loaded != wanted).then(|| format!("open ports are {loaded:?}, expected {wanted:?}"))
}

const SSH: u16 = 22;

/// Checks that the firewall opens the SSH port exactly when SSH is enabled.
fn ssh(seen: &Seen) -> Option<String> {
    let open = seen.rules.contains(&format!("elements = {{ {SSH} }}"));
    (open != seen.ssh).then(|| format!("port {SSH} is {}", if open { "open" } else { "closed" }))
}

/// State code of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

fn ports(seen: &Seen) -> Option<String> {
    if seen.tcp.is_empty() {
        return Some("cannot read the listening sockets".to_owned());
    }
    let mut open = open_ports(&seen.filter);
    open.extend(seen.ssh.then_some(SSH));
    let mut more = BTreeSet::new();
    for line in seen.tcp.lines() {
        let mut fields = line.split_whitespace().skip(1);
        let (Some(local), Some(state)) = (fields.next(), fields.nth(1)) else { continue };
        let Some((address, port)) = local.split_once(':').filter(|_| state == LISTEN) else { continue };
        // 127.0.0.0/8 in the byte order that the kernel prints, and ::1.
        let inside = (address.len() == 8 && address.ends_with("7F"))
            || address == "00000000000000000000000001000000"
            || (address.starts_with("0000000000000000FFFF0000") && address.ends_with("7F"));
        let port = u16::from_str_radix(port, 16).unwrap_or(0);
        if !inside && !open.contains(&port) {
            more.insert(port);
        }
    }
    (!more.is_empty()).then(|| format!("also listening on {more:?}"))
}

/// Returns the user that a unit runs as, and the ports that it listens on.
fn starts(unit: &str) -> (&str, Vec<u16>) {
    let user = unit.lines().find_map(|line| line.strip_prefix("User=")).unwrap_or("root");
    let words: Vec<&str> = unit.split_whitespace().collect();
    let pairs = words.windows(2).filter(|pair| pair[0].ends_with("listen"));
    (user, pairs.filter_map(|pair| pair[1].rsplit(':').next()?.parse().ok()).collect())
}

/// Returns whether the unit's process can receive traffic from other machines.
#[must_use]
pub fn faces_network(unit: &str) -> bool {
    let families = unit.lines().filter_map(|line| line.strip_prefix("RestrictAddressFamilies="));
    let families: Vec<&str> = families.flat_map(str::split_whitespace).collect();
    let shut = unit.lines().any(|line| matches!(line, "PrivateNetwork=yes" | "IPAddressDeny=any"));
    families.contains(&"AF_PACKET")
        || (!shut && (families.is_empty() || families.iter().any(|family| family.starts_with("AF_INET"))))
}

/// Returns the numeric ID of a name in `/etc/passwd` or `/etc/group`.
fn id(table: &str, name: &str) -> Option<u32> {
    let mut rows = table.lines().map(|line| line.split(':').collect::<Vec<_>>());
    rows.find(|row| row.first() == Some(&name))?.get(2)?.parse().ok()
}

/// Units that provide an unrestricted root shell: the emergency login, which needs a code generated for the
/// purpose, and SSH, which needs a configured key.
const SHELLS: [&str; 2] = ["elpis-login@.service", "elpis-ssh.service"];

fn own_users(seen: &Seen) -> Option<String> {
    let services =
        seen.units.iter().filter(|(name, _)| name.ends_with(".service") && !SHELLS.contains(&name.as_str()));
    let facing = services.filter(|(_, text)| faces_network(text));
    let mut held: BTreeMap<&str, &str> = BTreeMap::new();
    let mut expected = BTreeMap::new();
    for (name, text) in facing {
        let (user, ports) = starts(text);
        if user == "root" {
            return Some(format!("{name} runs as root"));
        }
        if let Some(other) = held.insert(user, name) {
            return Some(format!("{name} and {other} both run as {user}"));
        }
        let Some(uid) = id(&seen.users, user) else { return Some(format!("user {user} does not exist")) };
        expected.extend(ports.into_iter().map(|port| (port, uid)));
    }
    if held.is_empty() {
        return Some("cannot read any unit".to_owned());
    }
    // Also check the actual listeners, not only the unit files.
    seen.tcp.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (local, state, uid) = (fields.get(1)?, fields.get(3)?, fields.get(7)?.parse::<u32>().ok()?);
        let port = u16::from_str_radix(local.rsplit(':').next()?, 16).ok()?;
        let wanted = *expected.get(&port).filter(|_| *state == LISTEN)?;
        (uid != wanted).then(|| format!("the listener on port {port} runs as user {uid}, expected {wanted}"))
    })
}

fn owned(seen: &Seen) -> Option<String> {
    let found = |path: &str| seen.owned.iter().find(|(at, ..)| at == path);
    for place in &PLACES {
        let Some((_, uid, gid, mode)) = found(place.path) else {
            return Some(format!("/{} does not exist", place.path));
        };
        let wanted = (id(&seen.users, place.user), id(&seen.groups, place.group), place.mode);
        if (Some(*uid), Some(*gid), *mode) != wanted {
            return Some(format!("/{} has owner {uid}:{gid} and mode {mode:o}", place.path));
        }
    }
    SECRETS.iter().find_map(|(path, user)| {
        let (_, uid, _, mode) = found(path)?;
        let right = Some(*uid) == id(&seen.users, user) && mode & 0o077 == 0;
        (!right).then(|| format!("/{path} has owner {uid} and mode {mode:o}, but must be private to {user}"))
    })
}

fn passwords(seen: &Seen) -> Option<String> {
    if seen.shadow.is_empty() {
        return Some("cannot read the shadow file".to_owned());
    }
    let fields = seen.shadow.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let open = fields.filter(|fields| !fields.get(1).is_some_and(|field| field.starts_with(['!', '*'])));
    let open: Vec<String> = open.map(|fields| fields[0].to_owned()).collect();
    (!open.is_empty()).then(|| first(&open))
}

#[cfg(test)]
mod tests;
