//! `elpis-agent setup` replaces a Pandora FMS agent, in a temporary root with a stand-in for systemd.

use super::{TIMEOUT, exec_module, value};
use crate::support::debian::run;
use crate::support::dev::{DevCluster, program};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

const NAME: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
const OWN_CONFIG: &str = "etc/elpis-agent/agent.conf";
const STOCK_CONFIG: &str = "etc/pandora/pandora_agent.conf";
const DROP_IN: &str = "etc/systemd/system/elpis-agent.service.d/takeover.conf";
const PLUGIN: &str = "#!/bin/sh\necho plugin >>\"$ROOT/runs\"\n\
    echo '<module><name>Plugin</name><type>generic_data</type><data>5</data></module>'\n";

struct Machine(PathBuf);

impl Machine {
    fn write(&self, name: &str, text: &str) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o700)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap_or_default()
    }

    fn shell(&self, line: &str) -> (bool, String) {
        let mut command = Command::new("sh");
        command
            .current_dir(&self.0)
            .env("ROOT", &self.0)
            .env("AGENT", program().with_file_name("elpis-agent"));
        run(command.args(["-c", &format!("PATH=$ROOT/bin:$PATH; {line}")]))
    }

    #[track_caller]
    fn assert_agent(&self, arguments: &str, succeeds: bool, text: &str) {
        let (success, output) =
            self.shell(&format!("\"$AGENT\" {arguments} --config {OWN_CONFIG} --state-dir \"$ROOT/state\""));
        assert!(success == succeeds && output.contains(text), "{output}");
    }

    /// Asserts that the stock agent runs, and that the cluster stores its report with this value.
    fn assert_stock_works(&self, dev: &DevCluster, load: f64) {
        assert!(
            self.shell("test -e stock-enabled -a -e stock-running -a ! -e pid -a ! -e state/enrollment.json")
                .0
        );
        assert_eq!([self.read(OWN_CONFIG), self.read(DROP_IN)], ["address auto\n", ""]);
        let file = format!("{NAME}.{load}.data");
        let module =
            format!("<module><name>Load</name><type>generic_data</type><data>{load}</data></module>");
        self.write(&file, &format!("<agent_data agent_name='{NAME}' agent_alias='shop' group='Web' group_id='2'>{module}</agent_data>"));
        dev.run(&["tentacle-client", "send", &self.0.join(file).display().to_string()]);
        wait_for(dev, "Load", load);
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.shell("bin/systemctl stop elpis-agent.service");
        eprintln!("{}", self.read("log"));
    }
}

fn wait_for(dev: &DevCluster, module: &str, expected: f64) {
    let (what, list) = (format!("{module} is {expected}"), ["module", "list", "--agent", NAME]);
    dev.wait_for_json(&what, TIMEOUT, &list, |modules| value(modules, module) == Some(expected));
}

/// Returns the arguments of `setup`, with a new token that takes over this group.
fn setup_arguments(dev: &DevCluster, machine: &Machine, group: &str) -> String {
    let server = dev.env("ELPIS_CONSOLE_1");
    let token: Value =
        dev.json(&["agent", "token", "create", "--server", &server, "--uses", "2", "--take-over", group]);
    let field = |name: &str| token[name].as_str().unwrap();
    machine.write("token", field("token"));
    format!(
        "setup --server {server} --pin {} --token-file token --pandora-config {STOCK_CONFIG}",
        field("pin")
    )
}

#[test]
fn stock_agent_is_stopped_only_after_a_stored_report_and_can_be_handed_back() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    let machine = Machine(dev.dir().join("machine"));
    let stock = format!(
        "server_ip 127.0.0.1\nserver_port 1\nagent_name {NAME}\nremote_config 1\nmodule_plugin count\n{}",
        exec_module("Load", "echo 9")
    );
    for (name, text) in [
        ("bin/systemctl", include_str!("systemctl")),
        (OWN_CONFIG, "address auto\n"),
        ("etc/pandora/plugins/count", PLUGIN),
        ("stock-enabled", ""),
        ("stock-running", ""),
        ("stock-user", ""),
        ("tools/answer", "#!/bin/sh\ncd \"${0%/*}\" && cat lib/empty lib/deep/value\n"),
        ("tools/lib/empty", ""),
        ("tools/lib/deep/value", "42\n"),
    ] {
        machine.write(name, text);
    }
    machine.assert_stock_works(&dev, 1.0);
    let shown = dev.run(&["agent", "show", NAME]);
    assert!(shown.contains("in its reports: `group_id`"), "{shown}");
    dev.run(&["agent", "collection", "upload", "tools", &machine.0.join("tools").display().to_string()]);
    machine
        .write("remote.conf", &format!("{stock}file_collection tools\n{}", exec_module("Answer", "answer")));
    dev.run(&["agent", "config", "set", NAME, &machine.0.join("remote.conf").display().to_string()]);

    let setup = setup_arguments(&dev, &machine, "Servers");
    machine.write(STOCK_CONFIG, &format!("{stock}broker_agent db\n"));
    machine.assert_agent(&setup, false, "broker agent would stop reporting");
    machine.write(STOCK_CONFIG, &stock);
    machine.assert_agent(&setup, false, "outside this token's group");

    let setup = setup_arguments(&dev, &machine, "All");
    machine.write("broken", "");
    machine.assert_agent(&format!("{setup} --wait 1"), false, "no report was stored within 1 s");
    machine.assert_stock_works(&dev, 2.0);
    assert_eq!(machine.read("runs"), "");

    fs::remove_file(machine.0.join("broken")).unwrap();
    machine.assert_agent(&setup, true, "its history continue in the group Web");
    assert_eq!(value(&dev.json(&["module", "list", "--agent", NAME]), "Load"), Some(9.0));
    assert!(machine.shell("test ! -e stock-enabled -a ! -e stock-running").0);
    assert!(machine.read(DROP_IN).contains("User=root\n"));
    assert_eq!(machine.shell("stat -c %a etc/elpis-agent/plugins/count").1.trim(), "700");
    wait_for(&dev, "Plugin", 5.0);
    wait_for(&dev, "Answer", 42.0);
    assert!(machine.read("runs").starts_with("stopped\nplugin\n"), "{}", machine.read("runs"));
    machine.assert_agent(&setup, true, &format!("Already enrolled as {NAME}"));

    machine.assert_agent("hand-back", true, "as it was before");
    machine.assert_stock_works(&dev, 3.0);
    assert_eq!(machine.read(STOCK_CONFIG), stock);
    assert_eq!(dev.json(&["agent", "config", "show", NAME])["state"], "served");
    machine.assert_agent("hand-back", false, "nothing to undo");

    // Neither unprivileged account gains anything from the files that it can write.
    machine.write("stock-user", "pandora");
    machine.write(
        STOCK_CONFIG,
        &format!("agent_name {NAME}\npandora_user root\n{}", exec_module("Load", "echo 9")),
    );
    let planted = ["state/remote-config.json", "state/collections/1/tools/answer"];
    for name in planted {
        machine.write(name, "planted");
    }
    machine.assert_agent(
        &setup_arguments(&dev, &machine, "All"),
        true,
        "runs as pandora and without a sandbox",
    );
    assert!(planted.iter().all(|name| machine.read(name) != "planted"));
}
