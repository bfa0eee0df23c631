//! Contents of the status screen: describes the state of the machine as text. Performs no I/O.

use crate::encryption::Locked;
use elpis_cluster::daemon::{NodeLine, Status};
use elpis_node_api::Role;
use std::path::Path;

/// Overall health of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Running, and the cluster tolerates a node failure.
    Good,
    /// Running, but the cluster tolerates no node failure.
    Notice,
    /// Still starting.
    Starting,
    /// Not working.
    Bad,
}

/// Local information about the machine, available without the node daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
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
    pub locked: Option<Locked>,
    /// Recovery key of the disk that was just installed on.
    pub recovery_key: Option<String>,
    /// Whether the recovery key of this machine's disk has yet to be viewed.
    pub recovery_unseen: bool,
    /// A unit that failed before the machine had an IP address.
    pub failed: Option<String>,
    /// Summary of the last audit, if all checks passed.
    pub audit: Option<String>,
    /// Label and progress of an installation, update or rollback.
    pub work: Option<(&'static str, String)>,
    /// Initial administrator password, until it is changed.
    pub password: Option<String>,
    /// The machine's own join code, while it is waiting to be added to a cluster.
    pub words: Option<String>,
    /// SHA-256 fingerprint of the console certificate, such as `4A:7F:…`, or `None` until the certificate is
    /// generated.
    pub certificate: Option<String>,
    /// Fingerprint of the SSH host key, while SSH is enabled.
    pub ssh: Option<String>,
    /// Errors in the boot configuration, and errors reported by the units.
    pub problems: Vec<String>,
}

/// Standard Tentacle port, on which agent reports arrive.
const TENTACLE: u16 = 41_121;
/// Number of startup steps.
const STEPS: u32 = 6;

/// Returns the health of the machine and a one-line summary.
#[must_use]
pub fn headline(facts: &Facts, status: Option<&Status>) -> (Level, String) {
    let step =
        |number: u32, what: &str| (Level::Starting, format!("Starting, step {number} of {STEPS}: {what}"));
    if let Some(locked) = &facts.locked {
        return (Level::Bad, locked.headline().to_owned());
    }
    if facts.state_missing {
        return (Level::Bad, "Cannot mount the state partition: the disk is failing or damaged".to_owned());
    }
    if let Some(unit) = facts.failed.as_ref().filter(|_| facts.address.is_none()) {
        return (Level::Bad, format!("Startup stopped: {unit} failed (press l for its log)"));
    }
    if facts.address.is_none() {
        return step(1, "IP address (is the network cable connected?)");
    }
    let Some(status) = status else { return step(2, "node daemon") };
    match status.state.as_str() {
        "no-cluster" => return step(3, "single-node cluster"),
        "given-up" => return (Level::Bad, status.reason.clone()),
        "joining" => {
            return (
                Level::Starting,
                "Joining a cluster: waiting for the members to add this node".to_owned(),
            );
        }
        _ => {}
    }
    if status.master.is_none() {
        return no_master(status);
    }
    let database = status.database.as_ref();
    if database.is_some_and(|database| database.waits.is_some()) {
        return (Level::Bad, "No primary: waiting for a node with the newest data to return".to_owned());
    }
    if !database.is_some_and(|database| database.ready) {
        return step(4, "database");
    }
    let mine = mine(status);
    if let Some(node) = mine.filter(|node| !node.unfit.is_empty()) {
        return (Level::Bad, format!("This node is unhealthy: {}", node.unfit));
    }
    if status.shards.owned < status.shards.total {
        let (owned, total) = (status.shards.owned, status.shards.total);
        return step(5, &format!("assigning shards, {owned} of {total}"));
    }
    let late = mine.and_then(|node| node.services.iter().find(|(_, state)| *state != "up"));
    if let Some((service, _)) = late {
        return step(6, &format!("{service} service"));
    }
    let probes = |node: &&NodeLine| node.roles.iter().any(|role| role == Role::NetworkServer.as_str());
    if let Some(node) = mine.filter(probes).filter(|node| !node.cannot_probe.is_empty()) {
        return (Level::Bad, format!("Node cannot run checks: {}", node.cannot_probe));
    }
    let more = match status.nodes.len() {
        1 => ": add two more",
        2 => ": add one more",
        _ => "",
    };
    let level = if status.can_lose > 0 { Level::Good } else { Level::Notice };
    let nodes = if status.can_lose == 1 { "node" } else { "nodes" };
    let reason = if more.is_empty() && status.can_lose == 0 && !status.reason.is_empty() {
        format!(": {}", status.reason)
    } else {
        more.to_owned()
    };
    (level, format!("Running, tolerates {} failed {nodes}{reason}", status.can_lose))
}

