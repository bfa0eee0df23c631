//! Gathers the facts for the guided installation, and carries out its plan.

use super::actions::NO_DISK;
use crate::usb_config::NODE_FILE;
use crate::{
    IDENTITY_FILE, fetch_status, install, join, load_boot_config, local_info, screen_lock, settings, unlock,
    util,
};
use anyhow::{Context, Result, ensure};
use elpis_appliance::disk::select_disk;
use elpis_appliance::identity::Identity;
use elpis_appliance::install::DiskOperation;
use elpis_appliance::screen::guide::{Machine, Plan};
use elpis_appliance::screen::menu::Stage;
use elpis_appliance::view::MachineInfo;
use elpis_client::locate::ClusterClient;
use elpis_node_api::atomic_file::{remove, write_atomic};
use elpis_node_api::cluster_status::Status;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The cluster that the installed system will join. The live system must not find it, or it would use up the code.
const DEFERRED_JOIN_FILE: &str = "/run/elpis-appliance/join.json";

pub(super) fn stage(info: &MachineInfo, status: Option<&Status>) -> Stage {
    if info.live {
        return match util::progress().filter(|progress| progress.operation == DiskOperation::Install) {
            Some(progress) if progress.is_done() => Stage::AwaitingRestart,
            Some(progress) if progress.is_running() => Stage::Installing,
            _ => Stage::Live,
        };
    }
    let is_new = is_unused(info, status) && load_boot_config().is_ok_and(|(config, _)| config.name.is_none());
    if is_new { Stage::New } else { Stage::InUse }
}

/// Returns whether the node has never run, or is alone and still has its initial password.
fn is_unused(info: &MachineInfo, status: Option<&Status>) -> bool {
    match status {
        Some(status) => status.state == "no-cluster" || (status.nodes.len() == 1 && info.password.is_some()),
        None => info.name.is_some() && info.poller.is_none() && !Path::new(NODE_FILE).exists(),
    }
}

pub(super) fn inspect_machine() -> Result<Machine> {
    let disks = (!install::is_installed()).then(install::list_disks).transpose()?;
    ensure!(disks.as_ref().is_none_or(|disks| !disks.is_empty()), "{NO_DISK} Attach one, and try again.");
    Ok(Machine {
        name: local_info().name.context("this machine is still starting: try again in a moment")?,
        has_tpm: disks.is_some() && unlock::require_tpm().is_ok(),
        disks,
        ports: settings::ports(),
        settings: settings::current()?,
        configured_member: load_boot_config()?.0.join.map(|join| join.address),
        has_screen_password: screen_lock::is_set(),
        is_known_timezone: |zone| Path::new("/usr/share/zoneinfo").join(zone).is_file(),
    })
}

/// Checks that the plan still applies. The guide may have been open for days.
pub(super) async fn check(node: &ClusterClient, plan: &Plan) -> Result<()> {
    ensure!(!install::is_busy(), "a disk operation is already in progress");
    ensure!(
        plan.join.is_none() || local_info().poller.is_none(),
        "nothing was changed: this machine is a poller, so it cannot join a cluster"
    );
    let status = fetch_status(node).await;
    ensure!(
        status.as_ref().is_none_or(|status| status.nodes.len() <= 1),
        "nothing was changed: this node is in a cluster with others; remove it from that cluster first"
    );
    if let Some(target) = &plan.target {
        return select_disk(&install::list_disks()?, target).map(drop).map_err(anyhow::Error::msg);
    }
    ensure!(
        is_unused(&local_info(), status.as_ref()),
        "nothing was changed: this node is still starting, or somebody has signed in to it; try again in a minute, \
         or use Settings in the menu"
    );
    if status.is_some_and(|status| status.state == "member") {
        ensure!(
            join::agents(node).await? == 0,
            "nothing was changed: this node has agents, which would be lost; use Settings in the menu"
        );
    }
    Ok(())
}

/// Stores the name and settings, and then installs or, if already installed, starts the node again with them.
pub(super) async fn apply(node: &ClusterClient, plan: &Plan) -> Result<String> {
    let mut changes = plan.changes.clone();
    changes.insert("name".to_owned(), plan.name.clone());
    settings::store(&changes)?;
    Identity::rename(Path::new(IDENTITY_FILE), &plan.name)?;
    let Some(target) = &plan.target else {
        join::start_over(plan.join.as_ref())?;
        return Ok(format!("this node is starting again as {}", plan.name));
    };
    let file = Path::new(DEFERRED_JOIN_FILE);
    let saved = match &plan.join {
        Some(cluster) => write_atomic(file, join::pending_join(cluster).as_bytes(), 0o600),
        None => remove(file),
    };
    saved.with_context(|| format!("cannot write {DEFERRED_JOIN_FILE}"))?;
    let started = install::request(node, target, plan.passphrase.as_deref()).await;
    if started.is_err() {
        remove(file).with_context(|| format!("cannot remove {DEFERRED_JOIN_FILE}"))?;
    }
    started
}

/// Passes the chosen cluster to the disk being installed. `state` is the mount point of its state partition.
pub(crate) fn copy_join_to(state: &Path) -> Result<()> {
    match fs::read(DEFERRED_JOIN_FILE) {
        Ok(bytes) => join::write_shared(&state.join(join::PENDING_JOIN_FILE), &bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot read {DEFERRED_JOIN_FILE}")),
    }
}
