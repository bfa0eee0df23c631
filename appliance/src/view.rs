//! Contents of the status screen: describes the state of the machine as text. Performs no I/O.

use crate::encryption::LockedDisk;
use elpis_node_api::Role;
use elpis_node_api::cluster_status::{NodeStatus, Status};
use std::path::Path;

/// Overall health of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Running, and the cluster tolerates a node failure.
    Healthy,
    /// Running, but the cluster tolerates no node failure.
    NoRedundancy,
    /// Still starting.
    Starting,
    /// Not working.
    Failed,
}

/// Local information about the machine, available without the node daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineInfo {
    pub version: String,
    /// Node name, or `None` until it is generated.
    pub name: Option<String>,
    /// IP address, or `None` without a network.
    pub address: Option<String>,
    /// Whether the machine booted from a medium, so that nothing survives a restart.
    pub live: bool,
    /// Whether the machine booted from a disk whose state partition cannot be mounted.
    pub state_missing: bool,
    /// Set while the state is encrypted and not yet unlocked.
    pub locked: Option<LockedDisk>,
    /// Recovery key of the disk that was just installed on.
    pub recovery_key: Option<String>,
    /// Whether the recovery key of this machine's disk has yet to be viewed.
    pub recovery_unseen: bool,
    /// Whether the node waits for the operator to form its cluster, on an external database.
    pub has_external_database: bool,
    /// Whether the settings make this machine a witness.
    pub is_witness: bool,
    /// Set if the machine is a poller.
    pub poller: Option<PollerLink>,
    /// A unit that failed before the machine had an IP address.
    pub failed_unit: Option<String>,
    /// Summary of the last audit, if all checks passed.
    pub audit: Option<String>,
    /// Label and progress of an installation, update or rollback.
    pub operation: Option<(&'static str, String)>,
    /// Initial administrator password, until it is changed.
    pub password: Option<String>,
    /// The machine's own join code, while it is waiting to be added to a cluster.
    pub code: Option<String>,
    /// SHA-256 fingerprint of the console certificate, such as `4A:7F:…`, or `None` until the certificate is
    /// generated.
    pub certificate: Option<String>,
    /// Fingerprint of the SSH host key, while SSH is enabled.
    pub ssh_fingerprint: Option<String>,
    /// Errors in the boot configuration, and errors reported by the units.
    pub problems: Vec<String>,
}

/// The state of a poller's connection to its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PollerLink {
    Starting,
    /// It is connected to the console at this address.
    Up(String),
    /// It is not connected, for this reason.
    Down(String),
}

impl MachineInfo {
    /// Returns what a locked screen may show.
    pub(crate) fn without_secrets(&self) -> MachineInfo {
        MachineInfo { password: None, code: None, recovery_key: None, ..self.clone() }
    }
}

/// Standard Tentacle port, on which agent reports arrive.
pub(crate) const TENTACLE_PORT: u16 = 41_121;
/// Number of startup steps.
const STARTUP_STEPS: u32 = 6;

