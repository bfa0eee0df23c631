//! Boot configuration from a USB drive: the file `elpis.txt` on a FAT file system labeled `ELPIS`. Anyone
//! with physical access can insert any drive, so the file system is never mounted. This program parses it in
//! an unprivileged unit instead. Without such a drive, a new machine uses cloud-init's volume in the same way.

mod cloud_init;

use super::util::run;
use super::{BOOT_CONFIG_FILE, KERNEL_CMDLINE_FILE, join, ssh};
use anyhow::{Context, Result};
use elpis_appliance::boot_config::{BootConfig, MAX_FILE_BYTES, RawOption, parse_command_line, parse_file};
use elpis_appliance::install_target::InstallTarget;
use elpis_appliance::network::Network;
use fatfs::{FileSystem, FsOptions};
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Name of the file in the root directory of the drive.
const FILE_NAME: &str = "elpis.txt";
/// Results of the current boot: the file that was read, and the error if reading failed.
const CONFIG_COPY_FILE: &str = "/run/elpis-stick/elpis.txt";
const READ_ERROR_FILE: &str = "/run/elpis-stick/failed";
/// Errors in the file, one per line. Its existence shows that the configuration has been applied.
const APPLIED_FILE: &str = "/run/elpis-setup/stick";
/// File that exists once the node daemon has run on this machine.
pub(super) const NODE_FILE: &str = "/var/lib/elpis/node.json";
/// USB storage drivers. The kernel waits one second before it scans a USB drive for disks.
const DRIVERS: [&str; 2] = ["/sys/bus/usb/drivers/usb-storage", "/sys/bus/usb/drivers/uas"];
const DISK_SCAN_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Searches for a USB drive and saves its configuration file for the unit that sets up the name and address.
pub(super) fn read() -> Result<()> {
    // Even if udev times out, continue with the devices that are present.
    let settle = || {
        if let Err(error) = run("udevadm", &["settle", "--timeout=10"]) {
            elpis_client::output::print_error(&format!("elpis: {error:#}"));
        }
    };
    settle();
    let started = Instant::now();
    while started.elapsed() < DISK_SCAN_TIMEOUT && usb_drives().iter().any(|drive| !has_disk(drive, 3)) {
        sleep(POLL_INTERVAL);
    }
    settle();
    let output = run("lsblk", &["--noheadings", "--raw", "--paths", "--output", "NAME,LABEL,FSTYPE"])?;
    for device in output.lines().filter_map(|line| line.strip_suffix(" ELPIS vfat")) {
        let disk = File::open(device).with_context(|| format!("cannot open {device}"));
        // Record an error first: a drive can contain anything, and the FAT library aborts the process on
        // unexpected data.
        let record_error = |why: &str| {
            let text = format!("USB drive {device}: {why}");
            fs::write(READ_ERROR_FILE, text).with_context(|| format!("cannot write {READ_ERROR_FILE}"))
        };
        record_error("the file system is corrupt: reformat the drive")?;
        let read = disk.and_then(|disk| read_fat_file(disk, FILE_NAME, MAX_FILE_BYTES));
        fs::remove_file(READ_ERROR_FILE).with_context(|| format!("cannot remove {READ_ERROR_FILE}"))?;
        match read {
            Ok(Some(bytes)) => {
                println!("using {FILE_NAME} from {device}, and no cloud-init volume");
                return fs::write(CONFIG_COPY_FILE, bytes)
                    .with_context(|| format!("cannot write {CONFIG_COPY_FILE}"));
            }
            Ok(None) => println!("{device} has no {FILE_NAME}"),
            Err(error) => {
                elpis_client::output::print_error(&format!("elpis: {device}: {error:#}"));
                record_error(&format!("{error:#}"))?;
            }
        }
    }
    cloud_init::read(&output)
}

/// Returns whether the machine is a node or an enrolled poller, and so has secrets that a drive must give no access to.
fn is_in_use() -> bool {
    Path::new(NODE_FILE).exists() || super::poller::is_enrolled()
}

/// Returns the USB drives that the kernel has detected, whether or not their disks have appeared yet.
fn usb_drives() -> Vec<PathBuf> {
    let drivers = DRIVERS.iter().filter_map(|driver| fs::read_dir(driver).ok());
    let links = drivers.flatten().flatten().map(|entry| entry.path());
    // A device interface, such as 1-2:1.0.
    links.filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().contains(':'))).collect()
}

/// Returns whether the sysfs directory contains a disk, such as `host6/target6:0:0/6:0:0:0/block` for a USB
/// drive.
fn has_disk(folder: &Path, depth: u8) -> bool {
    let Ok(entries) = fs::read_dir(folder) else { return false };
    let mut folders = entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.any(|entry| entry.file_name() == "block" || (depth > 0 && has_disk(&entry.path(), depth - 1)))
}

