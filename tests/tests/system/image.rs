//! Static checks of the image's files without booting it: ports, units and commands.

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

/// The packet filter, the documentation and the units' listen addresses must list the same ports.
#[test]
fn port_lists_match() {
    let filter = read("iso/root/etc/nftables.conf");
    let set = filter.lines().find_map(|line| line.trim().strip_prefix("tcp dport {")).unwrap();
    let open: BTreeSet<u16> =
        set.split('}').next().unwrap().split(',').map(|port| port.trim().parse().unwrap()).collect();
    let documented: BTreeSet<u16> = read("docs/reference/ports.md")
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split("/tcp").next()?.parse().ok())
        .collect();
    // The SSH port is open only while SSH is enabled.
    let ssh = read("systemd/elpis-ssh.service");
    let ssh_port = ssh.split("turned_on { ").nth(1).unwrap().split(' ').next().unwrap();
    let all: BTreeSet<u16> = open.iter().copied().chain([ssh_port.parse().unwrap()]).collect();
    assert_eq!(documented, all, "docs/reference/ports.md and the packet filter");
    let mut listened = BTreeSet::new();
    for (_, text) in units() {
        let words: Vec<&str> = text.split_whitespace().collect();
        for pair in words.windows(2).filter(|pair| pair[0].ends_with("listen") || pair[0] == "--sql-port") {
            listened.insert(pair[1].rsplit(':').next().unwrap().parse::<u16>().unwrap());
        }
    }
    assert!(listened.remove(&162) && filter.contains(" udp dport 162 accept\n"), "the port for traps");
    assert!(read("docs/reference/ports.md").contains("\n| 162/udp |"));
    assert_eq!(listened, open, "the units' listen addresses and the packet filter");
}

/// The multicast group for discovering new machines must be the same in the code, the packet filter and the
/// documentation.
#[test]
fn discovery_address_matches_filter_and_docs() {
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
    assert_eq!(udp.count(), 3, "discovery over IPv4 and IPv6, and traps");
    let row = read("docs/reference/ports.md")
        .lines()
        .find(|line| line.contains("/udp"))
        .unwrap_or_default()
        .to_owned();
    assert!(row.starts_with(&format!("| {port}/udp |")) && row.contains(&address), "{row}");
    let segments = program.split("Ipv6Addr::new(").nth(1).unwrap().split(')').next().unwrap();
    let address: std::net::Ipv6Addr = segments.replace("0x", "").replace(", ", ":").parse().unwrap();
    assert!(filter.contains(&format!("ip6 daddr {address} udp dport {{ {port} }} accept")), "{address}");
    assert!(row.contains(&address.to_string()), "{row}");
}

/// The manifest that pins a release must be complete and sorted, with a hash for each package file.
#[test]
fn manifest_lists_every_package() {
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
    assert!(sorted.iter().eq(&names), "the manifest must be sorted and list each package once");
    let requested = read("iso/debian-packages");
    for name in requested.lines().filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace) {
        assert!(sorted.contains(name), "iso/manifest lacks {name}; run make iso-manifest");
    }
}

/// A unit that starts a nonexistent command would otherwise fail only in the booted image.
#[test]
fn units_start_existing_commands() {
    let mut checked = 0;
    for (name, text) in units() {
        let Some(start) = arguments(&text) else {
            continue;
        };
        let commands = start
            .split_whitespace()
            .take_while(|word| word.chars().all(|c| c.is_ascii_lowercase() || c == '-'));
        let commands: Vec<&str> = commands.take_while(|word| !word.starts_with('-')).collect();
        let output = Command::new(dev::program()).args(&commands).arg("--help").output().unwrap();
        assert!(output.status.success(), "{name}: elpis {}", commands.join(" "));
        let help = String::from_utf8_lossy(&output.stdout).into_owned();
        // `ExecStopPost` runs a systemd program, not ours.
        let ours = text.lines().filter(|line| !line.starts_with("ExecStopPost="));
        for option in ours.flat_map(str::split_whitespace).filter(|word| word.starts_with("--")) {
            assert!(help.contains(option), "{name}: elpis {} has no {option}", commands.join(" "));
        }
        checked += 1;
    }
    assert!(checked >= 9, "only {checked} units start this program");
}

/// Units that run unrestricted shells: one after a single-use emergency login code is entered, and one for
/// configured SSH keys.
const SHELL_UNITS: [&str; 2] = ["elpis-login@.service", "elpis-ssh.service"];

