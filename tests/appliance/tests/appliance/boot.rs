//! Boots the image in an emulated machine and checks that it works: the screen reports success, agent reports
//! are accepted and checks run.
//!
//! `make test-boot` and `make test-iso` build the image and run these tests.
//! KVM is not used, so a boot takes about a minute on two processors.

use crate::support::api::{Api, NEW_PASSWORD};
use crate::support::disk::Disk;
use crate::support::guest::{Firmware, Guest, print_boot_time};
use crate::support::logs::LogServer;
use crate::support::machine::{BOOT_TIMEOUT, Machine, Observe, RUNNING_ALONE, TIMEOUT};
use crate::support::report::{send_report, send_report_as};
use crate::support::sandbox::in_sandbox;
use crate::support::ssh::SshKey;
use serde_json::json;
use std::time::{Duration, Instant};

#[test]
#[ignore = "8 minutes of emulation: make test-boot"]
fn a_machine_works_after_its_first_boot() {
    in_sandbox(|| {
        // With Secure Boot, kernel options cannot be entered, so the settings come from a USB drive.
        let logs = LogServer::start("first");
        let key = SshKey::new();
        let boot_config = format!(
            "# the first of three\nname = north\ncolour = blue\nlogs = {}\nssh = {}\n",
            logs.config_value(),
            key.public()
        );
        let usb_drive = Disk::usb_drive(&boot_config);
        let guest = Guest::with_usb_drive(Firmware::Secure { ours: true }, &usb_drive, &logs);
        let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        print_boot_time(&guest, "UEFI with Secure Boot, from the install media", elapsed);
        // Wait for the last lines, because the screen is drawn from the top.
        guest.wait_for_text("in memory, lost on restart", TIMEOUT);
        let screen = guest.screen();
        assert_eq!(screen.matches("Problem").count(), 1, "{screen}");
        assert!(screen.contains("elpis.txt, line 3: elpis.colour: unknown option"), "{screen}");
        assert!(screen.contains("north"), "{screen}");
        // Sign in through the console, over TLS with the machine's own certificate.
        let api = Api::first_sign_in(&guest, &guest);
        let fingerprint = api.certificate_fingerprint();
        assert!(
            screen.contains(&format!("certificate {} .. {}", &fingerprint[..23], &fingerprint[72..])),
            "{fingerprint}: {screen}"
        );
        assert_eq!(api.get("/api/v1/certificate")["sha256"], fingerprint);
        let page = api.curl("/cluster", &[]);
        let why = page.split("selected profile ").nth(1).and_then(|text| text.split('<').next());
        println!("profile {}", why.unwrap_or("not chosen"));
        // An emulated processor is slow even when idle.
        assert_eq!(guest.profile(), "metro", "{page}");
        send_report(&guest, "0.25");
        send_report_as(&guest, "stranger", "7");
        api.post(
            "/api/v1/checks",
            &json!({ "check": "ping 127.0.0.1", "name": "loopback", "interval_s": 5 }),
        );
        guest.wait_until("the agent's sample and the check's result are stored", TIMEOUT, || {
            api.has_value("load", "0.25") && api.has_value("loopback", "1")
        });
        guest.wait_until("the unknown agent is held for approval", TIMEOUT, || {
            api.get("/api/v1/pending-agents")[0]["name"] == "stranger"
        });
        guest.wait_until("the journal reaches the log server", TIMEOUT, || {
            let records = logs.records();
            [" kernel - - - ", " north elpis-node ", " north elpis-data-server "]
                .iter()
                .all(|text| records.contains(text))
        });
        check_notifications(&guest, &api);
        check_emergency_shell(&guest, &api, &logs);
        check_ssh(&guest, &key, &logs);
        guest.press("l", "");
        // Expect any journal line, or the message that there is none.
        guest.wait_until("recent errors are shown", TIMEOUT, || {
            ["kernel: ", "systemd[", "elpis[", "No errors or warnings since boot"]
                .iter()
                .any(|text| guest.screen().contains(text))
        });
    });
}

