//! Installs the running version on a disk: partitions, root file system, BIOS and UEFI boot loaders, and file
//! systems for the state.

use super::image::Source;
use super::util::{Mounted, Told, progress, run, told};
use super::{LOOK, STATE, answers, join, ssh, status, unlock};
use crate::locate::Cluster;
use anyhow::{Context, Result, bail, ensure};
use elpis_appliance::disk::{
    Disk, LAYOUT, LSBLK, SECTOR, boot_core, boot_sector, choose, disks, grub_variables, part_device,
    sgdisk_arguments,
};
use elpis_appliance::encryption::{Unlock, fits};
use elpis_appliance::install::{Progress, Work};
use elpis_appliance::install_target::{Choice, choice_of};
use elpis_appliance::slots::{Slot, entry_name};
use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::sleep;

/// Directory in which the initrd leaves the mounted medium, the name of its device, and whether the machine
/// booted from a disk.
pub(super) const NOTES: &str = "/run/elpis-boot";
const UNIT: &str = "elpis-install@";
/// Suffix of the unit instance name for an unattended installation, where no user is present to write down
/// the recovery key.
const ALONE: &str = ":alone";

/// Returns whether the machine booted from a disk rather than a medium.
pub(super) fn is_installed() -> bool {
    Path::new(NOTES).join("installed").exists()
}

/// Lists the disks of this machine, excluding the boot medium.
pub(super) fn list() -> Result<Vec<Disk>> {
    let listed = run("lsblk", &LSBLK)?;
    let device = fs::read_to_string(Path::new(NOTES).join("device")).unwrap_or_default();
    disks(&listed, device.trim().strip_prefix("/dev/")).context("cannot parse the output of lsblk")
}

/// Starts the installation unit at a user's request.
pub(super) async fn order(node: &Cluster, choice: &Choice, passphrase: Option<&str>) -> Result<String> {
    start(node, choice, passphrase, "").await
}

async fn start(node: &Cluster, choice: &Choice, passphrase: Option<&str>, how: &str) -> Result<String> {
    ensure!(!is_installed(), "this machine is already installed on a disk");
    ensure!(!runs(), "a disk operation is already in progress");
    if let Some(seen) = status(node).await
        && seen.nodes.len() > 1
    {
        bail!(
            "this node is in a cluster of {} nodes, and installing does not preserve its state: remove \
             it from the cluster, install, then join again",
            seen.nodes.len()
        );
    }
    let disks = list()?;
    let disk = choose(&disks, choice).map_err(anyhow::Error::msg)?;
    match (choice.encrypt, passphrase) {
        (Some(Unlock::Passphrase), Some(passphrase)) => {
            fits(passphrase).map_err(anyhow::Error::msg)?;
            unlock::hand_passphrase(passphrase)?;
        }
        (Some(Unlock::Passphrase), None) => {
            bail!(
                "the passphrase must be entered interactively: press i, then type `{} passphrase`",
                disk.name
            );
        }
        (Some(Unlock::Tpm), _) => unlock::needs_tpm()?,
        (None, _) => {}
    }
    let words = Choice { disk: disk.name.clone(), ..choice.clone() };
    let unit = format!("{UNIT}{}{how}.service", words.words().join(":"));
    join::systemctl(&["start", "--no-block", &unit])?;
    Ok(format!("installing on {}", disk.name))
}

/// Returns whether an installation, update or rollback unit is running.
pub(super) fn runs() -> bool {
    let units = [&format!("{UNIT}*"), super::update::UNIT, super::rollback::UNIT];
    let asked = Command::new("systemctl").arg("is-active").args(units).output();
    asked.is_ok_and(|said| {
        String::from_utf8_lossy(&said.stdout).lines().any(|line| line == "active" || line == "activating")
    })
}

/// Prints the progress until the operation ends.
pub(super) async fn follow() -> Result<()> {
    let mut shown = String::new();
    loop {
        sleep(LOOK).await;
        // Check the unit first: a unit that exits now has already written its result.
        let runs = runs();
        let Some(progress) = progress() else {
            ensure!(runs, "the installation did not start: see the journal");
            continue;
        };
        let line = progress.line();
        if line != shown {
            println!("{line}");
            shown = line;
        }
        if progress.is_done() {
            return Ok(());
        }
        ensure!(progress.runs() && runs, "{}", progress.line());
    }
}

