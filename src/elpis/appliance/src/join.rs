//! Forms or joins a cluster, and resets the node to its initial state.

use super::{STATE_DIR, fetch_status};
use anyhow::{Context, Result, bail, ensure};
use elpis_api::agents::Agent;
use elpis_appliance::boot_config::{BootConfig, JoinTarget};
use elpis_appliance::view::local_node;
use elpis_client::locate::ClusterClient;
use elpis_client::response::parse;
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_node_api::atomic_file::write_atomic;
use elpis_node_api::cluster_status::Status;
use elpis_node_api::{DatabaseKind, Method, Role};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::time::sleep;

/// File that names the cluster to join after a reset.
pub(super) const PENDING_JOIN_FILE: &str = "join.json";
/// File that marks the next reset as part of the guided setup.
const SETUP_MARKER_FILE: &str = "guided-setup";
/// File with the roles that this node requests as a new member.
const REQUESTED_ROLES_FILE: &str = "roles.wanted";
/// File with the error of the last failed join or rejected role request.
const JOIN_ERROR_FILE: &str = "join.failed";
/// Files that survive a reset: the machine's identity and boot configuration, the log forwarder's position,
/// files recovered by fsck, the pending join and its error, and the recovery key until it has been viewed.
const PRESERVED_FILES: [&str; 8] = [
    "identity.json",
    "answers",
    "network.json",
    "log-forwarder",
    "lost+found",
    PENDING_JOIN_FILE,
    JOIN_ERROR_FILE,
    super::unlock::RECOVERY_KEY_FILE,
];
const RESET_UNIT: &str = "elpis-reset.service";
/// File installed by the Debian package. If it exists, this machine is not an appliance.
pub(super) const DEBIAN_PACKAGE_MARKER: &str = "/usr/share/elpis/elpis.txt";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Number of retries for a request to a console that is still starting.
const CONSOLE_RETRIES: u32 = 20;
/// Delay before retrying a rejected join.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the units that a reset stops, in this order, and then starts again.
fn units() -> Vec<String> {
    let services = Role::ALL.into_iter().rev().map(Role::as_str);
    ["handover", "form", "trap-server"]
        .into_iter()
        .chain(services)
        .chain(["node"])
        .map(|name| format!("elpis-{name}"))
        // On a Debian host, a unit of this name belongs to another package.
        .chain((!Path::new(DEBIAN_PACKAGE_MARKER).exists()).then(|| super::poller::UNIT.to_owned()))
        .collect()
}

fn state_path(name: &str) -> PathBuf {
    Path::new(STATE_DIR).join(name)
}

/// Returns the error of the last failed join, for the screen.
pub(super) fn last_error() -> Option<String> {
    fs::read_to_string(state_path(JOIN_ERROR_FILE)).ok().filter(|text| !text.is_empty())
}

