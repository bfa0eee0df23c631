//! Forms or joins a cluster, changes the machine's address or time zone, and resets the node to its initial
//! state.

use super::{STATE, status};
use crate::commands;
use crate::locate::Cluster;
use anyhow::{Context, Result, bail, ensure};
use elpis_appliance::boot_config::{Answers, Join};
use elpis_appliance::view::mine;
use elpis_cluster::daemon::Status;
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_node_api::atomic_file::write_whole;
use elpis_node_api::{DatabaseKind, Method, Role};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::time::sleep;

/// File that names the cluster to join after a reset.
const WANTED: &str = "join.json";
/// File with the roles that this node requests as a new member.
const ROLES: &str = "roles.wanted";
/// File with the error of the last failed join or rejected role request.
const FAILED: &str = "join.failed";
/// Files that survive a reset: the machine's identity and boot configuration, the log forwarder's position,
/// files recovered by fsck, the pending join and its error, and the recovery key until it has been viewed.
const KEPT: [&str; 7] =
    ["identity.json", "answers", "log-forwarder", "lost+found", WANTED, FAILED, super::unlock::RECOVERY];
const RESET: &str = "elpis-reset.service";
/// File installed by the Debian package. If it exists, this machine is not an appliance.
pub(super) const OWN_MACHINE: &str = "/usr/share/elpis/elpis.txt";
const LOOK: Duration = Duration::from_millis(500);
/// Number of retries for a request to a console that is still starting.
const ASK_AGAIN: u32 = 20;
/// Delay before retrying a rejected join.
const AGAIN: Duration = Duration::from_secs(5);

/// Returns the units that a reset stops, in this order, and then starts again.
fn units() -> Vec<String> {
    let servers = Role::ALL.into_iter().rev().map(Role::as_str);
    ["form"].into_iter().chain(servers).chain(["node"]).map(|name| format!("elpis-{name}")).collect()
}

fn file(name: &str) -> PathBuf {
    Path::new(STATE).join(name)
}

/// Returns the error of the last failed join, for the screen.
pub(super) fn failed() -> Option<String> {
    fs::read_to_string(file(FAILED)).ok().filter(|text| !text.is_empty())
}

/// Loops until this node is in a cluster. In order of preference, that is the cluster a user requested, the
/// one in the boot configuration, or a new single-node cluster. Then waits until the node has its configured
/// roles.
pub(super) async fn form(answers: &Answers) -> Result<()> {
    let node = Cluster::of_machine();
    loop {
        let Some(status) = status(&node).await else {
            sleep(LOOK).await;
            continue;
        };
        match status.state.as_str() {
            "no-cluster" => {}
            "joining" => {
                sleep(LOOK).await;
                continue;
            }
            _ => {
                let _ = fs::remove_file(file(WANTED));
                return take_roles(&node).await;
            }
        }
        // Persist the roles, because the machine may stop before they are applied.
        if let Some(roles) = &answers.roles {
            hand_over(&file(ROLES), roles.to_string().as_bytes())?;
        }
        let named = wanted()?;
        let Some(join) = named.as_ref().or(answers.join.as_ref()) else {
            let body = json!({ "name": "elpis", "managed": {} });
            node.node(Method::POST, "/v1/cluster/init", Some(&body)).await?;
            println!("formed a single-node cluster");
            continue;
        };
        match go(&node, join).await {
            Ok(()) => {
                let _ = fs::remove_file(file(FAILED));
                println!("joined the cluster at {}", join.address);
            }
            Err(error) => {
                not_joined(join, &error);
                // Do not retry a join code that a user entered: the node continues on its own and shows the
                // error.
                if named.is_some() {
                    fs::remove_file(file(WANTED)).context("cannot remove the pending join request")?;
                }
                sleep(AGAIN).await;
            }
        }
    }
}

