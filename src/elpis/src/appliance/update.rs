//! Writes a newer version to the inactive slot, and confirms or rejects the running version after a boot.

use super::image::{self, Source};
use super::install::{NOTES, is_installed, runs};
use super::util::{Mounted, Told, told};
use super::{LOOK, health, join, unlock};
use anyhow::{Context, Result, ensure};
use elpis_appliance::disk::{grub_variables, part_device};
use elpis_appliance::encryption::Unlock;
use elpis_appliance::install::{Progress, Work};
use elpis_appliance::slots::{Act, Slot, entry_name, grub_of, on_trial, read_grub, works};
use elpis_cluster::update::is_newer;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub(super) const UNIT: &str = "elpis-update.service";
/// File with the version of this image.
const VERSION: &str = "/usr/share/elpis/version";
/// File with the version that failed to boot.
const FELL_BACK: &str = "/run/elpis-appliance/fell-back";
/// File with the running version, written once it is confirmed as working.
const KEPT: &str = "/run/elpis-appliance/kept";
/// Path at which the node daemon stores an update image.
pub(super) const IMAGE: &str = "/var/lib/elpis/update/image.iso";
/// Time within which a new version must become healthy, including joining the cluster and catching up.
const TRIAL: Duration = Duration::from_secs(900);

/// Starts the update unit at a user's request.
pub(super) fn order() -> Result<String> {
    ensure!(
        is_installed(),
        "this machine is running from its boot medium: restart it from the new medium instead"
    );
    ensure!(!runs(), "a disk operation is already in progress");
    join::systemctl(&["start", "--no-block", UNIT])?;
    Ok("checking the medium".to_owned())
}

/// Returns the message for the screen if the last boot fell back to this version.
pub(super) fn fell_back() -> Option<String> {
    let (failed, runs) = (failed_version()?, version().unwrap_or_default());
    Some(format!("version {failed} failed to start; rolled back to {runs}"))
}

/// Returns the version that failed before this boot.
pub(super) fn failed_version() -> Option<String> {
    fs::read_to_string(FELL_BACK).ok()
}

/// Returns whether this version is confirmed as working.
pub(super) fn is_kept(version: &str) -> bool {
    fs::read_to_string(KEPT).is_ok_and(|kept| kept == version)
}

pub(super) fn version() -> Result<String> {
    Ok(fs::read_to_string(VERSION).with_context(|| format!("cannot read {VERSION}"))?.trim().to_owned())
}

/// Returns the disk and slot that the machine booted from.
pub(super) fn running() -> Result<(String, Slot)> {
    let path = Path::new(NOTES).join("installed");
    let device = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let device = device.trim();
    let slot = Slot::of_device(device).with_context(|| format!("{device} is not a root slot"))?;
    let disk = device.trim_start_matches("/dev/").trim_end_matches(['3', '4']);
    // In a name such as nvme0n1p3, the `p` before the partition number is not part of the disk name.
    let disk =
        disk.strip_suffix('p').filter(|rest| rest.ends_with(|c: char| c.is_ascii_digit())).unwrap_or(disk);
    Ok((disk.to_owned(), slot))
}

/// Writes the version on the inserted medium to the inactive slot.
pub(super) fn write() -> Result<()> {
    let (disk, slot) = running()?;
    told(Progress::new(Work::Update, &disk), |told| {
        told.step("reading the medium")?;
        write_slot(&disk, slot.other(), &image::find()?, told)
    })
}

/// Writes the version in an image file to the inactive slot, at the node daemon's request.
pub(super) fn write_image(image: &Path, order: i64) -> Result<()> {
    let (disk, slot) = running()?;
    let mut progress = Progress::new(Work::Update, &disk);
    progress.order = Some(order);
    told(progress, |told| {
        told.step("reading the image")?;
        write_slot(&disk, slot.other(), &Source::open(image)?, told)
    })
}

