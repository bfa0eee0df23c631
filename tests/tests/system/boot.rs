//! Boots the image in an emulated machine and checks that it works: the screen reports success, agent reports
//! are accepted and checks run.
//!
//! `make iso-test` builds the image. KVM is not used, so a boot takes about a minute on two processors.

use crate::support::{Turn, debian as packages, dev, turn};

mod api;
mod cluster;
mod debian;
mod disk;
mod encrypted;
mod guest;
mod logs;
mod secure_boot;
mod shell;
mod ssh;
mod switch;
mod terminal;
mod tpm;
mod updates;

use api::{Api, CHOSEN};
use disk::Disk;
use guest::{Firmware, Guest};
use logs::LogServer;
use serde_json::json;
use ssh::Key;
use std::process::Command;
use std::time::{Duration, Instant};

/// Timeout from power-on until the machine works: five times the target of 60 s.
const BOOT: Duration = Duration::from_secs(300);
const SOON: Duration = Duration::from_secs(60);

#[test]
fn a_machine_works_after_its_first_boot() {
    let Some(_machine) = machine() else { return };
    // With Secure Boot, kernel options cannot be entered, so the settings come from a USB drive.
    let logs = LogServer::start("first");
    let key = Key::new();
    let answers = format!(
        "# the first of three\nname = north\ncolour = blue\nlogs = {}\nssh = {}\n",
        logs.answer(),
        key.public()
    );
    let stick = Disk::stick(&answers);
    let guest = Guest::with_stick(Firmware::Secure { ours: true }, &stick, &logs);
    let took = guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    said(&guest, "UEFI with Secure Boot, from the install media", took);
    // Wait for the last lines, because the screen is drawn from the top.
    guest.until_screen("a restart loses it", SOON);
    let screen = guest.screen();
    assert_eq!(screen.matches("Problem").count(), 1, "{screen}");
    assert!(screen.contains("elpis.txt, line 3: elpis.colour: not known"), "{screen}");
    assert!(screen.contains("north"), "{screen}");
    // Sign in through the console, over TLS with the machine's own certificate.
    let api = Api::first(&guest, &guest);
    let print = api.certificate();
    assert!(
        screen.contains(&format!("certificate {} .. {}", &print[..23], &print[72..])),
        "{print}: {screen}"
    );
    assert_eq!(api.get("/api/v1/certificate")["sha256"], print);
    let page = api.curl("/cluster", &[]);
    let why = page
        .split("profile ")
        .find(|text| text.contains(" chosen: "))
        .and_then(|text| text.split('<').next());
    println!("profile {}", why.unwrap_or("not chosen"));
    // An emulated processor is slow even when idle.
    assert_eq!(profile(&guest), "metro", "{page}");
    send(&guest, "0.25");
    api.post("/api/v1/checks", &json!({ "check": "ping 127.0.0.1", "name": "loopback", "interval_s": 5 }));
    guest.until("the agent's sample and the check's result are stored", SOON, || {
        api.has("load", "0.25") && api.has("loopback", "1")
    });
    guest.until("the journal reaches the log server", SOON, || {
        let records = logs.records();
        [" kernel - - - ", " north elpis-node ", " north elpis-data-server "]
            .iter()
            .all(|text| records.contains(text))
    });
    tells(&guest, &api);
    log_in(&guest, &api, &logs);
    by_ssh(&guest, &key, &logs);
    guest.press("l", "");
    // Expect any journal line, or the message that there is none.
    guest.until("recent errors are shown", SOON, || {
        ["kernel: ", "systemd[", "elpis[", "Nothing went wrong"]
            .iter()
            .any(|text| guest.screen().contains(text))
    });
}

/// A factory reset must erase the journal. An existing journal is forwarded from its beginning, so leftovers
/// would show up at the log server.
#[test]
#[ignore = "3 minutes of emulation: make test-iso"]
fn a_factory_reset_leaves_no_journal() {
    let Some(_machine) = machine() else { return };
    let logs = LogServer::start("reset");
    let stick = Disk::stick(&format!("name = north\nlogs = {}\n", logs.answer()));
    let guest = Guest::with_stick(Firmware::Bios, &stick, &logs);
    guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    let said = |text: &str| logs.records().matches(text).count();
    guest.until("the journal reaches the log server", SOON, || said("formed a cluster of one") == 1);
    assert_eq!(said("Linux version "), 1);
    guest.press("f", "> _");
    guest.press("north\r", "starts anew");
    guest.until("the journal after the reset reaches the log server", BOOT, || {
        said("formed a cluster of one") == 2
    });
    assert_eq!(said("Linux version "), 1, "the journal from before the reset still exists");
}

