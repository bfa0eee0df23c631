//! Installs a poller on a clean Debian machine with the command from an appliance's console, and runs its container image
//! and the appliance as pollers.

use crate::support::api::Api;
use crate::support::command::run;
use crate::support::container::Container;
use crate::support::lan::Lan;
use crate::support::machine::{BOOT_TIMEOUT, Observe, RUNNING_ALONE, TIMEOUT};
use crate::support::paths::{base_archive, binary, debian_archive, repository, script};
use crate::support::root::build_root;
use crate::support::sandbox::{in_sandbox, new_folder};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CONFIG: &str = "/etc/elpis-poller/poller.conf";
/// Stands in for a built-in plugin. It succeeds only as a temporary user who cannot see the poller's files.
const PLUGIN: &str =
    "#!/bin/sh\n[ $(id -u) -ge 61184 ] && echo OK && ! ls /var/lib/elpis-poller && ! ls /etc/elpis-poller\n";

#[test]
#[ignore = "3 minutes: make test-containers"]
fn the_package_the_image_and_the_appliance_run_checks_until_they_are_revoked() {
    let (base, debian) = (base_archive(), debian_archive("bookworm"));
    in_sandbox(|| {
        let (lan, root) = (Lan::new(), build_root(&base));
        run(Command::new(repository("iso/packages/poller/build"))
            .args([binary("elpis"), root.join("usr/share/elpis/agent/elpis-poller-amd64.deb")])
            .env("DPKG_DEB_COMPRESSOR_TYPE", "none"));
        run(Command::new(repository("iso/packages/sign"))
            .arg(root.join("usr/share/elpis/agent"))
            .env("ELPIS_VERSION", "90.0.0"));
        let appliance = Container::appliance(&root, lan.port(1), "");
        let (machine, image) = (Container::debian(&debian, lan.port(2)), build_image(&base));
        appliance.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
        let api = Api::first_sign_in(&appliance, &appliance);
        check_package(&machine, &api);
        check_image(&image, &appliance, &api);
        check_appliance(&root, &lan, &appliance, &api);
    });
}

/// Adds a site with a ping check of the same name, and returns its token and command.
fn add_site(api: &Api, name: &str) -> Value {
    let site = api.post("/api/v1/sites", &json!({ "name": name, "server": "10.9.0.1" }));
    api.post(
        "/api/v1/checks",
        &json!({ "check": "ping 10.9.0.201", "name": name, "site": name, "interval_s": 5 }),
    );
    site
}

fn check_package(machine: &Container, api: &Api) {
    // The shell already runs as root, and the machine has no sudo.
    let install = |site: Value, arguments: &str| {
        machine
            .run(&format!("sudo() {{ shift; \"$@\"; }}; {} {arguments}", site["command"].as_str().unwrap()))
    };
    let site = add_site(api, "branch");
    let output = install(site.clone(), "");
    assert!(output.contains("The poller node-2 of the site branch is running"), "{output}");
    machine.wait_until("the poller pings", TIMEOUT, || api.has_value("branch", "1"));
    assert_eq!(machine.run("ps -C elpis -o user:20=").trim(), "elpis-poller");
    assert_eq!(machine.run(&format!("stat -c %a {CONFIG}")).trim(), "600");
    machine
        .run("! grep -rE 'elpis_site_[0-9a-f]' /etc /var/lib/elpis-poller /var/log /proc/[0-9]*/cmdline -s");

    // Running the command again updates the package, and keeps the settings and the identity.
    fs::create_dir_all(machine.path("usr/lib/nagios/plugins")).unwrap();
    fs::write(machine.path("usr/lib/nagios/plugins/check_ssh"), PLUGIN).unwrap();
    machine.run(&format!("chmod -R 755 /usr/lib/nagios && sed -i s/^PLUGINS=no/PLUGINS=yes/ {CONFIG}"));
    assert!(install(site, "-s -- --auto-update").contains("already is the poller node-2"));
    let has_state = |state: &str| api.get("/api/v1/agent-updates")[0]["state"] == state;
    machine.wait_until("it accepts updates", TIMEOUT, || has_state("outdated"));
    api.post("/api/v1/agent-updates/start", &json!({ "site": "branch" }));
    machine.wait_until("it has updated itself", BOOT_TIMEOUT, || has_state("current"));
    machine
        .run("grep -qa updates/90.0.0/elpis-poller /proc/$(systemctl show -P MainPID elpis-poller)/cmdline");
    assert_eq!(machine.run("systemctl show -P NRestarts elpis-poller").trim(), "0");
    let plugin = json!({ "check": "plugin check_ssh -H 10.9.0.201", "agent": "ssh", "name": "plugin", "site": "branch", "interval_s": 5 });
    api.post("/api/v1/checks", &plugin);
    machine.wait_until("the plugin runs in its sandbox", TIMEOUT, || {
        let modules = api.get("/api/v1/modules").as_array().cloned().unwrap_or_default();
        modules.iter().any(|module| module["name"] == "plugin" && module["status"] == "normal")
    });

    api.post("/api/v1/sites/branch/pollers/node-2/revoke", &json!({}));
    // A unit that is about to restart is "activating".
    machine.wait_until("the revoked poller stays stopped", TIMEOUT, || {
        machine.try_run("systemctl is-active elpis-poller").1.trim() == "inactive"
    });
    let files = machine.run("ls -A /var/lib/elpis-poller");
    assert!(files.contains("buffer") && !files.contains("checks"), "{files}");
    let output = install(api.post("/api/v1/sites/branch/token", &json!({ "server": "10.9.0.1" })), "");
    assert!(output.contains("of the site branch is running"), "{output}");

    machine.run("dpkg --purge elpis-poller");
    assert_eq!(
        machine.run("find / /run -xdev -name '*elpis*' ! -path '/run/systemd/*'; pgrep -l elpis; true"),
        ""
    );
}

