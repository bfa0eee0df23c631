//! Runs the shipped templates against recordings of real devices (see `recordings/README.md`) and against local servers.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod agents;
mod servers;

use elpis_discovery::{Ports, ReverseDns, ScanOptions, SnmpCredential, Targets, scan};
use elpis_monitor::check::definition;
use elpis_monitor::check::device_outage::is_effect;
use elpis_monitor::{Agent, Check, Context, GlobalSettings, Module, ModuleState, Reading, Status, process};
use elpis_probe::{Limits, Outcome, ProbeRequest, Prober};
use elpis_templates::{Host, Template, Values, shipped};
use elpis_test_devices::{Recording, SnmpAgent};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const HOST: Host<'static> = Host { name: "device", address: "127.0.0.1" };
const RECORDINGS: &str = "tests/recordings";
const TIMEOUT: Duration = Duration::from_secs(30);

/// A check of a template, with what it returned.
struct CheckResult {
    module: Module,
    value: String,
    /// The value after its multiplier; NaN if it is not a number.
    number: f64,
    status: Status,
}

fn template(name: &str) -> &'static Template {
    shipped().iter().find(|template| template.name == name).unwrap()
}

/// Returns the state of a module that receives the same value for as long as any flip-flop setting needs.
fn lasting_state(module: &Module, value: &str) -> ModuleState {
    let (settings, mut state) = (GlobalSettings::default(), ModuleState::new(module));
    for now in (1..=5).map(|sample| 1_800_000_000 + 300 * sample) {
        let reading = Reading { time: now, raw: value.to_owned(), given_status: None };
        let context = Context { now, local_offset_s: 0, mute: false, settings: &settings };
        state = process(&Agent::default(), module, &state, &reading, &context).state;
    }
    state
}

/// Runs a template against a port of 127.0.0.1, which must have all required tables.
async fn run(template: &Template, port: u16, community: &str) -> Vec<CheckResult> {
    let (results, empty_tables) = run_with(template, port, community, &[]).await;
    assert_eq!(empty_tables, [""; 0]);
    results
}

/// Expands a template with its tables, and runs every check. Also returns the required tables that are empty. The variable
/// `ca` is a certificate to trust.
async fn run_with(
    template: &Template,
    port: u16,
    community: &str,
    variables: &[(&str, &str)],
) -> (Vec<CheckResult>, Vec<String>) {
    let prober = Prober::new(Limits { snmp_timeout: TIMEOUT, ..Limits::default() }, Arc::new(|| true));
    let mut values: Values = ["port", "snmp_port"].map(|name| (name.to_owned(), port.to_string())).into();
    values.extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    let ca = values.remove("ca").unwrap_or_default();
    let check_of = |module: &Module| {
        let mut check = Check { community: community.to_owned(), ..module.check.clone().unwrap() };
        check.set_parameter("ca", ca.clone());
        check
    };
    let mut empty_tables = Vec::new();
    let mut checks = template.expand(HOST, &values).unwrap();
    for table in &template.tables {
        let access = template.snmp_access(HOST, &values).unwrap();
        let request =
            ProbeRequest { check: &check_of(&access), kind: access.module_type, target: HOST.address };
        let walk = prober.walk_snmp(request, &table.oids(), 10 * TIMEOUT).await.unwrap();
        assert_eq!(walk.errors, [""; 0]);
        let rows = table.rows(&walk.columns).unwrap();
        empty_tables.extend((rows.is_empty() && !table.is_optional).then(|| table.name.clone()));
        checks.extend(template.expand_table(table, &rows, HOST, &values).unwrap());
    }
    let mut results = Vec::new();
    for module in checks.into_iter().map(|check| check.module) {
        let (state, value) =
            match prober.run(&check_of(&module), module.module_type, HOST.address).await.outcome {
                Outcome::Data(value) => (lasting_state(&module, &value), value),
                other => {
                    (ModuleState { status: Status::Unknown, ..ModuleState::default() }, format!("{other:?}"))
                }
            };
        results.push(CheckResult {
            module,
            value,
            number: state.data.parse().unwrap_or(f64::NAN),
            status: state.status,
        });
    }
    (results, empty_tables)
}