/// Checks that notifications can leave the sandbox of the service that sends them.
fn tells(guest: &Guest, api: &Api<'_>) {
    let setup = json!({ "webhook": "syslog://127.0.0.1:514" });
    assert!(api.post("/api/v1/alerts/setup", &setup)["ways"].is_array(), "no channel was created");
    api.post("/api/v1/alerts/test", &json!({}));
    let messages = || api.get("/api/v1/alerts/messages");
    guest.until("a notification is sent", SOON, || messages()[0]["state"] == "sent");
}

/// Checks the emergency shell: it needs a single-use code from the console, and all input is logged to the
/// journal.
fn log_in(guest: &Guest, api: &Api<'_>, logs: &LogServer) {
    guest.press("b1234\r", "there is no code for this machine");
    let made = api.post("/api/v1/emergency-login", &json!({}));
    let code = made["code"].as_str().unwrap_or_else(|| panic!("no code: {made}"));
    guest.press(&format!("b{code}\r"), "A shell as root, for a quarter of an hour;");
    guest.press("echo $((6 * 7)) $(id -u) $(hostname)\r", "42 0 north");
    guest.press("exit\r", "Working, can lose 0 nodes");
    assert!(api.get("/api/v1/emergency-login")["made"].is_null(), "the code must be single-use");
    guest
        .until("the shell input reaches the log server", SOON, || logs.records().contains("echo $((6 * 7))"));
}

/// Checks SSH access as root with the configured key, and that it ends when the key is revoked.
fn by_ssh(guest: &Guest, key: &Key, logs: &LogServer) {
    let found = key.run(guest, "id -u && elpis appliance audit").unwrap();
    assert!(found.starts_with("0\n") && !found.contains("FAIL"), "{found}");
    assert!(found.contains("pass  SSH lets in whose keys were given, and nobody else"), "{found}");
    pages(guest, key);
    backs_up(guest, key);
    // Members of `elpis-readers` can view everything but change nothing.
    let reader = "setpriv --reuid=65534 --regid=65534 --groups=elpis-readers elpis";
    let seen =
        key.run(guest, &format!("{reader} agent list 2>&1; {reader} module run 1 2>&1; true")).unwrap();
    assert!(seen.contains("127.0.0.1") && seen.contains("change nothing; module run was not done"), "{seen}");
    // The screen is redrawn after a login.
    guest.until_screen(&format!("on for root, key {}", key.fingerprint()), SOON);
    let refused = Key::new().run(guest, "id").unwrap_err();
    assert!(refused.contains("Permission denied (publickey)"), "{refused}");
    let shown = key.type_in(guest, "echo $((6 * 9)) by ssh\nexit\n");
    assert!(shown.contains("54 by ssh"), "{shown}");
    let version = key.copy(guest, "/usr/share/elpis/version");
    guest.until_screen(&format!("Elpis {}", version.trim()), SOON);
    guest.until("the login and the shell input reach the log server", SOON, || {
        ["Accepted publickey for root from ", "echo $((6 * 9))"]
            .iter()
            .all(|text| logs.records().contains(text))
    });
    // This also ends the current session, possibly before the command can report success.
    let _ = key.run(guest, "elpis appliance ssh none");
    guest.until("SSH is disabled", SOON, || !guest.screen().contains("on for root, key"));
    assert!(key.run(guest, "id").is_err(), "SSH still accepts the key");
}

/// Installs an alert command as the manual describes, on the disk from which nothing else is executed, and
/// runs it in its sandbox.
fn pages(guest: &Guest, key: &Key) {
    let install = "printf '#!/bin/sh\\necho \"$(id -un) got $# of $1\"\\n' >/run/page-me && \
                   install -m 755 /run/page-me /etc/elpis/commands/ && \
                   elpis alert way set Pager --to 'command: page-me \"two words\"'";
    key.run(guest, install).unwrap();
    // On an emulated processor, the first start may exceed the startup timeout. The command is then retried.
    let test = "elpis alert test Pager --wait 300 2>&1; elpis alert messages --limit 1 --json";
    guest.until("the alert command has run", BOOT, || {
        let said = key.run(guest, test).unwrap_or_else(|error| error);
        said.contains("elpis-command got 1 of two words")
    });
}

