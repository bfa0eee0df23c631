//! Assembles the processes of a node from the libraries, with one function per process.
//!
//! Each one sets up logging and signal handling, calls the library's `run` until SIGTERM, and returns an exit
//! code.

use crate::appliance::machine::Appliance;
use crate::cli::{
    AddressKeeperOptions, ConsoleOptions, DataServerOptions, DbGateOptions, LogForwarderOptions,
    NetworkServerOptions, NodeDaemon, Profile, RunCommandOptions, TentacleServerOptions, WorkerOptions,
};
use anyhow::{Context, Result};
use elpis_appliance::boot_config::LogServer;
use elpis_cluster::daemon::addresses::Cards;
use elpis_cluster::daemon::database::Hand;
use elpis_cluster::daemon::{self, AgentConfig};
use elpis_cluster::{profile, raft_node};
use elpis_command_runner::{Rules, Runner};
use elpis_console::{ConsoleConfig, ConsoleError};
use elpis_data_server::Ended;
use elpis_data_server::data::{self, DataConfig};
use elpis_database::Config;
use elpis_database::proxy::{self, GateConfig};
use elpis_monitor::Shard;
use elpis_node_api::{Link, LinkError, Role};
use elpis_sources::network::{self, NetworkConfig};
use elpis_tentacle::server::{self as tentacle, AgentTls, ServerConfig};
use elpis_tls::custom_cert::AGENTS_PASSWORD;
use elpis_vip::AddressError;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Services that a node runs by default.
pub(crate) const BUILT: &[Role] = &Role::ALL;
/// Exit code of a service that another process has superseded.
const SUPERSEDED: u8 = 3;
/// Exit code for an invalid command line.
const USAGE: u8 = 2;

pub(crate) fn node(options: Option<NodeDaemon>) -> ExitCode {
    let Some(options) = options else {
        eprintln!(
            "elpis: `elpis node` requires --data, --name and the node's addresses; see `elpis node --help`"
        );
        return ExitCode::from(USAGE);
    };
    let mut roles = Vec::new();
    for name in &options.roles {
        match Role::ALL.into_iter().find(|role| role.as_str() == name) {
            Some(role) => roles.push(role),
            None => {
                let known = Role::ALL.map(Role::as_str).join(", ");
                eprintln!("elpis: unknown role {name}; valid roles: {known}");
                return ExitCode::from(USAGE);
            }
        }
    }
    if roles.is_empty() {
        // The database proxy runs only if it has an address.
        let gate = options.gate_address.is_some();
        let runs = |role: &Role| match role {
            Role::DbGate => gate,
            Role::AddressKeeper => options.virtual_addresses,
            _ => true,
        };
        roles = BUILT.iter().copied().filter(runs).collect();
    }
    let users = match own_users(options.own_users) {
        Ok(users) => users,
        Err(error) => {
            eprintln!("elpis: {error:#}");
            return ExitCode::FAILURE;
        }
    };
    // Default to the profile that demands least of a machine. It applies until latencies have been measured,
    // and in clusters that predate timing profiles.
    let profile = options.profile.named().unwrap_or(profile::Profile::Metro);
    let keeps = options.gate_address.is_some();
    let database = Config {
        data: options.data.clone(),
        memory_mib: options.database_memory.unwrap_or_else(quarter_of_memory_mib),
        copy_bytes_per_s: u64::from(options.database_copy_rate) << 20,
        reserve_bytes: options.database_reserve.map(|mib| u64::from(mib) << 20),
    };
    let machine = options.update_orders.map(|orders| Arc::new(Appliance { orders }));
    let config = AgentConfig {
        measured: options.profile == Profile::Auto,
        backups: keeps.then(|| crate::commands::backup::maker(options.data.clone())),
        database: keeps.then(|| Hand::new(move |wires| elpis_database::run(database.clone(), wires))),
        socket: options.data.join("run/node.sock"),
        cards: options.follow_address.then(|| Cards(Arc::new(crate::interfaces::all))),
        roles,
        users,
        accounts: crate::accounts::maker(),
        // A cluster on the loopback interface has no network on which to receive beacons.
        beacons: (!options.listen.ip().is_loopback()).then_some(elpis_cluster::beacon::GROUP),
        newcomer: machine.clone().map(|machine| -> Arc<dyn daemon::discovery::Newcomer> { machine }),
        machine: machine.map(|machine| -> Arc<dyn daemon::update::Machine> { machine }),
        raft: raft_node::Config {
            data_dir: options.data,
            name: options.name,
            listen: options.listen,
            advertise: options.advertise.unwrap_or_else(|| options.listen.to_string()),
            spool_address: options.spool_address,
            console_address: options.console_address,
            gate_address: options.gate_address.unwrap_or_default(),
            profile,
        },
    };
    serve(async move |stop| Ok(daemon::run(config, stop).await?))
}

