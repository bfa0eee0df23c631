//! `elpis-agent check`: explains the configuration, and tests each step of the connection to every server.

use crate::config_file::ConfigFile;
use crate::delivery::Route;
use crate::delivery::connection::{Connection, TcpServer};
use crate::delivery::endpoint::{Endpoint, is_loopback};
use crate::delivery::https::Client;
use crate::enrollment::{self, Enrolled};
use crate::remote::RemoteStore;
use crate::{Paths, clock_check, delivery, files, identity, log, process};
use anyhow::{Result, anyhow};
use elpis_agent_config::{Severity, Source};
use elpis_agent_protocol::SigningKey;
use elpis_agent_system::paths::from_config;
use jiff::Timestamp;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

const TENTACLE_PORT: u16 = 41_121;
const CONSOLE_PORT: u16 = 443;
/// The offset above which the console warns about an agent's clock.
const MAX_CLOCK_OFFSET_S: i64 = 60;
const PATH_CHARACTERS: &str = if cfg!(windows) { r"/._-\:" } else { "/._-" };
/// The shell's own commands that a plugin's command line may start with.
const SHELL_WORDS: &[&str] = if cfg!(windows) {
    &["call", "cd", "echo", "for", "if", "pushd", "set", "type"]
} else {
    &[".", "case", "cd", "exec", "export", "for", "if", "set", "while"]
};

/// Prints the results as they become known, and counts the failures.
#[derive(Default)]
struct Checklist {
    failures: usize,
    write_error: Option<std::io::Error>,
}

impl Checklist {
    fn print(&mut self, line: &str) {
        if let Err(error) = writeln!(std::io::stdout(), "{}", log::single_line(line)) {
            self.write_error = Some(error);
        }
    }

    fn heading(&mut self, text: &str) {
        self.print("");
        self.print(text);
    }

    fn item(&mut self, status: &str, text: &str) {
        self.print(&format!("  {status:<8} {text}"));
    }

    fn fail(&mut self, text: &str) {
        self.failures += 1;
        self.item("FAILED", text);
    }
}

/// Why a server cannot receive reports.
enum ServerError {
    /// Its name does not resolve, or it accepts no connection.
    Unreachable(anyhow::Error),
    Other(anyhow::Error),
}

impl From<anyhow::Error> for ServerError {
    fn from(error: anyhow::Error) -> ServerError {
        ServerError::Other(error)
    }
}

pub(crate) fn check(paths: &Paths, console_port: Option<u16>) -> Result<ExitCode> {
    let mut file = ConfigFile::load(paths.config.as_deref())?;
    let mut list = Checklist::default();
    let loaded = Enrolled::load(&paths.state_dir);
    let enrolled = loaded.as_ref().ok().and_then(Option::as_ref);
    let remote = enrolled.map(|enrolled| RemoteStore::load(&paths.state_dir, enrolled)).transpose()?;
    if let Some(remote) = &remote {
        file = remote.apply_running(&file);
    }
    check_configuration(&mut list, &file, &paths.state_dir, enrolled);
    list.heading("Enrollment");
    match (&loaded, enrolled.zip(remote.as_ref())) {
        (Err(error), _) => list.fail(&format!("{error:#}")),
        (_, Some((enrolled, remote))) => check_enrollment(&mut list, &file, enrolled, remote),
        (_, None) => list.item("skipped", "not enrolled, so reports are not signed"),
    }
    enrollment::warnings(&file, enrolled).iter().for_each(|warning| list.item("warning", warning));
    list_modules(&mut list, &file);
    match delivery::routes(&file, enrolled) {
        Ok(routes) => routes.iter().for_each(|route| check_route(&mut list, route, console_port)),
        Err(error) => {
            list.heading("Servers");
            list.fail(&format!("{error:#}"));
        }
    }
    list.heading(&match list.failures {
        0 => "No check failed.".to_owned(),
        count => format!("Failed checks: {count}."),
    });
    match (list.write_error, list.failures) {
        (Some(error), _) => Err(anyhow::Error::new(error).context("cannot print the results")),
        (None, 0) => Ok(ExitCode::SUCCESS),
        (None, _) => Ok(ExitCode::FAILURE),
    }
}