fn sandboxed_units() -> impl Iterator<Item = (String, String)> {
    units()
        .into_iter()
        .filter(|(name, _)| name.ends_with(".service") && !SHELL_UNITS.contains(&name.as_str()))
}

/// Every long-running service is sandboxed.
#[test]
fn every_unit_is_sandboxed() {
    for (name, text) in sandboxed_units() {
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

/// Long-running services report readiness and are restarted by systemd when they hang, because the node
/// daemon itself may be the one that hangs.
#[test]
fn every_service_has_a_watchdog() {
    let mut checked = 0;
    for (name, text) in units() {
        let starts = |command: &&str| {
            [" --", "\n"]
                .iter()
                .any(|next| text.contains(&format!("\nExecStart=/usr/bin/elpis {command}{next}")))
        };
        if !["node", "log-forwarder", "trap-server", "remote-gateway", "poller"]
            .into_iter()
            .chain(Role::ALL.map(Role::as_str))
            .any(|one| starts(&one))
        {
            continue;
        }
        for line in ["Type=notify", "NotifyAccess=main", "WatchdogSec=2min", "Restart=always"] {
            assert!(text.contains(&format!("\n{line}\n")), "{name} lacks {line}");
        }
        assert!(
            setting_values(&text, "RestrictAddressFamilies=").contains(&"AF_UNIX"),
            "{name} cannot reach systemd's notification socket"
        );
        checked += 1;
    }
    assert_eq!(checked, 5 + Role::ALL.len());
}

/// Manually maintained lists must include every service in the role table: the image's enabled units, the
/// package's units and the users.
#[test]
fn every_list_includes_every_service() {
    let starts = read("iso/customise");
    let starts = starts.split("\nenable ").nth(1).unwrap().replace("\\\n", " ");
    let starts: Vec<&str> = starts.lines().next().unwrap().split_whitespace().collect();
    let package = read("iso/packages/elpis/build");
    let package = package.split("\nunits=\"").nth(1).unwrap().split('"').next().unwrap();
    let users = read("iso/root/usr/lib/sysusers.d/elpis.conf");
    for role in Role::ALL.map(Role::as_str).into_iter().chain(["trap-server"]) {
        let unit = read(&format!("systemd/elpis-{role}.service"));
        assert!(
            unit.contains(&format!("\nExecStart=/usr/bin/elpis {role} --")),
            "the unit of {role} starts a different command"
        );
        assert!(
            starts.contains(&format!("elpis-{role}").as_str()),
            "iso/customise does not enable elpis-{role}"
        );
        assert!(package.split(' ').any(|unit| unit == role), "iso/packages/elpis/build omits elpis-{role}");
        assert!(users.contains(&format!("\nu elpis-{role} ")), "user elpis-{role} does not exist");
    }
}

/// A service that systemd stops during the handover could not release its shards.
#[test]
fn handover_precedes_the_stop_of_every_service() {
    let (node, handover) = (read("systemd/elpis-node.service"), read("systemd/elpis-handover.service"));
    assert!(setting_values(&node, "Wants=").contains(&"elpis-handover.service"));
    for name in Role::ALL.map(Role::as_str).into_iter().chain(["node", "trap-server"]) {
        assert!(
            setting_values(&handover, "After=").contains(&format!("elpis-{name}.service").as_str()),
            "{name}"
        );
    }
}

/// Setup decides between the node's services and the poller, so each must wait for it, also if it is started alone.
#[test]
fn no_service_of_a_node_runs_on_a_poller() {
    for name in Role::ALL.map(Role::as_str).into_iter().chain(["node", "trap-server", "form", "handover"]) {
        let unit = read(&format!("systemd/elpis-{name}.service"));
        assert_eq!(setting_values(&unit, "ConditionPathExists="), ["!/run/elpis-setup/poller"], "{name}");
        assert!(setting_values(&unit, "After=").contains(&"elpis-setup.service"), "{name}");
    }
}

/// Returns the arguments with which a unit runs `elpis`.
fn arguments(unit: &str) -> Option<&str> {
    let prefixes = ["ExecStart=/usr/bin/elpis ", "ExecStop=-/usr/bin/elpis "];
    unit.lines().find_map(|line| prefixes.iter().find_map(|prefix| line.strip_prefix(prefix)))
}

/// Returns a unit's `User=`, or `None` for root.
fn user(unit: &str) -> Option<&str> {
    unit.lines().find_map(|line| line.strip_prefix("User="))
}

/// Returns the values of a unit setting, from all lines that set it.
fn setting_values<'a>(unit: &'a str, setting: &str) -> Vec<&'a str> {
    let lines = unit.lines().filter_map(|line| line.strip_prefix(setting));
    lines.flat_map(str::split_whitespace).collect()
}

