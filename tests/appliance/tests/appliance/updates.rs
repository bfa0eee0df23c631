//! Updating and rolling back a single machine.

use crate::support::api::{Api, NEW_PASSWORD};
use crate::support::boot_partition::with_intact_kernel_images;
use crate::support::disk::Disk;
use crate::support::guest::{Firmware, Guest, print_boot_time};
use crate::support::machine::{BOOT_TIMEOUT, Machine, Observe, RUNNING_ALONE, TIMEOUT};
use crate::support::paths::{NEXT_VERSION, image};
use crate::support::report::send_report;
use crate::support::sandbox::in_sandbox;
use serde_json::json;
use std::time::Instant;

#[test]
#[ignore = "8 minutes of emulation: make test-iso"]
fn uefi_boots_an_update_and_rolls_back_a_broken_one() {
    in_sandbox(|| check_update(Firmware::Uefi));
}

#[test]
#[ignore = "8 minutes of emulation: make test-iso"]
fn bios_boots_an_update_and_rolls_back_a_broken_one() {
    in_sandbox(|| check_update(Firmware::Bios));
}

fn check_update(firmware: Firmware) {
    let disk = Disk::new();
    let started = Instant::now();
    Guest::with_options("elpis.name=north elpis.install=auto", &disk).wait_for_power_off(BOOT_TIMEOUT);
    println!("unattended installation finished {:.0} s after power-on", started.elapsed().as_secs_f64());
    with_intact_kernel_images(&disk, || update_and_roll_back(firmware, &disk));
}

fn update_and_roll_back(firmware: Firmware, disk: &Disk) {
    let guest = Guest::with_next_image(firmware, disk);
    guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
    Api::first_sign_in(&guest, &guest);
    let old = guest.wait_for_word("Elpis ", TIMEOUT);
    send_report(&guest, "0.25");
    guest.press("u", "Press u again to confirm");
    guest.press("u", "checking the medium");
    let started = Instant::now();
    guest.wait_for_text("Update    on vda done", BOOT_TIMEOUT);
    println!("{firmware:?}: update written in {:.0} s", started.elapsed().as_secs_f64());
    guest.power_off();
    // A copy of the disk on which the new version cannot boot.
    let broken = disk.copy();
    broken.corrupt_slot(1);

    let guest = Guest::from_disk(firmware, disk);
    guest.wait_for_text(&format!("Elpis {old}.1"), BOOT_TIMEOUT);
    let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
    print_boot_time(&guest, &format!("{firmware:?}, the new version"), elapsed);
    let api = Api::sign_in(&guest, NEW_PASSWORD);
    assert!(api.has_value("load", "0.25"), "data of the old version is missing");
    let good_image = format!("elpis_{old}.1.efi");
    guest.wait_until("the new version is marked as good", TIMEOUT, || {
        disk.kernel_images().contains(&good_image)
    });
    check_rollback(guest, firmware, disk, &old);

    let guest = Guest::from_disk(firmware, &broken);
    let elapsed = guest
        .wait_for_text(&format!("version {old}.1 failed to start; rolled back to {old}"), BOOT_TIMEOUT * 2);
    print_boot_time(
        &guest,
        &format!("{firmware:?}, three boots of a broken version, then the old one"),
        elapsed,
    );
    guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
    let api = Api::sign_in(&guest, NEW_PASSWORD);
    assert!(api.has_value("load", "0.25"), "data of the old version is missing");
    guest.wait_until("the broken version is removed", TIMEOUT, || {
        !broken.kernel_images().contains(&format!("{old}.1"))
    });
    guest.press("v", "Press v again to confirm");
    guest.press("v", "there is no other version on this disk");
}