fn check_enrollment(list: &mut Checklist, file: &ConfigFile, enrolled: &Enrolled, remote: &RemoteStore) {
    let registration = enrolled.registration();
    list.item("ok", &format!("enrolled as {} with the key {}", registration.name, enrolled.key.public_key()));
    match enrolled.expiry_warning() {
        Some(warning) => list.item("warning", &warning),
        None => list.item("ok", "the client certificate is valid"),
    }
    let status = remote.status(file.allows_remote());
    match status.running_version {
        Some(version) => list.item("ok", &format!("remote configuration: version {version}")),
        None if status.is_disabled_locally => {
            list.item("skipped", "remote configuration: switched off by this file");
        }
        None => list.item("ok", "remote configuration: none is in use"),
    }
    if let Some(failure) = status.failure {
        list.fail(&format!("remote configuration: {failure}"));
    }
}

fn check_configuration(
    list: &mut Checklist,
    file: &ConfigFile,
    state_dir: &Path,
    enrolled: Option<&Enrolled>,
) {
    let config = &file.config;
    list.print(&format!("Configuration: {}", file.label()));
    match enrolled
        .map_or_else(|| identity::name(&config.identity, state_dir, false), |enrolled| Ok(enrolled.name()))
    {
        Ok(name) => {
            list.item(
                "ok",
                &format!("agent {name}, reporting every {} s", config.runtime.interval.as_secs()),
            );
        }
        Err(error) => list.fail(&format!("{error:#}")),
    }
    if config.runtime.standby {
        list.item("warning", "standby 1: no module runs, and nothing is sent");
    }
    for diagnostic in &config.diagnostics {
        let file = diagnostic.file.as_ref().map_or(String::new(), |file| format!("{file}, "));
        let text = format!("{file}line {}: {}", diagnostic.line, diagnostic.message);
        match diagnostic.severity {
            Severity::Error => list.fail(&text),
            Severity::Warning => list.item("warning", &text),
        }
    }
    if let Some(problem) = config.runtime.user.as_deref().and_then(process::user_problem) {
        list.fail(&problem);
    }
    let log_file = config
        .runtime
        .log_file
        .iter()
        .filter(|path| *path != "syslog")
        .map(|path| file.home.join(from_config(path)));
    let log_target = log_file.map(|path| if path.exists() { path } else { path.with_file_name("") });
    let temporal = config.delivery.buffer.directory.iter().map(|dir| file.home.join(from_config(dir)));
    for (token, path) in
        log_target.map(|path| ("logfile", path)).chain(temporal.map(|path| ("temporal", path)))
    {
        if let Err(error) = files::check_writable(&path) {
            list.item(
                "warning",
                &format!("{token}: cannot write to {} ({error}); fix it or remove the token", path.display()),
            );
        }
    }
    let existing = state_dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
    match files::check_writable(existing) {
        Ok(()) => list.item("ok", &format!("state directory {}", state_dir.display())),
        Err(error) => list.fail(&format!(
            "cannot write to the state directory {} ({error}); run this as the agent's user, or pass --state-dir",
            state_dir.display()
        )),
    }
}

fn list_modules(list: &mut Checklist, file: &ConfigFile) {
    list.heading("Modules (`elpis-agent run --once --print` shows their values)");
    for module in elpis_agent_collector::describe(&file.config) {
        list.print(&format!("  {}: {}; {}", module.name, module.source, module.schedule));
        if let Some(note) = module.privilege_note {
            list.print(&format!("    privileges: {note}"));
        }
    }
    for module in &file.config.modules {
        match &module.source {
            Source::Plugin(command) | Source::Nagios(command) => check_program(list, file, command),
            Source::Regexp { path, .. } => {
                if let Err(error) = files::check_readable(&from_config(path)) {
                    list.fail(&format!("{}: this user cannot read {path} ({error})", module.name));
                }
            }
            _ => {}
        }
    }
}

