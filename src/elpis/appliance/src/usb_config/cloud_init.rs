//! Boot configuration from cloud-init's NoCloud volume. A hypervisor leaves it attached, so it applies only until the machine
//! is a node, and never reverts a later change.

use super::{is_in_use, read_fat_file};
use anyhow::{Context, Result};
use elpis_appliance::boot_config::{MAX_SEED_BYTES, RawOption, Seed};
use elpis_appliance::iso9660::find_by_any_name;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::path::Path;

/// The translation of the volume in the current boot, as JSON.
const SEED_FILE: &str = "/run/elpis-stick/cloud-init.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Fat,
    Iso,
}

/// Returns the first volume among lines with a device's name, label and file system.
fn find_volume(devices: &str) -> Option<(&str, Format)> {
    devices.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [device, "cidata" | "CIDATA", "vfat"] => Some((device, Format::Fat)),
        [device, "cidata" | "CIDATA", "iso9660"] => Some((device, Format::Iso)),
        _ => None,
    })
}

/// Translates the volume, if there is one, and saves the result for [`options`].
pub(super) fn read(devices: &str) -> Result<()> {
    let Some((device, format)) = find_volume(devices) else { return Ok(()) };
    // The FAT library aborts the process on unexpected data.
    let problems = vec![format!("cloud-init volume {device}: the file system is corrupt")];
    save(&Seed { problems, ..Seed::default() })?;
    let seed = Seed::read(|name| {
        let disk = File::open(device).with_context(|| format!("cannot open {device}"));
        disk.and_then(|disk| read_file(disk, format, name)).map_err(|error| format!("{error:#}"))
    });
    println!("found a cloud-init volume in {device}");
    for keys in &seed.ignored {
        println!("ignoring cloud-init {keys}");
    }
    save(&seed)
}

fn save(seed: &Seed) -> Result<()> {
    fs::write(SEED_FILE, serde_json::to_vec(seed)?).with_context(|| format!("cannot write {SEED_FILE}"))
}

fn read_file(mut disk: File, format: Format, name: &str) -> Result<Option<Vec<u8>>> {
    if format == Format::Fat {
        return read_fat_file(disk, name, MAX_SEED_BYTES);
    }
    let extent = match find_by_any_name(&mut disk, name) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        found => found.context("cannot read the file system")?,
    };
    let mut bytes = Vec::new();
    disk.seek(SeekFrom::Start(extent.offset))?;
    disk.take(extent.len.min(MAX_SEED_BYTES as u64 + 1)).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Returns the options from the volume, and the problems with its files.
pub(super) fn options() -> (Vec<RawOption>, Vec<String>) {
    if is_in_use() {
        return Default::default();
    }
    let seed = fs::read(SEED_FILE).and_then(|json| Ok(serde_json::from_slice::<Seed>(&json)?));
    match seed {
        Ok(seed) => (seed.options, seed.problems),
        Err(error) if error.kind() == ErrorKind::NotFound => Default::default(),
        Err(error) => (Vec::new(), vec![format!("cannot read {SEED_FILE}: {error}")]),
    }
}

pub(super) fn log_if_unused() {
    if is_in_use() && Path::new(SEED_FILE).exists() {
        println!("ignoring the cloud-init volume, because this machine is already a node");
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::fat_image;
    use super::*;

    #[test]
    fn finds_the_volume_by_label_and_its_files_by_long_name() {
        let devices = "/dev/vda  \n/dev/sdb cidata ext4\n/dev/sr0 cidata iso9660\n";
        assert_eq!(find_volume(devices), Some(("/dev/sr0", Format::Iso)));
        assert_eq!(find_volume("/dev/vdb CIDATA vfat"), Some(("/dev/vdb", Format::Fat)));
        assert_eq!(find_volume("/dev/sr0 ELPIS iso9660"), None);
        let read = |name| read_file(fat_image("network-config", b"a"), Format::Fat, name).unwrap();
        assert_eq!((read("network-config"), read("user-data")), (Some(b"a".to_vec()), None));
    }
}