/// Checks that the image contains the tools for SFTP backups and that the service may run them. The server
/// does not know the key, so the expected result is a rejection.
fn backs_up(guest: &Guest, key: &Key) {
    let order = "ssh-keygen -q -t ed25519 -N '' -f /run/other && elpis settings set --sftp-key-file /run/other \
                 --backup-folder 'sftp://root@127.0.0.1/~/x' --sftp-host-key \"$(ssh-keyscan -t ed25519 127.0.0.1)\" && \
                 elpis job run backup";
    key.run(guest, order).unwrap();
    guest.until("the SFTP server rejects the key", BOOT, || {
        key.run(guest, "elpis job list --json").is_ok_and(|said| said.contains("refuses the key"))
    });
    key.run(guest, "elpis settings set --backup-folder ''").unwrap();
}

#[test]
#[ignore = "half a minute of emulation: make test-iso"]
fn a_firmware_that_does_not_know_our_key_does_not_start_the_image() {
    let Some(_machine) = machine() else { return };
    let guest = Guest::from_medium(Firmware::Secure { ours: false }, None);
    guest.until_screen("BdsDxe: failed to load Boot0001", SOON);
    guest.until_screen("No bootable option or device was found", SOON);
}

#[test]
fn a_root_that_somebody_changed_does_not_run() {
    let Some(_machine) = machine() else { return };
    let medium = Disk::changed_medium();
    let guest = Guest::from_changed_medium(&medium);
    guest.until_screen("is corrupted", BOOT);
    guest.until_screen("Kernel panic", SOON);
}

/// Installs through the screen, then cuts the power right after a report has been accepted.
#[test]
#[ignore = "4 minutes of emulation: make test-iso"]
fn a_machine_is_installed_on_a_disk_and_keeps_all_when_the_power_is_cut() {
    let Some(_machine) = machine() else { return };
    let disk = Disk::new();
    let guest = Guest::from_medium(Firmware::Bios, Some(&disk));
    guest.until_screen("i installs on a disk", BOOT);
    guest.press("i", "vda           12 GB");
    guest.press("vda\r", "installing on vda");
    let begin = Instant::now();
    guest.until_screen("Install   on vda done", BOOT);
    println!("installed in {:.0} s", begin.elapsed().as_secs_f64());
    guest.press("p", "p again does it");
    guest.press("p", "powering off");
    guest.until_off(SOON);

    let logs = LogServer::start("disk");
    let stick = Disk::stick(&format!("logs = {}\n", logs.answer()));
    let guest = Guest::with_logs(Firmware::Bios, &disk, Some(&stick), &logs, 15);
    let took = guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    said(&guest, "BIOS, from the disk", took);
    let starts = || logs.records().matches("Linux version ").count();
    guest.until("the journal reaches the log server", SOON, || starts() > 0);
    let screen = guest.screen();
    assert!(!screen.contains("in memory") && !screen.contains("Problem"), "{screen}");
    let api = Api::first(&guest, &guest);
    send(&guest, "0.25");
    api.post("/api/v1/checks", &json!({ "check": "ping 127.0.0.1", "name": "loopback", "interval_s": 5 }));
    guest.until("the agent's sample and the check's result are stored", SOON, || {
        api.has("load", "0.25") && api.has("loopback", "1")
    });
    let newest = api.ran("loopback");
    // This report is accepted just before the power cut.
    send(&guest, "0.5");
    drop(guest);

    // The settings from the USB drive are persisted. DHCP assigns a different address this time.
    let before = starts();
    let guest = Guest::with_logs(Firmware::Uefi, &disk, None, &logs, 77);
    let took = guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    said(&guest, "UEFI, from the disk, after a power cut", took);
    guest.until("the journal of this boot reaches the log server", SOON, || starts() > before);
    assert!(!guest.screen().contains("Problem"), "{}", guest.screen());
    assert!(
        !guest.screen().contains("admin, password "),
        "the initial password is still shown after it was changed: {}",
        guest.screen()
    );
    let api = Api::sign_in(&guest, CHOSEN);
    guest.until("checks resume", SOON * 2, || api.ran("loopback") > newest);
    guest.until("the report accepted before the power cut is stored", SOON * 2, || api.has("load", "0.5"));
    guest.until("the node has its new address", SOON, || {
        guest.screen().contains("https://10.0.2.77/") && guest.screen().contains("10.0.2.77:7946")
    });
    // The audit runs two minutes after power-on.
    guest.until_screen("Audit     15 checks passed", BOOT);
}

