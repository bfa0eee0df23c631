//! Numbered reports and informs, each of which must be stored exactly once.

use super::NODES;
use crate::support::dev::{DevCluster, program};
use crate::support::snmptrap::net_snmp;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

const AGENTS: usize = 30;
const INTERVAL: Duration = Duration::from_secs(5);
const INFORM_OID: &str = "1.3.6.1.4.1.8072.9999";

pub(super) struct Load {
    stop: Sender<()>,
    /// Returns the number of reports per agent, and the OIDs of the acknowledged informs.
    thread: JoinHandle<(usize, BTreeSet<String>)>,
}

/// Sends a report of every agent, and tries the next node until one acknowledges them all.
fn report(dir: &Path, servers: &[String], number: usize) {
    let time = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let files = Vec::from_iter((1..=AGENTS).map(|agent| {
        let file = dir.join(format!("web-{agent}.{number}.data"));
        let module = |(name, kind)| {
            format!("<module><name>{name}</name><type>{kind}</type><data>{number}</data></module>")
        };
        let modules = [("count", "generic_data"), ("text", "generic_data_string")].map(module).concat();
        std::fs::write(
            &file,
            format!(
                "<agent_data agent_name='web-{agent}' interval='30' timestamp='{time}'>{modules}</agent_data>"
            ),
        )
        .unwrap();
        file
    }));
    let started = Instant::now();
    for server in servers.iter().cycle().skip(number) {
        let mut client = Command::new(program());
        let output = client
            .args(["tentacle-client", "send", "--timeout", "5", "--server", server])
            .args(&files)
            .output()
            .unwrap();
        if output.status.success() {
            break;
        }
        assert!(started.elapsed() < super::TIMEOUT, "no node accepts reports: {output:?}");
    }
    for file in files {
        std::fs::remove_file(file).unwrap();
    }
}

impl Load {
    pub(super) fn start(dev: &DevCluster) -> Load {
        let [tentacle, traps] = ["TENTACLE", "TRAP"].map(|port| NODES.map(|node| dev.address(port, node)));
        let (stop, stopped) = channel();
        let thread = std::thread::spawn(move || {
            let (dir, mut number, mut informs) = (tempfile::tempdir().unwrap(), 0, BTreeSet::new());
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                number += 1;
                report(dir.path(), &tentacle, number);
                let oid = format!("{INFORM_OID}.{number}");
                let arguments = format!("-v2c -c public -r2 -t1 {} 42 {oid}", traps[number % traps.len()]);
                informs.extend(
                    net_snmp("snmpinform", &arguments, dir.path())
                        .output()
                        .unwrap()
                        .status
                        .success()
                        .then_some(oid),
                );
            }
            (number, informs)
        });
        dev.wait_until("the agents exist", super::TIMEOUT, || stored_counts(dev).len() == AGENTS);
        Load { stop, thread }
    }

    /// Returns what was lost or stored twice.
    pub(super) fn stop_and_verify(self, dev: &DevCluster) -> Vec<String> {
        drop(self.stop);
        let (reports, informs) = self.thread.join().unwrap();
        println!("acknowledged: {} reports and {} informs", reports * AGENTS, informs.len());
        dev.wait_until("the last reports are stored", super::TIMEOUT, || {
            stored_counts(dev).iter().all(|row| row.ends_with(&format!("\t{reports}")))
        });
        let wrong =
            stored_counts(dev).into_iter().filter(|row| !row.ends_with(&format!("\t{reports}").repeat(3)));
        let stored_once =
            BTreeSet::from_iter(dev.sql("SELECT oid FROM ttrap GROUP BY oid HAVING COUNT(*)=1"));
        assert!(informs.len() > reports / 2);
        let informs = informs
            .difference(&stored_once)
            .map(|oid| format!("the inform {oid} is not stored exactly once"));
        wrong.map(|row| format!("samples, distinct values and last value: {row}")).chain(informs).collect()
    }
}

fn stored_counts(dev: &DevCluster) -> Vec<String> {
    dev.sql("SELECT a.name, COUNT(*), COUNT(DISTINCT d.data), MAX(d.data) FROM tagent a JOIN tagent_module m USING (id_agent) \
         JOIN tagent_data d USING (id_agent_module) WHERE m.name='count' GROUP BY a.name",
    )
}
