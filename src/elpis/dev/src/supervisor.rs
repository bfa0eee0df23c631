//! The process supervisor of a development cluster: starts the processes, restarts those that exit, and stops
//! them all on shutdown.
//!
//! It makes no cluster decisions. A node that is marked down stays down, and a node's services start only
//! after it has joined.

use super::layout::{Layout, NodePorts, localhost};
use super::{agent, mariadb, process};
use anyhow::{Context, Result, bail};
use elpis_monitor::plugin;
use elpis_node_api::{DatabaseKind, Role};
use nix::sys::signal::Signal;
use nix::sys::socket::sockopt::BindToDevice;
use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Returns the names of a node's processes in start order. The VIP manager is omitted, because a development
/// machine has no spare IP addresses.
pub(crate) fn process_names() -> impl Iterator<Item = &'static str> {
    let services = Role::ALL.into_iter().filter(|role| *role != Role::VipManager);
    ["node", "plugin-server", "trap-server", "remote-gateway"].into_iter().chain(services.map(Role::as_str))
}
/// Process name of a node's database server, which the node daemon starts.
pub(crate) const MARIADBD: &str = "mariadbd";
/// Process names of a node's database servers: the main database and the history database.
pub(crate) const DATABASE_SERVERS: [&str; 2] = [MARIADBD, DatabaseKind::History.server_name()];
/// Buffer pool size of each node's database in MiB. It is small because several nodes share one machine.
const BUFFER_POOL_MIB: u32 = 256;
/// Reserved disk space of each node's database in MiB. It is small because the nodes share one disk.
const DISK_RESERVE_MIB: u32 = 32;
/// Interval at which the marker files and `ports.json` are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Initial delay before a restart. It doubles while the process keeps exiting immediately.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(100);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(5);
/// Uptime after which a process counts as stable, which resets the restart delay.
const STABLE_UPTIME: Duration = Duration::from_secs(5);
/// Time allowed for a graceful shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(6);
/// Size above which a log is rotated to `.1`.
const MAX_LOG_BYTES: u64 = 32 << 20;