/// Rolls back through the screen, and checks that the rollback persists and keeps the data stored in between.
/// Then switches to the newer version again, and checks that a corrupt slot is rejected.
fn check_rollback(newer: Guest, firmware: Firmware, disk: &Disk, old: &str) {
    let switch_version = |guest: Guest| {
        guest.press("v", "Press v again to confirm");
        guest.press("v", "checking the other version");
        guest.wait_for_text("Rollback  on vda done", BOOT_TIMEOUT);
        guest.power_off();
    };
    let assert_runs = |guest: &Guest, version: &str| {
        let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        assert!(!guest.screen().contains("Problem"), "{}", guest.screen());
        assert_eq!(guest.wait_for_word("Elpis ", TIMEOUT), version);
        print_boot_time(guest, &format!("{firmware:?}, version {version}"), elapsed);
    };
    send_report(&newer, "0.5");
    let api = Api::sign_in(&newer, NEW_PASSWORD);
    newer.wait_until("the newer version stores a sample", TIMEOUT, || api.has_value("load", "0.5"));
    switch_version(newer);
    let has_images = |first: &str, second: &str| {
        let images = disk.kernel_images();
        images.contains(first) && images.contains(second)
    };
    let (good_image, inactive_image) = (format!("elpis_{old}.efi"), format!("elpis_{old}.1+0.efi"));
    let guest = Guest::from_disk(firmware, disk);
    assert_runs(&guest, old);
    let api = Api::sign_in(&guest, NEW_PASSWORD);
    assert!(api.has_value("load", "0.5"), "data of the newer version is missing");
    guest.wait_until("the old version is marked as good", TIMEOUT, || {
        has_images(&good_image, &inactive_image)
    });
    drop(guest);

    // The rollback survives a reboot, and the newer version is still intact.
    let guest = Guest::from_disk(firmware, disk);
    assert_runs(&guest, old);
    assert!(has_images(&good_image, &inactive_image), "{}", disk.kernel_images());
    switch_version(guest);
    let guest = Guest::from_disk(firmware, disk);
    assert_runs(&guest, &format!("{old}.1"));
    guest.wait_until("the newer version is marked as good", TIMEOUT, || {
        has_images(&good_image, &format!("elpis_{old}.1.efi"))
    });
    disk.corrupt_slot(0);
    guest.press("v", "Press v again to confirm");
    guest.press("v", &format!("cannot start version {old}: its"));
    assert!(has_images(&good_image, &format!("elpis_{old}.1.efi")), "{}", disk.kernel_images());
}

/// Checks compatibility with the files and file owners of the previous release.
#[test]
#[ignore = "8 minutes of emulation: make test-iso"]
fn disk_of_earlier_version_is_upgraded_and_rolled_back() {
    in_sandbox(|| {
        let disk = Disk::new();
        let settings = Disk::usb_drive("name = north\ninstall = auto\n");
        Guest::from_image(&image("elpis-before.iso"), &settings, &disk).wait_for_power_off(BOOT_TIMEOUT);
        let guest = Guest::with_next_image(Firmware::Uefi, &disk);
        guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        let old = guest.wait_for_word("Elpis ", TIMEOUT);
        let api = Api::first_sign_in(&guest, &guest);
        send_report(&guest, "1");
        api.post(
            "/api/v1/checks",
            &json!({ "check": "ping 127.0.0.1", "name": "loopback", "interval_s": 5 }),
        );
        guest.wait_until("the agent's sample and the check's result are stored", TIMEOUT, || {
            api.has_value("load", "1") && api.has_value("loopback", "1")
        });
        let certificate = guest.certificate();
        guest.press("u", "u again ");
        guest.press("u", "the medium");
        guest.wait_for_text("Update    on vda done", BOOT_TIMEOUT);
        // Each version accepts a report just before the power cut, so the report stays in the spool with that
        // version's file owner.
        send_report(&guest, "2");
        drop(guest);

        let boot_and_check = |version: &str, load: u32, audit: bool| {
            let guest = Guest::from_disk(Firmware::Uefi, &disk);
            guest.wait_for_text(&format!("Elpis {version} "), BOOT_TIMEOUT);
            let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
            print_boot_time(&guest, &format!("version {version}"), elapsed);
            let screen = guest.screen();
            assert!(!screen.contains("Problem"), "{screen}");
            let api = Api::sign_in(&guest, NEW_PASSWORD);
            guest.wait_until("the report accepted by the previous version is stored", TIMEOUT * 2, || {
                api.integer_value("load") == load
            });
            let newest = api.last_run("loopback");
            guest.wait_until("checks resume", TIMEOUT * 2, || api.last_run("loopback") > newest);
            send_report(&guest, &(load + 1).to_string());
            guest.wait_until("a new report is stored", TIMEOUT, || api.integer_value("load") == load + 1);
            assert_eq!(guest.certificate(), certificate, "the console's certificate");
            if audit {
                guest.wait_for_text("Audit     15 checks passed", BOOT_TIMEOUT);
            }
            guest.wait_until("the version is marked as good", TIMEOUT, || {
                disk.kernel_images().contains(&format!("elpis_{version}.efi"))
            });
            send_report(&guest, &(load + 2).to_string());
        };
        boot_and_check(NEXT_VERSION, 2, true);
        let entry = format!("elpis_{NEXT_VERSION}.efi");
        let restore = disk.remove_kernel_image(&entry);
        boot_and_check(&old, 4, false);
        restore();
        boot_and_check(NEXT_VERSION, 6, true);
    });
}