/// Each service has its own user with a fixed id in the image. Of the node's files, it sees only its own and
/// the sockets, and no key except one that is passed to it. Only the node daemon sees the rest.
#[test]
fn each_service_has_its_own_user_and_files() {
    let accounts = read("iso/root/usr/lib/sysusers.d/elpis.conf");
    let mut numbers = BTreeSet::new();
    let mut known = BTreeSet::new();
    for line in accounts.lines().filter(|line| !line.starts_with('#')) {
        let mut fields = line.split_whitespace();
        let (_, name, number) = (fields.next(), fields.next().unwrap(), fields.next().unwrap());
        let number: u32 = number.parse().unwrap_or_else(|_| panic!("{name} has no fixed id"));
        assert!(numbers.insert(number) && known.insert(name), "{line}");
    }
    let mut users = BTreeSet::new();
    for (name, text) in units().into_iter().filter(|(name, _)| name.ends_with(".service")) {
        let start = arguments(&text).unwrap();
        let command = start.split(' ').next().unwrap();
        let group = setting_values(&text, "Group=");
        let others = setting_values(&text, "SupplementaryGroups=")
            .into_iter()
            .filter(|group| *group != "systemd-journal");
        for group in group.iter().copied().chain(others) {
            assert!(known.contains(group), "{name}: the image has no group {group}");
        }
        // Network tests and log searches have a temporary user, and see none of the node's files.
        if start == "appliance serve-inspection" {
            assert!(text.contains("\nDynamicUser=yes\n"));
            assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n") && !text.contains("Paths="));
            continue;
        }
        // These units configure the machine itself and run briefly as root. Those that only talk to the
        // node daemon run as that daemon's user.
        if command == "appliance" {
            assert_eq!(
                user(&text),
                matches!(start, "appliance form" | "appliance hand-over").then_some("elpis"),
                "{name}"
            );
            assert!(!has_network_access(&text) || SHELL_UNITS.contains(&name.as_str()), "{name}");
            continue;
        }
        if command == "node" {
            assert_eq!(user(&text), Some("elpis"));
            assert!(
                text.contains(" --own-users "),
                "the node daemon must accept services only for their own roles"
            );
            assert!(users.insert("elpis".to_owned()));
            continue;
        }
        // The log forwarder reads the journal and none of the node's files.
        if command == "log-forwarder" {
            assert_eq!(user(&text), Some("elpis-log-forwarder"));
            assert_eq!(setting_values(&text, "BindPaths="), ["/var/lib/elpis/log-forwarder"]);
            assert_eq!(setting_values(&text, "SupplementaryGroups="), ["systemd-journal"]);
            assert!(!text.contains("BindReadOnlyPaths=") && !text.contains("ReadWritePaths="));
            assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"));
            continue;
        }
        // The trap server sees only its spool and the worker's socket.
        if command == "trap-server" {
            assert_eq!(user(&text), Some("elpis-trap-server"));
            assert_eq!(setting_values(&text, "BindPaths="), ["/var/lib/elpis/traps"]);
            assert_eq!(setting_values(&text, "BindReadOnlyPaths="), ["/var/lib/elpis/run/traps"]);
            assert_eq!(setting_values(&text, "CapabilityBoundingSet="), ["CAP_NET_BIND_SERVICE"]);
            assert!(!text.contains("SupplementaryGroups=") && !text.contains("ReadWritePaths="));
            assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"));
            continue;
        }
        // The poller sees only its own directory.
        if command == "poller" {
            assert_eq!(
                (user(&text), setting_values(&text, "StateDirectory=")),
                (Some("elpis-poller"), vec!["elpis/poller"])
            );
            assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"));
            assert!(!text.contains("\nBind") && !text.contains("ReadWritePaths="));
            continue;
        }
        // The command runner sees only the installed and the uploaded commands.
        if command == "run-command" {
            assert_eq!((user(&text), &group[..]), (Some("elpis-command"), &["elpis-command"][..]));
            assert_eq!(
                setting_values(&text, "TemporaryFileSystem="),
                ["/var/lib/elpis:ro", "/var/lib/elpis-data:ro"]
            );
            assert_eq!(
                setting_values(&text, "BindReadOnlyPaths="),
                ["-/var/lib/elpis-data/commands", "-/var/lib/elpis/uploaded-commands"]
            );
            assert!(!text.contains("SupplementaryGroups=") && !text.contains("ReadWritePaths="));
            continue;
        }
        // Each run of a plugin has a temporary user, and sees only the plugins.
        if command == "plugin-server" {
            assert!(text.contains("\nDynamicUser=yes\nUser=plugin%i\n"));
            assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"));
            assert_eq!(setting_values(&text, "BindReadOnlyPaths="), ["/var/lib/elpis/plugins"]);
            assert_eq!(setting_values(&text, "SupplementaryGroups="), ["elpis-plugin"]);
            assert!(text.contains("\nInaccessiblePaths=-/run/dbus -/run/systemd/journal "));
            assert!(!text.contains("BindPaths=") && !text.contains("ReadWritePaths="));
            continue;
        }
        // The remote gateway sees none of the node's files, and none of its sockets.
        if command == "remote-gateway" {
            assert_eq!(
                (user(&text), &group[..]),
                (Some("elpis-remote-gateway"), &["elpis-remote-gateway"][..])
            );
            assert!(text.contains(
                "\nTemporaryFileSystem=/var/lib/elpis:ro\nInaccessiblePaths=-/var/lib/elpis-data\n"
            ));
            assert_eq!(
                setting_values(&text, "RestrictAddressFamilies="),
                ["AF_UNIX", "AF_INET", "AF_INET6", "AF_NETLINK"]
            );
            for setting in ["BindPaths=", "BindReadOnlyPaths=", "ReadWritePaths=", "SupplementaryGroups="] {
                assert!(!text.contains(setting), "{name} has {setting}");
            }
            continue;
        }
        let own = format!("elpis-{command}");
        assert_eq!((name.as_str(), user(&text)), (format!("{own}.service").as_str(), Some(own.as_str())));
        assert!(known.contains(own.as_str()), "the image has no user {own}");
        assert_eq!(group, [own.as_str()], "{name}");
        assert!(text.contains("\nTemporaryFileSystem=/var/lib/elpis:ro\n"), "{name} sees all files");
        let reads: &[&str] = match command {
            // Files supplied by the operator: only the console writes the certificate, and the password file
            // may not exist.
            "tentacle-server" => {
                &["/var/lib/elpis/run", "/var/lib/elpis/certificate", "-/var/lib/elpis/tentacle.password"]
            }
            "console" => &["/var/lib/elpis/run", "-/var/lib/elpis-data/commands"],
            _ => &["/var/lib/elpis/run"],
        };
        assert_eq!(setting_values(&text, "BindReadOnlyPaths="), reads, "{name}");
        let writes: &[&str] = match command {
            "tentacle-server" => &["spool", "tentacle", "run/relay"],
            "data-server" => &["spool", "run/judge"],
            "worker" => &["run/traps"],
            "db-gate" => &["run/gate", "database/gate", "database/history/gate"],
            "console" => &["console", "certificate", "plugins", "uploaded-commands"],
            _ => &[],
        };
        let writes: Vec<String> = writes.iter().map(|path| format!("/var/lib/elpis/{path}")).collect();
        // The history database's disk may be missing.
        let bind_paths: Vec<&str> = setting_values(&text, "BindPaths=")
            .into_iter()
            .map(|path| path.trim_start_matches('-'))
            .collect();
        assert_eq!(bind_paths, writes, "{name}");
        // The console's socket for viewers.
        let sockets: &[&str] = if command == "console" { &["/run/elpis-read"] } else { &[] };
        assert_eq!(setting_values(&text, "ReadWritePaths="), sockets, "{name}");
        let key = ["tentacle-server", "db-gate"].contains(&command);
        assert_eq!(text.contains("node.key"), key, "{name} and the node's key");
        // Supplementary groups, which give access to other services' files.
        let mut groups = vec!["elpis-servers"];
        if !["tentacle-server", "network-server", "address-keeper"].contains(&command) {
            groups.push("elpis-database");
        }
        if ["tentacle-server", "data-server"].contains(&command) {
            groups.push("elpis");
        }
        assert_eq!(setting_values(&text, "SupplementaryGroups="), groups, "{name}");
        assert!(users.insert(own));
    }
    // One more user for the node daemon.
    assert_eq!(users.len(), 1 + Role::ALL.len(), "{users:?}");
}

