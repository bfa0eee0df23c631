//! Rollback to the version in the other slot, provided that it has worked before and is intact.

use super::install::{is_installed, runs};
use super::join;
use super::update::{Boot, running, version};
use super::util::{Told, run, told};
use anyhow::{Context, Result, ensure};
use elpis_appliance::disk::part_device;
use elpis_appliance::install::{Progress, Work};
use elpis_appliance::slots::{Slot, turn_to_other};
use std::fs;

pub(super) const UNIT: &str = "elpis-previous.service";

/// Starts the rollback unit at a user's request.
pub(super) fn order() -> Result<String> {
    ensure!(
        is_installed(),
        "this machine is running from its boot medium: there is no version to roll back to"
    );
    ensure!(!runs(), "a disk operation is in progress: wait for it to finish");
    join::systemctl(&["start", "--no-block", UNIT])?;
    Ok("checking the other version".to_owned())
}

/// Makes the version in the other slot the one that boots next.
pub(super) fn turn() -> Result<()> {
    let (disk, slot) = running()?;
    told(Progress::new(Work::Previous, &disk), |told| turn_slot(&disk, slot, told))
}

fn turn_slot(disk: &str, slot: Slot, told: &mut Told) -> Result<()> {
    told.step("finding the other version")?;
    let boot = Boot::open(disk)?;
    let turn = turn_to_other(&boot.entries()?, &version()?, slot).map_err(anyhow::Error::msg)?;
    told.step(&format!("verifying version {}", turn.version))?;
    is_whole(&boot, disk, slot.other(), &turn.file)
        .with_context(|| format!("cannot start version {}", turn.version))?;
    told.step(&format!("configuring boot loaders for version {}", turn.version))?;
    boot.set_grub(&turn.grub)?;
    boot.carry_out(&turn.acts)?;
    boot.0.end()
}

/// Checks that the root file system, kernels and kernel options of a slot exist and belong together.
fn is_whole(boot: &Boot, disk: &str, slot: Slot, file: &str) -> Result<()> {
    let folder = boot.0.at.join(slot.letter());
    let start = fs::read_to_string(folder.join("start.cfg")).context("its BIOS boot files are missing")?;
    let option = |name: &str| start.split_whitespace().find_map(|word| word.strip_prefix(name));
    let named = option("elpis.roothash=").zip(option("elpis.offset="));
    let (hash, offset) = named.context("its BIOS boot files specify no root file system")?;
    for name in ["vmlinuz", "initrd.img"] {
        let size = fs::metadata(folder.join(name)).map_or(0, |meta| meta.len());
        ensure!(size > 0, "its BIOS boot file {name} is missing");
    }
    // The UEFI kernel image contains its options verbatim.
    let image =
        fs::read(boot.0.at.join("EFI/Linux").join(file)).context("cannot read its UEFI kernel image")?;
    let root = format!("elpis.roothash={hash} ");
    ensure!(
        image.windows(root.len()).any(|bytes| bytes == root.as_bytes()),
        "its UEFI kernel image and BIOS boot files are from different versions"
    );
    let partition = part_device(disk, slot.number());
    let offset = format!("--hash-offset={offset}");
    run("veritysetup", &["verify", &partition, &partition, hash, &offset])
        .context("its root file system is corrupt")?;
    Ok(())
}
