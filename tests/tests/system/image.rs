//! What the image's files say, without booting it: ports, units, commands.

use crate::support::dev;
use crate::support::root;
use elpis_node_api::Role;
use std::collections::BTreeSet;
use std::process::Command;

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn units() -> Vec<(String, String)> {
    let folder = std::fs::read_dir(root().join("systemd")).unwrap();
    let names = folder.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    names.map(|name| (name.clone(), read(&format!("systemd/{name}")))).collect()
}

/// The packet filter, the documentation and what the units listen on name the same ports.
#[test]
fn three_lists_of_ports_are_one() {
    let filter = read("iso/root/etc/nftables.conf");
    let set = filter.lines().find_map(|line| line.trim().strip_prefix("tcp dport {")).unwrap();
    let open: BTreeSet<u16> =
        set.split('}').next().unwrap().split(',').map(|port| port.trim().parse().unwrap()).collect();
    let written: BTreeSet<u16> = read("docs/ports.md")
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split("/tcp").next()?.parse().ok())
        .collect();
    // SSH has its port open only while it is on.
    let ssh = read("systemd/elpis-ssh.service");
    let turned_on = ssh.split("turned_on { ").nth(1).unwrap().split(' ').next().unwrap();
    let all: BTreeSet<u16> = open.iter().copied().chain([turned_on.parse().unwrap()]).collect();
    assert_eq!(written, all, "docs/ports.md and the packet filter");
    let mut listened = BTreeSet::new();
    for (_, text) in units() {
        let words: Vec<&str> = text.split_whitespace().collect();
        for pair in words.windows(2).filter(|pair| pair[0].ends_with("listen")) {
            listened.insert(pair[1].rsplit(':').next().unwrap().parse::<u16>().unwrap());
        }
    }
    assert_eq!(listened, open, "what the units listen on and the packet filter");
}

/// The group on which new machines are heard of is the same in the program, the packet filter and the documentation.
#[test]
fn new_machines_are_heard_where_the_filter_lets_them_in() {
    let program = read("cluster/src/beacon.rs");
    let group = program.split("Ipv4Addr::new(").nth(1).unwrap();
    let (address, rest) = group.split_once(')').unwrap();
    let address = address.replace(", ", ".");
    let port = rest.trim_start_matches(", ").split(')').next().unwrap();
    let filter = read("iso/root/etc/nftables.conf");
    assert!(
        filter.contains(&format!("ip daddr {address} udp dport {{ {port} }} accept")),
        "{address} {port}"
    );
    let udp = filter.lines().filter(|line| line.contains("udp dport") && !line.contains("sport"));
    assert_eq!(udp.count(), 1);
    let row = read("docs/ports.md").lines().find(|line| line.contains("/udp")).unwrap_or_default().to_owned();
    assert!(row.starts_with(&format!("| {port}/udp |")) && row.contains(&address), "{row}");
}

/// What a release is held to: whole, sorted, with a hash for each package's file.
#[test]
fn the_manifest_names_every_package() {
    let manifest = read("iso/manifest");
    let mut names = Vec::new();
    for line in manifest.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        assert_eq!(words.len(), 4, "{line}");
        let digit = |c: char| c.is_ascii_digit() || ('a'..='f').contains(&c);
        assert!(words[3].len() == 64 && words[3].chars().all(digit), "no SHA-256: {line}");
        names.push(words[0]);
    }
    let sorted: BTreeSet<&str> = names.iter().copied().collect();
    assert!(sorted.iter().eq(&names), "sorted, each package once");
    let asked = read("iso/packages");
    for name in asked.lines().filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace) {
        assert!(sorted.contains(name), "iso/manifest lacks {name}: make iso-manifest");
    }
}