/// Asserts that a check's value is within a range.
#[track_caller]
fn assert_value(results: &[CheckResult], name: &str, range: RangeInclusive<f64>) {
    let result = results.iter().find(|result| result.module.name == name).expect(name);
    assert!(
        range.contains(&result.number),
        "{name}: {} ({}) is not in {range:?}",
        result.number,
        result.value
    );
}

fn read_recording(file: &str) -> String {
    std::fs::read_to_string(Path::new(RECORDINGS).join(file)).expect(file)
}

#[tokio::test]
async fn every_template_runs_against_a_server_or_a_recording() {
    let files =
        std::fs::read_dir(RECORDINGS).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let recorded: String =
        files.filter(|file| file.ends_with(".expected")).map(|file| read_recording(&file)).collect();
    for template in shipped() {
        match template.name.as_str() {
            "Linux host (SNMP)" => servers::net_snmp(template).await,
            "Linux host (agent)" => agents::verify(template, "agent-linux.txt"),
            "Windows host (agent)" => agents::verify(template, "agent-windows.txt"),
            "Web site" => servers::web_site(template).await,
            "HTTP server" => servers::http(template).await,
            "HTTPS server" => servers::https(template).await,
            "Mail server" => servers::smtp(template).await,
            "IMAP server" => servers::imap(template).await,
            "DNS server" => servers::dns(template).await,
            // These need privileges, so they have tests of their own.
            servers::PING | servers::SSH => {}
            name => {
                assert!(recorded.contains(&format!(": {name}\n")), "{name} has no server and no recording");
            }
        }
    }
}

#[tokio::test]
async fn a_ups_may_report_tenths() {
    for (file, temperature) in [("ups-huawei-gse200m", 290), ("ups-eaton-93e-80", 29)] {
        let text =
            format!("{}\n1.3.6.1.2.1.33.1.2.7.0|2|{temperature}", read_recording(&format!("{file}.snmprec")));
        let agent = SnmpAgent::start("public", Recording::parse(&text));
        let results = run(template("UPS"), agent.address.port(), "public").await;
        assert_value(&results, "Input 1 voltage", 210.0..=250.0);
        assert_value(&results, "Battery temperature", 29.0..=29.0);
    }
}

#[tokio::test]
async fn the_errors_of_a_silent_device_count_as_its_outage() {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let limits = Limits { snmp_timeout: Duration::from_millis(20), ..Limits::default() };
    let (prober, address) = (Prober::new(limits, Arc::new(|| true)), socket.local_addr().unwrap());
    for rest in [".1", " row eth0", ".1 v3 snmp_user ada"] {
        let module =
            definition::parse(&format!("snmp-bool {address} 1.3.6.1.2.1.2.2.1.8{rest}"), None, 0).unwrap();
        let result = prober.run(module.check.as_ref().unwrap(), module.module_type, HOST.address).await;
        assert!(
            !result.note.is_empty() && is_effect(module.module_type, Status::Critical, &result.note),
            "{result:?}"
        );
    }
}

/// Discovers a device, runs its SNMP templates, and returns the text of its `.expected` file.
async fn summarize(port: u16, community: &str) -> String {
    let mut options = ScanOptions::new(Targets::parse(HOST.address, "").unwrap());
    let check = Check { port, send: "2c".to_owned(), community: community.to_owned(), ..Check::default() };
    let variables = [("snmp_port".to_owned(), port.to_string())].into();
    options.snmp = vec![SnmpCredential { name: "test".to_owned(), check, variables }];
    let secret = community.to_owned();
    options.resolve_credentials =
        Arc::new(move |check, _| Check { community: secret.clone(), ..check.clone() });
    options.templates = shipped().iter().filter(|template| template.uses_snmp()).cloned().collect();
    (options.ports, options.timeout) = (Ports::parse("none").unwrap(), TIMEOUT);
    (options.reverse_dns, options.traceroute) = (ReverseDns::Off, false);
    let mut text = String::new();
    for device in scan(&options, &|_| ()).await.unwrap().devices {
        for suggested in &device.templates {
            text += &format!("{}: {}\n", device.device_type.as_str(), suggested.name);
            for CheckResult { module, value, status, .. } in
                run(template(&suggested.name), port, community).await
            {
                text += &format!("{} | {} | {value} | {status:?}\n", module.name, module.check.unwrap().oid);
            }
        }
    }
    text
}