/// Runs the unattended installation from the boot configuration, then powers off. If the installation fails,
/// this function waits forever and the screen shows the error.
pub(super) async fn answered(choice: &Choice) -> Result<()> {
    run("udevadm", &["settle", "--timeout=30"])?;
    let done = async {
        println!("{}", start(&Cluster::of_machine(), choice, None, ALONE).await?);
        follow().await
    };
    match done.await {
        Ok(()) => join::systemctl(&["poweroff"])?,
        Err(error) => {
            // If the unit reported its own error, keep that more specific one.
            if progress().is_none_or(|progress| progress.runs()) {
                let failed = told(Progress::new(Work::Install, &choice.disk), |_| Err(error));
                failed.unwrap_or_else(|error| eprintln!("elpis: {error:#}"));
            }
        }
    }
    loop {
        sleep(Duration::from_secs(3_600)).await;
    }
}

/// Installs and records the progress. `instance` is the colon-separated tokens of an install target,
/// optionally followed by [`UNATTENDED_SUFFIX`].
pub(super) fn write_disk(order: &str) -> Result<()> {
    let (words, alone) = order.strip_suffix(ALONE).map_or((order, false), |words| (words, true));
    let choice = choice_of(&words.replace(':', " ")).map_err(anyhow::Error::msg)?;
    told(Progress::new(Work::Install, &choice.disk), |told| write(&choice, alone, told))
}

fn write(choice: &Choice, alone: bool, told: &mut Told) -> Result<()> {
    ensure!(!is_installed(), "this machine is already installed on a disk");
    unlock::forget_shown()?;
    let disks = list()?;
    let disk = choose(&disks, choice).map_err(anyhow::Error::msg)?.name.clone();
    let device = fs::read_to_string(Path::new(NOTES).join("device"))
        .context("cannot determine the device of the medium")?;
    let source =
        Source::open(Path::new(device.trim())).context("cannot read the medium; boot from it again")?;

    told.step(&format!("partitioning {disk}"))?;
    let device = format!("/dev/{disk}");
    run("wipefs", &["--all", "--force", &device])?;
    // Ignore failures: an existing partition table may be damaged.
    let _ = run("sgdisk", &["--zap-all", &device]);
    let arguments = sgdisk_arguments();
    let mut arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    arguments.push(&device);
    run("sgdisk", &arguments)?;
    run("udevadm", &["settle", "--timeout=30"])?;
    for part in LAYOUT {
        ensure!(
            Path::new(&part_device(&disk, part.number)).exists(),
            "partition {} did not appear on the disk",
            part.label
        );
    }
    source.write_root(&part_device(&disk, Slot::A.number()), told)?;
    told.step("installing boot loaders")?;
    bios(&source, &device, &disk)?;
    // Closing a disk after writing makes udev rescan it, so the partitions disappear for a moment.
    run("udevadm", &["settle", "--timeout=30"])?;
    boot_files(&source, &disk)?;
    told.step("creating file systems for the state")?;
    let Some(by) = choice.encrypt else { return state(&disk, part_device, None) };
    let passphrase = (by == Unlock::Passphrase).then(unlock::handed_passphrase).transpose()?;
    let (opened, recovery) = unlock::encrypt(&disk, passphrase.as_deref())?;
    state(&disk, |_, part| unlock::mapped(part), recovery.as_deref())?;
    drop(opened);
    match recovery.filter(|_| !alone) {
        Some(key) => unlock::keep(&key, None),
        None => Ok(()),
    }
}

/// Writes GRUB to the disk's first sector and to the BIOS boot partition.
fn bios(source: &Source, device: &str, disk: &str) -> Result<()> {
    let start =
        Path::new("/sys/class/block").join(part_device(disk, 1).trim_start_matches("/dev/")).join("start");
    let start = fs::read_to_string(&start).with_context(|| format!("cannot read {}", start.display()))?;
    let core_at: u64 = start.trim().parse().context("cannot parse the start of the first partition")?;
    let target = fs::OpenOptions::new().read(true).write(true).open(device)?;
    let mut first = vec![0; 512];
    target.read_exact_at(&mut first, 0)?;
    let sector = boot_sector(&source.bytes("boot/disk/boot.img")?, &first, core_at)
        .context("boot.img is too short")?;
    let core = boot_core(&source.bytes("boot/disk/core.img")?, core_at)
        .context("core.img does not fit its partition")?;
    target.write_all_at(&core, core_at * SECTOR)?;
    target.write_all_at(&sector, 0)?;
    target.sync_all().with_context(|| format!("cannot write {device}"))
}

