//! An emulated machine that boots the image. Tests watch its serial screen and reach it through forwarded
//! loopback ports. Dropping the `Guest` stops the machine.

mod machine;

use super::disk::Disk;
use super::logs::LogServer;
use super::terminal::{render, tail};
use super::tpm::Tpm;
use crate::support::root;
use machine::{BootDevice, DEFAULT_CONFIG, MachineConfig};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for the response to a key press. The screen polls its node once per second, and emulation is slow.
const KEY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Firmware {
    Bios,
    Uefi,
    /// Secure Boot is enabled. The firmware trusts the key that our image was built with if `ours` is set,
    /// and otherwise only a foreign key.
    Secure {
        ours: bool,
    },
}

/// A guest's port on the shared virtual switch.
#[derive(Clone, Debug)]
pub(crate) struct SwitchPort {
    /// Sockets of the switch and of this guest.
    pub(crate) switch: PathBuf,
    pub(crate) guest_socket: PathBuf,
    /// Last byte of the guest's MAC address. Its IP address is 10.9.0.N.
    pub(crate) number: u8,
}

pub(crate) struct Guest {
    qemu: Child,
    tpm: Option<Child>,
    folder: tempfile::TempDir,
    started: Instant,
    /// Loopback ports that are forwarded to the guest.
    pub(crate) console: u16,
    pub(crate) tentacle: u16,
    pub(crate) ssh: u16,
}

/// Returns the path of a file in `target/iso`.
pub(crate) fn build_path(name: &str) -> PathBuf {
    root().join("target/iso").join(name)
}

/// Returns the path of an image under test, which must exist.
pub(crate) fn image(name: &str) -> PathBuf {
    let image = build_path(name);
    assert!(
        image.is_file(),
        "{} does not exist; build it with make iso-test or make test-iso",
        image.display()
    );
    image
}

impl Guest {
    pub(crate) fn from_medium(firmware: Firmware, disk: Option<&Disk>) -> Guest {
        Guest::start(MachineConfig {
            firmware,
            medium: Some(&image("elpis-test.iso")),
            disk,
            ..DEFAULT_CONFIG
        })
    }

    pub(crate) fn with_usb_drive(firmware: Firmware, usb_drive: &Disk, logs: &LogServer) -> Guest {
        let medium = image("elpis-test.iso");
        let (usb_drive, logs) = (Some(usb_drive), Some(logs));
        Guest::start(MachineConfig { firmware, medium: Some(&medium), usb_drive, logs, ..DEFAULT_CONFIG })
    }

    pub(crate) fn from_tampered_image(medium: &Disk) -> Guest {
        Guest::start(MachineConfig { medium: Some(medium.0.path()), ..DEFAULT_CONFIG })
    }

    /// Boots from the install media with extra kernel options.
    pub(crate) fn with_options(options: &str, disk: &Disk) -> Guest {
        let medium = image("elpis-test.iso");
        Guest::start(MachineConfig {
            medium: Some(&medium),
            disk: Some(disk),
            options: Some(options),
            ..DEFAULT_CONFIG
        })
    }

    pub(crate) fn from_disk(firmware: Firmware, disk: &Disk) -> Guest {
        Guest::start(MachineConfig {
            firmware,
            disk: Some(disk),
            boot_device: BootDevice::Disk,
            ..DEFAULT_CONFIG
        })
    }

    /// Boots from the disk, with a log server and optionally a USB drive. DHCP assigns 10.0.2.`lease`.
    pub(crate) fn with_logs(
        firmware: Firmware,
        disk: &Disk,
        usb_drive: Option<&Disk>,
        logs: &LogServer,
        lease: u8,
    ) -> Guest {
        let (disk, logs) = (Some(disk), Some(logs));
        Guest::start(MachineConfig {
            firmware,
            disk,
            usb_drive,
            logs,
            lease,
            boot_device: BootDevice::Disk,
            ..DEFAULT_CONFIG
        })
    }

    /// Boots like [`Guest::with_options`], with a TPM.
    pub(crate) fn with_options_and_tpm(options: &str, disk: &Disk, tpm: &Tpm) -> Guest {
        let medium = image("elpis-test.iso");
        let (medium, disk, tpm) = (Some(medium.as_path()), Some(disk), Some(tpm));
        Guest::start(MachineConfig { medium, disk, tpm, options: Some(options), ..DEFAULT_CONFIG })
    }

