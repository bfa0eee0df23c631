//! Two network namespaces joined by a link: the cluster's network and an isolated one.

use std::ffi::OsStr;
use std::process::Command;

pub(crate) const CENTRAL_ADDRESS: &str = "10.140.70.1";
pub(crate) const ISOLATED_ADDRESS: &str = "10.140.70.110";
/// Holds the name of the isolated namespace. It is set only for the process in the central one.
const NAMESPACE_VARIABLE: &str = "ELPIS_TEST_ISOLATED_NAMESPACE";
/// Lets only responses leave, and counts the attempts to connect.
const FIREWALL: &str = "add table inet firewall; add counter inet firewall blocked; \
    add chain inet firewall out { type filter hook output priority 0; policy drop; }; \
    add rule inet firewall out oifname lo accept; \
    add rule inet firewall out ct direction reply accept; \
    add rule inet firewall out meta l4proto udp counter name blocked; \
    add rule inet firewall out tcp flags syn / syn,ack counter name blocked";

/// Runs a command that must succeed, and returns its standard output.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{command:?}: {stdout}{stderr}");
    stdout.into_owned()
}

pub(crate) fn ip(arguments: &str) {
    run(Command::new("ip").args(arguments.split(' ')));
}

fn command_in(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace]).arg(program);
    command
}

/// A network namespace, which is deleted on drop.
pub(crate) struct Namespace(pub(crate) String);

impl Namespace {
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        command_in(&self.0, program)
    }

    pub(crate) fn create(side: &str) -> Namespace {
        let name = format!("elpis-{}-{side}", std::process::id());
        ip(&format!("netns add {name}"));
        Namespace(name)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "del", &self.0]).status();
    }
}

/// The isolated network, as seen from the central one.
pub(crate) struct IsolatedNetwork(String);

impl IsolatedNetwork {
    /// Returns a command that runs in this network.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        command_in(&self.0, program)
    }

    pub(crate) fn block_outgoing_connections(&self) {
        run(self.command("nft").arg(FIREWALL));
    }

    /// Returns the number of packets with which this network has tried to connect to the outside.
    pub(crate) fn blocked_packets(&self) -> u64 {
        let counter = run(self.command("nft").arg("list counter inet firewall blocked"));
        counter.split_whitespace().skip_while(|word| *word != "packets").nth(1).unwrap().parse().unwrap()
    }
}

/// Runs `body` in the central network. To get all its threads and children there, the current test is started again
/// in a process inside that namespace.
pub(crate) fn run_in_central_network(body: impl FnOnce(&IsolatedNetwork)) {
    if let Ok(namespace) = std::env::var(NAMESPACE_VARIABLE) {
        return body(&IsolatedNetwork(namespace));
    }
    let test = std::thread::current().name().unwrap().to_owned();
    assert!(nix::unistd::geteuid().is_root(), "this test creates network namespaces; run it as root");
    let (central, isolated) = (Namespace::create("central"), Namespace::create("isolated"));
    ip(&format!("-n {} link add v0 type veth peer name v0 netns {}", central.0, isolated.0));
    for (Namespace(name), address) in [(&central, CENTRAL_ADDRESS), (&isolated, ISOLATED_ADDRESS)] {
        ip(&format!("-n {name} address add {address}/24 dev v0"));
        ip(&format!("-n {name} link set v0 up"));
        ip(&format!("-n {name} link set lo up"));
    }
    let mut command = command_in(&central.0, std::env::current_exe().unwrap());
    let output = run(command.args(["--exact", &test]).env(NAMESPACE_VARIABLE, &isolated.0));
    assert!(output.contains(" 1 passed"), "the test did not run: {output}");
}