/// Reads a file from a FAT file system, up to one byte more than the size limit. Returns `None` if the file
/// does not exist.
fn read_fat_file(mut disk: File, name: &str, max_bytes: usize) -> Result<Option<Vec<u8>>> {
    disk.rewind()?;
    let system = FileSystem::new(disk, FsOptions::new()).context("cannot read the file system")?;
    let file = match system.root_dir().open_file(name) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot open {name}")),
    };
    let mut bytes = Vec::new();
    file.take(max_bytes as u64 + 1).read_to_end(&mut bytes).with_context(|| format!("cannot read {name}"))?;
    Ok(Some(bytes))
}

/// Returns the options from the USB drive or else from cloud-init's volume, and any errors that affect the file as a whole.
pub(super) fn usb_options() -> (Vec<RawOption>, Vec<String>) {
    let read_error = fs::read_to_string(READ_ERROR_FILE).ok().into_iter();
    match fs::read(CONFIG_COPY_FILE) {
        Ok(bytes) => match parse_file(FILE_NAME, &bytes) {
            Ok(usb_options) => (usb_options, read_error.collect()),
            Err(why) => (Vec::new(), read_error.chain([why]).collect()),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let (options, problems) = cloud_init::options();
            (options, read_error.chain(problems).collect())
        }
        Err(error) => {
            (Vec::new(), read_error.chain([format!("cannot read {CONFIG_COPY_FILE}: {error}")]).collect())
        }
    }
}

/// Merges the options from the USB drive into the persisted boot configuration. This happens once per boot,
/// so that later changes on the screen take precedence. Errors are shown on the screen and do not stop the
/// boot.
pub(super) fn apply() {
    if Path::new(APPLIED_FILE).exists() {
        return;
    }
    cloud_init::log_if_unused();
    let mut errors = persist_options().unwrap_or_else(|error| {
        vec![format!("cannot apply the configuration from the USB drive: {error:#}")]
    });
    errors.extend(apply_ssh_keys().unwrap_or_else(|error| Some(format!("cannot enable SSH: {error:#}"))));
    for text in &errors {
        elpis_client::output::print_error(&format!("elpis: {text}"));
    }
    if let Err(error) = fs::write(APPLIED_FILE, errors.join("\n")) {
        elpis_client::output::print_error(&format!("elpis: cannot write {APPLIED_FILE}: {error}"));
    }
}

/// Authorizes the SSH keys from the kernel command line or, on a new machine only, from the USB drive.
/// Inserting a drive into an existing node and restarting it must not give shell access. Returns a message if
/// the keys were rejected.
fn apply_ssh_keys() -> Result<Option<String>> {
    let line = fs::read_to_string(KERNEL_CMDLINE_FILE)
        .with_context(|| format!("cannot read {KERNEL_CMDLINE_FILE}"))?;
    let (line, drive) = (BootConfig::parse(&line).0.ssh, BootConfig::from_options(&usb_options().0).0.ssh);
    let from_usb = line.is_empty();
    let keys = if from_usb { drive } else { line };
    if keys.is_empty() || ssh::has_exactly_keys(&keys) {
        return Ok(None);
    }
    if from_usb && is_in_use() {
        let why = "this machine is already a node: run `elpis appliance ssh` on it to change the SSH keys";
        return Ok(Some(format!("{FILE_NAME}: {why}")));
    }
    ssh::set_authorized_keys(&keys)?;
    Ok(None)
}

/// Persists the options from the USB drive and returns their errors.
fn persist_options() -> Result<Vec<String>> {
    let (options, mut errors) = usb_options();
    if !options.is_empty() {
        let stored = super::read_if_exists(BOOT_CONFIG_FILE)?.unwrap_or_default();
        let (config, merge_errors) = merge(&stored, options, is_in_use());
        errors.extend(merge_errors);
        join::write_shared(Path::new(BOOT_CONFIG_FILE), config.to_options().as_bytes())?;
    }
    Ok(errors)
}

/// Merges the options from a USB drive into the stored configuration. `is_existing_node` means that the node
/// has been in a cluster, which knows it by its name and address. Those are set only once or by a user, and a
/// drive prepared for another machine must not change them.
fn merge(stored: &str, options: Vec<RawOption>, is_existing_node: bool) -> (BootConfig, Vec<String>) {
    let mut config = BootConfig::parse(stored).0;
    let (from_usb, _) = BootConfig::from_options(&options);
    if from_usb.network.static_address().is_some() {
        // A new address also replaces the other network settings.
        config.network = Network::default();
    }
    let (mut new, mut errors) =
        BootConfig::from_options(&[parse_command_line(&config.to_options()), options].concat());
    if is_existing_node {
        let (stored, _) = BootConfig::parse(stored);
        // The drive used for the installation may still be inserted, so only different values are an error.
        let changes_network = from_usb.network != Network::default() && from_usb.network != stored.network;
        let changes_role = (from_usb.join.is_some() && from_usb.join != stored.join)
            || (from_usb.poller.is_some() && stored.poller.is_none());
        if changes_network || changes_role {
            errors.push(format!(
                "{FILE_NAME}: this machine is already a node: only ntp, logs, updates, timezone and plain \
                 were applied"
            ));
        }
        let BootConfig { ntp, logs, updates, plain, timezone, poller, .. } = new;
        // An enrolled poller trusts only its own cluster, at whatever address.
        let poller = poller.filter(|_| stored.poller.is_some());
        new = BootConfig { ntp, logs, updates, plain, timezone, poller, ..stored };
    } else if from_usb.install.is_some_and(|target| target.erase) {
        errors.push(
            "elpis.install: a disk that is not empty can only be erased from the status screen".to_owned(),
        );
    }
    (new, errors)
}