/// A unit that starts a command which this program does not have would fail only in the booted image.
#[test]
fn units_start_commands_that_there_are() {
    let mut seen = 0;
    for (name, text) in units() {
        let Some(start) = text.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/elpis ")) else {
            continue;
        };
        let commands = start
            .split_whitespace()
            .take_while(|word| word.chars().all(|c| c.is_ascii_lowercase() || c == '-'));
        let commands: Vec<&str> = commands.take_while(|word| !word.starts_with('-')).collect();
        let done = Command::new(dev::program()).args(&commands).arg("--help").output().unwrap();
        assert!(done.status.success(), "{name}: elpis {}", commands.join(" "));
        let help = String::from_utf8_lossy(&done.stdout).into_owned();
        // What runs when it has ended is systemd's.
        let ours = text.lines().filter(|line| !line.starts_with("ExecStopPost="));
        for option in ours.flat_map(str::split_whitespace).filter(|word| word.starts_with("--")) {
            assert!(help.contains(option), "{name}: elpis {} has no {option}", commands.join(" "));
        }
        seen += 1;
    }
    assert!(seen >= 9, "only {seen} units start this program");
}

/// Shells, which may do everything: after somebody typed a code that was made for it, and for whose key was given.
const SHELLS: [&str; 2] = ["elpis-login@.service", "elpis-ssh.service"];

fn sandboxed() -> impl Iterator<Item = (String, String)> {
    units().into_iter().filter(|(name, _)| name.ends_with(".service") && !SHELLS.contains(&name.as_str()))
}

/// Everything that runs for long is shut in.
#[test]
fn every_unit_is_sandboxed() {
    for (name, text) in sandboxed() {
        for line in [
            "NoNewPrivileges=yes",
            "ProtectSystem=strict",
            "ProtectKernelModules=yes",
            "RestrictNamespaces=yes",
            "MemoryDenyWriteExecute=yes",
            "SystemCallArchitectures=native",
        ] {
            assert!(text.contains(line), "{name} lacks {line}");
        }
        assert!(text.contains("CapabilityBoundingSet="), "{name} keeps all capabilities");
    }
}

/// What runs for long says when it is ready and is started anew when it hangs; the node agent may be what hangs.
#[test]
fn systemd_watches_every_server() {
    let mut seen = 0;
    for (name, text) in units() {
        let starts = |command: &&str| text.contains(&format!("\nExecStart=/usr/bin/elpis {command} --"));
        if !["node", "log-forwarder"].into_iter().chain(Role::ALL.map(Role::as_str)).any(|one| starts(&one)) {
            continue;
        }
        for line in ["Type=notify", "NotifyAccess=main", "WatchdogSec=2min", "Restart=always"] {
            assert!(text.contains(&format!("\n{line}\n")), "{name} lacks {line}");
        }
        assert!(
            words(&text, "RestrictAddressFamilies=").contains(&"AF_UNIX"),
            "{name} does not reach systemd"
        );
        seen += 1;
    }
    assert_eq!(seen, 2 + Role::ALL.len());
}

/// Lists that no program makes name every server of the table of roles: the image's units that start, the package's units,
/// the users.
#[test]
fn no_list_forgets_a_server() {
    let starts = read("iso/customise");
    let starts = starts.split("\nenable ").nth(1).unwrap().replace("\\\n", " ");
    let starts: Vec<&str> = starts.lines().next().unwrap().split_whitespace().collect();
    let package = read("deb/build");
    let package = package.split("\nunits=\"").nth(1).unwrap().split('"').next().unwrap();
    let users = read("iso/root/usr/lib/sysusers.d/elpis.conf");
    for role in Role::ALL.map(Role::as_str) {
        let unit = read(&format!("systemd/elpis-{role}.service"));
        assert!(
            unit.contains(&format!("\nExecStart=/usr/bin/elpis {role} --")),
            "{role}'s unit starts something else"
        );
        assert!(
            starts.contains(&format!("elpis-{role}").as_str()),
            "iso/customise does not enable elpis-{role}"
        );
        assert!(package.split(' ').any(|unit| unit == role), "deb/build leaves elpis-{role} out");
        assert!(users.contains(&format!("\nu elpis-{role} ")), "there is no user elpis-{role}");
    }
}

/// The user that a unit names; `None` = root.
fn user(unit: &str) -> Option<&str> {
    unit.lines().find_map(|line| line.strip_prefix("User="))
}

/// Words behind a setting of a unit, wherever it is repeated.
fn words<'a>(unit: &'a str, setting: &str) -> Vec<&'a str> {
    let lines = unit.lines().filter_map(|line| line.strip_prefix(setting));
    lines.flat_map(str::split_whitespace).collect()
}

