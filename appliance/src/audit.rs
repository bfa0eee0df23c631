//! Hardening audit: evaluates a snapshot of the running system and gives one result per check. Performs no
//! I/O.

use crate::permissions::{DIRECTORIES, SECRETS};
use std::collections::{BTreeMap, BTreeSet};

/// The result of one audit check.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct CheckResult {
    /// Description of the checked requirement.
    #[serde(rename = "what")]
    pub check: &'static str,
    /// Reason for the failure, or `None` if the check passed.
    #[serde(rename = "wrong")]
    pub failure: Option<String>,
}

/// The system state that the audit evaluates. An unreadable file is represented by an empty string, which
/// fails its check.
#[derive(Clone, Debug, Default)]
pub struct SystemSnapshot {
    /// `/proc/mounts`.
    pub mounts: String,
    /// `/proc/cmdline`.
    pub command_line: String,
    /// `/proc/net/tcp` and `tcp6`, concatenated.
    pub tcp: String,
    /// `/etc/nftables.conf`.
    pub firewall_config: String,
    /// The kernel's active firewall rules, as printed by `nft list ruleset`.
    pub firewall_rules: String,
    /// `/etc/shadow`.
    pub shadow: String,
    /// `/usr/lib/sysctl.d/60-elpis.conf`.
    pub sysctl_config: String,
    /// The kernel's current value for each sysctl in that file.
    pub sysctl_values: BTreeMap<String, String>,
    /// `/sys/kernel/security/lockdown`.
    pub lockdown: String,
    /// `/sys/module/module/parameters/sig_enforce`.
    pub signed_modules: String,
    /// Setuid and setgid files on the root file system.
    pub setid_files: Vec<String>,
    /// World-writable files and directories on the root file system.
    pub world_writable: Vec<String>,
    /// Keys and passwords of this node that users other than the owner can read.
    pub exposed_secrets: Vec<String>,
    /// The Elpis systemd units, as name and contents.
    pub units: Vec<(String, String)>,
    /// `/etc/passwd`.
    pub users: String,
    /// `/etc/group`.
    pub groups: String,
    /// The paths from [`crate::permissions`] that exist, as path, UID, GID and mode.
    pub ownership: Vec<(String, u32, u32, u32)>,
    /// Installed programs that would provide a remote shell.
    pub remote_shells: Vec<String>,
    /// Whether an SSH key is configured.
    pub ssh_enabled: bool,
    /// Whether the machine booted from a disk.
    pub installed: bool,
    /// Devices that the kernel encrypts, named as in `mounts`.
    pub encrypted_devices: Vec<String>,
    /// Whether the TPM would unlock them for any system.
    pub is_key_unbound: bool,
}

/// Runs all checks.
#[must_use]
pub fn audit(snapshot: &SystemSnapshot) -> Vec<CheckResult> {
    let line = |check, failure: Option<String>| CheckResult { check, failure };
    let require_empty = |found: &[String]| (!found.is_empty()).then(|| summarize_findings(found));
    vec![
        line("the root file system is read-only and verified by dm-verity", check_root(snapshot)),
        line("writable file systems allow no setuid files or devices", check_mounts(snapshot)),
        check_encryption(snapshot),
        line("the kernel loads only signed modules", check_value("Y", &snapshot.signed_modules)),
        line(
            "the kernel is locked down",
            (!snapshot.lockdown.contains("[integrity]") && !snapshot.lockdown.contains("[confidentiality]"))
                .then(|| describe_value(&snapshot.lockdown)),
        ),
        line("kernel settings match the image", check_sysctls(snapshot)),
        line("the firewall drops traffic by default", check_firewall(snapshot)),
        line("services listen only on ports that the firewall allows", check_ports(snapshot)),
        line("no account has a password", check_passwords(snapshot)),
        line(
            if snapshot.ssh_enabled {
                "SSH allows only the configured keys"
            } else {
                "no remote shell is available"
            },
            require_empty(&snapshot.remote_shells).or_else(|| check_ssh(snapshot)),
        ),
        line("no file is setuid or setgid", require_empty(&snapshot.setid_files)),
        line("the root file system has no world-writable files", require_empty(&snapshot.world_writable)),
        line(
            "keys and passwords are accessible only to their owner",
            require_empty(&snapshot.exposed_secrets),
        ),
        line("each network-facing service has its own user", check_service_users(snapshot)),
        line("each service owns its files", check_ownership(snapshot)),
    ]
}