/// Returns the entry of the node that reported the status.
#[must_use]
pub fn mine(status: &Status) -> Option<&NodeLine> {
    status.nodes.iter().find(|node| Some(node.id) == status.node)
}

/// Returns the headline for a cluster without a master: which nodes are online, and which are needed for a
/// quorum.
fn no_master(status: &Status) -> (Level, String) {
    // Until the other nodes have been polled, an election may just be in progress.
    let Some(majority) = &status.majority else {
        return (Level::Starting, format!("Starting, step 3 of {STEPS}: cluster"));
    };
    let voters = status.nodes.iter().filter(|node| node.voter).map(|node| node.name.as_str());
    let (missing, there): (Vec<&str>, Vec<&str>) =
        voters.partition(|name| majority.missing.iter().any(|missing| missing == name));
    let needed = ((there.len() + missing.len()) / 2 + 1).saturating_sub(there.len());
    let nodes = if needed == 1 { "node" } else { "nodes" };
    let (of, or) = match needed {
        1 => (String::new(), " or "),
        all if all == missing.len() => (String::new(), " and "),
        some => (format!("{some} of "), ", "),
    };
    // A node that is not a voter yet does not count.
    let has = if there.is_empty() { String::new() } else { format!("has {}, ", there.join(", ")) };
    (Level::Bad, format!("Waiting for {needed} more {nodes}: {has}needs {of}{}", missing.join(or)))
}

/// Returns the lines below the headline, each as a label and a value.
#[must_use]
pub fn lines(facts: &Facts, status: Option<&Status>) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if let Some(address) = &facts.address {
        lines.push(("Console", format!("https://{address}/")));
        if let Some(password) = &facts.password {
            lines.push(("", format!("user admin, password {password} (generated at first boot)")));
        }
        if let Some(print) = &facts.certificate {
            lines.push(("", format!("certificate {}", ends(print))));
        }
        lines.push(("Agents", format!("{address}, port {TENTACLE} (Tentacle)")));
        if let Some(print) = &facts.ssh {
            lines.push(("SSH", format!("enabled for root, key {print}")));
        }
        if let Some(words) = &facts.words {
            lines.push(("Join code", format!("words: {words}")));
            lines.push(("", "enter them on the Cluster page of your cluster's console".to_owned()));
        }
    }
    // Problems come before the node list, which can fill the screen in a large cluster.
    let locked = facts.locked.as_ref().and_then(|locked| locked.why.clone());
    let problems = locked.into_iter().chain(status.and_then(mine).and_then(clock));
    lines.extend(problems.chain(facts.problems.iter().cloned()).map(|text| ("Problem", text)));
    lines.extend(status.and_then(way_out).map(|text| ("Next step", text)));
    if let Some(status) = status.filter(|status| status.state == "member") {
        let master = status.master.as_deref().unwrap_or("none");
        let count = status.nodes.len();
        let nodes = if count == 1 { "node" } else { "nodes" };
        let cluster = status.cluster.as_deref().unwrap_or_default();
        lines.push(("Cluster", format!("{cluster}, {count} {nodes}, master {master}{}", profile(status))));
        if let Some(database) = &status.database {
            let primary = database.primary.as_deref().unwrap_or("none");
            lines.push(("Database", format!("primary {primary}, {}", database.mode)));
        }
        for (address, node) in &status.addresses {
            let node = if node.is_empty() { "no node yet" } else { node };
            lines.push(("VIP", format!("{address}, assigned to {node}")));
        }
        lines.extend(status.update.as_ref().map(|update| ("Rollout", update.text())));
        for node in &status.nodes {
            let role = node.database.as_ref().map_or("", |copy| copy.main.as_str());
            let services = node.services.values();
            let (up, all) = (services.clone().filter(|state| *state == "up").count(), services.count());
            let line = format!(
                "{:<14} {:<20} {:<9} {role:<8} {up}/{all} services",
                node.name, node.address, node.state
            );
            lines.push(("Node", line));
        }
        if let Some(event) = status.events.first() {
            lines.push(("Latest", format!("{}: {}", event.role, event.text)));
        }
    }
    if facts.live {
        lines.push(("State", "in memory, lost on restart; press i to install on a disk".to_owned()));
    }
    if let Some(key) = &facts.recovery_key {
        lines.push(("Recovery", format!("{key}: write it down.")));
        lines.push((
            "",
            "The key unlocks the disk if the TPM fails to, and is shown only until the restart".to_owned(),
        ));
    }
    if facts.recovery_unseen {
        lines.push((
            "Recovery",
            "the recovery key is still on this disk: press k and write it down".to_owned(),
        ));
    }
    lines.extend(facts.work.clone());
    lines.extend(facts.audit.clone().map(|found| ("Audit", found)));
    lines
}