fn write_slot(disk: &str, slot: Slot, source: &Source, told: &mut Told) -> Result<()> {
    let (new, old) = (source.manifest.version.clone(), version()?);
    ensure!(
        is_newer(&new, &old),
        "the image has version {new} and this machine runs {old}: only a newer version can be installed"
    );
    let boot = Boot::open(disk)?;
    let (kept, entries) = (entry_name(&old, false), boot.entries()?);
    ensure!(
        entries.contains(&kept),
        "version {old} is not confirmed as working yet, and is the fallback if {new} fails: try again \
         when this node is healthy"
    );
    // The partly written slot must not be bootable until it is complete.
    boot.set_grub(&grub_of(slot.other(), None))?;
    for name in entries.iter().filter(|name| **name != kept) {
        boot.remove(name)?;
    }
    source.write_root(&part_device(disk, slot.number()), told)?;
    told.step(&format!("configuring boot loaders for version {new}"))?;
    source.write_bios(&boot.0.at, slot.letter())?;
    let draft = boot.0.at.join("EFI/Linux/new");
    source.copy_uefi(&draft)?;
    fs::rename(&draft, boot.0.at.join("EFI/Linux").join(entry_name(&new, true)))?;
    boot.set_grub(&grub_of(slot.other(), Some(slot)))?;
    boot.0.end()?;
    // Clear the result of an earlier attempt: the outcome of this one is not known yet.
    let _ = fs::remove_file(FELL_BACK);
    told.progress.to = Some(new);
    Ok(())
}

/// Runs after a boot. Marks the running version as good once it is healthy, and reboots if a version on trial
/// does not become healthy in time.
pub(super) async fn verdict() -> Result<()> {
    if !is_installed() {
        return Ok(());
    }
    let (disk, slot) = running()?;
    let version = version()?;
    let trial = {
        let boot = Boot::open(&disk)?;
        let trial = on_trial(&boot.entries()?, &boot.grub()?, &version, slot);
        boot.0.end()?;
        trial
    };
    let mut begin = Instant::now();
    while let Err(error) = health().await {
        // Time spent waiting for a user to enter the passphrase does not count against the version.
        if unlock::locked().is_some_and(|locked| locked.by == Unlock::Passphrase) {
            begin = Instant::now();
        }
        if trial && begin.elapsed() > TRIAL {
            eprintln!("elpis: version {version} is unhealthy: {error:#}; rebooting");
            return join::systemctl(&["reboot"]);
        }
        sleep(LOOK * 4).await;
    }
    let boot = Boot::open(&disk)?;
    let verdict = works(&boot.entries()?, &boot.grub()?, &version, slot);
    boot.carry_out(&verdict.acts)?;
    if let Some(variables) = &verdict.grub {
        boot.set_grub(variables)?;
    }
    boot.0.end()?;
    if trial {
        println!("version {version} is healthy and was marked as good");
    }
    if let Some(failed) = verdict.fell_back {
        eprintln!("elpis: version {failed} failed to start; rolled back to {version}");
        fs::write(FELL_BACK, failed).with_context(|| format!("cannot write {FELL_BACK}"))?;
    }
    fs::write(KEPT, version).with_context(|| format!("cannot write {KEPT}"))
}

/// The mounted boot partition.
pub(super) struct Boot(pub(super) Mounted);

impl Boot {
    pub(super) fn open(disk: &str) -> Result<Boot> {
        Ok(Boot(Mounted::new(&part_device(disk, 2), "boot", &["-t", "vfat", "-o", "umask=0077"])?))
    }

    pub(super) fn entries(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in
            fs::read_dir(self.0.at.join("EFI/Linux")).context("the boot partition has no EFI/Linux")?
        {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        let folder = self.0.at.join("EFI/Linux");
        fs::rename(folder.join(from), folder.join(to)).with_context(|| format!("cannot rename {from}"))?;
        Ok(File::open(folder)?.sync_all()?)
    }

    fn remove(&self, name: &str) -> Result<()> {
        let folder = self.0.at.join("EFI/Linux");
        fs::remove_file(folder.join(name)).with_context(|| format!("cannot remove {name}"))?;
        Ok(File::open(folder)?.sync_all()?)
    }

    fn grub(&self) -> Result<BTreeMap<String, String>> {
        let text =
            fs::read(self.0.at.join("grub/grubenv")).context("cannot read the GRUB environment block")?;
        Ok(read_grub(&String::from_utf8_lossy(&text)))
    }

    pub(super) fn carry_out(&self, acts: &[Act]) -> Result<()> {
        acts.iter().try_for_each(|act| match act {
            Act::Rename { from, to } => self.rename(from, to),
            Act::Remove(name) => self.remove(name),
        })
    }

    /// Overwrites the GRUB environment block in place, because GRUB itself writes to the file's existing
    /// blocks.
    pub(super) fn set_grub(&self, pairs: &BTreeMap<String, String>) -> Result<()> {
        use std::os::unix::fs::FileExt;
        let file = fs::OpenOptions::new().write(true).open(self.0.at.join("grub/grubenv"));
        let file = file.context("cannot write the GRUB environment block")?;
        let pairs: Vec<(&str, &str)> = pairs.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        file.write_all_at(&grub_variables(&pairs), 0)?;
        Ok(file.sync_all()?)
    }
}
