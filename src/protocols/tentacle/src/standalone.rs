//! The standalone server, which needs no cluster. It stores plain files in a directory, relays to another server, or queues
//! reports for a poller.

mod agent_storage;
mod queue;
mod relay;

pub use queue::QueuedReport;

use crate::agent_files::UploadChecksums;
use crate::audit::AuditDestination;
use crate::client::ClientConfig;
use crate::connection::{Gateway, Peer, accept, network_contains};
use crate::files::{FileSettings, FileStore};
use crate::protocol::Limits;
use crate::sync::ServerInfo;
use crate::tls::ServerTls;
use agent_storage::AgentStorage;
use elpis_tasks::Tasks;
use queue::QueueStorage;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// What the server does with files.
#[derive(Clone, Debug)]
pub enum Mode {
    /// Stores them in a directory.
    Store(FileSettings),
    /// Passes each connection on to another server.
    Relay(ClientConfig),
    /// Passes each report to this queue.
    Queue(mpsc::Sender<QueuedReport>),
}

fn is_report(name: &str) -> bool {
    name.ends_with(".data")
}

/// Settings of the standalone server.
#[derive(Clone)]
pub struct StandaloneConfig {
    /// What the server does with files.
    pub mode: Mode,
    /// Limits of each session.
    pub limits: Limits,
    /// Maximum number of concurrent connections. Further ones wait.
    pub max_connections: usize,
    /// Password that clients must send, if any.
    pub password: Option<String>,
    /// If set, all clients must use TLS.
    pub tls: Option<ServerTls>,
    /// The networks (address, prefix length) that may connect; empty = all.
    pub allowed_networks: Vec<(IpAddr, u8)>,
    /// The networks of the cluster that polls this server. If there are any, all other clients count as agents, which
    /// cannot list, delete or publish files.
    pub cluster_networks: Vec<(IpAddr, u8)>,
    /// Where the audit log is written.
    pub audit_log: AuditDestination,
}

impl std::fmt::Debug for StandaloneConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StandaloneConfig").field("mode", &self.mode).finish_non_exhaustive()
    }
}

#[derive(Debug)]
enum Destination {
    Files(FileStore),
    Upstream(ClientConfig),
    Queue(mpsc::Sender<QueuedReport>),
}

/// A standalone server that is ready to run.
#[derive(Debug)]
pub struct StandaloneServer {
    config: StandaloneConfig,
    gateway: Gateway,
    destination: Destination,
    checksums: UploadChecksums,
}

impl StandaloneServer {
    /// Prepares the storage directory, if there is one.
    pub fn open(config: StandaloneConfig) -> io::Result<StandaloneServer> {
        let destination = match config.mode.clone() {
            Mode::Store(settings) => {
                let version = format!("Elpis {}", env!("CARGO_PKG_VERSION"));
                let info =
                    serde_json::to_string(&ServerInfo { version, max_connections: config.max_connections })?;
                Destination::Files(FileStore::open(
                    settings,
                    config.limits.allows_list_and_move.then_some(info),
                )?)
            }
            Mode::Relay(upstream) => Destination::Upstream(upstream),
            Mode::Queue(reports) => Destination::Queue(reports),
        };
        Ok(StandaloneServer {
            gateway: Gateway::new(config.limits.clone()),
            config,
            destination,
            checksums: UploadChecksums::default(),
        })
    }

    /// Serves clients until `stop` is cancelled.
    pub async fn run(self, listeners: Vec<TcpListener>, stop: CancellationToken) {
        let audit_stop = CancellationToken::new();
        let audit = self.gateway.audit.clone().run(
            self.config.audit_log.clone(),
            None,
            Tasks::new(drop),
            audit_stop.clone(),
        );
        let permits = Arc::new(Semaphore::new(self.config.max_connections));
        let (server, tasks) = (Arc::new(self), TaskTracker::new());
        for listener in listeners {
            tasks.spawn(server.clone().accept_clients(
                listener,
                permits.clone(),
                tasks.clone(),
                stop.clone(),
            ));
        }
        tasks.close();
        tokio::join!(audit, async {
            tasks.wait().await;
            audit_stop.cancel();
        });
    }

    async fn accept_clients(
        self: Arc<Self>,
        listener: TcpListener,
        permits: Arc<Semaphore>,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) {
        while let Some((stream, address)) = accept(&listener, &stop).await {
            let networks = &self.config.allowed_networks;
            if !networks.is_empty()
                && !networks.iter().any(|network| network_contains(*network, address.ip()))
            {
                self.gateway.audit.record(
                    &Peer::plaintext(address.ip()),
                    "CONNECT",
                    String::new(),
                    0,
                    "address not allowed",
                );
                continue;
            }
            let Some(Ok(permit)) = stop.run_until_cancelled(permits.clone().acquire_owned()).await else {
                return;
            };
            let (server, stop) = (self.clone(), stop.clone());
            tasks.spawn(async move {
                if let Err(error) = server.serve_client(stream, address.ip(), &stop).await {
                    tracing::info!(peer = %address.ip().to_canonical(), %error, "connection failed");
                }
                drop(permit);
            });
        }
    }

    async fn serve_client(
        &self,
        stream: TcpStream,
        address: IpAddr,
        stop: &CancellationToken,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let Some(tls) = &self.config.tls else {
            return self.serve(stream, &Peer::plaintext(address), stop).await;
        };
        // Boxed, so that plaintext connections do not carry the several kilobytes of TLS state.
        Box::pin(async {
            let Some(handshake) =
                stop.run_until_cancelled(self.gateway.handshake(tls, stream, address)).await
            else {
                return Ok(());
            };
            let (stream, peer) = handshake?;
            self.serve(stream, &peer, stop).await
        })
        .await
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        peer: &Peer,
        stop: &CancellationToken,
    ) -> io::Result<()> {
        let password = self.config.password.as_deref();
        let cluster = &self.config.cluster_networks;
        let is_agent =
            !cluster.is_empty() && !cluster.iter().any(|network| network_contains(*network, peer.address));
        match &self.destination {
            Destination::Files(files) if is_agent => {
                let storage = AgentStorage { files, checksums: &self.checksums };
                self.gateway.serve(&storage, stream, peer, password, stop).await
            }
            Destination::Files(files) => self.gateway.serve(files, stream, peer, password, stop).await,
            Destination::Queue(reports) => {
                let storage = QueueStorage { reports, checksums: &self.checksums };
                self.gateway.serve(&storage, stream, peer, password, stop).await
            }
            Destination::Upstream(upstream) => {
                Box::pin(relay::serve(&self.gateway, upstream, stream, peer, password, stop)).await
            }
        }
    }
}