#[test]
#[ignore = "2 minutes of emulation: make test-iso"]
fn a_new_machine_takes_its_settings_from_cloud_init() {
    in_sandbox(|| {
        let (logs, key) = (LogServer::start("cloud"), SshKey::new());
        let user_data = format!(
            "#cloud-config\nfqdn: North.site.example\npackage_upgrade: true\nssh_authorized_keys:\n  - {}\n\
             elpis:\n  logs: '{}'\n",
            key.public(),
            logs.config_value()
        );
        let network = "version: 1\nconfig:\n- type: physical\n  name: eth0\n  subnets:\n  \
            - {type: static, address: 10.0.2.15, netmask: 255.255.255.0, gateway: 10.0.2.2}\n";
        let volume = Disk::cloud_init(&[
            ("meta-data", "instance-id: 100\n"),
            ("user-data", &user_data),
            ("network-config", network),
        ]);
        let guest = Guest::with_usb_drive(Firmware::Bios, &volume, &logs);
        guest.wait_until("the key gives access", BOOT_TIMEOUT, || key.run(&guest, "true").is_ok());
        assert_eq!(key.run(&guest, "hostname").unwrap(), "north\n");
        let address = key.run(&guest, "ip -4 -oneline address show scope global").unwrap();
        assert!(address.contains("10.0.2.15/24") && !address.contains("dynamic"), "{address}");
        guest.wait_until("the log server learns of the ignored key", TIMEOUT, || {
            logs.records().contains("ignoring cloud-init user-data: package_upgrade")
        });
    });
}

/// A factory reset must erase the journal. An existing journal is forwarded from its beginning, so leftovers
/// would show up at the log server.
#[test]
#[ignore = "3 minutes of emulation: make test-iso"]
fn a_factory_reset_erases_the_journal() {
    in_sandbox(|| {
        let logs = LogServer::start("reset");
        let usb_drive = Disk::usb_drive(&format!("name = north\nlogs = {}\n", logs.config_value()));
        let guest = Guest::with_usb_drive(Firmware::Bios, &usb_drive, &logs);
        guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        let count_in_journal = |text: &str| logs.records().matches(text).count();
        guest.wait_until("the journal reaches the log server", TIMEOUT, || {
            count_in_journal("formed a single-node cluster") == 1
        });
        assert_eq!(count_in_journal("Linux version "), 1);
        guest.press("f", "> _");
        guest.press("north\r", "this node is being reset");
        guest.wait_until("the journal after the reset reaches the log server", BOOT_TIMEOUT, || {
            count_in_journal("formed a single-node cluster") == 2
        });
        assert_eq!(count_in_journal("Linux version "), 1, "the journal from before the reset still exists");
    });
}

/// Checks that notifications can leave the sandbox of the service that sends them.
fn check_notifications(guest: &Guest, api: &Api<'_>) {
    let setup = json!({ "webhook": "syslog://127.0.0.1:514" });
    assert!(api.post("/api/v1/alerts/setup", &setup)["ways"].is_array(), "no channel was created");
    api.post("/api/v1/alerts/test", &json!({}));
    let messages = || api.get("/api/v1/alerts/messages");
    guest.wait_until("a notification is sent", TIMEOUT, || messages()[0]["state"] == "sent");
}

/// Checks the emergency shell: it needs a single-use emergency login code from the console, and all input is
/// logged to the journal.
fn check_emergency_shell(guest: &Guest, api: &Api<'_>, logs: &LogServer) {
    guest.press("b1234\r", "there is no code for this machine");
    let response = api.post("/api/v1/emergency-login", &json!({}));
    let code = response["code"].as_str().unwrap_or_else(|| panic!("no code: {response}"));
    guest.press(&format!("b{code}\r"), "Root shell for 15 minutes.");
    guest.press("echo $((6 * 7)) $(id -u) $(hostname)\r", "42 0 north");
    guest.press("exit\r", "Running, tolerates 0 failed nodes");
    assert!(api.get("/api/v1/emergency-login")["made"].is_null(), "the code must be single-use");
    guest.wait_until("the shell input reaches the log server", TIMEOUT, || {
        logs.records().contains("echo $((6 * 7))")
    });
}

