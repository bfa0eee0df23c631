//! The network server. It runs the checks that the data servers of its shards assign to it, once per slot,
//! and delivers the results.
//!
//! A single loop owns the schedule. Probes run in separate tasks and return their results through a bounded
//! channel. While a data server is unreachable, checks continue and their results are queued.

mod engine;
mod handover;
mod overload;
mod plugin_server;
mod repeats;
mod runner;
mod stalls;
mod tasks;

pub use runner::Runner;

use elpis_node_api::{NodeApiError, NodeClient, Role};
use engine::Engine;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

/// Startup configuration of the network server.
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// Path of `node.sock`.
    pub socket: PathBuf,
    /// Path of the plugin server's socket.
    pub plugin_socket: PathBuf,
    /// Timeouts, attempt counts and concurrency limits for probes.
    pub limits: elpis_probe::Limits,
    /// Maximum number of probes that have started but whose results have not been processed yet.
    pub in_flight: usize,
}

impl NetworkConfig {
    /// Creates a configuration with the default limits.
    pub fn new(socket: PathBuf) -> NetworkConfig {
        let plugin_socket = elpis_monitor::plugin::protocol::default_socket_path(&socket);
        NetworkConfig { socket, plugin_socket, limits: elpis_probe::Limits::default(), in_flight: 8192 }
    }
}

/// Runs the network server until `stop` is cancelled.
///
/// # Errors
/// If it cannot connect to the node daemon, or another process registers as this node's network server.
// Not an `async fn`, whose code would be generated in the calling crate, which is optimised less.
#[inline(never)]
pub fn run(
    config: NetworkConfig,
    stop: CancellationToken,
) -> std::pin::Pin<Box<dyn Future<Output = Result<(), NodeApiError>> + Send>> {
    Box::pin(run_until_stopped(config, stop))
}

async fn run_until_stopped(config: NetworkConfig, stop: CancellationToken) -> Result<(), NodeApiError> {
    let connected = stop.run_until_cancelled(NodeClient::connect(&config.socket, Role::NetworkServer)).await;
    let Some(link) = connected.transpose()? else { return Ok(()) };
    let mut engine = Engine::new(&config, link.clone());
    tokio::select! {
        () = link.superseded() => {
            Err(NodeApiError::Superseded("another process registered as this node's network-server".into()))
        }
        () = engine.run(&stop) => Ok(()),
    }
}