    /// Boots from the disk, with a TPM. If `next` is set, the next version's image is in the drive.
    pub(crate) fn with_tpm(firmware: Firmware, disk: &Disk, tpm: &Tpm, next: bool) -> Guest {
        let medium = next.then(|| image("elpis-next.iso"));
        let (medium, disk, tpm) = (medium.as_deref(), Some(disk), Some(tpm));
        Guest::start(MachineConfig {
            firmware,
            medium,
            disk,
            tpm,
            boot_device: BootDevice::Disk,
            ..DEFAULT_CONFIG
        })
    }

    /// Boots from the install media, with a TPM.
    pub(crate) fn from_medium_with_tpm(firmware: Firmware, disk: &Disk, tpm: &Tpm) -> Guest {
        let medium = image("elpis-test.iso");
        let (medium, disk, tpm) = (Some(medium.as_path()), Some(disk), Some(tpm));
        Guest::start(MachineConfig { firmware, medium, disk, tpm, ..DEFAULT_CONFIG })
    }

    /// Boots the image of an earlier version to install it. Returns `None` if that image does not exist.
    pub(crate) fn from_previous_image(options: &str, disk: &Disk) -> Option<Guest> {
        let medium = build_path("elpis-before.iso");
        let machine = MachineConfig {
            medium: Some(&medium),
            disk: Some(disk),
            options: Some(options),
            ..DEFAULT_CONFIG
        };
        medium.is_file().then(|| Guest::start(machine))
    }

    /// Boots from the disk, with the next version's image in the drive.
    pub(crate) fn with_next_image(firmware: Firmware, disk: &Disk) -> Guest {
        let medium = image("elpis-next.iso");
        Guest::start(MachineConfig {
            firmware,
            medium: Some(&medium),
            disk: Some(disk),
            boot_device: BootDevice::Disk,
            ..DEFAULT_CONFIG
        })
    }

    /// Boots another operating system from this disk. Its second serial port is a [`Shell`].
    pub(crate) fn boot_kernel(folder: &Path, disk: &Disk, switch_port: &SwitchPort) -> Guest {
        Guest::start(MachineConfig {
            kernel_dir: Some(folder),
            disk: Some(disk),
            boot_device: BootDevice::Disk,
            switch_port: Some(switch_port),
            ..DEFAULT_CONFIG
        })
    }

    /// Boots a guest with its own address on the shared switch. `extra_options` are additional kernel
    /// options.
    pub(crate) fn on_switch(switch_port: &SwitchPort, extra_options: &str) -> Guest {
        Guest::on_switch_with_processors(switch_port, extra_options, 1)
    }

    /// Like [`Guest::on_switch`], for tests with so few guests that one can have several processors.
    pub(crate) fn on_switch_with_processors(
        switch_port: &SwitchPort,
        extra_options: &str,
        processors: u32,
    ) -> Guest {
        let options =
            format!("elpis.name=guest-{0} elpis.address=10.9.0.{0}/24 {extra_options}", switch_port.number);
        Guest::start(MachineConfig {
            medium: Some(&image("elpis-test.iso")),
            switch_port: Some(switch_port),
            options: Some(&options),
            memory_mib: 1536,
            processors,
            ..DEFAULT_CONFIG
        })
    }

    /// Boots a guest on the shared switch from its installed disk, with a log server.
    pub(crate) fn installed_on_switch(
        switch_port: &SwitchPort,
        firmware: Firmware,
        disk: &Disk,
        logs: &LogServer,
    ) -> Guest {
        Guest::start(MachineConfig {
            firmware,
            disk: Some(disk),
            boot_device: BootDevice::Disk,
            switch_port: Some(switch_port),
            logs: Some(logs),
            memory_mib: 1536,
            processors: 1,
            ..DEFAULT_CONFIG
        })
    }

