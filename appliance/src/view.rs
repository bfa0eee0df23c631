//! What the screen says: the state of the machine in plain words. PURE.

use crate::encryption::Locked;
use elpis_cluster::agent::{NodeLine, Status};
use elpis_node_api::Role;
use std::path::Path;

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// It works, and a node may be lost.
    Good,
    /// It works, and no node may be lost.
    Notice,
    /// It is on its way.
    Starting,
    /// It does not work.
    Bad,
}

/// What the machine knows of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub version: String,
    /// `None` until it is made.
    pub name: Option<String>,
    /// `None` without a network.
    pub address: Option<String>,
    /// It was started from a medium: nothing is kept over a restart.
    pub live: bool,
    /// It was started from a disk, whose state cannot be mounted.
    pub state_missing: bool,
    /// Its state is encrypted, and nothing has opened it yet.
    pub locked: Option<Locked>,
    /// The recovery key of the disk that was just installed on.
    pub recovery_key: Option<String>,
    /// Nobody has asked for the recovery key of this machine's disk yet.
    pub recovery_unseen: bool,
    /// A unit that failed before there was an address.
    pub failed: Option<String>,
    /// What the last audit found, when all of it was well.
    pub audit: Option<String>,
    /// An installation or an update: its name, and how far it is.
    pub work: Option<(&'static str, String)>,
    /// The first administrator's password, until somebody changes it.
    pub password: Option<String>,
    /// Its own six words, while it waits to be let into a cluster.
    pub words: Option<String>,
    /// SHA-256 of the console's certificate, as `4A:7F:…`; `None` until it is made.
    pub certificate: Option<String>,
    /// Fingerprint of the machine's key for SSH, while that is on.
    pub ssh: Option<String>,
    /// What is wrong with the answers given before the start, and with the units.
    pub problems: Vec<String>,
}

/// Where agents' files come in: Tentacle's own port.
const TENTACLE: u16 = 41_121;
/// Steps of a start.
const STEPS: u32 = 6;

