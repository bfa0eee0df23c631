//! Starts a machine as a site's poller, and reads its state.

use super::usb_config::NODE_FILE;
use anyhow::{Context, Result, ensure};
use elpis_appliance::boot_config::BootConfig;
use elpis_appliance::view::PollerLink;
use elpis_node_api::atomic_file::{if_exists, remove, write_atomic};
use std::fs;
use std::path::Path;
use std::time::Duration;

pub(super) const UNIT: &str = "elpis-poller";
/// The unit's environment. If it exists, the poller starts instead of the node's services.
const ENVIRONMENT_FILE: &str = "/run/elpis-setup/poller";
const TOKEN_FILE: &str = "/run/elpis-setup/poller.token";
const STATUS_FILE: &str = "/run/elpis-poller/status";
/// A new version must stay connected for this long.
const MIN_CONNECTION_TIME: Duration = Duration::from_secs(60);
/// Exists from a poller's first enrollment on. A revoked one still has its buffer.
const ENROLLED_FILE: &str = "/var/lib/elpis/poller/state.json";

/// Returns the reason why the machine is no poller, although its settings say so.
pub(super) fn problem(config: &BootConfig) -> Option<String> {
    (config.poller.is_some() && Path::new(NODE_FILE).exists()).then(|| {
        "elpis.poller is ignored, because this machine is already a node; install it again".to_owned()
    })
}

/// Selects the poller or the node's services.
pub(super) fn configure(config: &BootConfig) -> Result<()> {
    let Some(poller) = config.poller.as_ref().filter(|_| problem(config).is_none()) else {
        return [ENVIRONMENT_FILE, TOKEN_FILE]
            .into_iter()
            .try_for_each(|file| remove(Path::new(file)).with_context(|| format!("cannot remove {file}")));
    };
    let environment = poller.environment(config.plain.as_deref());
    [(TOKEN_FILE, &poller.token), (ENVIRONMENT_FILE, &environment)].into_iter().try_for_each(
        |(file, text)| {
            write_atomic(Path::new(file), text.as_bytes(), 0o600)
                .with_context(|| format!("cannot write {file}"))
        },
    )
}

pub(super) fn is_enrolled() -> bool {
    Path::new(ENROLLED_FILE).exists()
}

/// Fails if the machine is a poller whose state has just changed, as it does in a version that keeps crashing.
pub(super) fn check_stable() -> Result<()> {
    if link().is_some() {
        let age = fs::metadata(STATUS_FILE)?.modified()?.elapsed()?;
        ensure!(age >= MIN_CONNECTION_TIME, "the poller's connection does not last");
    }
    Ok(())
}

/// Returns the state of the poller's connection; `None` = the machine is no poller.
pub(super) fn link() -> Option<PollerLink> {
    let read = || {
        let bytes = if_exists(fs::read(STATUS_FILE))?;
        Ok::<_, std::io::Error>(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
    };
    Path::new(ENVIRONMENT_FILE).exists().then(|| match read() {
        Ok(None) => PollerLink::Starting,
        Ok(Some(Ok(server))) => PollerLink::Up(server),
        Ok(Some(Err(why))) => PollerLink::Down(why),
        Err(error) => PollerLink::Down(format!("cannot read {STATUS_FILE}: {error}")),
    })
}