/// Summarizes the audit results in one line.
#[must_use]
pub fn summary(lines: &[CheckResult]) -> String {
    let failures: Vec<String> =
        lines.iter().filter_map(|line| Some(format!("{}: {}", line.check, line.failure.as_ref()?))).collect();
    if failures.is_empty() {
        format!("{} checks passed", lines.len())
    } else {
        format!("{} of {} checks failed: {}", failures.len(), lines.len(), failures.join("; "))
    }
}

fn summarize_findings(found: &[String]) -> String {
    let more = found.len() - 1;
    if more == 0 { found[0].clone() } else { format!("{} and {more} more", found[0]) }
}

fn describe_value(text: &str) -> String {
    format!("the value is {:?}", text.trim())
}

fn check_value(expected: &str, text: &str) -> Option<String> {
    (text.trim() != expected).then(|| describe_value(text))
}

fn check_root(snapshot: &SystemSnapshot) -> Option<String> {
    let mount = snapshot.mounts.lines().rfind(|line| line.split(' ').nth(1) == Some("/")).unwrap_or_default();
    let mut fields = mount.split(' ');
    let (device, kind) = (fields.next().unwrap_or_default(), fields.nth(1).unwrap_or_default());
    let read_only = fields.next().is_some_and(|options| options.split(',').any(|option| option == "ro"));
    let verified = snapshot.command_line.contains("elpis.roothash=") && device == "/dev/mapper/root";
    (kind != "squashfs" || !read_only || !verified).then(|| format!("found {device}, {kind}"))
}

fn check_mounts(snapshot: &SystemSnapshot) -> Option<String> {
    let mut points = vec![("/tmp", &["nosuid", "nodev"][..]), ("/var", &["nosuid", "nodev"])];
    if snapshot.installed {
        points.push(("/var/lib/elpis", &["nosuid", "nodev", "noexec"]));
        points.push(("/var/lib/elpis/database", &["nosuid", "nodev", "noexec"]));
    }
    let failures: Vec<String> = points
        .into_iter()
        .filter_map(|(point, required)| {
            let mut options = snapshot.mounts.lines().filter_map(|line| {
                let mut fields = line.split(' ').skip(1);
                (fields.next() == Some(point)).then(|| fields.nth(1)).flatten()
            });
            let Some(options) = options.next_back() else {
                return Some(format!("{point} is not a mount point"));
            };
            let present: BTreeSet<&str> = options.split(',').collect();
            let missing: Vec<&str> =
                required.iter().copied().filter(|option| !present.contains(option)).collect();
            (!missing.is_empty()).then(|| format!("{point} lacks {}", missing.join(", ")))
        })
        .collect();
    (!failures.is_empty()).then(|| summarize_findings(&failures))
}

/// Checks the disk encryption. Encryption is chosen at installation, but must cover both partitions or
/// neither.
fn check_encryption(snapshot: &SystemSnapshot) -> CheckResult {
    let sources = ["/var/lib/elpis", "/var/lib/elpis/database"].map(|point| {
        let fields = snapshot.mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
        fields
            .filter(|fields| fields.get(1) == Some(&point))
            .filter_map(|fields| fields.first().copied())
            .next_back()
    });
    let unencrypted = sources
        .iter()
        .find(|source| !source.is_some_and(|on| snapshot.encrypted_devices.iter().any(|one| one == on)));
    match unencrypted {
        _ if snapshot.mounts.is_empty() => CheckResult {
            check: "the state on disk is encrypted",
            failure: Some("cannot read the mounts".to_owned()),
        },
        _ if !snapshot.installed => {
            CheckResult { check: "the state is stored in memory only", failure: None }
        }
        None => CheckResult {
            check: "the state on disk is encrypted",
            failure: snapshot
                .is_key_unbound
                .then(|| "the TPM unlocks it for any system; restart to bind the key again".to_owned()),
        },
        Some(_) if snapshot.encrypted_devices.is_empty() => CheckResult {
            check: "the state on disk is not encrypted, as chosen at installation",
            failure: None,
        },
        Some(source) => CheckResult {
            check: "the state on disk is encrypted",
            failure: Some(format!("{} is not encrypted", source.unwrap_or("the data partition"))),
        },
    }
}

/// Parses a sysctl file into names and values.
#[must_use]
pub fn parse_sysctls(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect()
}

/// Sysctls that can only be read with full administrative privileges, which the audit does not have.
const UNREADABLE_SYSCTLS: [&str; 1] = ["net.core.bpf_jit_harden"];

