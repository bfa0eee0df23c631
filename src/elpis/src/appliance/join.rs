//! This machine's node goes into a cluster, or back to where it was new.

use super::{STATE, status};
use crate::find::Cluster;
use crate::operate;
use anyhow::{Context, Result, bail, ensure};
use elpis_appliance::answers::{Answers, Join};
use elpis_appliance::view::mine;
use elpis_cluster::agent::Status;
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_node_api::durable::write_whole;
use elpis_node_api::{DatabaseKind, Method, Role};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::time::sleep;

/// The cluster that is joined after a reset.
const WANTED: &str = "join.json";
/// Roles that this node asks for as a new member.
const ROLES: &str = "roles.wanted";
/// Why the last join failed, or these roles were refused.
const FAILED: &str = "join.failed";
/// What a reset leaves: the machine's name and answers, how far its journal has been sent, where it goes, why it could not,
/// what a check of the disk found, its recovery key as long as nobody has seen it.
const KEPT: [&str; 7] =
    ["identity.json", "answers", "log-forwarder", "lost+found", WANTED, FAILED, super::unlock::RECOVERY];
const RESET: &str = "elpis-reset.service";
/// Of the package: this machine is no appliance.
pub(super) const OWN_MACHINE: &str = "/usr/share/elpis/elpis.txt";
const LOOK: Duration = Duration::from_millis(500);
/// How often a console that starts is asked again.
const ASK_AGAIN: u32 = 20;
/// Pause after a join that was refused.
const AGAIN: Duration = Duration::from_secs(5);

/// Units that a reset stops, in this order, and starts again.
fn units() -> Vec<String> {
    let servers = Role::ALL.into_iter().rev().map(Role::as_str);
    ["form"].into_iter().chain(servers).chain(["node"]).map(|name| format!("elpis-{name}")).collect()
}

fn file(name: &str) -> PathBuf {
    Path::new(STATE).join(name)
}

/// Why the last join failed, for the screen.
pub(super) fn failed() -> Option<String> {
    fs::read_to_string(file(FAILED)).ok().filter(|text| !text.is_empty())
}

/// Until this node belongs to a cluster: the one that a person named, the one of the kernel's command line, or its own. Then
/// until it has the roles that were answered.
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
        // Kept, for the machine may stop between.
        if let Some(roles) = &answers.roles {
            hand_over(&file(ROLES), roles.to_string().as_bytes())?;
        }
        let named = wanted()?;
        let Some(join) = named.as_ref().or(answers.join.as_ref()) else {
            let body = json!({ "name": "elpis", "managed": {} });
            node.node(Method::POST, "/v1/cluster/init", Some(&body)).await?;
            println!("formed a cluster of one");
            continue;
        };
        match go(&node, join).await {
            Ok(()) => {
                let _ = fs::remove_file(file(FAILED));
                println!("joined the cluster at {}", join.address);
            }
            Err(error) => {
                not_joined(join, &error);
                // Words that a person typed are not tried again: the node goes on by itself and says why.
                if named.is_some() {
                    fs::remove_file(file(WANTED)).context("cannot forget the cluster to join")?;
                }
                sleep(AGAIN).await;
            }
        }
    }
}

/// Asks the cluster for the roles that a new member was given, until it has them: the first node of all has to wait for
/// others that do the rest.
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
            None => Err(anyhow::anyhow!("the node agent does not answer")),
        };
        let Err(error) = done else { break };
        let text = format!("this node has other roles than {roles} still: {error:#}");
        if text != said {
            not_done(&text);
            said = text;
        }
        sleep(AGAIN).await;
    }
    println!("this node has the roles {roles}");
    let _ = fs::remove_file(file(FAILED));
    fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
}

/// Keeps why, for the screen.
pub(super) fn not_joined(join: &Join, error: &anyhow::Error) {
    not_done(&format!("no join of {}: {error:#}", join.address));
}

fn not_done(text: &str) {
    eprintln!("elpis: {text}");
    if let Err(error) = hand_over(&file(FAILED), text.as_bytes()) {
        eprintln!("elpis: why is not kept: {error:#}");
    }
}

async fn go(node: &Cluster, join: &Join) -> Result<()> {
    let body = json!({ "address": join.address, "words": join.words });
    node.node(Method::POST, "/v1/cluster/join", Some(&body)).await?;
    operate::cluster::follow_join(node, |step, seconds| println!("{step} ({seconds:.1} s)")).await
}