/// Returns the health of the machine and a one-line summary.
#[must_use]
pub fn headline(info: &MachineInfo, status: Option<&Status>) -> (Health, String) {
    let step = |number: u32, what: &str| {
        (Health::Starting, format!("Starting, step {number} of {STARTUP_STEPS}: {what}"))
    };
    if let Some(locked) = &info.locked {
        return (Health::Failed, locked.headline().to_owned());
    }
    if info.state_missing {
        return (
            Health::Failed,
            "Cannot mount the state partition: the disk is failing or damaged".to_owned(),
        );
    }
    if let Some(unit) = info.failed_unit.as_ref().filter(|_| info.address.is_none()) {
        return (Health::Failed, format!("Startup stopped: {unit} failed (press l for its log)"));
    }
    if info.address.is_none() {
        return step(1, "IP address (is the network cable connected?)");
    }
    match &info.poller {
        Some(PollerLink::Starting) => return (Health::Starting, "Starting the poller".to_owned()),
        Some(PollerLink::Up(server)) => return (Health::Healthy, format!("Poller, connected to {server}")),
        Some(PollerLink::Down(_)) => {
            return (Health::Failed, "Poller, not connected to its cluster".to_owned());
        }
        None => {}
    }
    let Some(status) = status else { return step(2, "node daemon") };
    match status.state.as_str() {
        "no-cluster" if info.is_witness => {
            return step(3, "this witness needs a cluster (press j to join one)");
        }
        "no-cluster" if info.has_external_database => {
            return step(3, "run `elpis cluster init --database-url URL` over SSH");
        }
        "no-cluster" => return step(3, "single-node cluster"),
        "given-up" => return (Health::Failed, status.reason.clone()),
        "joining" => {
            return (
                Health::Starting,
                "Joining a cluster: waiting for the members to add this node".to_owned(),
            );
        }
        _ => {}
    }
    if status.master.is_none() {
        return no_master_headline(status);
    }
    let database = status.database.as_ref();
    if database.is_some_and(|database| database.waits.is_some()) {
        return (Health::Failed, "No primary: waiting for a node with the newest data to return".to_owned());
    }
    if !database.is_some_and(|database| database.ready) {
        return step(4, "database");
    }
    let local = local_node(status);
    if let Some(node) = local.filter(|node| !node.health_error.is_empty()) {
        return (Health::Failed, format!("This node is unhealthy: {}", node.health_error));
    }
    if status.shards.owned < status.shards.total {
        let (owned, total) = (status.shards.owned, status.shards.total);
        return step(5, &format!("assigning shards, {owned} of {total}"));
    }
    let pending = local.and_then(|node| node.services.iter().find(|(_, state)| *state != "up"));
    if let Some((service, _)) = pending {
        return step(6, &format!("{service} service"));
    }
    let runs_checks = |node: &&NodeStatus| node.roles.iter().any(|role| role == Role::NetworkServer.as_str());
    if let Some(node) = local.filter(runs_checks).filter(|node| !node.cannot_probe.is_empty()) {
        return (Health::Failed, format!("Node cannot run checks: {}", node.cannot_probe));
    }
    let advice = match status.nodes.len() {
        1 => ": add two more",
        2 if status.nodes.iter().any(|node| node.witness) => ": add one more",
        2 => ": add one more, or a witness",
        _ => "",
    };
    let health = if status.can_lose > 0 { Health::Healthy } else { Health::NoRedundancy };
    let nodes = if status.can_lose == 1 { "node" } else { "nodes" };
    let reason = if advice.is_empty() && status.can_lose == 0 && !status.reason.is_empty() {
        format!(": {}", status.reason)
    } else {
        advice.to_owned()
    };
    (health, format!("Running, tolerates {} failed {nodes}{reason}", status.can_lose))
}

/// Returns the entry of the node that reported the status.
#[must_use]
pub fn local_node(status: &Status) -> Option<&NodeStatus> {
    status.nodes.iter().find(|node| Some(node.id) == status.node)
}

/// Returns the headline for a cluster without a master: which nodes are online, and which are needed for a
/// quorum.
fn no_master_headline(status: &Status) -> (Health, String) {
    // Until the other nodes have been polled, an election may just be in progress.
    let Some(majority) = &status.majority else {
        return (Health::Starting, format!("Starting, step 3 of {STARTUP_STEPS}: cluster"));
    };
    let voters = status.nodes.iter().filter(|node| node.voter).map(|node| node.name.as_str());
    let (missing, online): (Vec<&str>, Vec<&str>) =
        voters.partition(|name| majority.missing.iter().any(|missing| missing == name));
    let needed = ((online.len() + missing.len()) / 2 + 1).saturating_sub(online.len());
    let nodes = if needed == 1 { "node" } else { "nodes" };
    let (count_prefix, separator) = match needed {
        1 => (String::new(), " or "),
        all if all == missing.len() => (String::new(), " and "),
        some => (format!("{some} of "), ", "),
    };
    // A node that is not a voter yet does not count.
    let has = if online.is_empty() { String::new() } else { format!("has {}, ", online.join(", ")) };
    (
        Health::Failed,
        format!("Waiting for {needed} more {nodes}: {has}needs {count_prefix}{}", missing.join(separator)),
    )
}