/// Creates the boot partition, which the firmware and boot loaders read.
fn boot_files(source: &Source, disk: &str) -> Result<()> {
    let part = part_device(disk, 2);
    run("mkfs.vfat", &["-F", "32", "-n", "ELPIS_BOOT", &part])?;
    let boot = Mounted::new(&part, "boot", &["-t", "vfat", "-o", "umask=0077"])?;
    for folder in ["EFI/BOOT", "EFI/Linux", "loader", "grub"] {
        fs::create_dir_all(boot.at.join(folder))?;
    }
    source.copy("boot/disk/systemd-bootx64.efi", &boot.at.join("EFI/BOOT/BOOTX64.EFI"), None)?;
    fs::write(boot.at.join("loader/loader.conf"), "timeout 0\neditor no\n")?;
    source.copy_uefi(&boot.at.join("EFI/Linux").join(entry_name(&source.manifest.version, false)))?;
    source.copy("boot/disk/disk.cfg", &boot.at.join("grub/grub.cfg"), None)?;
    fs::write(boot.at.join("grub/grubenv"), grub_variables(&[("good", Slot::A.letter())]))?;
    source.write_bios(&boot.at, Slot::A.letter())?;
    boot.end()
}

/// Creates the state and data file systems, and copies this machine's identity and boot configuration to
/// them. `device` maps a partition to the device for its file system. `recovery` is the disk's recovery key,
/// which the user has not seen yet.
fn state(disk: &str, device: impl Fn(&str, u32) -> String, recovery: Option<&str>) -> Result<()> {
    for number in [5, 6] {
        let label = LAYOUT.iter().find(|part| part.number == number).map_or("", |part| part.label);
        let device = device(disk, number);
        let common = ["-q", "-F", "-t", "ext4", "-L", label, "-m", "1"];
        // Old data decrypts to random bytes, which cannot be mistaken for a journal, so the journal does not
        // need zeroing.
        let quick: &[&str] =
            if device.starts_with("/dev/mapper/") { &["-E", "lazy_journal_init=1"] } else { &[] };
        run("mke2fs", &[&common, quick, &[&device]].concat())?;
    }
    let owner = Path::new(STATE);
    let (user, group) = fs::metadata(owner).map(|meta| (meta.uid(), meta.gid()))?;
    let own = |path: &Path| {
        chown(path, Some(user), Some(group))?;
        fs::set_permissions(path, PermissionsExt::from_mode(0o700))
    };
    let kept = Mounted::new(&device(disk, 5), "state", &["-t", "ext4"])?;
    own(&kept.at)?;
    for folder in ["database", "spool", "update"] {
        // Mount points: their contents are stored on the data partition.
        fs::create_dir(kept.at.join(folder))?;
        own(&kept.at.join(folder))?;
    }
    fs::copy(owner.join("identity.json"), kept.at.join("identity.json"))
        .context("cannot copy the machine's identity")?;
    own(&kept.at.join("identity.json"))?;
    fs::set_permissions(kept.at.join("identity.json"), PermissionsExt::from_mode(0o644))?;
    let said = answers()?.0.options();
    if !said.is_empty() {
        fs::write(kept.at.join("answers"), said)?;
    }
    if let Some(key) = recovery {
        unlock::keep(key, Some(&kept.at))?;
    }
    kept.end()?;
    let data = Mounted::new(&device(disk, 6), "data", &["-t", "ext4"])?;
    for folder in ["database", "spool", "update"] {
        fs::create_dir(data.at.join(folder))?;
        own(&data.at.join(folder))?;
    }
    fs::create_dir(data.at.join("log"))?;
    ssh::take_along(&data.at)?;
    data.end()
}