fn wanted() -> Result<Option<Join>> {
    let path = file(WANTED);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let held: Value =
        serde_json::from_slice(&bytes).with_context(|| format!("{} is damaged", path.display()))?;
    ensure!(held["version"] == 1, "{} is of another version; remove it", path.display());
    let text = |key: &str| held[key].as_str().unwrap_or_default().to_owned();
    Ok(Some(Join { address: text("address"), words: text("words") }))
}

/// A person's order: join the cluster at this address. A node with agents of its own gives them up only when `confirm`
/// is its name.
pub(super) async fn order(node: &Cluster, join: &Join, confirm: Option<&str>) -> Result<String> {
    let seen = status(node).await.context("the node agent does not answer yet")?;
    if seen.state == "no-cluster" {
        go(node, join).await?;
        return Ok(format!("joined the cluster at {}", join.address));
    }
    may(&seen, agents(node).await?, confirm)?;
    let body = json!({ "version": 1, "address": join.address, "words": join.words });
    hand_over(&file(WANTED), body.to_string().as_bytes())?;
    let _ = fs::remove_file(file(FAILED));
    systemctl(&["start", "--no-block", RESET])?;
    Ok(format!("this node gives its own cluster up and joins the one at {}", join.address))
}

/// Writes a file that units of user `elpis` read, whatever this unit's umask: the folder lets nobody else in.
pub(super) fn hand_over(path: &Path, bytes: &[u8]) -> Result<()> {
    write_whole(path, bytes, 0o644).with_context(|| format!("cannot write {}", path.display()))
}

/// How many agents there are, besides the built-in one.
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
                return Err(error).context("whether this node has agents to lose is not known: try again");
            }
            Err(_) => sleep(LOOK).await,
        }
        tries -= 1;
    }
}

/// A person's order: this machine has the address of these options, without any asks DHCP. What it holds stays; who is in
/// its cluster is told by the node agent.
pub(super) async fn move_to(node: &Cluster, options: &str) -> Result<String> {
    ensure!(
        !Path::new(OWN_MACHINE).exists(),
        "this machine's network is its owner's: change it there, and /etc/elpis/elpis.txt where that names an address; then: systemctl restart elpis-setup"
    );
    let fresh = super::started_at().is_none();
    let wanted = Answers::parse(options).0.address;
    if !fresh && let Some(seen) = status(node).await {
        may_move(&seen, wanted.map(|wanted| wanted.ip.to_string()).as_deref())?;
    }
    let kept = fs::read_to_string(super::ANSWERS).unwrap_or_default();
    let mut answers = Answers::parse(&kept).0;
    answers.address = wanted;
    // Said, for the kernel's command line may name one.
    let dhcp = if wanted.is_none() { "elpis.address=dhcp\n" } else { "" };
    hand_over(Path::new(super::ANSWERS), (answers.options() + dhcp).as_bytes())?;
    if fresh {
        return Ok("set; the start goes on as soon as the network has it".to_owned());
    }
    // The units that need it start anew with it.
    systemctl(&["restart", "--no-block", "elpis-setup"])?;
    Ok("set; this machine's services start anew with it, and its cluster is told".to_owned())
}

/// A person's order: local times in agents' files and cron patterns are meant in this zone.
pub(super) async fn set_zone(node: &Cluster, zone: &str) -> Result<String> {
    ensure!(
        !Path::new(OWN_MACHINE).exists(),
        "this machine's time zone is its owner's: timedatectl set-timezone"
    );
    let (wanted, wrong) = Answers::parse(&format!("elpis.timezone={zone}"));
    ensure!(
        wrong.is_empty() && !zone.is_empty(),
        "nothing was done: the name of a zone is needed, as Europe/Berlin"
    );
    let known = Path::new("/usr/share/zoneinfo").join(wanted.timezone.as_deref().unwrap_or("UTC")).is_file();
    ensure!(known, "nothing was done: this machine knows no time zone {zone}");
    let fresh = super::started_at().is_none();
    if !fresh && let Some(seen) = status(node).await {
        may_move(&seen, None)?;
    }
    let mut answers = Answers::parse(&fs::read_to_string(super::ANSWERS).unwrap_or_default()).0;
    answers.timezone = wanted.timezone;
    // Said, for the kernel's command line may name one.
    let utc = if answers.timezone.is_none() { "elpis.timezone=UTC\n" } else { "" };
    hand_over(Path::new(super::ANSWERS), (answers.options() + utc).as_bytes())?;
    if !fresh {
        systemctl(&["restart", "--no-block", "elpis-setup"])?;
    }
    Ok(format!("set to {zone}; set it on the other nodes, too. Services start anew with it"))
}