/// Maps the UID of each service's user to its role, if `enabled`. Also clears the ambient capabilities, so
/// that no child process inherits them: MariaDB needs none.
fn own_users(wanted: bool) -> Result<BTreeMap<u32, Role>> {
    let mut users = BTreeMap::new();
    if !wanted {
        return Ok(users);
    }
    rustix::thread::clear_ambient_capability_set().context("cannot clear the ambient capabilities")?;
    for role in BUILT {
        let name = format!("elpis-{}", role.as_str());
        let user =
            nix::unistd::User::from_name(&name).with_context(|| format!("cannot look up user {name}"))?;
        let user = user.with_context(|| format!("user {name} does not exist"))?;
        users.insert(user.uid.as_raw(), *role);
    }
    Ok(users)
}

/// Returns the default database memory in MiB: a quarter of the RAM, because the machine runs other services
/// too.
fn quarter_of_memory_mib() -> u32 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let total =
        text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok());
    total.map_or(256, |kib: u64| u32::try_from(kib / 1024 / 4).unwrap_or(u32::MAX).max(128))
}

pub(crate) fn db_gate(options: DbGateOptions) -> ExitCode {
    serve(async move |stop| {
        let link = Link::connect(&options.place.socket, Role::DbGate).await?;
        let keys = options.keys.unwrap_or_else(|| options.place.data.clone());
        let config = GateConfig { data: options.place.data, keys, listen: options.listen };
        until_superseded(&link, proxy::run(config, link.clone(), stop)).await
    })
}

pub(crate) fn address_keeper(options: AddressKeeperOptions) -> ExitCode {
    serve(async move |stop| match elpis_vip::run(&options.socket, stop).await {
        // Unwrap the `LinkError`, because `serve` derives the exit code from its type.
        Err(AddressError::Link(error)) => Err(error.into()),
        done => Ok(done?),
    })
}

pub(crate) fn worker(options: WorkerOptions) -> ExitCode {
    let child = |folder| -> Result<Runner> { Ok(Runner::Child(crate::dev::own_program()?, folder)) };
    let runner = match options.command_socket.map(Runner::Socket) {
        None => options.commands.map(child).transpose(),
        socket => Ok(socket),
    };
    serve(async move |stop| {
        Ok(elpis_worker::run(&options.socket, elpis_worker::jobs::all(runner?), stop).await?)
    })
}

/// Runs one alert command for the client connected to standard input.
pub(crate) fn run_command(options: RunCommandOptions) -> ExitCode {
    let done = || -> Result<()> {
        let user = |name: &String| {
            let user =
                nix::unistd::User::from_name(name).with_context(|| format!("cannot look up user {name}"))?;
            Ok(user.with_context(|| format!("user {name} does not exist"))?.uid.as_raw())
        };
        let users = options.users.iter().map(user).collect::<Result<_>>()?;
        let limit = Duration::from_secs(options.limit.into());
        let stream = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
        Ok(elpis_command_runner::serve(stream, &Rules { folder: options.folder, users, limit })?)
    };
    match done() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("elpis: no command was run: {error:#}");
            ExitCode::FAILURE
        }
    }
}

pub(crate) fn log_forwarder(options: LogForwarderOptions) -> ExitCode {
    let LogServer { host, port, sha256 } = options.to;
    let server = elpis_log_forwarder::Server { host, port, sha256 };
    let config = elpis_log_forwarder::Config::new(server, options.data, options.trouble);
    serve(async move |stop| Ok(elpis_log_forwarder::run(config, stop).await?))
}

pub(crate) fn data_server(options: DataServerOptions) -> ExitCode {
    let spool = options.place.data.join("spool");
    let config = DataConfig { socket: options.place.socket, spool, run_list: !options.no_run_list };
    serve(async move |stop| ended(data::run(config, stop).await?))
}

pub(crate) fn network_server(options: NetworkServerOptions) -> ExitCode {
    if options.no_run_list {
        eprintln!("elpis: --no-run-list no longer has any effect here; pass it to `elpis data-server`");
    }
    let config = NetworkConfig::new(options.socket);
    serve(async move |stop| Ok(network::run(config, stop).await?))
}

pub(crate) fn console(options: ConsoleOptions) -> ExitCode {
    let mut config = ConsoleConfig::new(options.place.socket, options.place.data);
    config.listen = options.listen;
    if let Some(file) = options.admin_password {
        config.admin_password = file;
        config.admin_password_stands = true;
    }
    config.certificate = options.certificate.zip(options.certificate_key);
    if let Some(folder) = options.given.given {
        config.given = folder;
    }
    if let Some(folder) = options.commands {
        config.commands = folder;
    }
    config.updates = options.updates;
    config.readers = options.readers;
    config.has_screen = options.has_screen;
    serve(async move |stop| match elpis_console::run(config, stop).await {
        // Unwrap the `LinkError`, because `serve` derives the exit code from its type.
        Err(ConsoleError::Link(error)) => Err(error.into()),
        done => Ok(done?),
    })
}

