//! The network server: runs the checks that the judges of its shards give it, each once a slot, and delivers what it finds.
//!
//! One loop owns the schedule; probes run beside it and report back through a bounded channel. While the judge is away the
//! checks go on, and their results wait.

mod checks;
mod engine;
mod judges;
pub mod planner;

use elpis_node_api::{Link, LinkError, Role};
use engine::Engine;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

/// What a network server is told at its start.
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// `node.sock`.
    pub socket: PathBuf,
    /// Time limits, tries and bounds of probes.
    pub limits: elpis_probe::Limits,
    /// Probes begun and not yet taken in.
    pub in_flight: usize,
}

impl NetworkConfig {
    /// Usual bounds.
    pub fn new(socket: PathBuf) -> NetworkConfig {
        NetworkConfig { socket, limits: elpis_probe::Limits::default(), in_flight: 8192 }
    }
}

/// Runs until it is told to stop.
///
/// # Errors
/// Without a node agent, and when another process takes its place.
pub async fn run(config: NetworkConfig, stop: CancellationToken) -> Result<(), LinkError> {
    let connected = stop.run_until_cancelled(Link::connect(&config.socket, Role::NetworkServer)).await;
    let Some(link) = connected.transpose()? else { return Ok(()) };
    let mut engine = Engine::new(&config, link.clone());
    tokio::select! {
        () = link.superseded() => {
            Err(LinkError::Superseded("another process registered as this node's network-server".into()))
        }
        () = engine.run(&stop) => Ok(()),
    }
}