/// Checks SSH access as root with the configured key, and that it ends when the key is revoked.
fn check_ssh(guest: &Guest, key: &SshKey, logs: &LogServer) {
    let audit = key.run(guest, "id -u && elpis appliance audit").unwrap();
    assert!(audit.starts_with("0\n") && !audit.contains("FAIL"), "{audit}");
    assert!(audit.contains("pass  SSH allows only the configured keys"), "{audit}");
    let tables = "cd /proc/sys/net && cat ipv[46]/neigh/default/gc_thresh3 netfilter/nf_conntrack_max";
    assert_eq!(key.run(guest, tables).unwrap(), "65536\n65536\n524288\n");
    check_alert_command(guest, key);
    check_plugins(guest, key);
    check_remote_gateway(guest, key);
    check_sftp_backup(guest, key);
    // Members of `elpis-readers` can view everything but change nothing.
    let as_viewer = "setpriv --reuid=65534 --regid=65534 --groups=elpis-readers elpis";
    let viewer_output =
        key.run(guest, &format!("{as_viewer} agent list 2>&1; {as_viewer} module run 1 2>&1; true")).unwrap();
    assert!(
        viewer_output.contains("127.0.0.1")
            && viewer_output.contains("Permission denied for module run: ")
            && viewer_output.contains("has read-only access"),
        "{viewer_output}"
    );
    // The screen is redrawn after a login.
    guest.wait_for_text(&format!("root login, key {}", key.host_fingerprint()), TIMEOUT);
    let error = SshKey::new().run(guest, "id").unwrap_err();
    assert!(error.contains("Permission denied (publickey)"), "{error}");
    let terminal_output = key.run_interactive(guest, "echo $((6 * 9)) by ssh\nexit\n");
    assert!(terminal_output.contains("54 by ssh"), "{terminal_output}");
    let version = key.download(guest, "/usr/share/elpis/version");
    guest.wait_for_text(&format!("Elpis {}", version.trim()), TIMEOUT);
    guest.wait_until("the login and the shell input reach the log server", TIMEOUT, || {
        ["Accepted publickey for root from ", "echo $((6 * 9))"]
            .iter()
            .all(|text| logs.records().contains(text))
    });
    // This also ends the current session, possibly before the command can report success.
    let _ = key.run(guest, "elpis appliance ssh none");
    guest.wait_until("SSH is disabled", TIMEOUT, || !guest.screen().contains("root login, key"));
    assert!(key.run(guest, "id").is_err(), "SSH still accepts the key");
}

/// Installs an alert command as the manual describes, on the disk from which nothing else is executed, and
/// runs it in its sandbox.
fn check_alert_command(guest: &Guest, key: &SshKey) {
    // The script prints only the length of its argument, because arguments are removed from the stored output.
    let install = "printf '#!/bin/sh\\necho \"$(id -un) got $# of length ${#1}\"\\n' >/run/page-me && \
                   install -m 755 /run/page-me /etc/elpis/commands/ && \
                   elpis alert way set Pager --to 'command: page-me \"two words\"'";
    key.run(guest, install).unwrap();
    // On an emulated processor, the first start may exceed the startup timeout. The command is then retried.
    let test = "elpis alert test Pager --wait 300 2>&1; elpis alert messages --limit 1 --json";
    guest.wait_until("the alert command has run", BOOT_TIMEOUT, || {
        let output = key.run(guest, test).unwrap_or_else(|error| error);
        output.contains("elpis-command got 1 of length 9")
    });
}

/// Runs a built-in and an uploaded plugin in their sandbox.
fn check_plugins(guest: &Guest, key: &SshKey) {
    let upload = "printf '#!/bin/sh\\necho \"$(id -Gn) sees $(ls /var/lib/elpis).\"\\n' >/run/probe && \
                  elpis plugin add probe --file /run/probe";
    key.run(guest, upload).unwrap();
    for (check, expected) in
        [("plugin check_dummy 1 low", "WARNING: low"), ("plugin-text probe", "elpis-plugin sees plugins.")]
    {
        // The command fails if the status is not normal.
        let test = format!("elpis check test '{check} with target localhost timeout 50' 2>&1 || true");
        guest.wait_until(check, BOOT_TIMEOUT, || {
            let output = key.run(guest, &test).unwrap_or_else(|error| error);
            println!("{check}: {}", output.trim());
            output.contains(expected)
        });
    }
}

