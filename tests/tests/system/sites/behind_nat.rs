//! Two sites with the same addresses, each in its own network namespace behind NAT and a firewall.

use super::{TIMEOUT, network::Poller};
use crate::support::dev::{DevCluster, program};
use crate::support::network::{Namespace, ip, run, run_in_central_network};
use crate::support::snmptrap::net_snmp;
use elpis_test_devices::unpacked_tool;
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};

/// In every site, the addresses of the poller, and of a device with SNMP and a web server.
const POLLER: &str = "192.0.2.1";
const DEVICE: &str = "192.0.2.2";
const LINK_DOWN: &str = "1.3.6.1.6.3.1.1.5.3";
const LINK_UP: &str = "1.3.6.1.6.3.1.1.5.4";
const ROUTER: &str = "add table ip router; \
    add chain ip router nat { type nat hook postrouting priority 100; }; add rule ip router nat oifname wan masquerade; \
    add chain ip router in { type filter hook input priority 0; }; add rule ip router in iifname wan ct state new drop; \
    add chain ip router out { type filter hook output priority 0; }";

struct Daemon(Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

struct Site<'a> {
    dev: &'a DevCluster,
    web_server: Option<Daemon>,
    _snmpd: Daemon,
    poller: Poller,
    namespace: Namespace,
}

impl<'a> Site<'a> {
    /// Adds a site with a group of the same name, and starts its network.
    fn start(dev: &'a DevCluster, name: &str, number: u8) -> Site<'a> {
        let (namespace, gateway) = (Namespace::create(name), format!("198.51.100.{}", number * 4 + 1));
        let inside = |arguments: &str| ip(&format!("-n {} {arguments}", namespace.0));
        ip(&format!("link add {name} type veth peer name wan netns {}", namespace.0));
        ip(&format!("address add {gateway}/30 dev {name}"));
        ip(&format!("link set {name} up"));
        inside(&format!("address add 198.51.100.{}/30 dev wan", number * 4 + 2));
        for arguments in [
            "link set lo up",
            "link set wan up",
            &format!("address add {POLLER} dev lo"),
            &format!("address add {DEVICE} dev lo"),
        ] {
            inside(arguments);
        }
        inside(&format!("route add {gateway} dev wan src {POLLER}"));
        run(namespace.command("nft").arg(ROUTER));
        // The development cluster listens only on loopback.
        std::fs::write(format!("/proc/sys/net/ipv4/conf/{name}/route_localnet"), "1").unwrap();
        run(Command::new("nft").arg(format!(
            "add table ip cluster; add chain ip cluster nat {{ type nat hook prerouting priority -100; }}; \
             add rule ip cluster nat iifname {name} tcp dport 443 dnat to {}",
            dev.address("CONSOLE", "n1")
        )));

        let config = dev.dir().join(format!("{name}.conf"));
        std::fs::write(
            &config,
            format!("dontLogTCPWrappersConnects yes\nrocommunity s3cret\nsysName gw\nsysLocation {name}\n"),
        )
        .unwrap();
        let mut snmpd = namespace.command(unpacked_tool("snmpd/usr/sbin/snmpd"));
        snmpd.env(
            "LD_LIBRARY_PATH",
            unpacked_tool(&format!("snmpd/usr/lib/{}-linux-gnu", std::env::consts::ARCH)),
        );
        snmpd.env("MIBS", "").env("SNMP_PERSISTENT_DIR", dev.dir().join(format!("{name}.snmp")));
        snmpd.args(["-f", "-C", "-I", "-smux", "-c"]).arg(config).arg(format!("udp:{DEVICE}:161"));
        let mut web_server = namespace.command("python3");
        web_server
            .args(["-m", "http.server", "--bind", DEVICE, "8000"])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let [snmpd, web_server] = [snmpd, web_server].map(|mut command| Daemon(command.spawn().unwrap()));
        dev.wait_until("the device is up", TIMEOUT, || {
            let sockets = run(namespace.command("ss").arg("-lntu"));
            [161, 8000].iter().all(|port| sockets.contains(&format!("{DEVICE}:{port}")))
        });

        dev.run(&["group", "add", name]);
        let token = dev.json(&["site", "add", name, "--group", name])["token"].as_str().unwrap().to_owned();
        let mut command = namespace.command(program());
        command.args([
            "poller",
            "--server",
            &gateway,
            "--trap-listen",
            "0.0.0.0:162",
            "--tentacle-listen",
            "0.0.0.0:41121",
        ]);
        command.env("NO_PROXY", "*");
        let poller = Poller::spawn(dev, command, &token, name);
        dev.wait_for_json("it connects", TIMEOUT, &["site", "show", name], |site| {
            site["state"] == "connected"
        });
        Site { dev, web_server: Some(web_server), _snmpd: snmpd, poller, namespace }
    }

    /// Sends a trap or an inform from the device, and returns whether that has succeeded.
    fn notify(&self, program: &str, options: &str, oid: &str) -> bool {
        let outer =
            net_snmp(program, &format!("{options} --clientaddr={DEVICE} {POLLER} 42 {oid}"), self.dev.dir());
        let mut command = self.namespace.command(outer.get_program());
        command.args(outer.get_args()).envs(outer.get_envs().map(|(name, value)| (name, value.unwrap())));
        command.output().unwrap().status.success()
    }

    fn report(&self, agent: &str, value: u32) {
        let file = self.dev.dir().join(format!("{agent}.{value}.data"));
        let module =
            format!("<module><name>load</name><type>generic_data</type><data>{value}</data></module>");
        std::fs::write(
            &file,
            format!("<agent_data agent_name='{agent}' group='Servers' interval='300'>{module}</agent_data>"),
        )
        .unwrap();
        run(self
            .namespace
            .command(program())
            .args(["tentacle-client", "send", "--server", &format!("{POLLER}:41121")])
            .arg(file));
    }

    fn set_link(&self, is_up: bool) {
        run(self.namespace.command("nft").arg(if is_up {
            "flush chain ip router out"
        } else {
            "add rule ip router out oifname wan drop"
        }));
    }
}

fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}

