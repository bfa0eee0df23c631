//! Boot configuration from a USB drive: the file `elpis.txt` on a FAT file system labeled `ELPIS`. Anyone
//! with physical access can insert any drive, so the file system is never mounted. This program parses it in
//! an unprivileged unit instead.

use super::util::run;
use super::{ANSWERS, COMMAND_LINE, join, ssh};
use anyhow::{Context, Result};
use elpis_appliance::boot_config::{Answers, FILE_MOST, Said, in_file, on_line};
use elpis_appliance::install_target::Choice;
use fatfs::{FileSystem, FsOptions};
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Name of the file in the root directory of the drive.
const NAME: &str = "elpis.txt";
/// Results of the current boot: the file that was read, and the error if reading failed.
const READ: &str = "/run/elpis-stick/elpis.txt";
const FAILED: &str = "/run/elpis-stick/failed";
/// Errors in the file, one per line. Its existence shows that the configuration has been applied.
const TAKEN: &str = "/run/elpis-setup/stick";
/// File that exists once the node daemon has run on this machine.
const NODE: &str = "/var/lib/elpis/node.json";
/// USB storage drivers. The kernel waits one second before it scans a USB drive for disks.
const DRIVERS: [&str; 2] = ["/sys/bus/usb/drivers/usb-storage", "/sys/bus/usb/drivers/uas"];
const SLOW: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(100);

/// Searches for a USB drive and saves its configuration file for the unit that sets up the name and address.
pub(super) fn read() -> Result<()> {
    // Even if udev times out, continue with the devices that are present.
    let settle = || {
        if let Err(error) = run("udevadm", &["settle", "--timeout=10"]) {
            eprintln!("elpis: {error:#}");
        }
    };
    settle();
    let begin = Instant::now();
    while begin.elapsed() < SLOW && sticks().iter().any(|stick| !has_disk(stick, 3)) {
        sleep(LOOK);
    }
    settle();
    let listed = run("lsblk", &["--noheadings", "--raw", "--paths", "--output", "NAME,LABEL,FSTYPE"])?;
    for device in listed.lines().filter_map(|line| line.strip_suffix(" ELPIS vfat")) {
        let disk = File::open(device).with_context(|| format!("cannot open {device}"));
        // Record an error first: a drive can contain anything, and the FAT library aborts the process on
        // unexpected data.
        let failed = |why: &str| {
            let text = format!("USB drive {device}: {why}");
            fs::write(FAILED, text).with_context(|| format!("cannot write {FAILED}"))
        };
        failed("the file system is corrupt: reformat the drive")?;
        let read = disk.and_then(file_of);
        fs::remove_file(FAILED).with_context(|| format!("cannot remove {FAILED}"))?;
        match read {
            Ok(Some(bytes)) => {
                println!("using {NAME} from {device}");
                return fs::write(READ, bytes).with_context(|| format!("cannot write {READ}"));
            }
            Ok(None) => println!("{device} has no {NAME}"),
            Err(error) => {
                eprintln!("elpis: {device}: {error:#}");
                failed(&format!("{error:#}"))?;
            }
        }
    }
    Ok(())
}

/// Returns the USB drives that the kernel has detected, whether or not their disks have appeared yet.
fn sticks() -> Vec<PathBuf> {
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

/// Reads the configuration file from a FAT file system, up to one byte more than the size limit. Returns
/// `None` if the file does not exist.
fn file_of(mut disk: File) -> Result<Option<Vec<u8>>> {
    disk.rewind()?;
    let system = FileSystem::new(disk, FsOptions::new()).context("cannot read the file system")?;
    let file = match system.root_dir().open_file(NAME) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot open {NAME}")),
    };
    let mut bytes = Vec::new();
    file.take(FILE_MOST as u64 + 1).read_to_end(&mut bytes).with_context(|| format!("cannot read {NAME}"))?;
    Ok(Some(bytes))
}

/// Returns the options from the USB drive, and any errors that affect the file as a whole.
pub(super) fn said() -> (Vec<Said>, Vec<String>) {
    let failed = fs::read_to_string(FAILED).ok().into_iter();
    match fs::read(READ) {
        Ok(bytes) => match in_file(NAME, &bytes) {
            Ok(said) => (said, failed.collect()),
            Err(why) => (Vec::new(), failed.chain([why]).collect()),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => (Vec::new(), failed.collect()),
        Err(error) => (Vec::new(), failed.chain([format!("cannot read {READ}: {error}")]).collect()),
    }
}

/// Merges the options from the USB drive into the persisted boot configuration. This happens once per boot,
/// so that later changes on the screen take precedence. Errors are shown on the screen and do not stop the
/// boot.
pub(super) fn take() {
    if Path::new(TAKEN).exists() {
        return;
    }
    let mut wrong = keep().unwrap_or_else(|error| {
        vec![format!("cannot apply the configuration from the USB drive: {error:#}")]
    });
    wrong.extend(let_in().unwrap_or_else(|error| Some(format!("cannot enable SSH: {error:#}"))));
    for text in &wrong {
        eprintln!("elpis: {text}");
    }
    if let Err(error) = fs::write(TAKEN, wrong.join("\n")) {
        eprintln!("elpis: cannot write {TAKEN}: {error}");
    }
}

/// Authorizes the SSH keys from the kernel command line or, on a new machine only, from the USB drive.
/// Inserting a drive into an existing node and restarting it must not give shell access. Returns a message if
/// the keys were rejected.
fn let_in() -> Result<Option<String>> {
    let line = fs::read_to_string(COMMAND_LINE).with_context(|| format!("cannot read {COMMAND_LINE}"))?;
    let (line, stick) = (Answers::parse(&line).0.ssh, Answers::read(&said().0).0.ssh);
    let by_stick = line.is_empty();
    let keys = if by_stick { stick } else { line };
    if keys.is_empty() || ssh::lets_in(&keys) {
        return Ok(None);
    }
    if by_stick && Path::new(NODE).exists() {
        let why = "this machine is already a node: run `elpis appliance ssh` on it to change the SSH keys";
        return Ok(Some(format!("{NAME}: {why}")));
    }
    ssh::let_in(&keys)?;
    Ok(None)
}

/// Persists the options from the USB drive and returns their errors.
fn keep() -> Result<Vec<String>> {
    let (said, mut wrong) = said();
    if !said.is_empty() {
        let kept = match fs::read_to_string(ANSWERS) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read.with_context(|| format!("cannot read {ANSWERS}"))?,
        };
        let (answers, mistakes) = merged(&kept, said, Path::new(NODE).exists());
        wrong.extend(mistakes);
        join::hand_over(Path::new(ANSWERS), answers.options().as_bytes())?;
    }
    Ok(wrong)
}