/// The state in one line.
#[must_use]
pub fn headline(facts: &Facts, status: Option<&Status>) -> (Level, String) {
    let step =
        |number: u32, what: &str| (Level::Starting, format!("Starting, step {number} of {STEPS}: {what}"));
    if let Some(locked) = &facts.locked {
        return (Level::Bad, locked.headline().to_owned());
    }
    if facts.state_missing {
        return (Level::Bad, "The disk's state cannot be mounted: the disk fails, or is damaged".to_owned());
    }
    if let Some(unit) = facts.failed.as_ref().filter(|_| facts.address.is_none()) {
        return (Level::Bad, format!("This machine does not start: {unit} failed (l shows its log)"));
    }
    if facts.address.is_none() {
        return step(1, "an address (is the cable in?)");
    }
    let Some(status) = status else { return step(2, "the node agent") };
    match status.state.as_str() {
        "no-cluster" => return step(3, "a cluster of one"),
        "given-up" => return (Level::Bad, status.reason.clone()),
        "joining" => return (Level::Starting, "Joining a cluster: the others let this node in".to_owned()),
        _ => {}
    }
    if status.master.is_none() {
        return no_master(status);
    }
    let database = status.database.as_ref();
    if database.is_some_and(|database| database.waits.is_some()) {
        return (Level::Bad, "No primary: somebody with the newest rows must come back".to_owned());
    }
    if !database.is_some_and(|database| database.ready) {
        return step(4, "the database");
    }
    let mine = mine(status);
    if let Some(node) = mine.filter(|node| !node.unfit.is_empty()) {
        return (Level::Bad, format!("This node cannot work: {}", node.unfit));
    }
    if status.shards.owned < status.shards.total {
        let (owned, total) = (status.shards.owned, status.shards.total);
        return step(5, &format!("the work is given out, {owned} of {total} shards"));
    }
    let late = mine.and_then(|node| node.services.iter().find(|(_, state)| *state != "up"));
    if let Some((service, _)) = late {
        return step(6, &format!("the {service}"));
    }
    let probes = |node: &&NodeLine| node.roles.iter().any(|role| role == Role::NetworkServer.as_str());
    if let Some(node) = mine.filter(probes).filter(|node| !node.cannot_probe.is_empty()) {
        return (Level::Bad, format!("This node runs no checks: {}", node.cannot_probe));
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
    (level, format!("Working, can lose {} {nodes}{reason}", status.can_lose))
}

/// The line of the node that answers.
#[must_use]
pub fn mine(status: &Status) -> Option<&NodeLine> {
    status.nodes.iter().find(|node| Some(node.id) == status.node)
}

/// Who is there, and who has to come.
fn no_master(status: &Status) -> (Level, String) {
    // Until somebody was asked, an election may be on.
    let Some(majority) = &status.majority else {
        return (Level::Starting, format!("Starting, step 3 of {STEPS}: the cluster"));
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
    // One that only follows, so far, is not counted.
    let has = if there.is_empty() { String::new() } else { format!("has {}, ", there.join(", ")) };
    (Level::Bad, format!("Waiting for {needed} more {nodes}: {has}needs {of}{}", missing.join(or)))
}

/// The lines below it: a name and a value each.
#[must_use]
pub fn lines(facts: &Facts, status: Option<&Status>) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if let Some(address) = &facts.address {
        lines.push(("Console", format!("https://{address}/")));
        if let Some(password) = &facts.password {
            lines.push(("", format!("user admin, password {password} (made at the first start)")));
        }
        if let Some(print) = &facts.certificate {
            lines.push(("", format!("certificate {}", ends(print))));
        }
        lines.push(("Agents", format!("{address}, port {TENTACLE} (Tentacle)")));
        if let Some(print) = &facts.ssh {
            lines.push(("SSH", format!("on for root, key {print}")));
        }
        if let Some(words) = &facts.words {
            lines.push(("Join me", format!("words: {words}")));
            lines.push(("", "type them in your cluster's console, page Cluster".to_owned()));
        }
    }
    // Before what may fill the screen: a cluster of many nodes.
    let locked = facts.locked.as_ref().and_then(|locked| locked.why.clone());
    let problems = locked.into_iter().chain(status.and_then(mine).and_then(clock));
    lines.extend(problems.chain(facts.problems.iter().cloned()).map(|text| ("Problem", text)));
    lines.extend(status.and_then(way_out).map(|text| ("Way out", text)));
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
            let node = if node.is_empty() { "nobody yet" } else { node };
            lines.push(("Address", format!("{address}, virtual, given to {node}")));
        }
        lines.extend(status.update.as_ref().map(|update| ("Rollout", update.text())));
        for node in &status.nodes {
            let role = node.database.as_ref().map_or("", |copy| copy.main.as_str());
            let services = node.services.values();
            let (up, all) = (services.clone().filter(|state| *state == "up").count(), services.count());
            let line = format!(
                "{:<14} {:<20} {:<9} {role:<8} {up}/{all} servers",
                node.name, node.address, node.state
            );
            lines.push(("Node", line));
        }
        if let Some(event) = status.events.first() {
            lines.push(("Latest", format!("{}: {}", event.role, event.text)));
        }
    }
    if facts.live {
        lines.push(("State", "in memory: a restart loses it; i installs on a disk".to_owned()));
    }
    if let Some(key) = &facts.recovery_key {
        lines.push(("Recovery", format!("{key}: write it down.")));
        lines.push((
            "",
            "It opens the disk when the TPM does not, and is shown until the restart only".to_owned(),
        ));
    }
    if facts.recovery_unseen {
        lines.push(("Recovery", "this disk's key is still here: press k and write it down".to_owned()));
    }
    lines.extend(facts.work.clone());
    lines.extend(facts.audit.clone().map(|found| ("Audit", found)));
    lines
}

/// Where the cluster or its database stands still, and could go on without those that are missed.
fn way_out(status: &Status) -> Option<String> {
    let majority = status.majority.as_ref().filter(|majority| !majority.command.is_empty());
    let waits = status.database.as_ref().and_then(|database| database.waits.as_ref());
    let here = mine(status).map(|node| node.name.as_str());
    let place = match majority {
        Some(majority) if here != Some(&majority.on) => format!(" on {}", majority.on),
        Some(_) => String::new(),
        None => waits.filter(|waits| !waits.command.is_empty()).map(|_| String::new())?,
    };
    Some(format!("are they lost for good? The key g{place} goes on without them"))
}

/// Slots do not suffer, what people read does.
fn clock(node: &NodeLine) -> Option<String> {
    const OFF_MS: i64 = 1000;
    let off = node.skew_ms;
    let direction = if off > 0 { "ahead of" } else { "behind" };
    (off.abs() > OFF_MS).then(|| {
        format!(
            "this clock is {} s {direction} the cluster's: does it reach a time server (UDP port 123)?",
            off.abs() / 1000
        )
    })
}

/// How quickly a silent node is given up.
fn profile(status: &Status) -> String {
    let Some(profile) = &status.profile else { return String::new() };
    let change = if profile.settled { "" } else { ", a change is on" };
    format!(", profile {}{change}", profile.wanted)
}

/// PURE: the first and the last eight bytes of a fingerprint: nobody makes another certificate with the same ones.
fn ends(print: &str) -> String {
    const EIGHT: usize = 8 * 3 - 1;
    let last = print.len().saturating_sub(EIGHT);
    match (print.get(..EIGHT), print.get(last..)) {
        (Some(first), Some(end)) if last > EIGHT => format!("{first} .. {end}"),
        _ => print.to_owned(),
    }
}

/// PURE: whether a folder keeps its content over a restart, by `/proc/mounts`: the longest mount point that holds it.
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
