//! Writes a newer version to the inactive slot, and confirms or rejects the running version after a boot.

use super::image::{self, Image};
use super::install::{BOOT_INFO_DIR, is_busy, is_installed};
use super::util::{ProgressReporter, TempMount, tracked_operation};
use super::{POLL_INTERVAL, check_health, join, poller, unlock};
use anyhow::{Context, Result, ensure};
use elpis_appliance::disk::{grub_env_block, partition_device};
use elpis_appliance::encryption::UnlockMethod;
use elpis_appliance::install::{DiskOperation, Progress};
use elpis_appliance::slots::{
    EntryChange, Slot, entry_name, grub_env, is_on_trial, mark_good, parse_grub_env,
};
use elpis_cluster::update::is_newer;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub(super) const UNIT: &str = "elpis-update.service";
/// File with the version of this image.
const VERSION_FILE: &str = "/usr/share/elpis/version";
/// File with the version that failed to boot.
const FAILED_VERSION_FILE: &str = "/run/elpis-appliance/fell-back";
/// File with the running version, written once it is confirmed as working.
const CONFIRMED_VERSION_FILE: &str = "/run/elpis-appliance/kept";
/// Path at which the node daemon stores an update image.
pub(super) const IMAGE_FILE: &str = "/var/lib/elpis/update/image.iso";
/// Time within which a new version must become healthy, including joining the cluster and catching up.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(900);

/// Starts the update unit at a user's request.
pub(super) fn request() -> Result<String> {
    ensure!(
        is_installed(),
        "this machine is running from its boot medium: restart it from the new medium instead"
    );
    ensure!(!is_busy(), "a disk operation is already in progress");
    join::systemctl(&["start", "--no-block", UNIT])?;
    Ok("checking the medium".to_owned())
}

/// Returns the message for the screen if the last boot fell back to this version.
pub(super) fn fallback_message() -> Option<String> {
    let (failed, current) = (failed_version()?, version().unwrap_or_default());
    Some(format!("version {failed} failed to start; rolled back to {current}"))
}

/// Returns the version that failed before this boot.
pub(super) fn failed_version() -> Option<String> {
    fs::read_to_string(FAILED_VERSION_FILE).ok()
}

/// Returns whether this version is confirmed as working.
pub(super) fn is_confirmed(version: &str) -> bool {
    fs::read_to_string(CONFIRMED_VERSION_FILE).is_ok_and(|confirmed| confirmed == version)
}

pub(super) fn version() -> Result<String> {
    Ok(fs::read_to_string(VERSION_FILE)
        .with_context(|| format!("cannot read {VERSION_FILE}"))?
        .trim()
        .to_owned())
}

/// Returns the disk and slot that the machine booted from.
pub(super) fn active_slot() -> Result<(String, Slot)> {
    let path = Path::new(BOOT_INFO_DIR).join("installed");
    let device = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let device = device.trim();
    let slot = Slot::from_device(device).with_context(|| format!("{device} is not a root slot"))?;
    let disk = device.trim_start_matches("/dev/").trim_end_matches(['3', '4']);
    // In a name such as nvme0n1p3, the `p` before the partition number is not part of the disk name.
    let disk =
        disk.strip_suffix('p').filter(|rest| rest.ends_with(|c: char| c.is_ascii_digit())).unwrap_or(disk);
    Ok((disk.to_owned(), slot))
}

/// Writes the version on the inserted medium to the inactive slot.
pub(super) fn write_from_medium() -> Result<()> {
    let (disk, slot) = active_slot()?;
    tracked_operation(Progress::new(DiskOperation::Update, &disk), |reporter| {
        reporter.step("reading the medium")?;
        write_slot(&disk, slot.other(), &image::find_medium()?, reporter)
    })
}

/// Writes the version in an image file to the inactive slot, at the node daemon's request.
pub(super) fn write_image(image: &Path, request_id: i64) -> Result<()> {
    let (disk, slot) = active_slot()?;
    let mut progress = Progress::new(DiskOperation::Update, &disk);
    progress.request_id = Some(request_id);
    tracked_operation(progress, |reporter| {
        reporter.step("reading the image")?;
        write_slot(&disk, slot.other(), &Image::open(image)?, reporter)
    })
}

fn write_slot(disk: &str, slot: Slot, image: &Image, reporter: &mut ProgressReporter) -> Result<()> {
    let (new, old) = (image.manifest.version.clone(), version()?);
    ensure!(
        is_newer(&new, &old),
        "the image has version {new} and this machine runs {old}: only a newer version can be installed"
    );
    let boot = BootPartition::open(disk)?;
    let (current_entry, entries) = (entry_name(&old, false), boot.entries()?);
    ensure!(
        entries.contains(&current_entry),
        "version {old} is not confirmed as working yet, and is the fallback if {new} fails: try again \
         when this node is healthy"
    );
    // The partly written slot must not be bootable until it is complete.
    boot.write_grub_env(&grub_env(slot.other(), None))?;
    for name in entries.iter().filter(|name| **name != current_entry) {
        boot.remove(name)?;
    }
    image.write_root(&partition_device(disk, slot.number()), reporter)?;
    reporter.step(&format!("configuring boot loaders for version {new}"))?;
    image.write_bios(&boot.0.path, slot.letter())?;
    image.copy_uefi(&boot.0.path.join("EFI/Linux/new"))?;
    boot.rename("new", &entry_name(&new, true))?;
    boot.write_grub_env(&grub_env(slot.other(), Some(slot)))?;
    boot.0.unmount()?;
    // Clear the result of an earlier attempt: the outcome of this one is not known yet.
    let _ = fs::remove_file(FAILED_VERSION_FILE);
    reporter.progress.target_version = Some(new);
    Ok(())
}