/// Returns some fields of each row.
fn fields(rows: &Value, names: &[&str]) -> Value {
    rows.as_array()
        .unwrap()
        .iter()
        .map(|row| Value::from_iter(names.iter().map(|name| row[name].clone())))
        .collect()
}

fn wait_for_module(dev: &DevCluster, agent: &str, name: &str, (field, expected): (&str, &str)) {
    dev.wait_for_json(
        &format!("{agent}/{name} has {field} {expected}"),
        TIMEOUT,
        &["module", "list"],
        |modules| {
            modules
                .as_array()
                .unwrap()
                .iter()
                .any(|one| one["agent"] == agent && one["name"] == name && one[field] == expected)
        },
    );
}

/// Only the first site may receive the community, so only its device gets a name.
fn discovers_and_checks_separately(dev: &DevCluster, [_, south]: &mut [Site<'_>; 2]) {
    let file = dev.dir().join("community");
    std::fs::write(&file, "s3cret").unwrap();
    dev.run(&words(&format!(
        "credential add lan --targets 192.0.2.0/24@north --secret-file {}",
        file.display()
    )));
    for (site, name) in [("north", "gw@north"), ("south", "192.0.2.2@south")] {
        dev.run(&words(&format!("discovery add {site} --group {site} --network {DEVICE} --ports 8000 --snmp-credentials lan --resolve-names no")));
        dev.run(&["discovery", "run", site, "--wait"]);
        assert_eq!(
            fields(&dev.json(&["discovery", "results", site]), &["name", "state"]),
            json!([[name, "new"]])
        );
        dev.run(&["discovery", "accept", site, "--all"]);
        dev.run(&["agent", "set", name, "--interval", "2s"]);
    }
    assert!(dev.json(&["discovery", "show", "south"])["warnings"].to_string().contains("may not be sent"));
    wait_for_module(dev, "gw@north", "SNMP uptime", ("status", "normal"));
    let found = dev
        .json(&words(&format!("discovery probe {DEVICE} --site north --snmp-credential lan --ports 8000")));
    assert_eq!(found[0]["agent"], "gw@north", "{found}");

    wait_for_module(dev, "192.0.2.2@south", "Port 8000", ("status", "normal"));
    south.web_server = None;
    wait_for_module(dev, "192.0.2.2@south", "Port 8000", ("status", "critical"));
    wait_for_module(dev, "gw@north", "Port 8000", ("status", "normal"));
}

fn assigns_traps_by_site(dev: &DevCluster, [north, south]: &[Site<'_>; 2]) {
    let file = dev.dir().join("password");
    std::fs::write(&file, "only-the-cluster").unwrap();
    dev.run(&words(&format!("trap settings set --communities-file {}", file.display())));
    dev.run(&words(&format!(
        "trap user set ops --auth-protocol sha --auth-password-file {}",
        file.display()
    )));
    dev.run(&words("trap rule set Link --oid linkDown --clear-oid linkUp"));
    assert!(north.notify(
        "snmpinform",
        "-v3 -u ops -l authNoPriv -a SHA -A only-the-cluster -r 20",
        LINK_DOWN
    ));
    assert!(south.notify("snmptrap", "-v2c -c wrong", LINK_DOWN));
    assert!(south.notify("snmpinform", "-v2c -c only-the-cluster", LINK_UP));
    let traps = fields(&dev.json(&["trap", "list"]), &["source", "agent", "node"]);
    assert_eq!(
        traps,
        json!([[DEVICE, "192.0.2.2@south", "south@south"], [DEVICE, "gw@north", "north@north"]])
    );
    wait_for_module(dev, "gw@north", "Trap: Link", ("status", "critical"));
    dev.wait_for_json("the rejection is shown", TIMEOUT, &["trap", "servers"], |servers| {
        servers.to_string().contains("192.0.2.2: wrong community")
    });
}

fn confines_reports_to_their_site(dev: &DevCluster, [north, south]: &[Site<'_>; 2]) {
    north.report("web", 1);
    wait_for_module(dev, "web@north", "load", ("value", "1.00000"));
    dev.run(&words("settings set --new-agents hold"));
    south.report("web", 2);
    dev.wait_until("it is held", TIMEOUT, || dev.try_run(&words("agent approve web@south")).0);
    dev.run(&words("settings set --new-agents accept"));
    wait_for_module(dev, "web@south", "load", ("value", "2.00000"));
    let groups = "USE elpis; SELECT g.name FROM tagent a JOIN tgroup g USING (id_group) WHERE a.name LIKE 'web@%' ORDER BY a.name";
    assert_eq!(dev.sql(groups), ["north", "south"]);
    dev.run(&words("agent add db --site north"));
    for (site, name, agent, value) in
        [(north, "db", "db", 4), (south, "db", "db@south", 5), (south, "web@north", "web@north@south", 6)]
    {
        site.report(name, value);
        wait_for_module(dev, agent, "load", ("value", &format!("{value}.00000")));
    }
    wait_for_module(dev, "db", "load", ("value", "4.00000"));
}

fn buffers_traps_and_reports(dev: &DevCluster, [north, _]: &mut [Site<'_>; 2]) {
    north.set_link(false);
    assert!(north.notify("snmptrap", "-v2c -c only-the-cluster", LINK_UP));
    north.report("web", 3);
    north.poller.restart();
    north.set_link(true);
    wait_for_module(dev, "web@north", "load", ("value", "3.00000"));
    wait_for_module(dev, "gw@north", "Trap: Link", ("status", "normal"));
    assert_eq!(dev.json(&["trap", "list"]).as_array().unwrap().len(), 3);
}

#[test]
fn two_sites_with_the_same_addresses_are_monitored_separately() {
    run_in_central_network(|_| {
        let dev = DevCluster::managed(&["--nodes", "1"]);
        let mut sites = [Site::start(&dev, "north", 0), Site::start(&dev, "south", 1)];
        discovers_and_checks_separately(&dev, &mut sites);
        assigns_traps_by_site(&dev, &sites);
        confines_reports_to_their_site(&dev, &sites);
        buffers_traps_and_reports(&dev, &mut sites);
    });
}

#[test]
fn a_poller_that_reaches_no_target_is_a_problem_although_another_covers_for_it() {
    run_in_central_network(|_| {
        let dev = DevCluster::up(&["--nodes", "1"]);
        let _site = Site::start(&dev, "north", 0);
        // This one is in the cluster's network, from which the device cannot be reached.
        let mut command = Command::new(program());
        command.args(["poller", "--server", &dev.address("CONSOLE", "n1")]).env("NO_PROXY", "*");
        let token = dev.json(&["site", "token", "north"]);
        let _blind = Poller::spawn(&dev, command, token["token"].as_str().unwrap(), "blind");
        let check = format!("tcp {DEVICE}:8000 timeout 1");
        for agent in (1..=super::AGENT_COUNT).map(|number| format!("web-{number}")) {
            dev.run(&["check", "add", &check, "--site", "north", "--agent", &agent, "--interval", "2"]);
        }
        dev.wait_for_json("it is the only problem of the site", TIMEOUT, &["problem", "list"], |problems| {
            let problems = problems.to_string();
            problems.contains("Poller blind@north: reachability") && !problems.contains("web-")
        });
    });
}