/// Merges the options from a USB drive into the stored configuration. `is_existing_node` means that the node
/// has been in a cluster, which knows it by its name and address. Those are set only once or by a user, and a
/// drive prepared for another machine must not change them.
fn merged(kept: &str, said: Vec<Said>, old: bool) -> (Answers, Vec<String>) {
    let mut answers = Answers::parse(kept).0;
    let (told, _) = Answers::read(&said);
    if told.address.is_some() {
        // A new address also replaces the gateway.
        answers.address = None;
    }
    let (mut new, mut wrong) = Answers::read(&[on_line(&answers.options()), said].concat());
    if old {
        let (kept, _) = Answers::parse(kept);
        // The drive used for the installation may still be inserted, so only different values are an error.
        let moves = told.address.is_some() && told.address != kept.address;
        if moves || (told.join.is_some() && told.join != kept.join) {
            wrong.push(format!(
                "{NAME}: this machine is already a node: only ntp, logs, updates, timezone and plain \
                 were applied"
            ));
        }
        let Answers { ntp, logs, updates, plain, timezone, .. } = new;
        new = Answers { ntp, logs, updates, plain, timezone, ..kept };
    } else if told.install.is_some_and(|choice| choice.erase) {
        wrong.push(format!("{NAME}: a disk that is not empty can only be erased from the status screen"));
    }
    (new, wrong)
}

/// Returns the install target from the USB drive. The drive stays inserted across restarts, so `erase` is
/// always ignored.
pub(super) fn install() -> Option<Choice> {
    let choice = Answers::read(&said().0).0.install?;
    Some(Choice { erase: false, ..choice })
}

/// Returns the errors in the USB configuration, for the screen.
pub(super) fn mistakes() -> Vec<String> {
    fs::read_to_string(TAKEN).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn stick(name: &str, bytes: &[u8]) -> File {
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
    fn a_file_is_found_and_bounded() {
        assert_eq!(file_of(stick("ELPIS.TXT", b"name = north")).unwrap().unwrap(), b"name = north");
        let long = file_of(stick(NAME, &[b'#'; FILE_MOST + 100])).unwrap().unwrap();
        assert_eq!(long.len(), FILE_MOST + 1);
        assert!(file_of(stick("other.txt", b"")).unwrap().is_none());
    }

    #[test]
    fn a_stick_changes_what_nobody_else_knows() {
        let said = |text: &str| in_file(NAME, text.as_bytes()).unwrap();
        let kept = "elpis.address=10.0.0.1/24 elpis.gateway=10.0.0.254 elpis.ntp=a";
        let file = "name = south\naddress = 10.0.1.9/24\nntp = b\ninstall = vda erase";
        let (new, wrong) = merged(kept, said(file), false);
        assert_eq!(new.options(), "elpis.name=south\nelpis.address=10.0.1.9/24\nelpis.ntp=b\n");
        assert!(wrong.len() == 1 && wrong[0].contains("only be erased from the status screen"), "{wrong:?}");
        let (new, wrong) = merged(kept, said(file), true);
        assert_eq!(new.options(), "elpis.address=10.0.0.1/24\nelpis.gateway=10.0.0.254\nelpis.ntp=b\n");
        assert!(wrong.len() == 1 && wrong[0].contains("already a node"), "{wrong:?}");
        let (_, wrong) = merged(kept, said("address = 10.0.0.1/24\ngateway = 10.0.0.254"), true);
        assert!(wrong.is_empty(), "the node's own drive is still inserted: {wrong:?}");
        let (new, wrong) = merged(kept, said("gateway = 10.0.0.253\njoin = a b:1"), false);
        assert_eq!(new.address.and_then(|address| address.gateway).unwrap().to_string(), "10.0.0.253");
        assert!(wrong.len() == 1 && wrong[0].contains("line 2"), "{wrong:?}");
    }

    #[test]
    fn a_stick_without_its_disk_is_waited_for() {
        let stick = tempfile::tempdir().unwrap();
        fs::create_dir_all(stick.path().join("host6/target6:0:0/6:0:0:0")).unwrap();
        assert!(!has_disk(stick.path(), 3));
        fs::create_dir_all(stick.path().join("host6/target6:0:0/6:0:0:0/block/sdb")).unwrap();
        assert!(has_disk(stick.path(), 3));
    }

    #[test]
    fn what_is_no_file_system_is_an_error() {
        let disk = tempfile::tempfile().unwrap();
        assert!(file_of(disk.try_clone().unwrap()).is_err(), "empty");
        let mut noise = disk.try_clone().unwrap();
        let bytes: Vec<u8> = (0..65_536u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        noise.write_all(&bytes).unwrap();
        assert!(file_of(disk).is_err(), "noise");
    }
}