/// Returns the lines below the headline, each as a label and a value.
#[must_use]
pub fn detail_lines(info: &MachineInfo, status: Option<&Status>) -> Vec<(&'static str, String)> {
    let mut detail_lines = Vec::new();
    let is_witness = status.and_then(local_node).map_or(info.is_witness, |node| node.witness);
    if let Some(address) = &info.address {
        if let Some(link) = &info.poller {
            detail_lines
                .push(("Poller", format!("{address}; runs the checks of a site, and receives its traps")));
            if let PollerLink::Down(why) = link {
                detail_lines.push(("Problem", why.replace(char::is_control, " ")));
            }
        } else if is_witness {
            detail_lines.push(("Witness", format!("{address}; only votes, and stores no monitoring data")));
        } else {
            let host = if address.contains(':') { format!("[{address}]") } else { address.clone() };
            detail_lines.push(("Console", format!("https://{host}/")));
            if let Some(password) = &info.password {
                detail_lines.push(("", format!("user admin, password {password} (generated at first boot)")));
            }
            if let Some(fingerprint) = &info.certificate {
                detail_lines.push(("", format!("certificate {}", abbreviate_fingerprint(fingerprint))));
            }
            detail_lines.push(("Agents", format!("{address}, port {TENTACLE_PORT} (Tentacle)")));
        }
        if let Some(fingerprint) = &info.ssh_fingerprint {
            detail_lines.push(("SSH", format!("root login, key {fingerprint}")));
        }
        if let Some(code) = &info.code {
            detail_lines.push(("Join code", format!("words: {code}")));
            detail_lines.push(("", "enter them on the Cluster page of your cluster's console".to_owned()));
        }
    }
    // Problems come before the node list, which can fill the screen in a large cluster.
    let locked = info.locked.as_ref().and_then(|locked| locked.why.clone());
    let problems = locked.into_iter().chain(status.and_then(local_node).and_then(clock_warning));
    detail_lines.extend(problems.chain(info.problems.iter().cloned()).map(|text| ("Problem", text)));
    detail_lines.extend(status.and_then(recovery_hint).map(|text| ("Next step", text)));
    if let Some(status) = status.filter(|status| status.state == "member") {
        let master = status.master.as_deref().unwrap_or("none");
        let count = status.nodes.len();
        let nodes = if count == 1 { "node" } else { "nodes" };
        let cluster = status.cluster.as_deref().unwrap_or_default();
        detail_lines.push((
            "Cluster",
            format!("{cluster}, {count} {nodes}, master {master}{}", timing_profile(status)),
        ));
        if let Some(database) = &status.database {
            let primary = database.primary.as_deref().unwrap_or("none");
            detail_lines.push(("Database", format!("primary {primary}, {}", database.mode)));
        }
        for (address, node) in &status.addresses {
            let node = if node.is_empty() { "no node yet" } else { node };
            detail_lines.push(("VIP", format!("{address}, assigned to {node}")));
        }
        detail_lines.extend(status.update.as_ref().map(|update| ("Rollout", update.text())));
        for node in &status.nodes {
            let role = node.database.as_ref().map_or("", |replica| replica.role.as_str());
            let services = node.services.values();
            let (up, all) = (services.clone().filter(|state| *state == "up").count(), services.count());
            let services = if node.witness && up == all {
                "witness".to_owned()
            } else if all == 0 {
                "unknown".to_owned()
            } else {
                format!("{up}/{all} services")
            };
            let address = abbreviate_address(&node.address);
            let line = format!("{:<14} {address:<20} {:<9} {role:<8} {services}", node.name, node.state);
            detail_lines.push(("Node", line));
        }
        if let Some(event) = status.events.first() {
            detail_lines.push(("Latest", format!("{}: {}", event.role, event.text)));
        }
    }
    if info.live {
        detail_lines.push(("State", "in memory, lost on restart; press i to install on a disk".to_owned()));
    }
    if let Some(key) = &info.recovery_key {
        detail_lines.push(("Recovery", format!("{key}: write it down.")));
        detail_lines.push((
            "",
            "The key unlocks the disk if the TPM fails to, and is shown only until the restart".to_owned(),
        ));
    }
    if info.recovery_unseen {
        detail_lines.push((
            "Recovery",
            "the recovery key is still on this disk: press k and write it down".to_owned(),
        ));
    }
    detail_lines.extend(info.operation.clone());
    detail_lines.extend(info.audit.clone().map(|summary| ("Audit", summary)));
    detail_lines
}

