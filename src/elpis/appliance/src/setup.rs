//! Applies the boot configuration, at every boot and after a change that restarts the services.

mod network;
mod servers;

pub(super) use network::{problem as network_problem, remember_selection, selection};
pub(super) use servers::update as update_servers;

use super::join::write_shared;
use super::{
    ENVIRONMENT_FILE, IDENTITY_FILE, UPDATES_OPTION, commands, create_parent_dir, install, load_boot_config,
    settings, startup_address, usb_config,
};
use anyhow::{Context, Result};
use elpis_appliance::boot_config::BootConfig;
use elpis_appliance::identity::Identity;
use elpis_appliance::network::Network;
use elpis_node_api::atomic_file::remove;
use std::fs;
use std::net::IpAddr;
use std::path::Path;

/// The network settings with which the services were started.
const ACTIVE_NETWORK_FILE: &str = "/run/elpis-setup/network";

/// Sets up the node name and then the IP address. All other units need both.
pub(super) async fn run() -> Result<()> {
    create_parent_dir(ENVIRONMENT_FILE)?;
    usb_config::apply();
    let (initial, errors) = load_boot_config()?;
    for text in errors {
        elpis_client::output::print_error(&format!("elpis: boot configuration: {text}"));
    }
    let previous_address = startup_address();
    // Remove the files of an earlier run, so that the screen shows that there is no IP address yet.
    for file in [ENVIRONMENT_FILE, ACTIVE_NETWORK_FILE] {
        remove(Path::new(file)).with_context(|| format!("cannot remove {file}"))?;
    }
    let identity = Identity::read_or_create(Path::new(IDENTITY_FILE), initial.name.as_deref())?;
    nix::unistd::sethostname(&identity.name).context("cannot set the hostname")?;
    // The install target is not persisted, so read it from the USB drive.
    let install = initial.install.or_else(usb_config::install_target);
    if let Some(target) = install.filter(|_| !install::is_installed()) {
        return install::install_unattended(&target).await;
    }
    if let Err(error) = commands::create_dir() {
        elpis_client::output::print_error(&format!("elpis: alert commands are unavailable: {error:#}"));
    }
    let (network, address) = network::connect(previous_address).await?;
    let config = load_boot_config()?.0;
    super::poller::configure(&config)?;
    write_environment(&identity.name, address, network.static_address().is_none(), &config)?;
    write_shared(Path::new(ACTIVE_NETWORK_FILE), network.to_options().as_bytes())?;
    // A trial must leave nothing behind that its revert would then prefer.
    if settings::trial_network().is_none() {
        remember_selection(&network);
    }
    if let Err(error) = update_servers() {
        elpis_client::output::print_error(&format!(
            "elpis: cannot configure the time and log servers: {error:#}"
        ));
    }
    println!("{} at {address}", identity.name);
    Ok(())
}

/// Returns whether setup has finished with these network settings.
pub(super) fn is_active(network: &Network) -> bool {
    fs::read_to_string(ACTIVE_NETWORK_FILE).is_ok_and(|active| active == network.to_options())
}

/// Writes the environment file for the units. `follow` means that the address was not set explicitly and may
/// change later.
pub(super) fn write_environment(
    name: &str,
    address: IpAddr,
    follow: bool,
    config: &BootConfig,
) -> Result<()> {
    create_parent_dir(ENVIRONMENT_FILE)?;
    let option =
        |name: &str, value: Option<&String>| value.map(|value| format!("{name} {value}")).unwrap_or_default();
    let plain = option("--plain-from", config.plain.as_ref());
    let updates = option(UPDATES_OPTION, config.updates.as_ref());
    let follow = if follow { "--follow-address" } else { "" };
    let zone = config.timezone.as_ref().map(|zone| format!("TZ={zone}\n")).unwrap_or_default();
    let host = if address.is_ipv6() { format!("[{address}]") } else { address.to_string() };
    let text = format!(
        "ELPIS_NAME={name}\nELPIS_ADDRESS={address}\nELPIS_HOST={host}\nELPIS_FOLLOW={follow}\nELPIS_PLAIN={plain}\nELPIS_UPDATES={updates}\n{zone}"
    );
    fs::write(ENVIRONMENT_FILE, text).with_context(|| format!("cannot write {ENVIRONMENT_FILE}"))
}