/// Loops until this node is in a cluster. In order of preference, that is the cluster a user requested, the
/// one in the boot configuration, or a new single-node cluster, which the operator forms if its database is
/// external. A witness forms none. Then waits until the node has its configured roles.
pub(super) async fn ensure_cluster(config: &BootConfig) -> Result<()> {
    let node = ClusterClient::for_system_node();
    let mut is_waiting = false;
    loop {
        let Some(status) = fetch_status(&node).await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        match status.state.as_str() {
            "no-cluster" => {}
            "joining" => {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            _ => {
                let _ = fs::remove_file(state_path(PENDING_JOIN_FILE));
                return request_roles(&node).await;
            }
        }
        // Persist the roles, because the machine may stop before they are applied.
        if let Some(roles) = config.roles.as_ref().filter(|_| !is_waiting) {
            write_shared(&state_path(REQUESTED_ROLES_FILE), roles.to_string().as_bytes())?;
        }
        let requested = read_pending_join()?;
        let Some(join) = requested.as_ref().or(config.join.as_ref()) else {
            if config.has_external_database || config.is_witness() {
                if !std::mem::replace(&mut is_waiting, true) {
                    let awaited = match config.is_witness() {
                        true => "`elpis join`, because this machine is a witness",
                        false => "`elpis cluster init --database-url URL`, because the database is external",
                    };
                    println!("waiting for {awaited}");
                }
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let body = json!({ "name": "elpis", "managed": {} });
            node.call_node(Method::POST, "/v1/cluster/init", Some(&body)).await?;
            println!("formed a single-node cluster");
            continue;
        };
        match join_and_wait(&node, join).await {
            Ok(()) => {
                let _ = fs::remove_file(state_path(JOIN_ERROR_FILE));
                println!("joined the cluster at {}", join.address);
            }
            Err(error) => {
                record_join_error(join, &error);
                // Do not retry a join code that a user entered: the node continues on its own and shows the
                // error.
                if requested.is_some() {
                    fs::remove_file(state_path(PENDING_JOIN_FILE))
                        .context("cannot remove the pending join request")?;
                }
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Requests the configured roles of a new member, retrying until they are granted. The first node of a
/// cluster has to wait for other nodes that can take the remaining roles.
async fn request_roles(node: &ClusterClient) -> Result<()> {
    let path = state_path(REQUESTED_ROLES_FILE);
    let roles = match fs::read_to_string(&path) {
        Ok(roles) => roles,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let mut last_message = String::new();
    loop {
        let node_id = fetch_status(node).await.and_then(|cluster| cluster.node);
        let result = match node_id {
            Some(node_id) => {
                let body = json!({ "node": node_id.to_string(), "roles": roles });
                node.call_node(Method::POST, "/v1/cluster/roles", Some(&body)).await
            }
            None => Err(anyhow::anyhow!("the node daemon is not responding")),
        };
        let Err(error) = result else { break };
        let text = format!("this node does not have the roles {roles} yet: {error:#}");
        if text != last_message {
            record_error(&text);
            last_message = text;
        }
        sleep(RETRY_INTERVAL).await;
    }
    println!("this node now has the roles {roles}");
    let _ = fs::remove_file(state_path(JOIN_ERROR_FILE));
    fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
}

/// Records the error of a failed join, for the screen.
pub(super) fn record_join_error(join: &JoinTarget, error: &anyhow::Error) {
    record_error(&format!("cannot join {}: {error:#}", join.address));
}

fn record_error(text: &str) {
    elpis_client::output::print_error(&format!("elpis: {text}"));
    if let Err(error) = write_shared(&state_path(JOIN_ERROR_FILE), text.as_bytes()) {
        elpis_client::output::print_error(&format!("elpis: cannot save the error: {error:#}"));
    }
}

async fn join_and_wait(node: &ClusterClient, join: &JoinTarget) -> Result<()> {
    let witness = super::load_boot_config()?.0.is_witness();
    let body = json!({ "address": join.address, "words": join.code, "witness": witness });
    node.call_node(Method::POST, "/v1/cluster/join", Some(&body)).await?;
    elpis_client::join::wait_for_join(node, |step, seconds| println!("{step} ({seconds:.1} s)")).await
}

fn read_pending_join() -> Result<Option<JoinTarget>> {
    let path = state_path(PENDING_JOIN_FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let stored: Value =
        serde_json::from_slice(&bytes).with_context(|| format!("{} is corrupt", path.display()))?;
    ensure!(stored["version"] == 1, "{} has an unsupported version; remove it", path.display());
    let text = |key: &str| stored[key].as_str().unwrap_or_default().to_owned();
    Ok(Some(JoinTarget { address: text("address"), code: text("words") }))
}

/// Joins the given cluster at a user's request. A node that has its own agents discards them only if
/// `confirm` is its name.
pub(super) async fn request(
    node: &ClusterClient,
    join: &JoinTarget,
    confirm: Option<&str>,
) -> Result<String> {
    let cluster = fetch_status(node).await.context("the node daemon is not responding yet")?;
    if cluster.state == "no-cluster" {
        join_and_wait(node, join).await?;
        return Ok(format!("joined the cluster at {}", join.address));
    }
    check_can_leave(&cluster, agents(node).await?, confirm)?;
    start_over(Some(join))?;
    Ok(format!("this node is abandoning its own cluster and joining the one at {}", join.address))
}

/// Returns the contents of [`PENDING_JOIN_FILE`].
pub(super) fn pending_join(join: &JoinTarget) -> String {
    json!({ "version": 1, "address": join.address, "words": join.code }).to_string()
}

/// Erases the node, and starts it again with its stored name and settings, alone or in the given cluster.
pub(super) fn start_over(join: Option<&JoinTarget>) -> Result<()> {
    match join {
        Some(join) => write_shared(&state_path(PENDING_JOIN_FILE), pending_join(join).as_bytes())?,
        None => write_shared(&state_path(SETUP_MARKER_FILE), b"")?,
    }
    let _ = fs::remove_file(state_path(JOIN_ERROR_FILE));
    systemctl(&["start", "--no-block", RESET_UNIT])
}

/// Writes a file that units running as `elpis` can read, whatever this unit's umask. The directory's
/// permissions keep other users out.
pub(super) fn write_shared(path: &Path, bytes: &[u8]) -> Result<()> {
    write_atomic(path, bytes, 0o644).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the number of agents, excluding the built-in one.
pub(super) async fn agents(node: &ClusterClient) -> Result<usize> {
    let mut retries_left = CONSOLE_RETRIES;
    loop {
        match node.call_api(Method::GET, "/api/v1/agents", None).await {
            Ok(agents) => {
                return Ok(parse::<Vec<Agent>>(&agents)?
                    .iter()
                    .filter(|agent| agent.name != AGENT_NAME)
                    .count());
            }
            Err(error) if retries_left == 0 => {
                return Err(error)
                    .context("cannot check whether this node has agents that would be lost: try again");
            }
            Err(_) => sleep(POLL_INTERVAL).await,
        }
        retries_left -= 1;
    }
}

/// Performs a factory reset at a user's request. Erases everything except the machine's name, address, time
/// zone, NTP servers, log server and update URL.
pub(super) async fn factory_reset(node: &ClusterClient, confirm: &str) -> Result<String> {
    let name =
        super::local_info().name.context("this machine has no name yet, so there is nothing to reset")?;
    ensure!(confirm == name, "nothing was changed: this machine's name is {name}");
    let cluster = fetch_status(node).await;
    // Keep only the machine-specific options. The join code is used up, and the plaintext networks belonged
    // to the old cluster.
    let preserved = BootConfig::parse(&super::read_if_exists(super::BOOT_CONFIG_FILE)?.unwrap_or_default()).0;
    let preserved = BootConfig {
        name: preserved.name,
        network: preserved.network,
        ntp: preserved.ntp,
        logs: preserved.logs,
        updates: preserved.updates,
        timezone: preserved.timezone,
        ..BootConfig::default()
    };
    write_shared(Path::new(super::BOOT_CONFIG_FILE), preserved.to_options().as_bytes())?;
    systemctl(&["start", "--no-block", RESET_UNIT])?;
    Ok(match cluster.filter(|cluster| cluster.nodes.len() > 1) {
        // A node that replaced a dead node has that node's name in the cluster.
        Some(cluster) => format!(
            "this node is being reset; remove it from its cluster: elpis node remove {}",
            local_node(&cluster).map_or(name.as_str(), |member| &member.name)
        ),
        None => "this node is being reset".to_owned(),
    })
}

/// Checks that the node may abandon its current cluster and data.
fn check_can_leave(cluster: &Status, agents: usize, confirm: Option<&str>) -> Result<()> {
    let local_name = local_node(cluster).map(|member| member.name.as_str());
    let name = local_name.unwrap_or("this node");
    if cluster.state != "member" || cluster.nodes.len() != 1 {
        bail!(
            "{name} is in a cluster of {} nodes: remove it from that cluster first (elpis node remove \
             {name})",
            cluster.nodes.len()
        );
    }
    if agents > 0 && confirm != local_name {
        bail!("{name} has {agents} agents, which would be lost: add the node name to confirm");
    }
    Ok(())
}

/// Erases the state except for [`PRESERVED_FILES`], and starts the units as on first boot.
pub(super) fn reset() -> Result<()> {
    let units = units();
    let units: Vec<&str> = units.iter().map(String::as_str).collect();
    systemctl(&[&["stop"], &units[..]].concat())?;
    // A reset for a join or the guided setup keeps the screen password, SSH keys, alert commands and journal: the
    // operator is the same and may still need them.
    let is_same_operator =
        [PENDING_JOIN_FILE, SETUP_MARKER_FILE].iter().any(|name| state_path(name).exists());
    if !is_same_operator && !Path::new(DEBIAN_PACKAGE_MARKER).exists() {
        if super::screen_lock::is_set() {
            super::screen_lock::set(None)?;
        }
        super::ssh::remove_all()?;
        super::commands::remove_all()?;
        clear_journal();
    }
    // The database deliberately outlives the node daemon, so it must be killed explicitly.
    for kind in DatabaseKind::ALL {
        if let Ok(text) = fs::read_to_string(state_path(&format!("run/{}.pid", kind.server_name())))
            && let Ok(pid) = text.trim().parse()
        {
            let _ =
                nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL);
        }
    }
    for entry in fs::read_dir(STATE_DIR).with_context(|| format!("cannot read {STATE_DIR}"))? {
        let entry = entry?;
        if PRESERVED_FILES.iter().any(|preserved| entry.file_name() == *preserved) {
            continue;
        }
        let path = entry.path();
        remove_recursively(&path, entry.file_type()?.is_dir())
            .with_context(|| format!("cannot remove {}", path.display()))?;
    }
    // Set up the directories, name and address again. The other units wait for this.
    systemctl(&["restart", "--no-block", "elpis-owners", "elpis-setup"])?;
    systemctl(&[&["start", "--no-block"], &units[..]].concat())
}

/// Clears the journal, which holds the previous owner's commands and logs. A failure does not stop the reset.
fn clear_journal() {
    let result = Command::new("journalctl").args(["--rotate", "--vacuum-time=1s"]).output();
    let why = match result {
        Ok(result) if result.status.success() => return,
        Ok(result) => String::from_utf8_lossy(&result.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    elpis_client::output::print_error(&format!("elpis: cannot clear the old journal: {why}"));
}

fn remove_recursively(path: &Path, is_dir: bool) -> std::io::Result<()> {
    if !is_dir {
        return fs::remove_file(path);
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        remove_recursively(&entry.path(), entry.file_type()?.is_dir())?;
    }
    match fs::remove_dir(path) {
        // A directory that is a mount point cannot be removed, and stays.
        Err(error) if error.kind() == std::io::ErrorKind::ResourceBusy => Ok(()),
        result => result,
    }
}

/// Hands over the node's work, and then runs `systemctl reboot` or `systemctl poweroff`. Those hand over too, but
/// systemd starts no plugin and no alert command once they have begun.
pub(super) fn shut_down(verb: &str) -> Result<()> {
    let handed_over = systemctl(&["stop", "elpis-handover"]);
    systemctl(&[verb]).and(handed_over)
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<()> {
    let result = Command::new("systemctl").args(arguments).output().context("cannot start systemctl")?;
    let stderr = String::from_utf8_lossy(&result.stderr);
    ensure!(result.status.success(), "systemctl {} failed: {}", arguments.join(" "), stderr.trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::cluster_status::NodeStatus;

    fn status(names: &[&str]) -> Status {
        let node =
            |(name, id): (&&str, u64)| NodeStatus { id, name: (*name).into(), ..NodeStatus::default() };
        Status {
            state: "member".into(),
            node: Some(1),
            nodes: names.iter().zip(1..).map(node).collect(),
            ..Status::default()
        }
    }

    #[test]
    fn only_single_node_without_agents_leaves_without_confirmation() {
        let alone = status(&["kite-4412"]);
        assert!(check_can_leave(&alone, 0, None).is_ok());
        assert!(check_can_leave(&alone, 3, Some("kite-4412")).is_ok());
        let outcome = |cluster: &Status, agents, confirm| {
            check_can_leave(cluster, agents, confirm)
                .map_or_else(|error| error.to_string(), |()| "allowed".to_owned())
        };
        assert!(outcome(&alone, 3, None).contains("3 agents"));
        assert!(outcome(&alone, 3, Some("other")).contains("to confirm"));
        assert!(
            outcome(&status(&["kite-4412", "wren-1177"]), 0, None).contains("elpis node remove kite-4412")
        );
    }
}