fn check_appliance(root: &Path, lan: &Lan, node: &Container, api: &Api) {
    let token = add_site(api, "plant")["token"].as_str().unwrap().to_owned();
    let settings =
        format!("elpis.poller=10.9.0.1 elpis.token={token} elpis.allow=plugins elpis.plain=10.9.0.0/24");
    let poller = Container::appliance(root, lan.port(3), &settings);
    poller.wait_for_text("Poller, connected to 10.9.0.1:443", BOOT_TIMEOUT);
    poller.wait_until("the poller pings", TIMEOUT, || api.has_value("plant", "1"));
    assert_eq!(poller.run("elpis appliance health").trim(), "Poller, connected to 10.9.0.1:443");
    poller.run("! test -e /var/lib/elpis/node.json && test -e /var/lib/elpis/poller/state.json");
    assert_eq!(poller.run("systemctl list-units --failed --plain --no-legend 'elpis-*'"), "");

    let module = "<module><name>forwarded</name><type>generic_data</type><data>7</data></module>";
    poller.run(&format!(
        "echo \"<agent_data agent_name='web'>{module}</agent_data>\" >/tmp/web.1.data && \
         ! elpis tentacle-client send --server 127.0.0.1:41121 /tmp/web.1.data && \
         elpis tentacle-client send --server 10.9.0.3:41121 /tmp/web.1.data"
    ));
    node.wait_until("the report is held", TIMEOUT, || node.try_run("elpis agent approve web@plant").0);
    poller.wait_until("the report arrives", TIMEOUT, || api.has_value("forwarded", "7"));
    let audit = poller.try_run("elpis appliance audit").1;
    assert!(audit.contains("has its own user") && !audit.contains("the listener on port"), "{audit}");
    let plugin = json!({ "check": "plugin check_tcp -H 10.9.0.1 -p 443", "agent": "tcp", "site": "plant" });
    let test: Value = serde_json::from_str(&api.post_once("/api/v1/checks/test", &plugin)).unwrap();
    assert_eq!((&test["status"], &test["node"]), (&json!("normal"), &json!("node-3@plant")), "{test}");

    poller.run("systemctl kill --signal KILL elpis-poller");
    poller.wait_until("the crash shows", TIMEOUT, || {
        poller.try_run("elpis appliance health").1.contains("Starting the poller")
    });
    poller.wait_until("it has restarted", TIMEOUT, || poller.try_run("elpis appliance health").0);
    api.post("/api/v1/sites/plant/pollers/node-3/revoke", &json!({}));
    poller.wait_for_text("the cluster has refused this poller", TIMEOUT);
    assert!(!poller.try_run("elpis appliance health").0);
    poller.run("! test -e /var/lib/elpis/poller/checks && elpis appliance factory-reset --confirm node-3");
    poller.wait_for_text(RUNNING_ALONE, BOOT_TIMEOUT);
}

fn build_image(base: &Path) -> PathBuf {
    let image = new_folder().join("poller.tar");
    run(Command::new(repository("iso/packages/poller/image")).arg(binary("elpis")).arg(base).arg(&image));
    image
}

fn check_image(image: &Path, appliance: &Container, api: &Api) {
    let (site, token_file) = (add_site(api, "shop"), new_folder().join("token"));
    fs::write(&token_file, site["token"].as_str().unwrap()).unwrap();
    let mut poller = script("run-image")
        .arg(image)
        .args(["--server", "10.9.0.1", "--name", "image", "--enroll-token-file", "-"])
        .stdin(fs::File::open(token_file).unwrap())
        .spawn()
        .unwrap();
    appliance.wait_until("the image pings", TIMEOUT, || {
        assert_eq!(poller.try_wait().unwrap(), None);
        api.has_value("shop", "1")
    });
    api.post("/api/v1/sites/shop/pollers/image/revoke", &json!({}));
    appliance.wait_until("the revoked poller exits", TIMEOUT, || poller.try_wait().unwrap().is_some());
    assert_eq!(poller.wait().unwrap().code(), Some(1));
}
