//! The trap server: receives SNMP traps and informs, and delivers them to its node's worker, which commits them.
//!
//! A thread decodes datagrams and applies the storm limit (`receiver.rs`). Accepted traps wait in a queue that is fair
//! to their sources, from which `delivery.rs` sends batches to the worker, or to a spool on disk while that fails.
//! `control.rs` fetches the settings and reports statistics. The server has no database account and no access to the
//! node daemon: the worker's socket ([`protocol`]) is its only link to the cluster.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod control;
mod counters;
mod decoder;
mod delivery;
pub mod example;
mod forwarding;
pub mod protocol;
mod queue;
mod receiver;
mod rejection;
mod replay;
mod screen;
mod socket;
mod spool;
mod state;
mod storm;
mod usm;
mod variable;

pub use decoder::{Decoder, Notification, Policy};
pub use forwarding::{Forwarder, SiteReceiver};
pub use screen::discard_filtered;
pub use usm::Refusal;

use receiver::Receiver;
use spool::Spool;
use state::SharedState;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The configuration of a trap server.
#[derive(Clone, Debug)]
pub struct Config {
    /// The UDP address to listen on. `[::]` includes IPv4.
    pub listen: SocketAddr,
    /// The worker's socket.
    pub worker_socket: PathBuf,
    /// Directory for traps that the worker cannot commit yet.
    pub spool: PathBuf,
    /// Maximum size of the spool.
    pub spool_bytes: u64,
    /// Maximum size of the queue in memory.
    pub queue_bytes: usize,
}

impl Config {
    /// Returns the default configuration for a server that stores its files in `data`.
    pub fn new(listen: SocketAddr, worker_socket: PathBuf, data: &Path) -> Config {
        Config {
            listen,
            worker_socket,
            spool: data.join("spool"),
            spool_bytes: 256 << 20,
            queue_bytes: 64 << 20,
        }
    }
}

/// Runs the trap server until `stop` is cancelled, and then moves undelivered traps to the spool.
///
/// # Errors
/// If the spool cannot be opened or the socket fails. A port that is in use is reported to the worker and retried.
pub async fn run(config: Config, stop: CancellationToken) -> io::Result<()> {
    let spool = Spool::open(&config.spool, config.spool_bytes).map_err(|error| {
        io::Error::other(format!("cannot open the spool {}: {error}", config.spool.display()))
    })?;
    let state = Arc::new(SharedState::new(config.queue_bytes));
    let receiver = Receiver::new(&config, state.clone())?;
    let stop = stop.child_token();
    // Ends the receiver's thread if this future is dropped.
    let _guard = stop.clone().drop_guard();
    let receiver_stopped = CancellationToken::new();
    let on_exit = receiver_stopped.clone().drop_guard();
    let receiving = tokio::task::spawn_blocking(move || {
        let _on_exit = on_exit;
        receiver.run(&stop)
    });
    tokio::join!(
        receiver_stopped.run_until_cancelled(control::run(&config.worker_socket, &state)),
        delivery::run(&config.worker_socket, &state, spool, &receiver_stopped),
    );
    receiving.await?
}