/// The worker sends notifications over the network, and runs alert commands through a socket that no other
/// user may access.
#[test]
fn worker_has_network_and_command_socket() {
    let worker = read("systemd/elpis-worker.service");
    assert!(has_network_access(&worker) && has_network_access(&read("systemd/elpis-command@.service")));
    let socket = read("systemd/elpis-command.socket");
    let path = socket.lines().find_map(|line| line.strip_prefix("ListenStream=")).unwrap();
    assert!(worker.contains(&format!(" --command-socket {path}\n")), "{worker}");
    assert!(socket.contains("\nSocketGroup=elpis-worker\nSocketMode=0660\n"), "{socket}");
    assert!(
        read("iso/customise").contains(" elpis-command.socket ")
            && read("iso/packages/elpis/build").contains("elpis-command.socket")
    );
}

#[test]
fn only_the_network_server_and_the_console_reach_the_plugin_server() {
    let socket = read("systemd/elpis-plugin.socket");
    assert!(
        socket.contains("\nSocketUser=elpis-network-server\nSocketGroup=elpis-console\nSocketMode=0660\n")
    );
    let option = format!(" --plugin-socket {}", setting_values(&socket, "ListenStream=")[0]);
    for service in ["network-server", "console"] {
        assert!(read(&format!("systemd/elpis-{service}.service")).contains(&option), "{service}");
    }
    assert!(
        ["iso/customise", "iso/packages/elpis/build"]
            .iter()
            .all(|file| read(file).contains(" elpis-plugin.socket "))
    );
}