fn check_sysctls(snapshot: &SystemSnapshot) -> Option<String> {
    let mut expected = parse_sysctls(&snapshot.sysctl_config);
    expected.retain(|(name, _)| !UNREADABLE_SYSCTLS.contains(&name.as_str()));
    if expected.is_empty() {
        return Some("the image defines no settings".to_owned());
    }
    let normalize = |value: &str| value.split_whitespace().collect::<Vec<_>>().join(" ");
    let failures: Vec<String> = expected
        .iter()
        .filter_map(|(name, value)| {
            let actual =
                snapshot.sysctl_values.get(name).map_or_else(String::new, |actual| normalize(actual));
            (actual != normalize(value)).then(|| format!("{name} is {actual:?}, expected {value:?}"))
        })
        .collect();
    (!failures.is_empty()).then(|| summarize_findings(&failures))
}

/// Returns the ports that a firewall configuration opens.
fn open_ports(filter: &str) -> BTreeSet<u16> {
    let set = filter.lines().find_map(|line| line.trim().strip_prefix("tcp dport {"));
    let set = set.and_then(|line| line.split('}').next()).unwrap_or_default();
    set.split(',').filter_map(|port| port.trim().parse().ok()).collect()
}

fn check_firewall(snapshot: &SystemSnapshot) -> Option<String> {
    let drops = snapshot.firewall_rules.matches("policy drop").count();
    if drops < 2 {
        return Some("the rules are not loaded".to_owned());
    }
    let line = snapshot.firewall_rules.lines().find_map(|line| line.trim().strip_prefix("tcp dport {"));
    let loaded = line.map(|line| open_ports(&format!("tcp dport {{{line}"))).unwrap_or_default();
    let expected = open_ports(&snapshot.firewall_config);
    (expected.is_empty() || loaded != expected)
        .then(|| format!("open ports are {loaded:?}, expected {expected:?}"))
}

const SSH_PORT: u16 = 22;

/// Checks that the firewall opens the SSH port exactly when SSH is enabled.
fn check_ssh(snapshot: &SystemSnapshot) -> Option<String> {
    let open = snapshot.firewall_rules.contains(&format!("elements = {{ {SSH_PORT} }}"));
    (open != snapshot.ssh_enabled)
        .then(|| format!("port {SSH_PORT} is {}", if open { "open" } else { "closed" }))
}

/// State code of a listening socket in `/proc/net/tcp`.
const TCP_LISTEN: &str = "0A";

fn check_ports(snapshot: &SystemSnapshot) -> Option<String> {
    if snapshot.tcp.is_empty() {
        return Some("cannot read the listening sockets".to_owned());
    }
    let mut open = open_ports(&snapshot.firewall_config);
    open.extend(snapshot.ssh_enabled.then_some(SSH_PORT));
    let mut unexpected = BTreeSet::new();
    for line in snapshot.tcp.lines() {
        let mut fields = line.split_whitespace().skip(1);
        let (Some(local), Some(state)) = (fields.next(), fields.nth(1)) else { continue };
        let Some((address, port)) = local.split_once(':').filter(|_| state == TCP_LISTEN) else { continue };
        // 127.0.0.0/8 in the byte order that the kernel prints, and ::1.
        let is_loopback = (address.len() == 8 && address.ends_with("7F"))
            || address == "00000000000000000000000001000000"
            || (address.starts_with("0000000000000000FFFF0000") && address.ends_with("7F"));
        let port = u16::from_str_radix(port, 16).unwrap_or(0);
        if !is_loopback && !open.contains(&port) {
            unexpected.insert(port);
        }
    }
    (!unexpected.is_empty()).then(|| format!("also listening on {unexpected:?}"))
}

/// Returns the user that a unit runs as, and the ports that it listens on.
fn user_and_ports(unit: &str) -> (&str, Vec<u16>) {
    let user = unit.lines().find_map(|line| line.strip_prefix("User=")).unwrap_or("root");
    let words: Vec<&str> = unit.split_whitespace().collect();
    let pairs = words.windows(2).filter(|pair| pair[0].ends_with("listen"));
    (user, pairs.filter_map(|pair| pair[1].rsplit(':').next()?.parse().ok()).collect())
}