/// Converts a service's exit reason into a result. A superseded service exits with code 3.
fn ended(how: Ended) -> Result<()> {
    match how {
        Ended::Stopped => Ok(()),
        Ended::Superseded => {
            Err(LinkError::Superseded("another process registered for the same role".into()).into())
        }
    }
}

pub(crate) fn tentacle_server(options: TentacleServerOptions) -> ExitCode {
    serve(async move |stop| {
        let link = Link::connect(&options.place.socket, Role::TentacleServer).await?;
        let data = &options.place.data;
        let keys = options.keys.as_ref().unwrap_or(data);
        let mut config = ServerConfig::new(options.listen, data.join("spool"), keys.join("node.key"));
        config.spool_listen = Some(options.spool_listen);
        config.judge = Some(elpis_source_api::socket_beside(&options.place.socket));
        config.relay = Some(elpis_source_api::relay_beside(&options.place.socket));
        config.plain_from.extend(options.plain_from);
        config.password = agents_password(data, options.password_file.as_deref())?;
        config.password_file =
            options.given.certificate(data).parent().map(|folder| folder.join(AGENTS_PASSWORD));
        if options.tls {
            let own = options.certificates.as_ref().unwrap_or(data);
            let given = options.given.certificate(data);
            let (cert, key) = (own.join("tentacle.crt"), own.join("tentacle.key"));
            elpis_tls::make(&cert, &key, &link.welcome().name, options.listen.ip())
                .with_context(|| format!("cannot create {}", cert.display()))?;
            config.tls = Some(AgentTls { cert, key, given: Some(given), ca: None });
        }
        let (to, mut turned_away) = tokio::sync::mpsc::channel::<String>(16);
        config.turned_away = Some(to);
        config.progress = link.progress();
        let teller = link.clone();
        tokio::spawn(async move {
            while let Some(text) = turned_away.recv().await {
                if let Err(error) = teller.report_event("agent turned away", &text).await {
                    tracing::debug!(%error, "cannot report the rejected agent to the node daemon");
                }
            }
        });
        let clock = link.clone();
        let cluster = tentacle::Cluster {
            node: link.welcome().node,
            map: link.map(),
            now_ms: Arc::new(move || clock.cluster_now_ms()),
        };
        let shard_of: tentacle::ShardOf = Arc::new(|name| Shard::of_file(name).map(Shard::number));
        until_superseded(&link, tentacle::run(config, cluster, shard_of, stop)).await
    })
}

/// Returns the password that agents must send. Without an explicit file, `tentacle.password` in the data
/// directory is used if it exists.
fn agents_password(data: &Path, named: Option<&Path>) -> Result<Option<String>> {
    let usual = data.join("tentacle.password");
    let Some(file) = named.or_else(|| usual.exists().then_some(&*usual)) else { return Ok(None) };
    let password = crate::commands::secret::read(Some(file))?;
    anyhow::ensure!(
        !password.is_empty(),
        "{} is empty; write the password to it or delete it",
        file.display()
    );
    Ok(Some(password))
}

/// Runs a service, and stops it early if another process supersedes it.
async fn until_superseded<E>(link: &Link, work: impl Future<Output = Result<(), E>>) -> Result<()>
where
    E: std::error::Error + Send + Sync + 'static,
{
    tokio::select! {
        done = work => Ok(done?),
        () = link.superseded() => Err(LinkError::Superseded("another process registered for the same role".into()).into()),
    }
}

/// Runs the main task of a process with logging, a runtime, signal handling and systemd notifications, and
/// returns the exit code.
fn serve(work: impl AsyncFnOnce(CancellationToken) -> Result<()>) -> ExitCode {
    let log = crate::log::to_stderr();
    let run = || -> Result<()> {
        let runtime = Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")?;
        runtime.block_on(async {
            tokio::spawn(log.follow());
            let stop = CancellationToken::new();
            let (mut terminate, mut interrupt) =
                (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
            let order = stop.clone();
            tokio::spawn(async move {
                tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
                tracing::info!("stopping");
                order.cancel();
            });
            tokio::select! {
                done = work(stop) => done,
                never = crate::sd_notify::tell() => match never {},
            }
        })
    };
    let done = run();
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) if e.downcast_ref::<LinkError>().is_some_and(|e| matches!(e, LinkError::Superseded(_))) => {
            tracing::warn!("{e:#}");
            ExitCode::from(SUPERSEDED)
        }
        Err(e) => {
            tracing::error!("{e:#}");
            ExitCode::FAILURE
        }
    }
}

/// Builds a single-threaded runtime for CLI commands.
pub(crate) fn small_runtime() -> Result<Runtime> {
    Builder::new_current_thread().enable_all().build().context("cannot start the runtime")
}

#[cfg(test)]
mod tests {
    /// A job that is in only one of the two lists would never run.
    #[test]
    fn the_leader_gives_out_what_the_worker_runs() {
        let mut runs: Vec<&str> = elpis_worker::jobs::all(None).iter().map(|job| job.assignment()).collect();
        runs.sort_unstable();
        runs.dedup();
        assert_eq!(runs, elpis_cluster::leader::JOBS);
    }
}
