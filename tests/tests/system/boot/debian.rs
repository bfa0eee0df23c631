//! Tests the Debian package on plain Debian machines: boot, join and upgrade.

use crate::boot::api::Api;
use crate::boot::disk::Disk;
use crate::boot::guest::Guest;
use crate::boot::packages::{base, well};
use crate::boot::shell::Shell;
use crate::boot::switch::Wire;
use crate::boot::{BOOT, SOON, machine, said, send};
use crate::support::root;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// The initial password that the `debian` script sets.
const FIRST: &str = "owner-battery-staple";
const NEWER: &str = "99.0.0";

#[test]
#[ignore = "8 minutes of emulation: make test-iso"]
fn debian_machines_work_with_the_package_join_and_are_upgraded() {
    let Some(_machine) = machine() else { return };
    let folder = tempfile::tempdir().unwrap();
    let packages = [None, Some(NEWER)].map(|version| package(folder.path(), version));
    let wire = Wire::new();
    let place = wire.place(1);
    let (made, disk) = debian(folder.path(), &packages, 1);
    let first = Guest::direct(&made, &disk, &place);
    let begin = Instant::now();
    first.until("the console responds", BOOT, || is_well(&first));
    said(&first, "Debian with the package", begin.elapsed());
    let api = Api::sign_in(&first, FIRST);
    api.choose(FIRST);
    let page = api.curl("/cluster", &[]);
    assert!(page.contains("owner-1"), "{page}");
    send(&first, "1");
    api.post("/api/v1/checks", &json!({ "check": "ping 127.0.0.1", "name": "loopback", "interval_s": 5 }));
    first.until("the agent's sample and the check's result are stored", SOON, || {
        api.number("load") == 1 && api.has("loopback", "1")
    });

    // A second machine, which already forms its own cluster, leaves it to join.
    let place = wire.place(2);
    let (made, disk) = debian(folder.path(), &packages, 2);
    let second = Guest::direct(&made, &disk, &place);
    second.until("the console responds", BOOT, || is_well(&second));
    let shells = [&first, &second].map(Shell::of);
    let offer = shells[0].run("elpis cluster add-node");
    let words = offer.lines().find_map(|line| line.trim().strip_prefix("elpis join "));
    let begin = Instant::now();
    shells[1].run(&format!("elpis join {}", words.unwrap_or_else(|| panic!("{offer}"))));
    let nodes = |shell: &Shell| {
        let (_, text) = shell.try_run("elpis --json cluster status");
        let seen: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        let nodes = seen["nodes"].as_array().cloned().unwrap_or_default();
        nodes.iter().filter(|node| node["state"] == "up").count()
    };
    first.until("two nodes are up", BOOT, || shells.iter().all(|shell| nodes(shell) == 2));
    println!("second node joined after {:.0} s", begin.elapsed().as_secs_f64());
    let copies = |shell: &Shell| {
        let (_, text) = shell.try_run("elpis cluster status");
        text.matches("replica").count()
    };
    first.until("the second node is a replica", BOOT, || copies(&shells[0]) >= 1);

    // On a plain Debian machine, the database, logs and spool share one disk.
    let begin = Instant::now();
    shells[1].run(
        "fallocate -l $(df --output=avail -B1 / | tail -1) /fill; dd if=/dev/zero of=/more bs=64k || true",
    );
    let told = || shells[0].try_run("elpis cluster status").1.contains("full");
    first.until("the first node reports the full disk", BOOT, told);
    println!("full disk reported after {:.0} s", begin.elapsed().as_secs_f64());
    shells[1].run("rm /fill /more");
    let begin = Instant::now();
    first.until("the node recovers", BOOT, || {
        nodes(&shells[0]) == 2 && copies(&shells[0]) >= 1 && shells[1].try_run("elpis appliance health").0
    });
    println!("recovered {:.0} s after space was freed", begin.elapsed().as_secs_f64());
    let (load, newest) = (api.number("load") + 1, api.ran("loopback"));
    send(&second, &load.to_string());
    first.until("reports and checks continue", SOON * 2, || {
        api.number("load") == load && api.ran("loopback") > newest
    });

    for (shell, name) in [(&shells[1], "owner-2"), (&shells[0], "owner-1")] {
        let begin = Instant::now();
        let load = api.number("load") + 1;
        shell.run(&format!("elpis node drain {name}"));
        shell.run("DEBIAN_FRONTEND=noninteractive dpkg --install /root/newer.deb");
        let old = "ls -l /proc/[0-9]*/exe 2>/dev/null | grep -c '/usr/bin/elpis.*(deleted)'";
        first.until("no process of the old package is running", SOON, || shell.try_run(old).1.trim() == "0");
        assert_eq!(shell.run("dpkg-query -W -f '${Version}' elpis").trim(), NEWER);
        first.until(&format!("{name} is healthy again"), SOON * 2, || {
            shell.try_run("elpis appliance health").0
        });
        shell.run(&format!("elpis node undrain {name}"));
        println!("{name} upgraded in {:.0} s", begin.elapsed().as_secs_f64());
        let newest = api.ran("loopback");
        send(&first, &load.to_string());
        first.until("reports and checks continue", SOON * 2, || {
            api.number("load") == load && api.ran("loopback") > newest
        });
    }
    let ledger = api.get("/api/v1/ledger");
    println!("run history: {ledger}");
    assert_eq!(ledger["recorded_twice"], 0, "{ledger}");
    let failed = shells[0].run("systemctl list-units --failed --no-legend --plain 'elpis*' | cat");
    assert_eq!(failed.trim(), "");
    // Removing the package from a running node stops all its processes and keeps its data.
    shells[1].run("dpkg --remove elpis");
    let left = shells[1].run("pgrep --list-full 'elpis|mariadbd' || test $? = 1");
    assert_eq!(left.trim(), "");
    shells[1].run("test -s /var/lib/elpis/raft.redb -a ! -e /usr/bin/elpis");
}

fn package(folder: &Path, version: Option<&str>) -> PathBuf {
    let here = root();
    // Use the release build: the debug build is too slow under emulation.
    let optimised = here.join("target/release/elpis");
    assert!(optimised.is_file(), "make iso-test builds {}", optimised.display());
    let package = folder.join(format!("elpis-{}.deb", version.unwrap_or("now")));
    let mut build = Command::new(here.join("deb/build"));
    build.arg(&optimised).arg(&package).envs(version.map(|version| ("ELPIS_VERSION", version)));
    well(&mut build);
    package
}

/// Builds a Debian system. Returns the directory with its kernel and initrd, and its disk.
fn debian(folder: &Path, packages: &[PathBuf; 2], number: u8) -> (PathBuf, Disk) {
    let made = folder.join(format!("owner-{number}"));
    let mut command = Command::new(root().join("tests/tests/system/boot/debian"));
    command.arg(base().expect("make iso-test creates it")).args(packages).arg(&made);
    well(command.args([FIRST, &number.to_string()]));
    let disk = Disk::of(&made.join("disk"));
    std::fs::remove_file(made.join("disk")).unwrap();
    (made, disk)
}

/// Returns whether the console is up and can reach its database.
fn is_well(guest: &Guest) -> bool {
    let url = format!("https://127.0.0.1:{}/healthz", guest.console);
    let asked = Command::new("curl").args(["--silent", "--insecure", "--max-time", "20", &url]).output();
    asked.is_ok_and(|answer| answer.stdout == b"ok\n")
}
