//! An emulated machine that has installed itself and runs on the machines' network.

use super::disk::Disk;
use super::guest::Guest;
use super::lan::Port;
use super::logs::LogServer;
use super::machine::BOOT_TIMEOUT;
use std::path::Path;
use std::time::Instant;

pub(crate) struct Installation {
    pub(crate) guest: Guest,
    _disk: Disk,
    _logs: LogServer,
}

impl Installation {
    /// Installs an image unattended with BIOS, and boots the disk with UEFI.
    pub(crate) fn new(image: &Path, port: Port) -> Installation {
        let (name, address) = (port.name(), port.address());
        let (disk, logs) = (Disk::new(), LogServer::start(&name));
        let settings = format!(
            "name = {name}\naddress = {address}/24\nlogs = {}\ninstall = auto\n",
            logs.config_value()
        );
        let started = Instant::now();
        Guest::from_image(image, &Disk::usb_drive(&settings), &disk).wait_for_power_off(BOOT_TIMEOUT);
        println!("{name} installed itself in {:.0?}", started.elapsed());
        Installation { guest: Guest::on_lan(port, &disk, &logs), _disk: disk, _logs: logs }
    }
}