#[tokio::test]
async fn recorded_devices_get_the_expected_template_and_values() {
    let directory = std::env::var_os("ELPIS_RECORDINGS").map_or(PathBuf::from(RECORDINGS), PathBuf::from);
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let recordings: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|name| name == "snmprec")).collect();
    assert!(!recordings.is_empty());
    for path in recordings {
        let actual = if let Ok(port) = std::env::var("ELPIS_SNMPSIM_PORT") {
            summarize(port.parse().unwrap(), path.file_stem().unwrap().to_str().unwrap()).await
        } else {
            let agent =
                SnmpAgent::start("public", Recording::parse(&std::fs::read_to_string(&path).unwrap()));
            summarize(agent.address.port(), "public").await
        };
        let expected = path.with_extension("expected");
        if std::env::var_os("ELPIS_UPDATE_DOCS").is_some() {
            std::fs::write(&expected, &actual).unwrap();
        }
        assert_eq!(actual, std::fs::read_to_string(expected).unwrap(), "{}", path.display());
    }
}

/// Returns the checks whose status is not normal, as `NAME: STATUS`.
fn problems(results: &[CheckResult]) -> Vec<String> {
    let problems = results.iter().filter(|result| result.status != Status::Normal);
    problems.map(|result| format!("{}: {:?}", result.module.name, result.status)).collect()
}

#[tokio::test]
async fn a_healthy_device_has_no_problem_and_a_fault_is_one() {
    let (ups, linux, windows) = (
        ("UPS", "ups-eaton-93e-80"),
        ("Linux host (SNMP)", "linux-unknown-006"),
        ("Windows host (SNMP)", "windows-server-2003-5-2"),
    );
    for ((name, file), fault, problem) in [
        (ups, "1.3.6.1.2.1.33.1.4.1.0|2|5", "Power source: Critical"),
        (ups, "1.3.6.1.2.1.33.1.4.1.0|2|4", "Power source: Warning"),
        (ups, "1.3.6.1.2.1.33.1.2.1.0|2|3", "Battery status: Critical"),
        (ups, "1.3.6.1.2.1.33.1.2.4.0|2|0", "Battery charge: Critical"),
        (ups, "1.3.6.1.2.1.33.1.4.4.1.5.2|2|85", "Output 2 load: Warning"),
        (linux, "1.3.6.1.4.1.2021.11.11.0|2|0", "CPU idle: Critical"),
        (linux, "1.3.6.1.4.1.2021.4.27.0|70|1000", "Memory available: Critical"),
        (windows, "1.3.6.1.2.1.25.2.3.1.5.2|2|100\n1.3.6.1.2.1.25.2.3.1.6.2|2|96", "C:\\ used: Critical"),
    ] {
        let healthy = read_recording(&format!("{file}.snmprec"));
        for (change, expected) in [("", &[][..]), (fault, &[problem])] {
            let agent = SnmpAgent::start("public", Recording::parse(&format!("{healthy}\n{change}")));
            assert_eq!(
                problems(&run(template(name), agent.address.port(), "public").await),
                expected,
                "{change}"
            );
        }
    }
}

#[tokio::test]
async fn a_service_is_critical_only_if_its_response_is_an_error() {
    let http = |status: &str| format!("HTTP/1.1 {status}\r\nLocation: /\r\nContent-Length: 0\r\n\r\n");
    for (name, response, expected) in [
        ("HTTP server", http("401 Unauthorized"), Status::Normal),
        ("HTTP server", http("302 Found"), Status::Normal),
        ("HTTP server", http("503 Service Unavailable"), Status::Critical),
        ("SSH server", "SSH-2.0-OpenSSH_9.2\r\n".to_owned(), Status::Normal),
        ("Mail server", "220 mail.example ESMTP\r\n".to_owned(), Status::Normal),
        ("Mail server", "421 mail.example is too busy\r\n".to_owned(), Status::Critical),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, text) = (listener.local_addr().unwrap().port(), response.clone());
        let server = tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                if text.starts_with("HTTP") {
                    assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
                }
                stream.write_all(text.as_bytes()).await.unwrap();
            }
        });
        assert_eq!(run(template(name), port, "").await[0].status, expected, "{response}");
        server.abort();
    }
}