/// Acquires the lock that the supervisor holds while it runs. Returns `None` if a supervisor is already
/// running in this directory.
pub(crate) fn try_lock(layout: &Layout) -> Result<Option<File>> {
    let path = layout.path("supervisor.lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.with_context(|| format!("cannot open {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Ok(None),
        Err(fs::TryLockError::Error(e)) => Err(e).with_context(|| format!("cannot lock {}", path.display())),
    }
}

pub(crate) fn pid_file(layout: &Layout) -> PathBuf {
    layout.path("supervisor.pid")
}

pub(crate) fn feed_pid_file(layout: &Layout) -> PathBuf {
    layout.path("feed.pid")
}

/// Runs the supervisor until it receives SIGTERM.
pub(crate) async fn run(layout: Layout) -> Result<()> {
    let Some(_lock) = try_lock(&layout)? else {
        bail!("another supervisor is already running in {}", layout.dir.display())
    };
    // Detach from the terminal, so that Ctrl-C reaches only the parent process.
    let _ = nix::unistd::setsid();
    let mut terminate = signal(SignalKind::terminate())?;
    fs::write(pid_file(&layout), std::process::id().to_string())?;
    let stages = Stages::default();
    let mut database_task = match layout.ports()?.has_shared_mariadb() {
        true => stages.start_database(&layout)?,
        false => tokio::spawn(std::future::pending()),
    };
    drop(
        stages.services.start(SupervisedProcess {
            program: current_executable()?,
            arguments: ["dev", "feed", "--dir"]
                .map(str::to_owned)
                .into_iter()
                .chain([layout.path("").display().to_string()])
                .collect(),
            pid_file: feed_pid_file(&layout),
            log: layout.path("feed.log"),
            required_marker: Some(layout.feed_marker()),
            blocking_marker: None,
        }),
    );
    drop(stages.agent.start(SupervisedProcess {
        program: agent::program()?,
        arguments: agent::arguments(&layout),
        pid_file: agent::pid_file(&layout),
        log: agent::log_file(&layout),
        required_marker: Some(agent::config_file(&layout)),
        blocking_marker: None,
    }));
    let sink = tokio::spawn(sink(listen(layout.ports()?.sink)));
    let estate = layout.demo_marker().exists().then(|| tokio::spawn(super::estate::run(layout.clone())));
    let mut known = HashSet::new();
    let ended = loop {
        for node in layout.ports().map(|ports| ports.nodes).unwrap_or_default() {
            if known.insert(node.name.clone()) {
                stages.start_node(&layout, &node)?;
            }
        }
        tokio::select! {
            _ = terminate.recv() => break None,
            ended = &mut database_task => break Some(ended),
            () = sleep(POLL_INTERVAL) => {}
        }
    };
    sink.abort();
    estate.inspect(tokio::task::JoinHandle::abort);
    stages.agent.shut_down().await;
    stages.services.shut_down().await;
    stages.nodes.shut_down().await;
    stages.database.shut_down().await;
    database_task.abort();
    stop_database_servers(&layout).await;
    // The PID file stays, so that `dev down` can wait for this process to exit.
    match ended {
        Some(Err(e)) => Err(e).context("the task that supervises MariaDB failed"),
        _ => Ok(()),
    }
}

/// Stops the nodes' database servers. The node daemons must have exited, or they would restart them.
async fn stop_database_servers(layout: &Layout) {
    let nodes = layout.ports().map(|ports| ports.nodes).unwrap_or_default();
    let pid_files_of = |node: &NodePorts| {
        DATABASE_SERVERS.map(|name| (layout.pid_file(&node.name, name), layout.node_dir(&node.name)))
    };
    let files: Vec<_> = nodes.iter().flat_map(pid_files_of).collect();
    for stop_signal in [Signal::SIGTERM, Signal::SIGCONT, Signal::SIGKILL] {
        for found in files.iter().filter_map(|(file, dir)| process::find(file, dir)) {
            if let Err(error) = process::signal(found.pid, stop_signal) {
                tracing::warn!(%error, "cannot stop a database server");
            }
        }
        let started = Instant::now();
        let any_running = || files.iter().any(|(file, dir)| process::find(file, dir).is_some());
        while stop_signal != Signal::SIGTERM && any_running() && started.elapsed() < STOP_TIMEOUT {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Listens on every loopback address, which allows thousands of check targets, but on no other interface.
fn listen(port: u16) -> std::io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    let address = match nix::sys::socket::setsockopt(&socket, BindToDevice, &"lo".into()) {
        Ok(()) => (std::net::Ipv4Addr::UNSPECIFIED, port).into(),
        Err(_) => localhost(port),
    };
    socket.bind(address)?;
    socket.listen(1024)
}

/// Accepts connections and closes them, as a target for checks.
async fn sink(listener: std::io::Result<TcpListener>) {
    match listener {
        Ok(listener) => loop {
            if listener.accept().await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        },
        Err(error) => tracing::warn!(%error, "cannot start the target for checks: its port is in use"),
    }
}

/// Groups of processes in shutdown order: the agent, services, node daemons, the database.
#[derive(Default)]
struct Stages {
    agent: Stage,
    services: Stage,
    nodes: Stage,
    database: Stage,
}

#[derive(Default)]
struct Stage {
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Stage {
    fn start(&self, supervised: SupervisedProcess) -> tokio::task::JoinHandle<()> {
        let stop = self.stop.clone();
        self.tasks.spawn(async move { supervised.run(&stop).await })
    }

    async fn shut_down(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Stages {
    fn start_database(&self, layout: &Layout) -> Result<tokio::task::JoinHandle<()>> {
        let (program, arguments) = mariadb::command(layout)?;
        Ok(self.database.start(SupervisedProcess {
            program,
            arguments,
            pid_file: mariadb::pid_file(layout),
            log: mariadb::log_file(layout),
            required_marker: None,
            blocking_marker: None,
        }))
    }

    fn start_node(&self, layout: &Layout, node: &NodePorts) -> Result<()> {
        for name in process_names() {
            let (program, arguments) = command_line(layout, node, name)?;
            let supervised = SupervisedProcess {
                program,
                arguments,
                pid_file: layout.pid_file(&node.name, name),
                log: layout.node_dir(&node.name).join("log").join(format!("{name}.log")),
                required_marker: (name != "node").then(|| layout.member_marker(&node.name)),
                blocking_marker: Some(layout.down_marker(&node.name)),
            };
            let stage = if name == "node" { &self.nodes } else { &self.services };
            drop(stage.start(supervised));
        }
        Ok(())
    }
}

/// Returns the path of this executable. If a newer build has replaced the file, the path refers to that
/// build.
pub fn current_executable() -> Result<PathBuf> {
    let path = std::env::current_exe().context("cannot determine the path of this executable")?;
    let text = path.to_string_lossy();
    Ok(text.strip_suffix(" (deleted)").map_or_else(|| path.clone(), PathBuf::from))
}

/// Returns the program and arguments of a node's process.
///
/// Services run at a lower priority than the node daemons. All nodes share one machine, so busy services would otherwise
/// delay the lease renewals and cause failovers of healthy nodes.
fn command_line(layout: &Layout, node: &NodePorts, name: &str) -> Result<(PathBuf, Vec<String>)> {
    let (program, arguments) = (current_executable()?, arguments(layout, node, name)?);
    if name == "node" {
        return Ok((program, arguments));
    }
    let prefix = ["-n".to_owned(), "10".to_owned(), program.display().to_string()];
    Ok((PathBuf::from("nice"), prefix.into_iter().chain(arguments).collect()))
}

fn arguments(layout: &Layout, node: &NodePorts, name: &str) -> Result<Vec<String>> {
    let data = layout.node_dir(&node.name).display().to_string();
    let socket = layout.node_socket(&node.name).display().to_string();
    let gateway_socket = layout.gateway_socket(&node.name).display().to_string();
    let text = |port: u16| localhost(port).to_string();
    let option_values: Vec<(&str, String)> = match name {
        "node" => vec![
            ("--data", data),
            ("--name", node.name.clone()),
            ("--listen", text(node.cluster)),
            ("--spool-address", text(node.spool)),
            ("--console-address", text(node.console)),
            ("--gate-address", text(node.gate)),
            ("--database-memory", BUFFER_POOL_MIB.to_string()),
            ("--database-reserve", DISK_RESERVE_MIB.to_string()),
        ],
        "db-gate" => vec![("--socket", socket), ("--data", data), ("--listen", text(node.gate))],
        "tentacle-server" => vec![
            ("--socket", socket),
            ("--data", data),
            ("--listen", text(node.tentacle)),
            ("--spool-listen", text(node.spool)),
        ],
        "plugin-server" => {
            let socket = plugin::protocol::default_socket_path(&layout.node_socket(&node.name));
            let directory = layout.node_dir(&node.name).join(plugin::DIRECTORY);
            vec![("--socket", socket.display().to_string()), ("--plugins", directory.display().to_string())]
        }
        "trap-server" => {
            let socket = elpis_trap_server::protocol::socket_path(&layout.node_socket(&node.name));
            vec![
                ("--worker-socket", socket.display().to_string()),
                ("--data", format!("{data}/traps")),
                ("--listen", text(node.trap)),
            ]
        }
        "remote-gateway" => vec![("--socket", gateway_socket)],
        "data-server" => vec![("--socket", socket), ("--data", data)],
        "console" => vec![
            ("--socket", socket),
            ("--data", data),
            ("--listen", text(node.console)),
            ("--status-listen", text(node.status)),
            ("--sql-port", node.sql.to_string()),
            ("--admin-password", layout.path("admin.password").display().to_string()),
            ("--commands", layout.path("commands").display().to_string()),
            ("--agent-packages", super::agent::packages_dir(layout)?.display().to_string()),
            ("--readers", layout.read_only_socket(&node.name).display().to_string()),
            ("--gateway-socket", gateway_socket),
        ],
        "worker" => {
            let uploads = layout.node_dir(&node.name).join(plugin::COMMAND_DIRECTORY);
            vec![
                ("--socket", socket),
                ("--commands", layout.path("commands").display().to_string()),
                ("--uploaded-commands", uploads.display().to_string()),
            ]
        }
        _ => vec![("--socket", socket)],
    };
    let is_demo_console = name == "console" && layout.demo_marker().exists();
    let notice = is_demo_console.then(|| ("--notice", super::estate::CONSOLE_NOTICE.to_owned()));
    let options =
        option_values.into_iter().chain(notice).flat_map(|(option, value)| [option.to_owned(), value]);
    Ok(std::iter::once(name.to_owned()).chain(options).collect())
}

/// A process that is restarted whenever it exits.
struct SupervisedProcess {
    program: PathBuf,
    arguments: Vec<String>,
    pid_file: PathBuf,
    log: PathBuf,
    /// Marker file that must exist for the process to start.
    required_marker: Option<PathBuf>,
    /// Marker file that prevents the process from starting.
    blocking_marker: Option<PathBuf>,
}

impl SupervisedProcess {
    async fn run(&self, stop: &CancellationToken) {
        let mut delay = MIN_RESTART_DELAY;
        loop {
            while !self.may_start() {
                if stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_none() {
                    return;
                }
            }
            let started = Instant::now();
            match self.spawn() {
                Ok(mut child) => {
                    // A kill command that arrived between the marker check and the spawn has missed this
                    // process.
                    if self.is_blocked() {
                        let _ = child.start_kill();
                    }
                    tokio::select! {
                        ended = child.wait() => {
                            let ended = ended.map(|status| status.to_string()).unwrap_or_default();
                            tracing::info!(process = %self.pid_file.display(), %ended, "process exited");
                        }
                        () = stop.cancelled() => {
                            stop_child(&mut child).await;
                            let _ = fs::remove_file(&self.pid_file);
                            return;
                        }
                    }
                    let _ = fs::remove_file(&self.pid_file);
                }
                Err(error) => {
                    tracing::warn!(program = %self.program.display(), %error, "cannot start a process");
                }
            }
            if started.elapsed() > STABLE_UPTIME || self.is_blocked() {
                delay = MIN_RESTART_DELAY;
            }
            let waiting = Instant::now();
            while waiting.elapsed() < delay {
                if stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_none() {
                    return;
                }
            }
            delay = (delay * 2).min(MAX_RESTART_DELAY);
        }
    }

    fn may_start(&self) -> bool {
        !self.is_blocked() && self.required_marker.as_ref().is_none_or(|marker| marker.exists())
    }

    fn is_blocked(&self) -> bool {
        self.blocking_marker.as_ref().is_some_and(|marker| marker.exists())
    }

    fn spawn(&self) -> std::io::Result<Child> {
        rotate_log(&self.log);
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let child = Command::new(&self.program)
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        fs::write(&self.pid_file, child.id().unwrap_or(0).to_string())?;
        Ok(child)
    }
}

fn rotate_log(log: &Path) {
    if fs::metadata(log).is_ok_and(|file| file.len() > MAX_LOG_BYTES) {
        let _ = fs::rename(log, log.with_extension("log.1"));
    }
}

/// Stops a child with SIGTERM, followed by SIGKILL after a timeout. A paused process is resumed so that it
/// can handle the signal.
async fn stop_child(child: &mut Child) {
    if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
        for stop_signal in [Signal::SIGTERM, Signal::SIGCONT] {
            if let Err(error) = process::signal(pid, stop_signal) {
                tracing::warn!(%error, "cannot stop a process");
            }
        }
    }
    if timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn supervised(dir: &Path, script: &str) -> SupervisedProcess {
        SupervisedProcess {
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into()],
            pid_file: dir.join("p.pid"),
            log: dir.join("p.log"),
            required_marker: Some(dir.join("member")),
            blocking_marker: Some(dir.join("down")),
        }
    }

    async fn pid(dir: &Path, previous: i32) -> i32 {
        let started = Instant::now();
        loop {
            let text = fs::read_to_string(dir.join("p.pid")).unwrap_or_default();
            match text.parse() {
                Ok(pid) if pid != previous => return pid,
                _ => assert!(started.elapsed() < Duration::from_secs(10), "the process did not start"),
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn restarts_killed_process_unless_marked_down() {
        let dir = tempfile::tempdir().unwrap();
        let stage = Stage::default();
        drop(stage.start(supervised(dir.path(), "exec sleep 60")));
        sleep(POLL_INTERVAL * 2).await;
        assert!(!dir.path().join("p.pid").exists());
        fs::write(dir.path().join("member"), "").unwrap();
        let first = pid(dir.path(), 0).await;
        process::signal(first, Signal::SIGKILL).unwrap();
        let started = Instant::now();
        let second = pid(dir.path(), first).await;
        assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
        fs::write(dir.path().join("down"), "").unwrap();
        process::signal(second, Signal::SIGKILL).unwrap();
        sleep(MIN_RESTART_DELAY * 6).await;
        assert!(!dir.path().join("p.pid").exists());
        fs::remove_file(dir.path().join("down")).unwrap();
        pid(dir.path(), second).await;
        stage.shut_down().await;
        assert!(!dir.path().join("p.pid").exists());
    }

    #[tokio::test]
    async fn stops_paused_process_without_waiting_for_timeout() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("member"), "").unwrap();
        let stage = Stage::default();
        drop(stage.start(supervised(dir.path(), "exec sleep 60")));
        process::signal(pid(dir.path(), 0).await, Signal::SIGSTOP).unwrap();
        let started = Instant::now();
        stage.shut_down().await;
        assert!(started.elapsed() < STOP_TIMEOUT);
    }
}