/// Runs after a boot. Marks the running version as good once it is healthy, and reboots if a version on trial
/// does not become healthy in time.
pub(super) async fn boot_check() -> Result<()> {
    if !is_installed() {
        return Ok(());
    }
    let (disk, slot) = active_slot()?;
    let version = version()?;
    let trial = {
        let boot = BootPartition::open(&disk)?;
        let trial = is_on_trial(&boot.entries()?, &boot.read_grub_env()?, &version, slot);
        boot.0.unmount()?;
        trial
    };
    let mut started = Instant::now();
    while let Err(error) =
        check_health().await.and_then(|()| if trial { poller::check_stable() } else { Ok(()) })
    {
        // Time spent waiting for a user to enter the passphrase does not count against the version.
        if unlock::locked().is_some_and(|locked| locked.method == UnlockMethod::Passphrase) {
            started = Instant::now();
        }
        if trial && started.elapsed() > TRIAL_TIMEOUT {
            elpis_client::output::print_error(&format!(
                "elpis: version {version} is unhealthy: {error:#}; rebooting"
            ));
            return join::systemctl(&["reboot"]);
        }
        sleep(POLL_INTERVAL * 4).await;
    }
    let boot = BootPartition::open(&disk)?;
    let boot_check = mark_good(&boot.entries()?, &boot.read_grub_env()?, &version, slot);
    boot.apply(&boot_check.changes)?;
    if let Some(variables) = &boot_check.grub {
        boot.write_grub_env(variables)?;
    }
    boot.0.unmount()?;
    if trial {
        println!("version {version} is healthy and was marked as good");
    }
    if let Some(failed) = boot_check.failed_version {
        elpis_client::output::print_error(&format!(
            "elpis: version {failed} failed to start; rolled back to {version}"
        ));
        fs::write(FAILED_VERSION_FILE, failed)
            .with_context(|| format!("cannot write {FAILED_VERSION_FILE}"))?;
    }
    fs::write(CONFIRMED_VERSION_FILE, version)
        .with_context(|| format!("cannot write {CONFIRMED_VERSION_FILE}"))
}

/// The mounted boot partition.
pub(super) struct BootPartition(pub(super) TempMount);

impl BootPartition {
    pub(super) fn open(disk: &str) -> Result<BootPartition> {
        Ok(BootPartition(TempMount::new(
            &partition_device(disk, 2),
            "boot",
            &["-t", "vfat", "-o", "umask=0077"],
        )?))
    }

    pub(super) fn entries(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in
            fs::read_dir(self.0.path.join("EFI/Linux")).context("the boot partition has no EFI/Linux")?
        {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        let folder = self.0.path.join("EFI/Linux");
        fs::rename(folder.join(from), folder.join(to)).with_context(|| format!("cannot rename {from}"))?;
        // On FAT, the new directory entry describes an empty file until the file itself is synced. Syncing the directory
        // first would let a power cut destroy the kernel image.
        File::open(folder.join(to))?.sync_all().with_context(|| format!("cannot sync {to}"))?;
        Ok(File::open(folder)?.sync_all()?)
    }

    fn remove(&self, name: &str) -> Result<()> {
        let folder = self.0.path.join("EFI/Linux");
        fs::remove_file(folder.join(name)).with_context(|| format!("cannot remove {name}"))?;
        Ok(File::open(folder)?.sync_all()?)
    }

    fn read_grub_env(&self) -> Result<BTreeMap<String, String>> {
        let text =
            fs::read(self.0.path.join("grub/grubenv")).context("cannot read the GRUB environment block")?;
        Ok(parse_grub_env(&String::from_utf8_lossy(&text)))
    }

    pub(super) fn apply(&self, changes: &[EntryChange]) -> Result<()> {
        changes.iter().try_for_each(|change| match change {
            EntryChange::Rename { from, to } => self.rename(from, to),
            EntryChange::Remove(name) => self.remove(name),
        })
    }

    /// Overwrites the GRUB environment block in place, because GRUB itself writes to the file's existing
    /// blocks.
    pub(super) fn write_grub_env(&self, pairs: &BTreeMap<String, String>) -> Result<()> {
        use std::os::unix::fs::FileExt;
        let file = fs::OpenOptions::new().write(true).open(self.0.path.join("grub/grubenv"));
        let file = file.context("cannot write the GRUB environment block")?;
        let pairs: Vec<(&str, &str)> = pairs.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        file.write_all_at(&grub_env_block(&pairs), 0)?;
        Ok(file.sync_all()?)
    }
}