/// Checks that systemd starts the remote gateway on demand, and that it can resolve a name and read the greeting of
/// the guest's own SSH server from inside its sandbox.
fn check_remote_gateway(guest: &Guest, key: &SshKey) {
    let state = || {
        key.run(guest, "systemctl show --value --property ActiveState elpis-remote-gateway.service").unwrap()
    };
    assert_eq!(state().trim(), "inactive", "the gateway runs although remote access is off");
    // The name is not in /etc/hosts. The guest's DNS stub answers it with the loopback address, and asks no server.
    let configure = "elpis settings set --remote-access yes --remote-allow-local yes && \
                     elpis remote target set probe --protocol ssh --host device.localhost";
    key.run(guest, configure).unwrap();
    // On an emulated processor, the gateway's start may outlast the first attempt.
    guest.wait_until("the remote gateway reads the SSH server's greeting", BOOT_TIMEOUT, || {
        let output = key
            .run(guest, "elpis remote test probe --protocol ssh 2>&1 || true")
            .unwrap_or_else(|error| error);
        println!("remote test: {}", output.trim());
        output.contains("SSH-2.0-OpenSSH")
    });
    assert_eq!(state().trim(), "active");
    let socket = key.run(guest, "stat -c '%U %a' /run/elpis-remote-gateway.sock").unwrap();
    assert_eq!(socket.trim(), "elpis-console 600");
    key.run(guest, "elpis settings set --remote-access no").unwrap();
}

/// Checks that the image contains the tools for SFTP backups and that the service may run them. The server
/// does not know the key, so the expected result is a rejection.
fn check_sftp_backup(guest: &Guest, key: &SshKey) {
    let command = "ssh-keygen -q -t ed25519 -N '' -f /run/other && elpis settings set --sftp-key-file /run/other \
                 --backup-folder 'sftp://root@127.0.0.1/~/x' --sftp-host-key \"$(ssh-keyscan -t ed25519 127.0.0.1)\" && \
                 elpis job run backup";
    key.run(guest, command).unwrap();
    guest.wait_until("the SFTP server rejects the key", BOOT_TIMEOUT, || {
        let Ok(output) = key.run(guest, "elpis job list --json") else { return false };
        let jobs: serde_json::Value = serde_json::from_str(&output).unwrap();
        let backup = jobs.as_array().unwrap().iter().find(|job| job["name"] == "backup").unwrap();
        // On an emulated processor, the worker's lease may expire during the run. The node daemon then continues with
        // that backup, and refuses another until it has failed.
        let result = backup["result"].as_str().unwrap_or_default();
        let is_idle = backup["state"] == "failed" && backup["asked"] == 0;
        if is_idle
            && (result.contains("its worker stopped") || result.contains("another backup is in progress"))
        {
            println!("{result}; requested again: {:?}", key.run(guest, "elpis job run backup"));
        }
        output.contains("rejected the private key")
    });
    key.run(guest, "elpis settings set --backup-folder ''").unwrap();
}

#[test]
#[ignore = "half a minute of emulation: make test-iso"]
fn a_firmware_without_our_key_rejects_the_image() {
    in_sandbox(|| {
        let guest = Guest::from_medium(Firmware::Secure { ours: false }, None);
        guest.wait_for_text("BdsDxe: failed to load Boot0001", TIMEOUT);
        guest.wait_for_text("No bootable option or device was found", TIMEOUT);
    });
}

#[test]
#[ignore = "a minute of emulation: make test-boot"]
fn a_root_file_system_with_tampered_blocks_does_not_boot() {
    in_sandbox(|| {
        let medium = Disk::tampered_image();
        let guest = Guest::from_tampered_image(&medium);
        guest.wait_until("the kernel panics", BOOT_TIMEOUT, || {
            guest.output().contains("Kernel panic - not syncing: dm-verity device corrupted")
        });
    });
}