/// Cuts the power at varying times, including during boot, while reports are being sent.
#[test]
#[ignore = "2 minutes of emulation per cut: make test-iso"]
fn the_power_is_cut_again_and_again() {
    let Some(_machine) = machine() else { return };
    let cuts: u32 = std::env::var("ELPIS_POWER_CUTS").map_or(5, |text| text.parse().unwrap());
    let disk = Disk::new();
    Guest::told("elpis.install=auto", &disk).until_off(BOOT);
    let guest = Guest::from_disk(Firmware::Bios, &disk);
    guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    Api::first(&guest, &guest);
    drop(guest);
    let mut accepted = 0;
    for cut in 0..cuts {
        let firmware = if cut % 2 == 0 { Firmware::Uefi } else { Firmware::Bios };
        // The timing depends on the number of the cut. Cuts 1, 4, 7 … happen during boot.
        if cut % 3 == 1 {
            let guest = Guest::from_disk(firmware, &disk);
            std::thread::sleep(Duration::from_secs(u64::from(15 + cut * 7 % 30)));
            println!("cut {cut}, during boot: {}", guest.screen().lines().nth(2).unwrap_or_default().trim());
            continue;
        }
        let guest = Guest::from_disk(firmware, &disk);
        let took = guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
        let api = Api::sign_in(&guest, CHOSEN);
        guest.until("the reports accepted before the cut are stored", SOON, || {
            api.has_counted("load", accepted)
        });
        let begin = Instant::now();
        let until = Duration::from_secs(u64::from(3 + cut * 5 % 17));
        while begin.elapsed() < until {
            send(&guest, &format!("{}", accepted + 1));
            accepted += 1;
        }
        println!(
            "cut {cut}: {} reports accepted; {:.0} s from power-on until working",
            accepted,
            took.as_secs_f64()
        );
    }
    let guest = Guest::from_disk(Firmware::Bios, &disk);
    guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    let api = Api::sign_in(&guest, CHOSEN);
    guest.until("the reports accepted before the last cut are stored", SOON, || {
        api.has_counted("load", accepted)
    });
    assert!(accepted > 0, "no report was accepted, so the test proves nothing");
}

/// Acquires the lock for starting emulated machines. Returns `None` if boot tests are disabled.
fn machine() -> Option<Turn> {
    if let Ok(why) = std::env::var("ELPIS_NO_BOOT") {
        println!("skipped: {why}");
        return None;
    }
    Some(turn())
}

fn said(guest: &Guest, what: &str, took: Duration) {
    println!(
        "{what}: {:.0} s from power-on until working, {:.0} s of CPU time",
        took.as_secs_f64(),
        guest.cpu_s()
    );
}

/// Sends an agent report with this load value, retrying until it is accepted.
fn send(guest: &Guest, load: &str) {
    let file = guest.folder().join("probe.0001.data");
    std::fs::write(&file, AGENT.replace("LOAD", load)).unwrap();
    let server = format!("127.0.0.1:{}", guest.tentacle);
    guest.until("the report is accepted", SOON, || {
        let sent = Command::new(dev::program())
            .args(["tentacle-client", "send", "--tls", "--server", &server, &file.display().to_string()])
            .output()
            .unwrap();
        sent.status.success()
    });
}

/// Returns the timing profile shown on the screen.
fn profile(guest: &Guest) -> String {
    let profile = guest.until_word(", profile ", SOON);
    assert!(["lan", "safe", "metro"].contains(&profile.as_str()), "{profile}");
    profile
}

const AGENT: &str = "<?xml version='1.0' encoding='UTF-8'?>\n<agent_data os_name='Linux' interval='60' version='1' \
    agent_name='probe'>\n<module>\n<name><![CDATA[load]]></name>\n<type><![CDATA[generic_data]]></type>\n\
    <data><![CDATA[LOAD]]></data>\n</module>\n</agent_data>\n";