/// Returns the recovery hint if the cluster or its database is stalled and could continue without the missing
/// nodes.
fn way_out(status: &Status) -> Option<String> {
    let majority = status.majority.as_ref().filter(|majority| !majority.command.is_empty());
    let waits = status.database.as_ref().and_then(|database| database.waits.as_ref());
    let here = mine(status).map(|node| node.name.as_str());
    let place = match majority {
        Some(majority) if here != Some(&majority.on) => format!(" on {}", majority.on),
        Some(_) => String::new(),
        None => waits.filter(|waits| !waits.command.is_empty()).map(|_| String::new())?,
    };
    Some(format!("nodes permanently lost? Press g{place} to continue without them"))
}

/// Returns a warning if the node's clock is skewed. Skew does not affect slots, but it makes displayed times
/// wrong.
fn clock(node: &NodeLine) -> Option<String> {
    const OFF_MS: i64 = 1000;
    let off = node.skew_ms;
    let direction = if off > 0 { "ahead of" } else { "behind" };
    (off.abs() > OFF_MS).then(|| {
        format!(
            "this clock is {} s {direction} the cluster's: check that an NTP server is reachable (UDP \
             port 123)",
            off.abs() / 1000
        )
    })
}

/// Formats the timing profile, which determines how quickly an unresponsive node is considered failed.
fn profile(status: &Status) -> String {
    let Some(profile) = &status.profile else { return String::new() };
    let change = if profile.settled { "" } else { ", changing" };
    format!(", profile {}{change}", profile.wanted)
}

/// Abbreviates a fingerprint to its first and last eight bytes. Forging a certificate that matches both is
/// infeasible.
fn ends(print: &str) -> String {
    const EIGHT: usize = 8 * 3 - 1;
    let last = print.len().saturating_sub(EIGHT);
    match (print.get(..EIGHT), print.get(last..)) {
        (Some(first), Some(end)) if last > EIGHT => format!("{first} .. {end}"),
        _ => print.to_owned(),
    }
}

/// Returns whether a directory survives a restart, based on the longest mount point in `/proc/mounts` that
/// contains it.
#[must_use]
pub fn is_kept(mounts: &str, folder: &Path) -> bool {
    let mount = |line: &str| -> Option<(usize, bool)> {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?, fields.next()?);
        let kept = !matches!(kind, "tmpfs" | "ramfs" | "overlay" | "squashfs" | "rootfs");
        folder.starts_with(point).then_some((point.len(), kept))
    };
    mounts.lines().filter_map(mount).max_by_key(|(length, _)| *length).is_some_and(|(_, kept)| kept)
}

#[cfg(test)]
mod tests;
