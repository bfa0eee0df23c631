//! Disk encryption: the state is unlocked by the machine's TPM, or by a key or passphrase entered on the
//! screen.

use crate::boot::api::{Api, CHOSEN};
use crate::boot::disk::Disk;
use crate::boot::guest::{Firmware, Guest};
use crate::boot::tpm::Tpm;
use crate::boot::{BOOT, SOON, machine, said, send};

const WORKS: &str = "Working, can lose 0 nodes: add two more";
const LOCKED: &str = "The disk is locked: press o and type its ";
/// Text that occurs in the names of the database's files.
const PLAIN: &str = "tagent_module";

#[test]
#[ignore = "6 minutes of emulation: make test-iso"]
fn an_encrypted_disk_opens_by_its_tpm_and_elsewhere_by_its_recovery_key() {
    let Some(_machine) = machine() else { return };
    let (disk, tpm) = (Disk::new(), Tpm::new());
    Guest::told_with("elpis.name=north elpis.install=auto elpis.encrypt=tpm", &disk, &tpm)
        .until_off(BOOT * 2);

    let guest = Guest::with_tpm(Firmware::Bios, &disk, &tpm, false);
    said(&guest, "BIOS, encrypted disk unlocked by the TPM", guest.until_screen(WORKS, BOOT));
    guest.press("k", "k again does it");
    guest.press("k", "This disk's recovery key is ");
    let key = guest.until_word("This disk's recovery key is ", SOON);
    guest.press("k", "k again does it");
    guest.press("k", "there is none to show");
    Api::first(&guest, &guest);
    let certificate = guest.certificate();
    send(&guest, "0.25");
    drop(guest);
    assert!(disk.state_shows("LUKS") && !disk.state_shows(PLAIN), "the state is not encrypted");
    // A TPM counts power cuts as attacks, and this one locks out after three.
    for _ in 0..4 {
        Guest::with_tpm(Firmware::Bios, &disk, &tpm, false).until_screen("https://", BOOT);
    }

    let other = Tpm::new();
    let guest = Guest::with_tpm(Firmware::Bios, &disk, &other, false);
    guest.until_screen(&format!("{LOCKED}recovery key"), BOOT);
    opens(&guest, &key);
    assert_eq!(guest.certificate(), certificate, "the console's certificate");
    let api = Api::sign_in(&guest, CHOSEN);
    guest.until("the report accepted before the power cut is stored", SOON * 2, || api.has("load", "0.25"));
}

/// Unlocks the disk with `key`, after one attempt with a wrong key.
fn opens(guest: &Guest, key: &str) {
    let before = "Passphrase or recovery key of the disk:";
    guest.press("o", before);
    guest.press("something else\r", "what was typed does not open the disk");
    guest.press("o", before);
    guest.press(&format!("{key}\r"), "the disk is open");
    guest.until_screen(WORKS, BOOT * 2);
}

/// The TPM policy is bound to the firmware's keys, not to the image.
#[test]
#[ignore = "6 minutes of emulation: make test-iso"]
fn an_updated_machine_opens_its_disk_and_one_without_secure_boot_does_not() {
    let Some(_machine) = machine() else { return };
    let (disk, tpm, firmware) = (Disk::new(), Tpm::new(), Firmware::Secure { ours: true });
    let guest = Guest::from_medium_with(firmware, &disk, &tpm);
    guest.until_screen("i installs on a disk", BOOT);
    guest.press("i", "vda           12 GB");
    guest.press("vda encrypt\r", "installing on vda");
    guest.until_screen("Install   on vda done", BOOT);
    let key = guest.until_word("Recovery  ", SOON).replace(':', "");
    drop(guest);

    let guest = Guest::with_tpm(firmware, &disk, &tpm, true);
    said(&guest, "Secure Boot, encrypted disk unlocked by the TPM", guest.until_screen(WORKS, BOOT));
    // The recovery key can still be shown, in case it was not written down.
    guest.until_screen("this disk's key is still here", SOON);
    guest.press("k", "k again does it");
    guest.press("k", &format!("This disk's recovery key is {key}"));
    let old = guest.until_word("Elpis ", SOON);
    guest.press("u", "u again does it");
    guest.press("u", "the medium is looked at");
    guest.until_screen("Update    on vda done", BOOT);
    drop(guest);
    let guest = Guest::with_tpm(firmware, &disk, &tpm, false);
    guest.until_screen(&format!("Elpis {old}.1"), BOOT);
    guest.until_screen(WORKS, BOOT);
    drop(guest);

    let guest = Guest::with_tpm(Firmware::Uefi, &disk, &tpm, false);
    guest.until_screen(&format!("{LOCKED}recovery key"), BOOT);
    opens(&guest, &key);
    drop(guest);
    let guest = Guest::with_tpm(Firmware::Uefi, &disk, &tpm, false);
    said(&guest, "UEFI, after resealing", guest.until_screen(WORKS, BOOT));
}

#[test]
#[ignore = "3 minutes of emulation: make test-iso"]
fn a_disk_with_a_passphrase_waits_for_it() {
    let Some(_machine) = machine() else { return };
    let disk = Disk::new();
    let guest = Guest::from_medium(Firmware::Bios, Some(&disk));
    guest.until_screen("i installs on a disk", BOOT);
    guest.press("i", "vda           12 GB");
    guest.press("vda encrypt\r", "this machine has no TPM 2.0");
    guest.press("i", "vda           12 GB");
    guest.press("vda passphrase\r", "Passphrase of the disk");
    guest.press("correct horse battery\r", "The same passphrase again");
    guest.press("correct horse battery\r", "installing on vda");
    guest.until_screen("Install   on vda done", BOOT);
    drop(guest);
    assert!(!disk.state_shows("correct horse"));
    let guest = Guest::from_disk(Firmware::Uefi, &disk);
    guest.until_screen(&format!("{LOCKED}passphrase"), BOOT);
    opens(&guest, "correct horse battery");
}
