//! Sends single agent reports over Tentacle.

use super::machine::{Machine, Observe, Service, TIMEOUT};
use super::paths::binary;
use std::process::Command;

/// Sends an agent report with this load value, retrying until it is accepted.
pub(crate) fn send_report(machine: &dyn Machine, load: &str) {
    send_report_as(machine, "probe", load);
}

pub(crate) fn send_report_as(machine: &dyn Machine, agent: &str, load: &str) {
    let file = machine.folder().join(format!("{agent}.0001.data"));
    std::fs::write(&file, REPORT_TEMPLATE.replace("AGENT", agent).replace("LOAD", load)).unwrap();
    let server = machine.endpoint(Service::Tentacle);
    machine.wait_until("the report is accepted", TIMEOUT, || {
        let sent = Command::new(binary("elpis"))
            .args(["tentacle-client", "send", "--tls", "--server", &server, &file.display().to_string()])
            .output()
            .unwrap();
        sent.status.success()
    });
}

const REPORT_TEMPLATE: &str = "<?xml version='1.0' encoding='UTF-8'?>\n<agent_data os_name='Linux' interval='60' version='1' \
    agent_name='AGENT'>\n<module>\n<name><![CDATA[load]]></name>\n<type><![CDATA[generic_data]]></type>\n\
    <data><![CDATA[LOAD]]></data>\n</module>\n</agent_data>\n";