/// Returns whether the unit's process can receive traffic from other machines.
#[must_use]
pub fn is_network_facing(unit: &str) -> bool {
    let families = unit.lines().filter_map(|line| line.strip_prefix("RestrictAddressFamilies="));
    let families: Vec<&str> = families.flat_map(str::split_whitespace).collect();
    let isolated = unit.lines().any(|line| matches!(line, "PrivateNetwork=yes" | "IPAddressDeny=any"));
    families.contains(&"AF_PACKET")
        || (!isolated && (families.is_empty() || families.iter().any(|family| family.starts_with("AF_INET"))))
}

/// Returns the numeric ID of a name in `/etc/passwd` or `/etc/group`.
fn lookup_id(table: &str, name: &str) -> Option<u32> {
    let mut rows = table.lines().map(|line| line.split(':').collect::<Vec<_>>());
    rows.find(|row| row.first() == Some(&name))?.get(2)?.parse().ok()
}

/// Units that provide an unrestricted root shell: the emergency login, which needs a code generated for the
/// purpose, and SSH, which needs a configured key.
const SHELL_UNITS: [&str; 2] = ["elpis-login@.service", "elpis-ssh.service"];

fn check_service_users(snapshot: &SystemSnapshot) -> Option<String> {
    let services = snapshot
        .units
        .iter()
        .filter(|(name, _)| name.ends_with(".service") && !SHELL_UNITS.contains(&name.as_str()));
    let facing = services.filter(|(_, text)| is_network_facing(text));
    let mut unit_by_user: BTreeMap<&str, &str> = BTreeMap::new();
    let mut expected = BTreeMap::new();
    for (name, text) in facing {
        let (user, ports) = user_and_ports(text);
        if user == "root" {
            return Some(format!("{name} runs as root"));
        }
        if let Some(other) = unit_by_user.insert(user, name) {
            return Some(format!("{name} and {other} both run as {user}"));
        }
        // systemd creates such a user when the unit starts.
        if text.lines().any(|line| line == "DynamicUser=yes") {
            continue;
        }
        let Some(uid) = lookup_id(&snapshot.users, user) else {
            return Some(format!("user {user} does not exist"));
        };
        expected.extend(ports.into_iter().map(|port| (port, uid)));
    }
    if unit_by_user.is_empty() {
        return Some("cannot read any unit".to_owned());
    }
    // Also check the actual listeners, not only the unit files. A poller takes the Tentacle server's place.
    let poller = lookup_id(&snapshot.users, "elpis-poller");
    snapshot.tcp.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (local, state, uid) = (fields.get(1)?, fields.get(3)?, fields.get(7)?.parse::<u32>().ok()?);
        let port = u16::from_str_radix(local.rsplit(':').next()?, 16).ok()?;
        let expected_uid = *expected.get(&port).filter(|_| *state == TCP_LISTEN)?;
        (uid != expected_uid && (port, Some(uid)) != (crate::view::TENTACLE_PORT, poller))
            .then(|| format!("the listener on port {port} runs as user {uid}, expected {expected_uid}"))
    })
}

fn check_ownership(snapshot: &SystemSnapshot) -> Option<String> {
    let found = |path: &str| snapshot.ownership.iter().find(|(at, ..)| at == path);
    for directory in &DIRECTORIES {
        let Some((_, uid, gid, mode)) = found(directory.path) else {
            return Some(format!("/{} does not exist", directory.path));
        };
        let expected = (
            lookup_id(&snapshot.users, directory.user),
            lookup_id(&snapshot.groups, directory.group),
            directory.mode,
        );
        if (Some(*uid), Some(*gid), *mode) != expected {
            return Some(format!("/{} has owner {uid}:{gid} and mode {mode:o}", directory.path));
        }
    }
    SECRETS.iter().find_map(|(path, user)| {
        let (_, uid, _, mode) = found(path)?;
        let is_private = Some(*uid) == lookup_id(&snapshot.users, user) && mode & 0o077 == 0;
        (!is_private)
            .then(|| format!("/{path} has owner {uid} and mode {mode:o}, but must be private to {user}"))
    })
}

fn check_passwords(snapshot: &SystemSnapshot) -> Option<String> {
    if snapshot.shadow.is_empty() {
        return Some("cannot read the shadow file".to_owned());
    }
    let fields = snapshot.shadow.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let unlocked = fields.filter(|fields| !fields.get(1).is_some_and(|field| field.starts_with(['!', '*'])));
    let unlocked: Vec<String> = unlocked.map(|fields| fields[0].to_owned()).collect();
    (!unlocked.is_empty()).then(|| summarize_findings(&unlocked))
}

#[cfg(test)]
mod tests;
