//! Assembles the processes of a node from the libraries, with one function per process.
//!
//! Each one sets up logging and signal handling, calls the library's `run` until SIGTERM, and returns an exit
//! code.

use crate::cli::{
    ConsoleOptions, DataServerOptions, DatabaseProxyOptions, GlobalOptions, LogForwarderOptions,
    NetworkServerOptions, NodeDaemon, PluginServerOptions, PollerOptions, Profile, RemoteGatewayOptions,
    RunCommandOptions, TentacleServerOptions, TrapServerOptions, VipManagerOptions, WorkerOptions,
};
use crate::gateway_socket;
use anyhow::{Context, Result};
use elpis_appliance::boot_config::LogServer;
use elpis_appliance_commands::{ApplianceMachine, Host};
use elpis_cluster::daemon::addresses::Interfaces;
use elpis_cluster::daemon::database::SupervisorLauncher;
use elpis_cluster::daemon::{self, DaemonConfig};
use elpis_cluster::{profile, raft_node};
use elpis_command_runner::{RunPolicy, Runner};
use elpis_console::{ConsoleConfig, ConsoleError};
use elpis_data_server::ExitReason;
use elpis_data_server::data::{self, DataConfig};
use elpis_database::Config;
use elpis_database::proxy::{self, ProxyConfig};
use elpis_dev::Dev;
use elpis_monitor::Shard;
use elpis_node_api::{NodeApiError, NodeClient, Role};
use elpis_remote_gateway::GatewayConfig;
use elpis_sources::network::{self, NetworkConfig};
use elpis_tentacle::server::{self as tentacle, AgentTls, IntakeFolder, ServerConfig};
use elpis_tls::custom_cert::{AGENT_CA_FILE, AGENT_PASSWORD_FILE};
use elpis_vip::VipError;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Services that a node runs by default.
pub(crate) const DEFAULT_ROLES: &[Role] = &Role::ALL;
/// Exit code of a service that another process has superseded.
const EXIT_SUPERSEDED: u8 = 3;
/// Exit code for an invalid command line.
const EXIT_USAGE: u8 = 2;