    /// Waits until the machine has powered itself off.
    pub(crate) fn wait_for_power_off(mut self, timeout: Duration) {
        let begin = Instant::now();
        while self.qemu.try_wait().unwrap().is_none() {
            assert!(
                begin.elapsed() < timeout,
                "the machine is still running; last screen lines:\n{}",
                tail(&self.screen(), 60)
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends keys to the serial port and waits until the screen shows the expected text.
    pub(crate) fn press(&self, keys: &str, expected: &str) {
        let mut port = UnixStream::connect(self.folder().join("keys")).unwrap();
        // A connected client must keep reading, or the guest's output blocks. Disconnecting too early would
        // discard the keys.
        let mut output = port.try_clone().unwrap();
        let reader = std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
        port.write_all(keys.as_bytes()).unwrap();
        self.wait_until(&format!("{expected:?} after {keys:?}"), KEY_TIMEOUT, || {
            self.screen().contains(expected)
        });
        port.shutdown(std::net::Shutdown::Both).unwrap();
        let _ = reader.join();
    }

    /// Returns the address and join code for a new node, waiting until they differ from `before`.
    pub(crate) fn request_join_code(&self, before: &str) -> String {
        let line = || {
            let screen = self.screen();
            let after = screen.split("press j and type:\n").nth(1).unwrap_or_default();
            after.lines().next().unwrap_or_default().trim().to_owned()
        };
        self.press("a", "press j and type:");
        // Keep the text that matched, because the screen may be redrawn at any moment.
        let mut seen = String::new();
        self.wait_until("a new join code", KEY_TIMEOUT, || {
            seen = line();
            seen.split_whitespace().count() == 7 && seen != before
        });
        seen
    }

    /// Returns the guest's own six-word code, with which another cluster adds it.
    pub(crate) fn own_join_code(&self) -> String {
        let mut seen = Vec::new();
        self.wait_until("the guest's own join code", KEY_TIMEOUT, || {
            let screen = self.screen();
            let after = screen.split("words: ").nth(1).unwrap_or_default();
            let words = after.lines().next().unwrap_or_default().split_whitespace();
            seen = words.map(str::to_owned).collect();
            seen.len() == 6
        });
        seen.join(" ")
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the current contents of the terminal on the serial port.
    pub(crate) fn screen(&self) -> String {
        let bytes = std::fs::read(self.folder().join("serial")).unwrap_or_default();
        render(&String::from_utf8_lossy(&bytes))
    }

    /// Waits for a text on the screen and returns the time since power-on.
    pub(crate) fn wait_for_text(&self, text: &str, timeout: Duration) -> Duration {
        self.wait_until(&format!("{text:?} on the screen"), timeout, || self.screen().contains(text));
        self.started.elapsed()
    }

    /// Waits for a text on the screen and returns the word that follows it.
    pub(crate) fn wait_for_word(&self, before: &str, timeout: Duration) -> String {
        self.wait_until(&format!("{before:?} on the screen"), timeout, || self.screen().contains(before));
        let screen = self.screen();
        let after = screen.split(before).nth(1).unwrap_or_default();
        after.split_whitespace().next().unwrap_or_default().to_owned()
    }

    pub(crate) fn wait_until(&self, what: &str, timeout: Duration, mut condition: impl FnMut() -> bool) {
        let begin = Instant::now();
        while !condition() {
            assert!(
                begin.elapsed() < timeout,
                "timed out after {} s waiting for: {what}; {}; last screen lines:\n{}",
                timeout.as_secs(),
                std::fs::read_to_string(self.folder().join("errors")).unwrap_or_default(),
                tail(&self.screen(), 60)
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Pauses or resumes the machine, including its clock.
    pub(crate) fn set_paused(&self, paused: bool) {
        let (command, state) = if paused { ("stop", "paused") } else { ("cont", "running") };
        let mut monitor = UnixStream::connect(self.folder().join("monitor")).unwrap();
        monitor.set_read_timeout(Some(KEY_TIMEOUT)).unwrap();
        monitor.write_all(format!("{command}\ninfo status\n").as_bytes()).unwrap();
        let (mut response, mut part) = (String::new(), [0; 1024]);
        while !response.contains(&format!("VM status: {state}")) {
            let n = monitor.read(&mut part).unwrap();
            assert!(n > 0, "the QEMU monitor closed the connection: {response}");
            response.push_str(&String::from_utf8_lossy(&part[..n]));
        }
    }

    /// Returns the console's certificate in PEM format.
    pub(crate) fn certificate(&self) -> String {
        let address = format!("127.0.0.1:{}", self.console);
        let result =
            Command::new("openssl").args(["s_client", "-connect", &address]).stdin(Stdio::null()).output();
        let text = String::from_utf8_lossy(&result.expect("openssl").stdout).into_owned();
        let begin = text.find("-----BEGIN CERTIFICATE").unwrap_or_else(|| panic!("no certificate: {text}"));
        text[begin..].split_inclusive("-----END CERTIFICATE-----").next().unwrap().to_owned()
    }

    /// Returns the CPU time that the emulator has used, in seconds.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.qemu.id())).unwrap_or_default();
        let fields: Vec<&str> =
            stat.rsplit_once(')').map_or(Vec::new(), |x| x.1.split_whitespace().collect());
        let ticks = |at: usize| fields.get(at).and_then(|f| f.parse::<f64>().ok()).unwrap_or(0.0);
        (ticks(11) + ticks(12)) / 100.0
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        let _ = self.qemu.kill();
        let _ = self.qemu.wait();
        if let Some(tpm) = &mut self.tpm {
            let _ = tpm.kill();
            let _ = tpm.wait();
        }
    }
}