/// PURE: whether a node may go to that address now; `None` = the one that DHCP gives.
fn may_move(seen: &Status, to: Option<&str>) -> Result<()> {
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
    let others = seen.nodes.iter().filter(|one| Some(one.id) != seen.node);
    let taken = others.clone().find(|one| to.is_some() && host(&one.address).as_deref() == to);
    if let Some(other) = taken {
        bail!("nothing was done: that is the address of {}", other.name);
    }
    if to.is_some_and(|to| seen.addresses.contains_key(to)) {
        bail!("nothing was done: that is a virtual address of the cluster");
    }
    // A node that hears nobody may be where it is of no use.
    if seen.master.is_some() && seen.can_lose == 0 && seen.nodes.len() > 2 {
        bail!(
            "nothing was done: the cluster cannot lose a node now, and this one pauses for half a minute; wait until it can"
        );
    }
    Ok(())
}

/// A person's order: everything that this machine holds is lost, but its name, address, time servers, log server and place
/// of updates.
pub(super) async fn start_anew(node: &Cluster, confirm: &str) -> Result<String> {
    let name = super::facts().name.context("this machine has no name yet, so there is nothing to lose")?;
    ensure!(confirm == name, "nothing was done: this machine's name is {name}");
    let seen = status(node).await;
    // What was answered stays as far as it is this machine's: its words are used, its networks were another cluster's.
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
        // One that took a dead node's place has that one's name there.
        Some(seen) => format!(
            "this node starts anew; remove it from its cluster: elpis node remove {}",
            mine(&seen).map_or(name.as_str(), |one| &one.name)
        ),
        None => "this node starts anew".to_owned(),
    })
}

/// PURE: whether a node may leave what it has.
fn may(seen: &Status, agents: usize, confirm: Option<&str>) -> Result<()> {
    let mine = mine(seen).map(|one| one.name.as_str());
    let name = mine.unwrap_or("this node");
    if seen.state != "member" || seen.nodes.len() != 1 {
        bail!(
            "{name} belongs to a cluster of {}: remove it there first (elpis node remove {name})",
            seen.nodes.len()
        );
    }
    if agents > 0 && confirm != mine {
        bail!("{name} has {agents} agents of its own, which would be lost: type its name as well to confirm");
    }
    Ok(())
}

/// Everything but the name goes; the units start as on the first day.
pub(super) fn reset() -> Result<()> {
    let units = units();
    let units: Vec<&str> = units.iter().map(String::as_str).collect();
    systemctl(&[&["stop"], &units[..]].concat())?;
    // Who joins a cluster lets in whom he let in before, and may want to know what was.
    if !file(WANTED).exists() && !Path::new(OWN_MACHINE).exists() {
        super::ssh::forget()?;
        super::commands::forget()?;
        forget_journal();
    }
    // The database goes on without the node agent, by intention; not here.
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
    // Folders, name and address anew: the other units wait for it.
    systemctl(&["restart", "--no-block", "elpis-owners", "elpis-setup"])?;
    systemctl(&[&["start", "--no-block"], &units[..]].concat())
}

/// What was typed and logged here is the former owner's. The machine starts anew without that, too.
fn forget_journal() {
    let done = Command::new("journalctl").args(["--rotate", "--vacuum-time=1s"]).output();
    let why = match done {
        Ok(done) if done.status.success() => return,
        Ok(done) => String::from_utf8_lossy(&done.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    eprintln!("elpis: the journal of before is still there: {why}");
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
        // Where another part of the disk is mounted, the folder stays.
        Err(error) if error.kind() == std::io::ErrorKind::ResourceBusy => Ok(()),
        done => done,
    }
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<()> {
    let done = Command::new("systemctl").args(arguments).output().context("systemctl cannot be started")?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "systemctl {} failed: {}", arguments.join(" "), said.trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_cluster::agent::NodeLine;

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
            may(seen, agents, confirm).map_or_else(|error| error.to_string(), |()| "it may".to_owned())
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
            may_move(seen, to).map_or_else(|error| error.to_string(), |()| "it may".to_owned())
        };
        for (to, says) in [
            (Some("10.0.0.9"), "it may"),
            (None, "it may"),
            (Some("10.0.0.1"), "it may"),
            (Some("10.0.0.2"), "the address of heron-9021"),
            (Some("10.0.0.50"), "a virtual address"),
        ] {
            assert!(why(&three, to).contains(says), "{to:?}: {}", why(&three, to));
        }
        three.can_lose = 0;
        assert!(why(&three, None).contains("wait until it can"));
        // Cut off, perhaps by its address.
        three.master = None;
        assert_eq!(why(&three, Some("10.0.0.9")), "it may");
    }
}