/// Each server has a user of its own name, which the image knows by a number that stays; of the node's files it finds its
/// own and the sockets, no key but the one that is handed to it, and only the node agent the others.
#[test]
fn each_server_has_a_user_and_files_of_its_own() {
    let accounts = read("iso/root/usr/lib/sysusers.d/elpis.conf");
    let mut numbers = BTreeSet::new();
    let mut known = BTreeSet::new();
    for line in accounts.lines().filter(|line| !line.starts_with('#')) {
        let mut fields = line.split_whitespace();
        let (_, name, number) = (fields.next(), fields.next().unwrap(), fields.next().unwrap());
        let number: u32 = number.parse().unwrap_or_else(|_| panic!("{name} has no fixed number"));
        assert!(numbers.insert(number) && known.insert(name), "{line}");
    }
    let mut users = BTreeSet::new();
    for (name, text) in units().into_iter().filter(|(name, _)| name.ends_with(".service")) {
        let start = text.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/elpis ")).unwrap();
        let command = start.split(' ').next().unwrap();
        let group = words(&text, "Group=");
        let others =
            words(&text, "SupplementaryGroups=").into_iter().filter(|group| *group != "systemd-journal");
        for group in group.iter().copied().chain(others) {
            assert!(known.contains(group), "{name}: the image has no group {group}");
        }
        // Those work on the machine itself, as root for a moment; the last one speaks to the node agent as itself.
        if command == "appliance" {
            assert_eq!(user(&text), start.starts_with("appliance form").then_some("elpis"), "{name}");
            assert!(!faces_network(&text) || SHELLS.contains(&name.as_str()), "{name}");
            continue;
        }
        if command == "node" {
            assert_eq!(user(&text), Some("elpis"));
            assert!(text.contains(" --own-users "), "it hears servers for their own roles only");
            assert!(users.insert("elpis".to_owned()));
            continue;
        }
        // It reads the journal, and nothing of the node.
        if command == "log-forwarder" {
            assert_eq!(user(&text), Some("elpis-log-forwarder"));
            assert_eq!(words(&text, "BindPaths="), ["/var/lib/elpis/log-forwarder"]);
            assert_eq!(words(&text, "SupplementaryGroups="), ["systemd-journal"]);
            assert!(!text.contains("BindReadOnlyPaths=") && !text.contains("ReadWritePaths="));
            assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"));
            continue;
        }
        // It runs what root put into one folder, and finds nothing of the node.
        if command == "run-command" {
            assert_eq!((user(&text), &group[..]), (Some("elpis-command"), &["elpis-command"][..]));
            assert_eq!(words(&text, "TemporaryFileSystem="), ["/var/lib/elpis:ro", "/var/lib/elpis-data:ro"]);
            assert_eq!(words(&text, "BindReadOnlyPaths="), ["-/var/lib/elpis-data/commands"]);
            assert!(!text.contains("SupplementaryGroups=") && !text.contains("ReadWritePaths="));
            continue;
        }
        let own = format!("elpis-{command}");
        assert_eq!((name.as_str(), user(&text)), (format!("{own}.service").as_str(), Some(own.as_str())));
        assert!(known.contains(own.as_str()), "the image has no user {own}");
        assert_eq!(group, [own.as_str()], "{name}");
        assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"), "{name} sees all files");
        let reads: &[&str] = match command {
            // What the operator gave: the certificate is the console's to write, the password may not be there.
            "tentacle-server" => {
                &["/var/lib/elpis/run", "/var/lib/elpis/certificate", "-/var/lib/elpis/tentacle.password"]
            }
            "console" => &["/var/lib/elpis/run", "-/var/lib/elpis-data/commands"],
            _ => &["/var/lib/elpis/run"],
        };
        assert_eq!(words(&text, "BindReadOnlyPaths="), reads, "{name}");
        let writes: &[&str] = match command {
            "tentacle-server" => &["spool", "tentacle", "run/relay"],
            "data-server" => &["spool", "run/judge"],
            "db-gate" => &["run/gate", "database/gate", "database/history/gate"],
            "console" => &["console", "certificate"],
            _ => &[],
        };
        let writes: Vec<String> = writes.iter().map(|path| format!("/var/lib/elpis/{path}")).collect();
        // A disk of the history database may be missing.
        let held: Vec<&str> =
            words(&text, "BindPaths=").into_iter().map(|path| path.trim_start_matches('-')).collect();
        assert_eq!(held, writes, "{name}");
        // Its socket for users who only look.
        let sockets: &[&str] = if command == "console" { &["/run/elpis-read"] } else { &[] };
        assert_eq!(words(&text, "ReadWritePaths="), sockets, "{name}");
        let key = ["tentacle-server", "db-gate"].contains(&command);
        assert_eq!(text.contains("node.key"), key, "{name} and the node's key");
        // Who is in the group of what is not its own.
        let mut groups = vec!["elpis-servers"];
        if !["tentacle-server", "network-server", "address-keeper"].contains(&command) {
            groups.push("elpis-database");
        }
        if ["tentacle-server", "data-server"].contains(&command) {
            groups.push("elpis");
        }
        assert_eq!(words(&text, "SupplementaryGroups="), groups, "{name}");
        assert!(users.insert(own));
    }
    // The node agent's, too.
    assert_eq!(users.len(), 1 + Role::ALL.len(), "{users:?}");
}