/// Requests the configured roles of a new member, retrying until they are granted. The first node of a
/// cluster has to wait for other nodes that can take the remaining roles.
async fn take_roles(node: &Cluster) -> Result<()> {
    let path = file(ROLES);
    let roles = match fs::read_to_string(&path) {
        Ok(roles) => roles,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let mut said = String::new();
    loop {
        let me = status(node).await.and_then(|seen| seen.node);
        let done = match me {
            Some(me) => {
                let body = json!({ "node": me.to_string(), "roles": roles });
                node.node(Method::POST, "/v1/cluster/roles", Some(&body)).await
            }
            None => Err(anyhow::anyhow!("the node daemon is not responding")),
        };
        let Err(error) = done else { break };
        let text = format!("this node does not have the roles {roles} yet: {error:#}");
        if text != said {
            not_done(&text);
            said = text;
        }
        sleep(AGAIN).await;
    }
    println!("this node now has the roles {roles}");
    let _ = fs::remove_file(file(FAILED));
    fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
}

/// Records the error of a failed join, for the screen.
pub(super) fn not_joined(join: &Join, error: &anyhow::Error) {
    not_done(&format!("cannot join {}: {error:#}", join.address));
}

fn not_done(text: &str) {
    eprintln!("elpis: {text}");
    if let Err(error) = hand_over(&file(FAILED), text.as_bytes()) {
        eprintln!("elpis: cannot save the error: {error:#}");
    }
}

async fn go(node: &Cluster, join: &Join) -> Result<()> {
    let body = json!({ "address": join.address, "words": join.words });
    node.node(Method::POST, "/v1/cluster/join", Some(&body)).await?;
    commands::cluster::follow_join(node, |step, seconds| println!("{step} ({seconds:.1} s)")).await
}

fn wanted() -> Result<Option<Join>> {
    let path = file(WANTED);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let held: Value =
        serde_json::from_slice(&bytes).with_context(|| format!("{} is corrupt", path.display()))?;
    ensure!(held["version"] == 1, "{} has an unsupported version; remove it", path.display());
    let text = |key: &str| held[key].as_str().unwrap_or_default().to_owned();
    Ok(Some(Join { address: text("address"), words: text("words") }))
}

/// Joins the given cluster at a user's request. A node that has its own agents discards them only if
/// `confirm` is its name.
pub(super) async fn order(node: &Cluster, join: &Join, confirm: Option<&str>) -> Result<String> {
    let seen = status(node).await.context("the node daemon is not responding yet")?;
    if seen.state == "no-cluster" {
        go(node, join).await?;
        return Ok(format!("joined the cluster at {}", join.address));
    }
    may(&seen, agents(node).await?, confirm)?;
    let body = json!({ "version": 1, "address": join.address, "words": join.words });
    hand_over(&file(WANTED), body.to_string().as_bytes())?;
    let _ = fs::remove_file(file(FAILED));
    systemctl(&["start", "--no-block", RESET])?;
    Ok(format!("this node is abandoning its own cluster and joining the one at {}", join.address))
}

/// Writes a file that units running as `elpis` can read, whatever this unit's umask. The directory's
/// permissions keep other users out.
pub(super) fn hand_over(path: &Path, bytes: &[u8]) -> Result<()> {
    write_whole(path, bytes, 0o644).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the number of agents, excluding the built-in one.
async fn agents(node: &Cluster) -> Result<usize> {
    let mut tries = ASK_AGAIN;
    loop {
        match node.api(Method::GET, "/api/v1/agents", None).await {
            Ok(agents) => {
                return Ok(agents
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter(|agent| agent["name"] != AGENT_NAME)
                    .count());
            }
            Err(error) if tries == 0 => {
                return Err(error)
                    .context("cannot check whether this node has agents that would be lost: try again");
            }
            Err(_) => sleep(LOOK).await,
        }
        tries -= 1;
    }
}

/// Changes the machine's address at a user's request. Empty `options` select DHCP. Data is preserved, and the
/// node daemon informs the other cluster members.
pub(super) async fn move_to(node: &Cluster, options: &str) -> Result<String> {
    ensure!(
        !Path::new(OWN_MACHINE).exists(),
        "Elpis does not manage this machine's network: change the address on the host, and in \
         /etc/elpis/elpis.txt if it is set there, then run: systemctl restart elpis-setup"
    );
    let fresh = super::started_at().is_none();
    let wanted = Answers::parse(options).0.address;
    if !fresh && let Some(seen) = status(node).await {
        may_move(&seen, wanted.map(|wanted| wanted.ip.to_string()).as_deref())?;
    }
    let kept = fs::read_to_string(super::ANSWERS).unwrap_or_default();
    let mut answers = Answers::parse(&kept).0;
    answers.address = wanted;
    // Write the default explicitly, to override an address on the kernel command line.
    let dhcp = if wanted.is_none() { "elpis.address=dhcp\n" } else { "" };
    hand_over(Path::new(super::ANSWERS), (answers.options() + dhcp).as_bytes())?;
    if fresh {
        return Ok("saved; startup will continue once the address is active".to_owned());
    }
    // The units that depend on the address restart together with elpis-setup.
    systemctl(&["restart", "--no-block", "elpis-setup"])?;
    Ok("saved; services will restart with the new address, and the cluster will be informed".to_owned())
}

/// Sets the time zone at a user's request. It applies to local timestamps in agent reports and to cron
/// expressions.
pub(super) async fn set_zone(node: &Cluster, zone: &str) -> Result<String> {
    ensure!(
        !Path::new(OWN_MACHINE).exists(),
        "Elpis does not manage this machine's time zone: use timedatectl set-timezone"
    );
    let (wanted, wrong) = Answers::parse(&format!("elpis.timezone={zone}"));
    ensure!(
        wrong.is_empty() && !zone.is_empty(),
        "nothing was changed: expected a time zone name, such as Europe/Berlin"
    );
    let known = Path::new("/usr/share/zoneinfo").join(wanted.timezone.as_deref().unwrap_or("UTC")).is_file();
    ensure!(known, "nothing was changed: unknown time zone {zone}");
    let fresh = super::started_at().is_none();
    if !fresh && let Some(seen) = status(node).await {
        may_move(&seen, None)?;
    }
    let mut answers = Answers::parse(&fs::read_to_string(super::ANSWERS).unwrap_or_default()).0;
    answers.timezone = wanted.timezone;
    // Write the default explicitly, to override a time zone on the kernel command line.
    let utc = if answers.timezone.is_none() { "elpis.timezone=UTC\n" } else { "" };
    hand_over(Path::new(super::ANSWERS), (answers.options() + utc).as_bytes())?;
    if !fresh {
        systemctl(&["restart", "--no-block", "elpis-setup"])?;
    }
    Ok(format!("set to {zone}; services will restart. Set the same time zone on the other nodes"))
}

/// Checks that the node may change to address `to` now. `None` means an address from DHCP.
fn may_move(seen: &Status, to: Option<&str>) -> Result<()> {
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
    let others = seen.nodes.iter().filter(|one| Some(one.id) != seen.node);
    let taken = others.clone().find(|one| to.is_some() && host(&one.address).as_deref() == to);
    if let Some(other) = taken {
        bail!("nothing was changed: this address belongs to {}", other.name);
    }
    if to.is_some_and(|to| seen.addresses.contains_key(to)) {
        bail!("nothing was changed: this address is a virtual IP of the cluster");
    }
    // A node without a master may always move, because its current address may be what isolates it.
    if seen.master.is_some() && seen.can_lose == 0 && seen.nodes.len() > 2 {
        bail!(
            "nothing was changed: this node would pause for 30 seconds, and the cluster cannot \
             tolerate a node failure now; wait until it can"
        );
    }
    Ok(())
}

/// Performs a factory reset at a user's request. Erases everything except the machine's name, address, time
/// zone, NTP servers, log server and update URL.
pub(super) async fn start_anew(node: &Cluster, confirm: &str) -> Result<String> {
    let name = super::facts().name.context("this machine has no name yet, so there is nothing to reset")?;
    ensure!(confirm == name, "nothing was changed: this machine's name is {name}");
    let seen = status(node).await;
    // Keep only the machine-specific options. The join code is used up, and the plaintext networks belonged
    // to the old cluster.
    let kept = Answers::parse(&fs::read_to_string(super::ANSWERS).unwrap_or_default()).0;
    let kept = Answers {
        name: kept.name,
        address: kept.address,
        ntp: kept.ntp,
        logs: kept.logs,
        updates: kept.updates,
        timezone: kept.timezone,
        ..Answers::default()
    };
    hand_over(Path::new(super::ANSWERS), kept.options().as_bytes())?;
    systemctl(&["start", "--no-block", RESET])?;
    Ok(match seen.filter(|seen| seen.nodes.len() > 1) {
        // A node that replaced a dead node has that node's name in the cluster.
        Some(seen) => format!(
            "this node is being reset; remove it from its cluster: elpis node remove {}",
            mine(&seen).map_or(name.as_str(), |one| &one.name)
        ),
        None => "this node is being reset".to_owned(),
    })
}

/// Checks that the node may abandon its current cluster and data.
fn may(seen: &Status, agents: usize, confirm: Option<&str>) -> Result<()> {
    let mine = mine(seen).map(|one| one.name.as_str());
    let name = mine.unwrap_or("this node");
    if seen.state != "member" || seen.nodes.len() != 1 {
        bail!(
            "{name} is in a cluster of {} nodes: remove it from that cluster first (elpis node remove \
             {name})",
            seen.nodes.len()
        );
    }
    if agents > 0 && confirm != mine {
        bail!("{name} has {agents} agents, which would be lost: add the node name to confirm");
    }
    Ok(())
}

/// Erases the state except for [`PRESERVED_FILES`], and starts the units as on first boot.
pub(super) fn reset() -> Result<()> {
    let units = units();
    let units: Vec<&str> = units.iter().map(String::as_str).collect();
    systemctl(&[&["stop"], &units[..]].concat())?;
    // A reset for a join keeps the SSH keys, alert commands and journal: the operator is the same and may
    // still need them.
    if !file(WANTED).exists() && !Path::new(OWN_MACHINE).exists() {
        super::ssh::forget()?;
        super::commands::forget()?;
        forget_journal();
    }
    // The database deliberately outlives the node daemon, so it must be killed explicitly.
    for kind in DatabaseKind::ALL {
        if let Ok(text) = fs::read_to_string(file(&format!("run/{}.pid", kind.server())))
            && let Ok(pid) = text.trim().parse()
        {
            let _ =
                nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL);
        }
    }
    for entry in fs::read_dir(STATE).with_context(|| format!("cannot read {STATE}"))? {
        let entry = entry?;
        if KEPT.iter().any(|kept| entry.file_name() == *kept) {
            continue;
        }
        let path = entry.path();
        remove(&path, entry.file_type()?.is_dir())
            .with_context(|| format!("cannot remove {}", path.display()))?;
    }
    // Set up the directories, name and address again. The other units wait for this.
    systemctl(&["restart", "--no-block", "elpis-owners", "elpis-setup"])?;
    systemctl(&[&["start", "--no-block"], &units[..]].concat())
}

/// Clears the journal, which holds the previous owner's commands and logs. A failure does not stop the reset.
fn forget_journal() {
    let done = Command::new("journalctl").args(["--rotate", "--vacuum-time=1s"]).output();
    let why = match done {
        Ok(done) if done.status.success() => return,
        Ok(done) => String::from_utf8_lossy(&done.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    eprintln!("elpis: cannot clear the old journal: {why}");
}

fn remove(path: &Path, folder: bool) -> std::io::Result<()> {
    if !folder {
        return fs::remove_file(path);
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        remove(&entry.path(), entry.file_type()?.is_dir())?;
    }
    match fs::remove_dir(path) {
        // A directory that is a mount point cannot be removed, and stays.
        Err(error) if error.kind() == std::io::ErrorKind::ResourceBusy => Ok(()),
        done => done,
    }
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<()> {
    let done = Command::new("systemctl").args(arguments).output().context("cannot start systemctl")?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "systemctl {} failed: {}", arguments.join(" "), said.trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_cluster::daemon::NodeLine;

    fn status(names: &[&str]) -> Status {
        let node = |(name, id): (&&str, u64)| NodeLine { id, name: (*name).into(), ..NodeLine::default() };
        Status {
            state: "member".into(),
            node: Some(1),
            nodes: names.iter().zip(1..).map(node).collect(),
            ..Status::default()
        }
    }

    #[test]
    fn only_a_node_without_others_and_agents_leaves_unasked() {
        let alone = status(&["kite-4412"]);
        assert!(may(&alone, 0, None).is_ok());
        assert!(may(&alone, 3, Some("kite-4412")).is_ok());
        let why = |seen: &Status, agents, confirm| {
            may(seen, agents, confirm).map_or_else(|error| error.to_string(), |()| "allowed".to_owned())
        };
        assert!(why(&alone, 3, None).contains("3 agents"));
        assert!(why(&alone, 3, Some("other")).contains("to confirm"));
        assert!(why(&status(&["kite-4412", "wren-1177"]), 0, None).contains("elpis node remove kite-4412"));
    }

    #[test]
    fn a_node_moves_where_nobody_is_and_when_it_can_be_spared() {
        let mut three = status(&["kite-4412", "heron-9021", "wren-1177"]);
        for (node, last) in three.nodes.iter_mut().zip(1..) {
            node.address = format!("10.0.0.{last}:7946");
        }
        three.addresses.insert("10.0.0.50".into(), "kite-4412".into());
        (three.master, three.can_lose) = (Some("kite-4412".into()), 1);
        let why = |seen: &Status, to| {
            may_move(seen, to).map_or_else(|error| error.to_string(), |()| "allowed".to_owned())
        };
        for (to, says) in [
            (Some("10.0.0.9"), "allowed"),
            (None, "allowed"),
            (Some("10.0.0.1"), "allowed"),
            (Some("10.0.0.2"), "address belongs to heron-9021"),
            (Some("10.0.0.50"), "a virtual IP"),
        ] {
            assert!(why(&three, to).contains(says), "{to:?}: {}", why(&three, to));
        }
        three.can_lose = 0;
        assert!(why(&three, None).contains("wait until it can"));
        // The node is isolated, possibly because of its address.
        three.master = None;
        assert_eq!(why(&three, Some("10.0.0.9")), "allowed");
    }
}
