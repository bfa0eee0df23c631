//! Disk and USB drive images for guests, which tests inspect and corrupt from the host.

use crate::support::command::run;
use crate::support::paths::image;
use std::process::Command;

/// A guest's disk image, which outlives the guest.
pub(crate) struct Disk(pub(crate) tempfile::NamedTempFile);

impl Disk {
    pub(crate) fn new() -> Disk {
        let file = tempfile::Builder::new().prefix("elpis-disk").tempfile().unwrap();
        file.as_file().set_len(12 << 30).unwrap();
        Disk(file)
    }

    /// Creates a USB drive with this boot configuration.
    pub(crate) fn usb_drive(boot_config: &str) -> Disk {
        let file = tempfile::Builder::new().prefix("elpis-stick").tempfile().unwrap();
        let disk = Disk(file);
        let image = disk.0.path().display().to_string();
        let source = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&source, boot_config).unwrap();
        let run_mtool = |program: &str, arguments: &[&str]| {
            let result = Command::new(program).args(["-i", &image]).args(arguments).output();
            assert!(result.as_ref().is_ok_and(|result| result.status.success()), "{program}: {result:?}");
        };
        run_mtool("mformat", &["-C", "-f", "1440", "-v", "ELPIS", "::"]);
        run_mtool("mcopy", &[&source.path().display().to_string(), "::elpis.txt"]);
        disk
    }

    /// Creates cloud-init's NoCloud volume with these files, in the way that hypervisors do.
    pub(crate) fn cloud_init(files: &[(&str, &str)]) -> Disk {
        let (disk, folder) = (Disk(tempfile::NamedTempFile::new().unwrap()), tempfile::tempdir().unwrap());
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let options = ["-as", "mkisofs", "-volid", "cidata", "-joliet", "-rock", "-output"];
        run(Command::new("xorriso").args(options).args([disk.0.path(), folder.path()]));
        disk
    }

    /// Returns a sparse copy of the disk.
    pub(crate) fn copy(&self) -> Disk {
        let copy = Disk::new();
        let result = Command::new("cp").arg("--sparse=always").args([self.0.path(), copy.0.path()]).status();
        assert!(result.unwrap().success(), "cannot copy the disk");
        copy
    }

    /// Returns the install image with one bit flipped in every 64th block of its root file system. The file
    /// system's own tables stay intact.
    pub(crate) fn tampered_image() -> Disk {
        let mut bytes = std::fs::read(image("elpis-test.iso")).unwrap();
        let root = (0..bytes.len()).step_by(2048).find(|at| bytes[*at..].starts_with(b"hsqs"));
        let offset = root.expect("a squashfs in the image") + (1 << 20);
        for at in (offset..offset + (40 << 20)).step_by(64 * 4096) {
            bytes[at] ^= 1;
        }
        let file = tempfile::Builder::new().prefix("elpis-changed").tempfile().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        Disk(file)
    }

    /// Overwrites the first megabyte of slot 0 or 1.
    pub(crate) fn corrupt_slot(&self, slot: u64) {
        use std::os::unix::fs::FileExt;
        // Partitions start at whole MiB: 1 MiB for GRUB, 512 MiB for the boot loaders, then the slots.
        let offset = (1 + 1 + 512 + slot * 1_024) << 20;
        self.0.as_file().write_all_at(&[0xaa; 1 << 20], offset).unwrap();
    }

    /// Returns whether the state partitions contain this text unencrypted.
    pub(crate) fn state_contains(&self, text: &str) -> bool {
        // Skip GRUB, the boot loaders and both slots.
        let offset = (1_u64 + 1 + 512 + 2 * 1_024) << 20;
        let mut state = std::fs::File::open(self.0.path()).unwrap();
        std::io::Seek::seek(&mut state, std::io::SeekFrom::Start(offset)).unwrap();
        let status = Command::new("grep").args(["-q", "-a", "-F", "-e", text]).stdin(state).status().unwrap();
        assert!(status.code().is_some_and(|code| code < 2), "grep: {status}");
        status.success()
    }

    /// Lists the UEFI kernel images.
    pub(crate) fn kernel_images(&self) -> String {
        self.run_on_boot_partition("mdir", &["-b", "::/EFI/Linux"])
    }

    /// Removes a UEFI kernel image so that an older one boots. The returned closure restores it.
    pub(crate) fn remove_kernel_image(&self, name: &str) -> impl FnOnce() {
        let backup = tempfile::NamedTempFile::new().unwrap();
        let (file, entry) = (backup.path().display().to_string(), format!("::/EFI/Linux/{name}"));
        self.run_on_boot_partition("mcopy", &["-o", &entry, &file]);
        assert!(
            std::fs::metadata(&file).unwrap().len() > 1 << 20,
            "{name} does not exist: {}",
            self.kernel_images()
        );
        self.run_on_boot_partition("mdel", &[&entry]);
        move || {
            drop(self.run_on_boot_partition("mcopy", &["-o", &backup.path().display().to_string(), &entry]));
        }
    }

    fn run_on_boot_partition(&self, program: &str, arguments: &[&str]) -> String {
        let image = format!("{}@@2M", self.0.path().display());
        let result = Command::new(program).args(["-i", &image]).args(arguments).output();
        String::from_utf8_lossy(&result.expect("mtools are installed by make setup").stdout).into_owned()
    }
}