/// Returns the recovery hint if the cluster or its database is stalled and could continue without the missing
/// nodes.
fn recovery_hint(status: &Status) -> Option<String> {
    let majority = status.majority.as_ref().filter(|majority| !majority.command.is_empty());
    let waits = status.database.as_ref().and_then(|database| database.waits.as_ref());
    let local_name = local_node(status).map(|node| node.name.as_str());
    let location = match majority {
        Some(majority) if local_name != Some(&majority.on) => format!(" on {}", majority.on),
        Some(_) => String::new(),
        None => waits.filter(|waits| !waits.command.is_empty()).map(|_| String::new())?,
    };
    Some(format!("nodes permanently lost? Press g{location} to continue without them"))
}

/// Returns a warning if the node's clock is skewed. Skew does not affect slots, but it makes displayed times
/// wrong.
fn clock_warning(node: &NodeStatus) -> Option<String> {
    const MAX_SKEW_MS: i64 = 1000;
    let skew_ms = node.skew_ms;
    let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
    (skew_ms.abs() > MAX_SKEW_MS).then(|| {
        format!(
            "this clock is {} s {direction} the cluster's: check that an NTP server is reachable (UDP \
             port 123)",
            skew_ms.abs() / 1000
        )
    })
}

/// Formats the timing profile, which determines how quickly an unresponsive node is considered failed.
fn timing_profile(status: &Status) -> String {
    let Some(timing_profile) = &status.profile else { return String::new() };
    let change = if timing_profile.settled { "" } else { ", changing" };
    format!(", profile {}{change}", timing_profile.wanted)
}

/// Shortens an IPv6 address to its end, in which the nodes differ, so that each node needs one line.
fn abbreviate_address(address: &str) -> String {
    const WIDTH: usize = 20;
    match address.get(address.len().saturating_sub(WIDTH - 3)..) {
        Some(end) if address.starts_with('[') && address.len() > WIDTH => format!("[..{end}"),
        _ => address.to_owned(),
    }
}

/// Abbreviates a fingerprint to its first and last eight bytes. Forging a certificate that matches both is
/// infeasible.
fn abbreviate_fingerprint(fingerprint: &str) -> String {
    const PART_LEN: usize = 8 * 3 - 1;
    let last = fingerprint.len().saturating_sub(PART_LEN);
    match (fingerprint.get(..PART_LEN), fingerprint.get(last..)) {
        (Some(first), Some(end)) if last > PART_LEN => format!("{first} .. {end}"),
        _ => fingerprint.to_owned(),
    }
}

/// Returns whether a directory survives a restart, based on the longest mount point in `/proc/mounts` that
/// contains it.
#[must_use]
pub fn is_persistent(mounts: &str, folder: &Path) -> bool {
    let mount = |line: &str| -> Option<(usize, bool)> {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?, fields.next()?);
        let persistent = !matches!(kind, "tmpfs" | "ramfs" | "overlay" | "squashfs" | "rootfs");
        folder.starts_with(point).then_some((point.len(), persistent))
    };
    mounts
        .lines()
        .filter_map(mount)
        .max_by_key(|(length, _)| *length)
        .is_some_and(|(_, persistent)| persistent)
}

#[cfg(test)]
mod tests;
