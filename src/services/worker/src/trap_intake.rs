//! Serves this node's trap server, which has no database account: provides its settings, filters and commits its traps,
//! and records its statistics. Runs on every node.

use crate::job::JobError;
use elpis_monitor::trap::{Trap, TrapFilter, TrapReceiverSettings, engine_id};
use elpis_node_api::NodeClient;
use elpis_store::traps::{ReportedRelays, TrapNodeUpdate};
use elpis_store::{Store, Writer};
use elpis_tasks::{Cached, Tasks};
use elpis_trap_server::discard_filtered;
use elpis_trap_server::protocol::{Connection, REQUEST_TIMEOUT, Report, Request, Response, socket_path};
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Database connections of the intake: one for traps, and one for settings and statistics.
pub(crate) const DATABASE_CONNECTIONS: u32 = 2;
/// Maximum number of clients. A trap server has two, and more for a moment when it reconnects.
const MAX_CLIENTS: usize = 8;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time for filtering a batch. A batch that exceeded the request's timeout would be repeated forever.
const FILTER_TIMEOUT: Duration = Duration::from_secs(4);

struct Intake {
    link: NodeClient,
    store: watch::Receiver<Option<Store>>,
    /// The writer that is registered with the fence.
    writer: Mutex<Option<Writer>>,
    settings: Mutex<Cached<TrapReceiverSettings>>,
    filters: Mutex<Cached<Arc<Vec<TrapFilter>>>>,
    reported_relays: Mutex<ReportedRelays>,
}

/// Runs until it is dropped.
pub(crate) async fn run(link: NodeClient, store: watch::Receiver<Option<Store>>, tasks: Tasks) {
    let path = socket_path(link.socket());
    let (settings, filters) = (Mutex::new(tasks.cached()), Mutex::new(tasks.cached()));
    let intake = Arc::new(Intake {
        link,
        store,
        writer: Mutex::default(),
        settings,
        filters,
        reported_relays: Mutex::default(),
    });
    let mut last_error = String::new();
    loop {
        let Err(error) = listen(&path, &intake).await;
        if error.to_string() != last_error {
            last_error = error.to_string();
            tracing::error!(%error, socket = %path.display(), "cannot accept traps from the trap server");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn listen(path: &Path, intake: &Arc<Intake>) -> io::Result<!> {
    // On an appliance, the directory exists and belongs to the trap server's group.
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o660))?;
    let mut clients = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if clients.len() < MAX_CLIENTS => {
                clients.spawn(Box::pin(intake.clone().serve(accepted?.0)));
            }
            Some(ended) = clients.join_next() => if let Err(error) = ended? {
                tracing::debug!(%error, "a connection of the trap server failed");
            },
        }
    }
}

impl Intake {
    async fn serve(self: Arc<Self>, stream: UnixStream) -> io::Result<()> {
        let mut connection = Connection::new(stream);
        while let Some(request) = connection.receive().await? {
            let response = match timeout(REQUEST_TIMEOUT, Box::pin(self.respond(request))).await {
                Ok(Ok(response)) => response,
                Ok(Err(error)) => Response::Failed(error.to_string()),
                Err(_) => Response::Failed("the database did not respond in time".to_owned()),
            };
            connection.send(&response).await?;
        }
        Ok(())
    }

    async fn respond(&self, request: Request) -> Result<Response, JobError> {
        let store = self.store.borrow().clone().ok_or("the worker has not connected to the database yet")?;
        let node = &self.link.welcome().name;
        match request {
            Request::Settings => Ok(Response::Settings {
                settings: self.settings.lock().await.get(store.trap_receiver_settings()).await?.clone(),
                engine_id: engine_id(&self.link.welcome().cluster),
                now_ms: self.link.cluster_now_ms(),
            }),
            Request::Store(mut traps) => {
                let received = traps.len();
                self.attribute_relayed(&store, &mut traps).await?;
                let traps = self.apply_filters(&store, traps).await?;
                store.insert_traps(&self.writer(&store).await?, node, &traps).await?;
                Ok(Response::Stored { filtered: (received - traps.len()) as u64 })
            }
            Request::Report(Report { statistics, storms, newly_lost }) => {
                let update = TrapNodeUpdate { node, statistics: &statistics, storms: &storms, newly_lost };
                let now = self.link.cluster_now_ms().div_euclid(1000);
                store.record_trap_node(&self.writer(&store).await?, &update, now).await?;
                Ok(Response::Reported)
            }
        }
    }

    /// Returns the writer of the current lease session, and registers it if the session is new.
    async fn writer(&self, store: &Store) -> Result<Writer, JobError> {
        let session = self.link.lease_guard().session_if_valid().ok_or("this node has no lease")?;
        let mut registered = self.writer.lock().await;
        if let Some(writer) = registered.as_ref().filter(|writer| writer.session == session) {
            return Ok(writer.clone());
        }
        let welcome = self.link.welcome();
        let writer =
            Writer { name: format!("{}/worker", welcome.name), session, incarnation: welcome.incarnation };
        store.register(&writer).await?;
        Ok(registered.insert(writer).clone())
    }

    /// Finds the sources that depend on the agents. The trap server has found those behind the listed relays.
    async fn attribute_relayed(&self, store: &Store, traps: &mut [Trap]) -> Result<(), JobError> {
        let relays =
            self.settings.lock().await.get(store.trap_receiver_settings()).await?.trusted_relays.clone();
        let (writer, now) = (self.writer(store).await?, self.link.cluster_now_ms().div_euclid(1000));
        let mut reported = self.reported_relays.lock().await;
        Ok(store.attribute_relayed_traps(&writer, &relays, &mut reported, ("", traps), now).await?)
    }

    async fn apply_filters(&self, store: &Store, traps: Vec<Trap>) -> Result<Vec<Trap>, JobError> {
        let read = async { store.trap_filters().await.map(Arc::new) };
        let filters = self.filters.lock().await.get(read).await?.clone();
        // Slow patterns must not stall the worker's other tasks.
        let deadline = Instant::now() + FILTER_TIMEOUT;
        Ok(tokio::task::spawn_blocking(move || discard_filtered(&filters, "", traps, deadline)).await?)
    }
}