#[test]
fn only_the_console_reaches_the_remote_gateway() {
    let socket = read("systemd/elpis-remote-gateway.socket");
    assert!(socket.contains("\nSocketUser=elpis-console\nSocketGroup=elpis-console\nSocketMode=0600\n"));
    let option = format!(" --gateway-socket {} ", setting_values(&socket, "ListenStream=")[0]);
    assert!(read("systemd/elpis-console.service").contains(&option));
    assert!(
        ["iso/customise", "iso/packages/elpis/build"]
            .iter()
            .all(|file| read(file).contains(" elpis-remote-gateway.socket "))
    );
    let service = read("systemd/elpis-remote-gateway.service");
    assert!(!service.contains("[Install]"), "the gateway must not run until the console uses it");
    assert!(service.contains("\nStandardInput=socket\n") && service.contains("\nMemoryMax="));
}

/// Returns whether a unit has network access. The appliance audit applies the same rule.
fn has_network_access(unit: &str) -> bool {
    let families = setting_values(unit, "RestrictAddressFamilies=");
    let isolated = ["PrivateNetwork=yes", "IPAddressDeny=any"].iter().any(|line| unit.contains(line));
    families.contains(&"AF_PACKET") || (families.contains(&"AF_INET") && !isolated)
}

/// Checks systemd's exposure rating of what a compromised unit could do, from 0 (nothing) to 10 (everything).
#[test]
fn unit_exposure_is_within_limits() {
    /// Maximum ratings in tenths: for network-facing services, and for units that briefly run as root to work
    /// on disks and screens.
    const MAX_SERVICE_EXPOSURE: u32 = 14;
    const MAX_ROOT_EXPOSURE: u32 = 25;
    /// The node daemon sees other users' processes and kills those that hang, and queries the kernel for the
    /// machine's addresses. Its MariaDB calls `chown` when it creates a trigger.
    const MAX_DAEMON_EXPOSURE: u32 = 19;
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in sandboxed_units() {
        let path = folder.path().join(name.replace('@', "@x"));
        std::fs::write(&path, &text).unwrap();
        let output = Command::new("systemd-analyze")
            .args(["security", "--offline=true", "--no-pager"])
            .arg(&path)
            .output()
            .expect("make setup installs systemd-analyze");
        let report = String::from_utf8_lossy(&output.stdout).into_owned();
        let rating = report.rsplit("exposure level for ").next().and_then(|tail| tail.split(": ").nth(1));
        let rating = rating.and_then(|tail| tail.split_whitespace().next());
        let (whole, tenth) =
            rating.and_then(|number| number.split_once('.')).unwrap_or_else(|| panic!("{name}: {report}"));
        let rating = whole.parse::<u32>().unwrap() * 10 + tenth.parse::<u32>().unwrap();
        let max = match text.contains("\nUser=") {
            true if name == "elpis-node.service" => MAX_DAEMON_EXPOSURE,
            true => MAX_SERVICE_EXPOSURE,
            false => MAX_ROOT_EXPOSURE,
        };
        assert!(rating <= max, "{name}: exposure is {rating} tenths, but the maximum is {max}");
    }
}

#[test]
fn all_services_that_use_local_time_have_the_same_zone() {
    for service in ["console", "data-server", "network-server", "worker"] {
        let unit = read(&format!("systemd/elpis-{service}.service"));
        assert!(
            setting_values(&unit, "EnvironmentFile=").contains(&"/run/elpis-setup/environment"),
            "{service}"
        );
    }
}