pub(crate) fn node(options: Option<NodeDaemon>) -> ExitCode {
    let Some(options) = options else {
        crate::output::print_error(
            "elpis: `elpis node` requires --data, --name and the node's addresses; see `elpis node --help`",
        );
        return ExitCode::from(EXIT_USAGE);
    };
    let mut roles = Vec::new();
    for name in &options.roles {
        match Role::ALL.into_iter().find(|role| role.as_str() == name) {
            Some(role) => roles.push(role),
            None => {
                let known = Role::ALL.map(Role::as_str).join(", ");
                crate::output::print_error(&format!("elpis: unknown role {name}; valid roles: {known}"));
                return ExitCode::from(EXIT_USAGE);
            }
        }
    }
    if roles.is_empty() {
        // The database proxy runs only if it has an address.
        let has_proxy = options.gate_address.is_some();
        let is_enabled = |role: &Role| match role {
            Role::DatabaseProxy => has_proxy,
            Role::VipManager => options.virtual_addresses,
            _ => true,
        };
        roles = DEFAULT_ROLES.iter().copied().filter(is_enabled).collect();
    }
    let users = match service_users(options.own_users) {
        Ok(users) => users,
        Err(error) => {
            crate::output::print_error(&format!("elpis: {error:#}"));
            return ExitCode::FAILURE;
        }
    };
    // Default to the profile that demands least of a machine. It applies until latencies have been measured,
    // and in clusters that predate timing profiles.
    let profile = options.profile.selected().unwrap_or(profile::Profile::Metro);
    let has_database = options.gate_address.is_some();
    let database = Config {
        data: options.data.clone(),
        memory_mib: options.database_memory.unwrap_or_else(quarter_of_memory_mib),
        copy_bytes_per_s: u64::from(options.database_copy_rate) << 20,
        reserve_bytes: options.database_reserve.map(|mib| u64::from(mib) << 20),
    };
    let machine = options.update_orders.map(|orders| Arc::new(ApplianceMachine { request_dir: orders }));
    let host = match (&machine, options.own_users) {
        (Some(_), _) => Host::Appliance,
        (None, true) => Host::Debian,
        (None, false) => Host::Development,
    };
    let config = DaemonConfig {
        machine_host: Some(Arc::new(host)),
        auto_profile: options.profile == Profile::Auto,
        backup_runner: has_database
            .then(|| crate::commands::node::backups::backup_runner(options.data.clone())),
        supervisor_launcher: has_database.then(|| {
            SupervisorLauncher::new(move |channels| elpis_database::run(database.clone(), channels))
        }),
        socket: options.data.join("run/node.sock"),
        interfaces: options
            .follow_address
            .then(|| Interfaces(Arc::new(elpis_appliance_commands::interfaces))),
        roles,
        users,
        // Only the appliance and the Debian package give each service its own user.
        account_provisioner: crate::db_accounts::provisioner(options.own_users),
        // A cluster on the loopback interface has no network on which to receive beacons.
        beacon_group: (!options.listen.ip().is_loopback()).then_some(elpis_cluster::beacon::GROUP),
        candidate_host: machine
            .clone()
            .map(|machine| -> Arc<dyn daemon::discovery::CandidateHost> { machine }),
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
fn service_users(enabled: bool) -> Result<BTreeMap<u32, Role>> {
    let mut users = BTreeMap::new();
    if !enabled {
        return Ok(users);
    }
    rustix::thread::clear_ambient_capability_set().context("cannot clear the ambient capabilities")?;
    for role in DEFAULT_ROLES {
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

pub(crate) fn dev(scope: &GlobalOptions, command: Dev) -> ExitCode {
    if matches!(command, Dev::Supervise) {
        crate::log::init();
    }
    elpis_dev::main(scope, command)
}

pub(crate) fn db_proxy(options: DatabaseProxyOptions) -> ExitCode {
    serve(async move |stop| {
        let connecting = NodeClient::connect(&options.paths.socket, Role::DatabaseProxy);
        let Some(link) = stop.run_until_cancelled(connecting).await.transpose()? else { return Ok(()) };
        let keys = options.keys.unwrap_or_else(|| options.paths.data.clone());
        let config = ProxyConfig { data: options.paths.data, keys, listen: options.listen };
        until_superseded(&link, proxy::run(config, link.clone(), stop)).await
    })
}

pub(crate) fn vip_manager(options: VipManagerOptions) -> ExitCode {
    serve(async move |stop| match elpis_vip::run(&options.socket, stop).await {
        // Unwrap the `LinkError`, because `serve` derives the exit code from its type.
        Err(VipError::Link(error)) => Err(error.into()),
        result => Ok(result?),
    })
}

pub(crate) fn worker(options: WorkerOptions) -> ExitCode {
    let child = |folder: std::path::PathBuf| -> Result<Runner> {
        let mut arguments = vec!["run-command".into(), "--folder".into(), folder.into_os_string()];
        if let Some(uploads) = options.uploaded_commands {
            arguments.extend(["--uploaded-commands".into(), uploads.into_os_string()]);
        }
        Ok(Runner::Child(elpis_dev::current_executable()?, arguments))
    };
    let runner = match options.command_socket.map(Runner::Socket) {
        None => options.commands.map(child).transpose(),
        socket => Ok(socket),
    };
    serve(async move |stop| {
        Ok(elpis_worker::run(&options.socket, elpis_worker::jobs::all(runner?), stop).await?)
    })
}

/// Runs one plugin for the client connected to standard input, or starts such a process for each client of a socket.
pub(crate) fn plugin_server(options: &PluginServerOptions) -> ExitCode {
    let run = || -> Result<()> {
        let Some(socket) = &options.socket else {
            let client = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
            client.local_addr().context("standard input is not a socket; without systemd, use --socket")?;
            return Ok(elpis_plugin_server::serve(client, &options.plugins)?);
        };
        let program = elpis_dev::current_executable()?;
        let Err(error) = elpis_plugin_server::listen(socket, || {
            let mut command = std::process::Command::new(&program);
            command.args(["plugin-server", "--plugins"]).arg(&options.plugins);
            command
        });
        Err(error).with_context(|| format!("cannot listen on {}", socket.display()))
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::output::print_error(&format!("elpis: plugin server: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Runs one alert command for the client connected to standard input.
pub(crate) fn run_command(options: RunCommandOptions) -> ExitCode {
    let run = || -> Result<()> {
        let user = |name: &String| {
            let user =
                nix::unistd::User::from_name(name).with_context(|| format!("cannot look up user {name}"))?;
            Ok(user.with_context(|| format!("user {name} does not exist"))?.uid.as_raw())
        };
        let users = options.users.iter().map(user).collect::<Result<_>>()?;
        let limit = Duration::from_secs(options.limit.into());
        let stream = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
        Ok(elpis_command_runner::serve(
            stream,
            &RunPolicy {
                folder: options.folder,
                uploads: options.uploaded_commands,
                users,
                time_limit: limit,
            },
        )?)
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::output::print_error(&format!("elpis: no command was run: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

pub(crate) fn trap_server(options: TrapServerOptions) -> ExitCode {
    let config = elpis_trap_server::Config::new(options.listen, options.worker_socket, &options.data);
    serve(async move |stop| Ok(elpis_trap_server::run(config, stop).await?))
}

pub(crate) fn poller(options: PollerOptions) -> ExitCode {
    let host_name = || nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
    let config = elpis_poller::Config {
        servers: options.server,
        token_file: options.enroll_token_file,
        name: options.name.unwrap_or_else(host_name),
        data: options.data,
        buffer_bytes: u64::from(options.buffer_size) << 20,
        plugin_socket: options.plugin_socket,
        trap_listen: options.trap_listen,
        tentacle_listen: options.tentacle_listen,
        tentacle_password_file: options.tentacle_password_file,
        tentacle_networks: options.tentacle_from,
        status_file: options.status_file,
        allows_remote_sessions: options.remote_sessions,
        update_key: options.update_key,
    };
    let (log, mut status) = (crate::log::init(), 0);
    // Signals are not handled yet, so a stop ends the trial of an update without a verdict.
    elpis_poller::launch_update(&config);
    let code = serve_with(log, async |stop| {
        status = elpis_poller::run(config, stop).await?;
        Ok(())
    });
    if status == 0 { code } else { ExitCode::from(status) }
}

pub(crate) fn remote_gateway(options: RemoteGatewayOptions) -> ExitCode {
    // A new socket is then private from the start.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    serve(async move |stop| {
        let listener =
            options.socket.as_deref().map_or_else(gateway_socket::inherit, gateway_socket::bind)?;
        listener.set_nonblocking(true)?;
        let listener = tokio::net::UnixListener::from_std(listener)?;
        elpis_remote_gateway::serve(listener, GatewayConfig::default(), stop).await;
        Ok(())
    })
}

pub(crate) fn log_forwarder(options: LogForwarderOptions) -> ExitCode {
    let LogServer { host, port, sha256 } = options.to;
    let server = elpis_log_forwarder::Server { host, port, sha256 };
    let config = elpis_log_forwarder::Config::new(server, options.data, options.trouble);
    serve(async move |stop| Ok(elpis_log_forwarder::run(config, stop).await?))
}

pub(crate) fn data_server(options: DataServerOptions) -> ExitCode {
    let spool = options.paths.data.join("spool");
    let config = DataConfig { socket: options.paths.socket, spool, list_executions: !options.no_run_list };
    serve(async move |stop| exit_result(data::run(config, stop).await?))
}

pub(crate) fn network_server(options: NetworkServerOptions) -> ExitCode {
    if options.no_run_list {
        crate::output::print_error(
            "elpis: --no-run-list no longer has any effect here; pass it to `elpis data-server`",
        );
    }
    let mut config = NetworkConfig::new(options.socket);
    if let Some(socket) = options.plugin_socket {
        config.plugin_socket = socket;
    }
    serve(async move |stop| Ok(network::run(config, stop).await?))
}

pub(crate) fn console(options: ConsoleOptions) -> ExitCode {
    let mut config = ConsoleConfig::new(options.paths.socket, options.paths.data);
    config.listen = options.listen;
    if let Some(file) = options.admin_password {
        config.admin_password = file;
        config.admin_password_is_chosen = true;
    }
    config.certificate = options.certificate.zip(options.certificate_key);
    if let Some(folder) = options.custom_certificate.directory {
        config.custom_cert_dir = folder;
    }
    if let Some(folder) = options.commands {
        config.commands = folder;
    }
    if let Some(folder) = options.agent_packages {
        config.agent_packages = folder;
    }
    if let Some(folder) = options.plugins {
        config.plugin_dir = folder;
    }
    if let Some(folder) = options.uploaded_commands {
        config.uploaded_commands = folder;
    }
    config.plugin_socket = options.plugin_socket;
    config.gateway_socket = options.gateway_socket;
    config.update_url = options.updates;
    config.viewer_socket = options.readers;
    config.has_screen = options.has_screen;
    config.notice = options.notice;
    config.redirect_listen = options.redirect_listen;
    config.status_listen = options.status_listen;
    config.sql_port = options.sql_port;
    config.api_rate_limit = options.api_rate_limit;
    config.has_access_log = !options.no_access_log;
    serve(async move |stop| match elpis_console::run(config, stop).await {
        // Unwrap the `LinkError`, because `serve` derives the exit code from its type.
        Err(ConsoleError::Link(error)) => Err(error.into()),
        result => Ok(result?),
    })
}

/// Converts a service's exit reason into a result. A superseded service exits with code 3.
fn exit_result(reason: ExitReason) -> Result<()> {
    match reason {
        ExitReason::Stopped => Ok(()),
        ExitReason::Superseded => {
            Err(NodeApiError::Superseded("another process registered for the same role".into()).into())
        }
    }
}

pub(crate) fn tentacle_server(options: TentacleServerOptions) -> ExitCode {
    serve(async move |stop| {
        let connecting = NodeClient::connect(&options.paths.socket, Role::TentacleServer);
        let Some(link) = stop.run_until_cancelled(connecting).await.transpose()? else { return Ok(()) };
        let data = &options.paths.data;
        let keys = options.keys.as_ref().unwrap_or(data);
        let mut config = ServerConfig::new(options.listen, data.join("spool"), keys.join("node.key"));
        config.spool_listen = Some(options.spool_listen);
        config.data_server_socket = Some(elpis_source_api::data_server_socket_path(&options.paths.socket));
        config.relay_socket = Some(elpis_source_api::relay_socket_path(&options.paths.socket));
        config.intake_socket = Some(tentacle::intake_socket_path(&options.paths.socket));
        config.uploads_socket = Some(tentacle::uploads_socket_path(&options.paths.socket));
        config.published_files = Some(
            options
                .custom_certificate
                .certificate(data)
                .with_file_name(elpis_tentacle::agent_files::DIRECTORY),
        );
        config.intake_folder = options.intake_folder.map(|path| IntakeFolder {
            path,
            is_complete: elpis_worker::jobs::is_complete_report,
            notices: Some(forward_events(&link, "intake folder failed")),
        });
        config.audit_log = options.certificates.as_ref().unwrap_or(data).join(tentacle::AUDIT_LOG_FILE);
        config.plaintext_networks.extend(options.plain_from);
        config.password = agents_password(data, options.password_file.as_deref())?;
        config.password_file = options
            .custom_certificate
            .certificate(data)
            .parent()
            .map(|folder| folder.join(AGENT_PASSWORD_FILE));
        if options.tls {
            let cert_dir = options.certificates.as_ref().unwrap_or(data);
            let custom_cert = options.custom_certificate.certificate(data);
            let (cert, key) = (cert_dir.join("tentacle.crt"), cert_dir.join("tentacle.key"));
            elpis_tls::ensure_self_signed(&cert, &key, &link.welcome().name, options.listen.ip())
                .with_context(|| format!("cannot create {}", cert.display()))?;
            let ca = Some(custom_cert.with_file_name(AGENT_CA_FILE));
            config.tls = Some(AgentTls { cert, key, custom_cert: Some(custom_cert), ca });
        }
        config.rejection_notices = Some(forward_events(&link, "agent turned away"));
        config.audit_failures = Some(forward_events(&link, "audit log failed"));
        config.progress = link.progress();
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

/// Returns a channel whose texts become cluster events of this kind.
fn forward_events(link: &NodeClient, kind: &'static str) -> tokio::sync::mpsc::Sender<String> {
    let ((sender, mut texts), link) = (tokio::sync::mpsc::channel::<String>(16), link.clone());
    tokio::spawn(async move {
        while let Some(text) = texts.recv().await {
            if let Err(error) = link.report_event(kind, &text).await {
                tracing::debug!(%error, kind, "cannot report an event to the node daemon");
            }
        }
    });
    sender
}

/// Returns the password that agents must send. Without an explicit file, `tentacle.password` in the data
/// directory is used if it exists.
fn agents_password(data: &Path, explicit_file: Option<&Path>) -> Result<Option<String>> {
    let default_file = data.join("tentacle.password");
    let Some(file) = explicit_file.or_else(|| default_file.exists().then_some(&*default_file)) else {
        return Ok(None);
    };
    let password = crate::commands::io::secret_input::read(Some(file))?;
    anyhow::ensure!(
        !password.is_empty(),
        "{} is empty; write the password to it or delete it",
        file.display()
    );
    Ok(Some(password))
}

/// Runs a service, and stops it early if another process supersedes it.
async fn until_superseded<E>(link: &NodeClient, work: impl Future<Output = Result<(), E>>) -> Result<()>
where
    E: std::error::Error + Send + Sync + 'static,
{
    tokio::select! {
        result = work => Ok(result?),
        () = link.superseded() => Err(NodeApiError::Superseded("another process registered for the same role".into()).into()),
    }
}

/// Runs the main task of a process with logging, a runtime, signal handling and systemd notifications, and
/// returns the exit code.
fn serve(work: impl AsyncFnOnce(CancellationToken) -> Result<()>) -> ExitCode {
    serve_with(crate::log::init(), work)
}

fn serve_with(
    log: crate::log::LogHandle,
    work: impl AsyncFnOnce(CancellationToken) -> Result<()>,
) -> ExitCode {
    let run = || -> Result<()> {
        let runtime = Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")?;
        runtime.block_on(async {
            tokio::spawn(log.follow_overrides());
            let stop = CancellationToken::new();
            let (mut terminate, mut interrupt) =
                (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
            let stop_on_signal = stop.clone();
            tokio::spawn(async move {
                tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
                tracing::info!("stopping");
                elpis_node_api::restart::announce_stop().await;
                stop_on_signal.cancel();
            });
            tokio::select! {
                result = work(stop) => result,
                never = crate::sd_notify::notify_forever() => match never {},
            }
        })
    };
    let result = run();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e)
            if e.downcast_ref::<NodeApiError>().is_some_and(|e| matches!(e, NodeApiError::Superseded(_))) =>
        {
            tracing::warn!("{e:#}");
            ExitCode::from(EXIT_SUPERSEDED)
        }
        Err(e) => {
            tracing::error!("{e:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    /// A job that is in only one of the two lists would never run.
    #[test]
    fn leader_and_worker_list_the_same_jobs() {
        let mut worker_jobs: Vec<&str> =
            elpis_worker::jobs::all(None).iter().map(|job| job.assignment()).collect();
        worker_jobs.sort_unstable();
        worker_jobs.dedup();
        assert_eq!(worker_jobs, elpis_cluster::leader::JOBS);
    }
}