/// Returns the install target from the USB drive. The drive stays inserted across restarts, so `erase` is
/// always ignored.
pub(super) fn install_target() -> Option<InstallTarget> {
    let target = BootConfig::from_options(&usb_options().0).0.install?;
    Some(InstallTarget { erase: false, ..target })
}

/// Returns the errors in the USB configuration, for the screen.
pub(super) fn config_errors() -> Vec<String> {
    fs::read_to_string(APPLIED_FILE).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn read_config_file(disk: File) -> Result<Option<Vec<u8>>> {
        read_fat_file(disk, FILE_NAME, MAX_FILE_BYTES)
    }

    pub(super) fn fat_image(name: &str, bytes: &[u8]) -> File {
        let mut disk = tempfile::tempfile().unwrap();
        disk.set_len(2 << 20).unwrap();
        fatfs::format_volume(&mut disk, fatfs::FormatVolumeOptions::new()).unwrap();
        disk.rewind().unwrap();
        let system = FileSystem::new(disk.try_clone().unwrap(), FsOptions::new()).unwrap();
        system.root_dir().create_file(name).unwrap().write_all(bytes).unwrap();
        drop(system);
        disk
    }

    #[test]
    fn finds_file_and_limits_its_size() {
        assert_eq!(
            read_config_file(fat_image("ELPIS.TXT", b"name = north")).unwrap().unwrap(),
            b"name = north"
        );
        let long = read_config_file(fat_image(FILE_NAME, &[b'#'; MAX_FILE_BYTES + 100])).unwrap().unwrap();
        assert_eq!(long.len(), MAX_FILE_BYTES + 1);
        assert!(read_config_file(fat_image("other.txt", b"")).unwrap().is_none());
    }

    #[test]
    fn existing_node_accepts_only_local_options() {
        let parse = |text: &str| parse_file(FILE_NAME, text.as_bytes()).unwrap();
        let stored = "elpis.address=10.0.0.1/24 elpis.gateway=10.0.0.254 elpis.ntp=a";
        let file = "name = south\naddress = 10.0.1.9/24\nntp = b\ninstall = vda erase";
        let (new, errors) = merge(stored, parse(file), false);
        assert_eq!(new.to_options(), "elpis.name=south\nelpis.address=10.0.1.9/24\nelpis.ntp=b\n");
        assert!(
            errors.len() == 1 && errors[0].contains("only be erased from the status screen"),
            "{errors:?}"
        );
        let (new, errors) = merge(stored, parse(file), true);
        assert_eq!(new.to_options(), "elpis.address=10.0.0.1/24\nelpis.gateway=10.0.0.254\nelpis.ntp=b\n");
        assert!(errors.len() == 1 && errors[0].contains("already a node"), "{errors:?}");
        let (_, errors) = merge(stored, parse("address = 10.0.0.1/24\ngateway = 10.0.0.254"), true);
        assert!(errors.is_empty(), "the node's own drive is still inserted: {errors:?}");
        let (new, errors) = merge(stored, parse("gateway = 10.0.0.253\njoin = a b:1"), false);
        assert_eq!(new.network.gateways[0].to_string(), "10.0.0.253");
        assert!(errors.len() == 1 && errors[0].contains("line 2"), "{errors:?}");
    }

    #[test]
    fn a_drive_changes_a_poller_but_makes_no_node_one() {
        let drive = || parse_command_line("elpis.poller=b elpis.token=elpis_site_new");
        let (config, errors) = merge("elpis.poller=a elpis.token=elpis_site_old", drive(), true);
        assert_eq!((config, errors), BootConfig::from_options(&drive()));
        let (config, errors) = merge("elpis.name=north", drive(), true);
        assert!(config.poller.is_none() && errors[0].contains("already a node"), "{errors:?}");
    }

    #[test]
    fn detects_when_the_disk_of_a_drive_appears() {
        let drive = tempfile::tempdir().unwrap();
        fs::create_dir_all(drive.path().join("host6/target6:0:0/6:0:0:0")).unwrap();
        assert!(!has_disk(drive.path(), 3));
        fs::create_dir_all(drive.path().join("host6/target6:0:0/6:0:0:0/block/sdb")).unwrap();
        assert!(has_disk(drive.path(), 3));
    }

    #[test]
    fn invalid_file_system_is_an_error() {
        let disk = tempfile::tempfile().unwrap();
        assert!(read_config_file(disk.try_clone().unwrap()).is_err(), "empty");
        let mut noise = disk.try_clone().unwrap();
        let bytes: Vec<u8> = (0..65_536u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        noise.write_all(&bytes).unwrap();
        assert!(read_config_file(disk).is_err(), "noise");
    }
}
