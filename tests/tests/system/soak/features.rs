//! Configures the features that work in the background, with their counterparts.

use crate::support::dev::{DevCluster, program};
use crate::support::recorder::{Behavior, Recorder};
use elpis_test_devices::{TimeSeriesServer, free_port};
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

const POLICY: &str = r#"version: 1
templates: [{name: Counter, source: "{name: Counter, modules: [{name: count, critical: 1000000..}]}"}]
policies: [{name: Counters, templates: [Counter], agent_patterns: "web-*"}]
"#;

pub(super) struct Counterparts {
    mail: Recorder,
    prometheus: TimeSeriesServer,
    collection_point: Child,
    dir: tempfile::TempDir,
}

pub(super) fn enable(dev: &DevCluster) -> Counterparts {
    let (dir, mail, web) =
        (tempfile::tempdir().unwrap(), Recorder::smtp(Behavior::AcceptAll), Recorder::webhook().port);
    let (path, smtp, metrics, sync) = (dir.path().display().to_string(), mail.port, free_port(), free_port());
    for name in ["incoming", "backups"] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
    }
    std::fs::write(dir.path().join("plugin"), "#!/bin/sh\necho 'OK | length=2'\n").unwrap();
    std::fs::write(dir.path().join("policy.yaml"), POLICY).unwrap();
    let mut server = Command::new(program());
    server.args([
        "tentacle-server",
        "-a",
        "127.0.0.1",
        "-p",
        &sync.to_string(),
        "-s",
        &format!("{path}/incoming"),
        "-I",
        "-o",
    ]);
    let collection_point = server.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let counterparts =
        Counterparts { mail, prometheus: TimeSeriesServer::prometheus(metrics), collection_point, dir };
    let commands = format!(
        "alert setup --email ops@example.org --smtp-server smtp://127.0.0.1:{smtp} --heartbeat http://127.0.0.1:{web}/
         backup key --out {path}/backup.key
         settings set --backup-destination {path}/backups
         history set --here --days 30
         plugin add queue --file {path}/plugin --nagios
         config apply {path}/policy.yaml
         export add metrics prometheus http://127.0.0.1:{metrics} --agents web-*
         sync add plant 127.0.0.1:{sync}
         trap rule set Link --oid linkDown --clear-oid linkUp
         service add Shop --member web-1/count --member web-2/count
         prediction add Tomorrow --source web-1/count --ahead 1d
         discovery add local --network 127.0.0.1/32 --ports {web} --resolve-names no
         report schedule add Weekly --report weekly-summary --frequency weekly --recipients boss@example.org --owner admin"
    );
    for command in commands.lines() {
        dev.run(&Vec::from_iter(command.split_whitespace()));
    }
    let checks = [
        format!("http http://127.0.0.1:{web}/"),
        format!("tcp {}", dev.env("ELPIS_SINK")),
        "plugin queue".to_owned(),
    ];
    for (number, check) in (1..=30).zip(checks.iter().cycle()) {
        dev.run(&["check", "add", check, "--agent", &format!("host-{number}"), "--interval", "10"]);
    }
    counterparts
}

impl Counterparts {
    /// Starts the work that would otherwise be due too rarely.
    pub(super) fn exercise(&self, dev: &DevCluster, round: u32) {
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let module =
            format!("<module><name>time</name><type>generic_data</type><data>{time}</data></module>");
        let report = format!("<agent_data agent_name='web-plant' interval='300'>{module}</agent_data>");
        std::fs::write(self.dir.path().join(format!("incoming/web-plant.{time}.data")), report).unwrap();
        dev.run(&["discovery", "run", "local"]);
        // A report can be sent manually only ten times per hour.
        if round.is_multiple_of(4) {
            dev.run(&["report", "schedule", "send", "1"]);
        }
    }

    pub(super) fn assert_used(&self) {
        for recipient in ["ops@example.org", "boss@example.org"] {
            let count = self.mail.received().iter().filter(|email| email.contains(recipient)).count();
            println!("{count} emails to {recipient}");
            assert!(count > 0);
        }
        let synced = self.prometheus.query("elpis_module_value{agent='web-plant'}").unwrap();
        assert!(synced.contains("web-plant"), "no recent report was synced and exported: {synced}");
    }
}

impl Drop for Counterparts {
    fn drop(&mut self) {
        self.collection_point.kill().unwrap();
        self.collection_point.wait().unwrap();
    }
}