/// Reports a plugin whose program does not exist. Command lines that start with shell syntax are not examined.
fn check_program(list: &mut Checklist, file: &ConfigFile, command: &str) {
    let program = command.split_whitespace().next().unwrap_or_default();
    let is_plain = program.chars().all(|c| c.is_alphanumeric() || PATH_CHARACTERS.contains(c));
    if !is_plain || SHELL_WORDS.contains(&program.to_lowercase().as_str()) {
        return;
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let runtime = &file.config.runtime;
    let parents = runtime.downloaded_collections.iter().cloned().chain([file.home.join("collections")]);
    let collections =
        parents.flat_map(|parent| runtime.collections.iter().map(move |name| parent.join(name)));
    let plugins = file.home.join("plugins");
    let mut dirs = std::env::split_paths(&path).chain(collections).chain([plugins.clone(), ".".into()]);
    if !dirs.any(|dir| files::is_program(&dir.join(program))) {
        list.fail(&format!(
            "the plugin {program} is missing or not executable; copy it to {}",
            plugins.display()
        ));
    }
}

/// An unreachable server is only a warning while another works. Behind NAT, for example, the nodes' own addresses are
/// never reachable.
fn check_route(list: &mut Checklist, route: &Route, console_port: Option<u16>) {
    let has_alternatives = route.nodes.len() + route.fallbacks.len() > 1;
    let mut any_works = false;
    for endpoint in route.nodes.iter().chain(&route.fallbacks) {
        list.heading(&format!("Server {endpoint}"));
        match check_endpoint(list, endpoint, console_port) {
            Ok(()) => any_works = true,
            Err(ServerError::Unreachable(error)) if has_alternatives => {
                list.item("warning", &format!("{error:#}"));
            }
            Err(ServerError::Unreachable(error) | ServerError::Other(error)) => {
                list.fail(&format!("{error:#}"));
            }
        }
    }
    if has_alternatives && !any_works {
        list.heading("Delivery");
        list.fail("none of these servers can receive reports; fix the problem of at least one");
    }
}

fn check_endpoint(
    list: &mut Checklist,
    endpoint: &Endpoint,
    console_port: Option<u16>,
) -> Result<(), ServerError> {
    match endpoint {
        Endpoint::Directory(dir) => {
            files::check_writable(dir)
                .map_err(|error| anyhow!("cannot write to the directory ({error}); check server_path"))?;
            list.item("ok", "the directory is writable");
        }
        Endpoint::Https(server, key) => check_https(list, server, key)?,
        Endpoint::Tentacle(server) => {
            check_tentacle(list, server)?;
            endpoint.security_warning().inspect(|warning| list.item("warning", warning));
            check_clock(list, server, console_port);
        }
    }
    Ok(())
}

fn check_connection(list: &mut Checklist, server: &TcpServer) -> Result<Connection, ServerError> {
    let addresses = server.resolve().map_err(ServerError::Unreachable)?;
    let shown: Vec<_> = addresses.iter().map(|address| address.ip().to_string()).collect();
    list.item("ok", &format!("name resolution: {}", shown.join(", ")));
    let stream = server.connect(&addresses).map_err(ServerError::Unreachable)?;
    list.item("ok", "connection");
    let connection = server.handshake(stream)?;
    match (connection.server_pin(), server.tls.as_ref().is_some_and(|tls| tls.verifies_server())) {
        (Some(pin), true) => list.item("ok", &format!("certificate verified: server_pin {pin}")),
        (Some(pin), false) => list.item("ok", &format!("TLS: server_pin {pin}")),
        (None, _) => list.item("skipped", "certificate: TLS is off"),
    }
    Ok(connection)
}

fn check_https(list: &mut Checklist, server: &TcpServer, key: &SigningKey) -> Result<(), ServerError> {
    let registration = Client::new(check_connection(list, server)?, server, key).check_in(None)?;
    list.item("ok", "the cluster accepts this agent's key");
    report_clock(list, Timestamp::now().as_millisecond().saturating_sub(registration.time_ms) / 1000);
    Ok(())
}

fn check_tentacle(list: &mut Checklist, server: &TcpServer) -> Result<(), ServerError> {
    let mut connection = check_connection(list, server)?;
    server.authenticate(&mut connection)?;
    connection.probe()?;
    connection.quit();
    list.item("ok", "the Tentacle server accepts this client");
    Ok(())
}

fn check_clock(list: &mut Checklist, server: &TcpServer, console_port: Option<u16>) {
    // With another Tentacle port, the machine is probably not an appliance, and port 443 belongs to something else.
    let default = (server.port == TENTACLE_PORT && !is_loopback(&server.host)).then_some(CONSOLE_PORT);
    let Some(port) = console_port.or(default) else {
        return list.item("skipped", "clock: pass --console-port to compare it with the cluster's");
    };
    match clock_check::offset_s(&server.host, port) {
        Ok(offset) => report_clock(list, offset),
        Err(error) => {
            list.item("skipped", &format!("clock: cannot query the console on port {port}: {error:#}"));
        }
    }
}

fn report_clock(list: &mut Checklist, offset_s: i64) {
    let (seconds, direction) = (offset_s.abs(), if offset_s > 0 { "ahead of" } else { "behind" });
    match seconds <= MAX_CLOCK_OFFSET_S {
        true => list.item("ok", &format!("clock: {seconds} s off")),
        false => {
            list.fail(&format!("clock: {seconds} s {direction} the server's; synchronize both with NTP"));
        }
    }
}
