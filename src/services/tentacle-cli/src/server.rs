//! Starts and stops the standalone server.

mod config;
mod config_file;
mod daemon;
mod listen;
mod log;
mod options;
mod shell_file;

use crate::getopt::{self, Options};
use crate::{Invocation, output};
use anyhow::{Context as _, Result, ensure};
use elpis_tentacle::audit::AuditDestination;
use elpis_tentacle::standalone::StandaloneServer;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

const MAX_WORKER_THREADS: usize = 4;
const MAX_BLOCKING_THREADS: usize = 32;
/// File descriptors for listeners, logs and the files in transfer.
const SPARE_DESCRIPTORS: u64 = 128;

pub(crate) fn main(invocation: Invocation<'_>) -> ExitCode {
    start(invocation).unwrap_or_else(|error| {
        output::print_error(&format!("{}: {error:#}", invocation.name));
        ExitCode::FAILURE
    })
}

fn start(invocation: Invocation<'_>) -> Result<ExitCode> {
    let (command_line, operands) = getopt::parse(options::OPTIONS, invocation.arguments)?;
    if command_line.is_on("help") {
        output::print(&format!("Usage: {} -s DIR [OPTIONS]\n", invocation.name));
        output::print(include_str!("server/usage.txt").trim_end());
        return Ok(invocation.help_code);
    }
    ensure!(operands.is_empty(), "unexpected argument {}; -h lists the options", operands[0].display());
    let mut warnings = Vec::new();
    let options = options::load(command_line, &mut warnings)?;
    if options.is_on("daemon") && !daemon::is_child() {
        return daemon::spawn(invocation.command_line);
    }
    log::init(&options)?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(MAX_WORKER_THREADS);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime =
        runtime.worker_threads(workers).max_blocking_threads(MAX_BLOCKING_THREADS).enable_all().build()?;
    runtime.block_on(serve(&options))?;
    Ok(ExitCode::SUCCESS)
}

async fn serve(options: &Options) -> Result<()> {
    let mut config = config::build(options)?;
    if nix::unistd::geteuid().is_root() {
        tracing::warn!("running as root; use an unprivileged user instead");
    }
    if options.is_on("daemon") && config.audit_log == AuditDestination::Stdout {
        tracing::warn!(
            "the audit log is discarded, because -d closes standard output; specify --audit-log FILE"
        );
    }
    // A relayed connection needs a second socket.
    let sockets = if options.get("proxy_ip").is_some() { 2 } else { 1 };
    config.max_connections = raise_descriptor_limit(config.max_connections, sockets)?;
    let listeners = listen::bind(options)?;
    let server = StandaloneServer::open(config).context(
        "cannot prepare the storage directory; check that this user may write to it and its subdirectories",
    )?;
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    for listener in &listeners {
        tracing::info!(address = %listener.local_addr()?, "listening");
    }
    if options.is_on("daemon") {
        tracing::info!(pid = std::process::id(), "running in the background");
        daemon::detach().context("cannot run in the background; omit -d")?;
    }
    let stop = CancellationToken::new();
    tokio::join!(server.run(listeners, stop.clone()), async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        stop.cancel();
    });
    tracing::info!("stopped");
    Ok(())
}

/// Raises the limit of open files, and returns the number of connections that fit into it.
fn raise_descriptor_limit(connections: usize, sockets_each: u64) -> Result<usize> {
    let needed = connections as u64 * sockets_each + SPARE_DESCRIPTORS;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let raised = needed.min(hard).max(soft);
    let limit = setrlimit(Resource::RLIMIT_NOFILE, raised, hard).map_or(soft, |()| raised);
    if limit >= needed {
        return Ok(connections);
    }
    let possible = usize::try_from(limit.saturating_sub(SPARE_DESCRIPTORS) / sockets_each)?.max(1);
    tracing::warn!(
        "the limit of open files allows only {possible} connections; raise it to {needed}, or lower -c"
    );
    Ok(possible)
}
