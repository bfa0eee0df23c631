//! Prevents a rollback to a version that would ignore the machine's settings, and might start without a network.

use crate::{load_boot_config, setup};
use anyhow::{Result, ensure};
use elpis_appliance::settings::unsupported_by_0_3;
use elpis_cluster::update::is_newer;

pub(super) fn check(version: &str) -> Result<()> {
    if is_newer(version, "0.4.0") {
        return Ok(());
    }
    ensure!(crate::poller::link().is_none(), "version {version} cannot run as a poller");
    let config = load_boot_config()?.0;
    ensure!(
        !config.network.keeps_lease(),
        "version {version} does not support the address dhcp-keep; first change it to dhcp"
    );
    if is_newer(version, "0.3.0") {
        return Ok(());
    }
    let keys = unsupported_by_0_3(&config);
    ensure!(
        keys.is_empty(),
        "version {version} supports only DHCP, or one IPv4 address on the first port; first change or clear these settings: {}",
        keys.join(", ")
    );
    let selection = setup::selection();
    if let (Some(address), Some(used), Some(first)) =
        (config.network.static_address(), selection.port, selection.first_port)
    {
        ensure!(
            used == first,
            "version {version} would move {address} from {used} to {first}; first set the port to {first}, and then clear that setting"
        );
    }
    Ok(())
}