/// Installs through the screen, then cuts the power right after a report has been accepted.
#[test]
#[ignore = "4 minutes of emulation: make test-iso"]
fn a_machine_installed_on_disk_survives_a_power_cut() {
    in_sandbox(|| {
        let disk = Disk::new();
        let guest = Guest::from_medium(Firmware::Bios, Some(&disk));
        guest.wait_for_text("press i to install on a disk", BOOT_TIMEOUT);
        guest.wait_for_text("https://", BOOT_TIMEOUT);
        guest.press("\r\r", "vda           12 GB");
        guest.press(&"\r".repeat(9), "Step 8 of 8: Summary");
        guest.press("\t\r", "installing on vda");
        let started = Instant::now();
        guest.wait_for_text("Install   on vda done", BOOT_TIMEOUT);
        println!("installed in {:.0} s", started.elapsed().as_secs_f64());
        guest.power_off();

        let logs = LogServer::start("disk");
        let usb_drive = Disk::usb_drive(&format!("logs = {}\n", logs.config_value()));
        let guest = Guest::with_logs(Firmware::Bios, &disk, Some(&usb_drive), &logs, 15);
        let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        print_boot_time(&guest, "BIOS, from the disk", elapsed);
        let boot_count = || logs.records().matches("Linux version ").count();
        guest.wait_until("the journal reaches the log server", TIMEOUT, || boot_count() > 0);
        let screen = guest.screen();
        assert!(!screen.contains("in memory") && !screen.contains("Problem"), "{screen}");
        let api = Api::first_sign_in(&guest, &guest);
        send_report(&guest, "0.25");
        api.post(
            "/api/v1/checks",
            &json!({ "check": "ping 127.0.0.1", "name": "loopback", "interval_s": 5 }),
        );
        guest.wait_until("the agent's sample and the check's result are stored", TIMEOUT, || {
            api.has_value("load", "0.25") && api.has_value("loopback", "1")
        });
        let newest = api.last_run("loopback");
        // This report is accepted just before the power cut.
        send_report(&guest, "0.5");
        drop(guest);

        // The settings from the USB drive are persisted. DHCP assigns a different address this time.
        let before = boot_count();
        let guest = Guest::with_logs(Firmware::Uefi, &disk, None, &logs, 77);
        let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        print_boot_time(&guest, "UEFI, from the disk, after a power cut", elapsed);
        guest
            .wait_until("the journal of this boot reaches the log server", TIMEOUT, || boot_count() > before);
        assert!(!guest.screen().contains("Problem"), "{}", guest.screen());
        assert!(
            !guest.screen().contains("admin, password "),
            "the initial password is still shown after it was changed: {}",
            guest.screen()
        );
        let api = Api::sign_in(&guest, NEW_PASSWORD);
        guest.wait_until("checks resume", TIMEOUT * 2, || api.last_run("loopback") > newest);
        guest.wait_until("the report accepted before the power cut is stored", TIMEOUT * 2, || {
            api.has_value("load", "0.5")
        });
        guest.wait_until("the node has its new address", TIMEOUT, || {
            guest.screen().contains("https://10.0.2.77/") && guest.screen().contains("10.0.2.77:7946")
        });
        // The audit runs two minutes after power-on.
        guest.wait_for_text("Audit     15 checks passed", BOOT_TIMEOUT);
    });
}

/// Cuts the power at varying times, including during boot, while reports are being sent.
#[test]
#[ignore = "2 minutes of emulation per cut: make test-iso"]
fn survives_repeated_power_cuts() {
    in_sandbox(|| {
        let cuts: u32 = std::env::var("ELPIS_POWER_CUTS").map_or(3, |text| text.parse().unwrap());
        let disk = Disk::new();
        Guest::with_options("elpis.install=auto", &disk).wait_for_power_off(BOOT_TIMEOUT);
        let guest = Guest::from_disk(Firmware::Bios, &disk);
        guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        Api::first_sign_in(&guest, &guest);
        drop(guest);
        let mut accepted = 0;
        for cut in 0..cuts {
            let firmware = if cut % 2 == 0 { Firmware::Uefi } else { Firmware::Bios };
            // The timing depends on the number of the cut. Cuts 1, 4, 7 … happen during boot.
            if cut % 3 == 1 {
                let guest = Guest::from_disk(firmware, &disk);
                std::thread::sleep(Duration::from_secs(u64::from(15 + cut * 7 % 30)));
                println!(
                    "cut {cut}, during boot: {}",
                    guest.screen().lines().nth(2).unwrap_or_default().trim()
                );
                continue;
            }
            let guest = Guest::from_disk(firmware, &disk);
            let elapsed = guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
            let api = Api::sign_in(&guest, NEW_PASSWORD);
            guest.wait_until("the reports accepted before the cut are stored", TIMEOUT, || {
                api.has_all_values_up_to("load", accepted)
            });
            let started = Instant::now();
            let until = Duration::from_secs(u64::from(3 + cut * 5 % 17));
            while started.elapsed() < until {
                send_report(&guest, &format!("{}", accepted + 1));
                accepted += 1;
            }
            println!(
                "cut {cut}: {} reports accepted; {:.0} s from power-on until working",
                accepted,
                elapsed.as_secs_f64()
            );
        }
        let guest = Guest::from_disk(Firmware::Bios, &disk);
        guest.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        let api = Api::sign_in(&guest, NEW_PASSWORD);
        guest.wait_until("the reports accepted before the last cut are stored", TIMEOUT, || {
            api.has_all_values_up_to("load", accepted)
        });
        assert!(accepted > 0, "no report was accepted, so the test proves nothing");
    });
}