/// Messages of alerts leave from there, and by commands, which the worker has run at a socket that nobody else may use.
#[test]
fn the_worker_has_a_way_to_others() {
    let worker = read("systemd/elpis-worker.service");
    assert!(faces_network(&worker) && faces_network(&read("systemd/elpis-command@.service")));
    let socket = read("systemd/elpis-command.socket");
    let path = socket.lines().find_map(|line| line.strip_prefix("ListenStream=")).unwrap();
    assert!(worker.contains(&format!(" --command-socket {path}\n")), "{worker}");
    assert!(socket.contains("\nSocketGroup=elpis-worker\nSocketMode=0660\n"), "{socket}");
    assert!(
        read("iso/customise").contains(" elpis-command.socket ")
            && read("deb/build").contains("elpis-command.socket")
    );
}

/// It has a way to others: the audit on a machine asks the same.
fn faces_network(unit: &str) -> bool {
    let families = words(unit, "RestrictAddressFamilies=");
    let shut = ["PrivateNetwork=yes", "IPAddressDeny=any"].iter().any(|line| unit.contains(line));
    families.contains(&"AF_PACKET") || (families.contains(&"AF_INET") && !shut)
}

/// What a unit could do if it were taken over, as systemd itself rates it: 0 nothing, 10 everything.
#[test]
fn no_unit_is_exposed() {
    /// In tenths: servers, which talk to others, and what works on disks and screens as root for a moment.
    const SERVER: u32 = 14;
    const ROOT: u32 = 25;
    /// The node agent sees the processes of other users and kills those that hang, and asks the kernel for the machine's
    /// addresses.
    const NODE: u32 = 18;
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in sandboxed() {
        let path = folder.path().join(name.replace('@', "@x"));
        std::fs::write(&path, &text).unwrap();
        let Ok(done) = Command::new("systemd-analyze")
            .args(["security", "--offline=true", "--no-pager"])
            .arg(&path)
            .output()
        else {
            println!("skipped: there is no systemd-analyze here");
            return;
        };
        let said = String::from_utf8_lossy(&done.stdout).into_owned();
        let rated = said.rsplit("exposure level for ").next().and_then(|tail| tail.split(": ").nth(1));
        let rated = rated.and_then(|tail| tail.split_whitespace().next());
        let (whole, tenth) =
            rated.and_then(|number| number.split_once('.')).unwrap_or_else(|| panic!("{name}: {said}"));
        let rated = whole.parse::<u32>().unwrap() * 10 + tenth.parse::<u32>().unwrap();
        let most = match text.contains("\nUser=elpis") {
            true if name == "elpis-node.service" => NODE,
            true => SERVER,
            false => ROOT,
        };
        assert!(rated <= most, "{name}: {rated} tenths, {most} at most");
    }
}

#[test]
fn all_services_that_use_local_time_have_the_same_zone() {
    for service in ["console", "data-server", "network-server", "worker"] {
        let unit = read(&format!("systemd/elpis-{service}.service"));
        assert!(words(&unit, "EnvironmentFile=").contains(&"/run/elpis-setup/environment"), "{service}");
    }
}
