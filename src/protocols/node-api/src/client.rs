//! Client of the node daemon: registers a service process, follows its stream of lease updates and sends
//! heartbeats.

use bytes::{Buf, BytesMut};
use http_body_util::BodyExt;
use hyper::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::http::{KeptConnection, SERVICE_TIMEOUT, open_stream, request_with_timeout};
use crate::types::{
    BackupRequest, BackupState, ClusterMap, EventReport, Frame, Hello, Released, Traffic, TrafficAck,
    VERSION, Welcome,
};
use crate::{DatabaseKind, LeaseGuard, NodeApiError, PerDatabase, Progress, Role, status};

/// Maximum length of a line in the stream of lease updates, in bytes.
const MAX_FRAME_BYTES: usize = 1 << 20;
/// Time without a line after which the stream is considered dead. The daemon sends a line with every lease
/// renewal.
const STREAM_IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before retrying a request to the node daemon.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Retry delay of a service that its node does not need. That changes only if the node is reset.
const IDLE_RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long [`NodeClient::connect`] waits for a node daemon that is still starting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A service's connection to its node daemon. Cheap to clone; dropping the last clone closes it.
///
/// The client reconnects indefinitely. After a daemon restart, it registers again with its existing
/// incarnation. Meanwhile, the [`LeaseGuard`] expires automatically.
#[derive(Clone, Debug)]
pub struct NodeClient {
    shared: Arc<Shared>,
    _stop_guard: Arc<DropGuard>,
}

#[derive(Debug)]
struct Shared {
    socket: PathBuf,
    role: Role,
    welcome: Welcome,
    lease_guard: LeaseGuard,
    progress: Progress,
    map: watch::Sender<Arc<ClusterMap>>,
    traffic: PerDatabase<watch::Sender<Option<Traffic>>>,
    /// Release acknowledgements that the daemon has not received yet: the epoch of the move, by shard.
    pending_releases: Mutex<BTreeMap<u16, u64>>,
    release_added: Notify,
    superseded: CancellationToken,
    stop: CancellationToken,
}

impl NodeClient {
    /// Registers this process and returns once the first map has arrived. Waits up to 30 s for the node
    /// daemon to start, and without limit while the daemon is not ready for services, as before it joins a cluster.
    pub async fn connect(socket: &Path, role: Role) -> Result<NodeClient, NodeApiError> {
        Self::connect_within(socket, role, CONNECT_TIMEOUT).await
    }

    async fn connect_within(socket: &Path, role: Role, limit: Duration) -> Result<NodeClient, NodeApiError> {
        let (mut deadline, mut last_reason) = (Instant::now() + limit, String::new());
        status::set(status::WAITING_FOR_DAEMON.to_owned());
        loop {
            match Self::try_connect(socket, role).await {
                Ok(link) => return Ok(link),
                Err(e @ (NodeApiError::Superseded(_) | NodeApiError::Malformed(_))) => return Err(e),
                Err(NodeApiError::Refused { status, error: reason })
                    if status == StatusCode::SERVICE_UNAVAILABLE =>
                {
                    deadline = Instant::now() + limit;
                    if reason != last_reason {
                        tracing::info!(role = role.as_str(), %reason, "waiting for the node daemon");
                        status::set(format!("waiting: {reason}"));
                        last_reason = reason;
                    }
                }
                Err(NodeApiError::Refused { status, error: reason }) if status == StatusCode::GONE => {
                    if reason != last_reason {
                        tracing::info!(role = role.as_str(), %reason, "staying idle");
                        status::set(format!("idle: {reason}"));
                        last_reason = reason;
                    }
                    sleep(IDLE_RETRY_DELAY).await;
                    deadline = Instant::now() + limit;
                }
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(error) => {
                    tracing::debug!(role = role.as_str(), %error, "the node daemon is not ready yet");
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn try_connect(socket: &Path, role: Role) -> Result<NodeClient, NodeApiError> {
        let welcome = hello(socket, role, None).await?;
        crate::restart::set_registration(socket, role, welcome.incarnation);
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            socket: socket.to_path_buf(),
            role,
            welcome,
            lease_guard: LeaseGuard::default(),
            progress: Progress::default(),
            map: watch::Sender::new(Arc::new(ClusterMap::default())),
            traffic: PerDatabase::default(),
            pending_releases: Mutex::new(BTreeMap::new()),
            release_added: Notify::new(),
            superseded: CancellationToken::new(),
            stop: stop.clone(),
        });
        let (first, first_map) = oneshot::channel();
        let guard = stop.clone().drop_guard();
        tokio::spawn(stop.clone().run_until_cancelled_owned(watch_loop(shared.clone(), first)));
        tokio::spawn(stop.clone().run_until_cancelled_owned(heartbeat_loop(shared.clone())));
        tokio::spawn(stop.run_until_cancelled_owned(send_released(shared.clone())));
        match timeout(CONNECT_TIMEOUT, first_map).await {
            Ok(Ok(())) => Ok(NodeClient { shared, _stop_guard: Arc::new(guard) }),
            Ok(Err(_)) => {
                Err(NodeApiError::Superseded("the node daemon closed the watch stream immediately".into()))
            }
            Err(_) => Err(NodeApiError::Timeout {
                what: "the first map of the watch stream".into(),
                seconds: CONNECT_TIMEOUT.as_secs(),
            }),
        }
    }

    /// Returns this process's identity: cluster, node and incarnation.
    pub fn welcome(&self) -> &Welcome {
        &self.shared.welcome
    }

    /// Returns the role that this process registered with.
    pub fn role(&self) -> Role {
        self.shared.role
    }

    /// Returns the path of `node.sock`.
    pub fn socket(&self) -> &Path {
        &self.shared.socket
    }

    /// Subscribes to the latest cluster map.
    pub fn map(&self) -> watch::Receiver<Arc<ClusterMap>> {
        self.shared.map.subscribe()
    }

    /// Returns whether the cluster's database runs on servers that the operator manages.
    #[must_use]
    pub fn has_external_database(&self) -> bool {
        self.map().borrow().database.as_ref().is_some_and(crate::Database::is_external)
    }

    /// Subscribes to the database proxy's traffic settings for the main database; `None` until the first
    /// command.
    pub fn traffic(&self) -> watch::Receiver<Option<Traffic>> {
        self.traffic_of(DatabaseKind::Main)
    }

    /// Subscribes to the database proxy's traffic settings for the given database.
    pub fn traffic_of(&self, database: DatabaseKind) -> watch::Receiver<Option<Traffic>> {
        self.shared.traffic.get(database).subscribe()
    }

    /// Acknowledges that a command from [`traffic`](Self::traffic) has been applied.
    pub async fn ack_traffic(&self, number: u64, replication_port: u16) -> Result<(), NodeApiError> {
        self.ack_traffic_of(DatabaseKind::Main, number, replication_port).await
    }

    /// Acknowledges that a command from [`traffic_of`](Self::traffic_of) has been applied.
    pub async fn ack_traffic_of(
        &self,
        database: DatabaseKind,
        number: u64,
        replication_port: u16,
    ) -> Result<(), NodeApiError> {
        let incarnation = self.shared.welcome.incarnation;
        let done = TrafficAck { version: VERSION, incarnation, number, replication_port, database };
        request_with_timeout::<Value>(
            &self.shared.socket,
            Method::POST,
            "/v1/traffic",
            Some(&done),
            SERVICE_TIMEOUT,
        )
        .await?;
        Ok(())
    }

    /// Returns the lease guard. Check it immediately before every probe packet and every COMMIT.
    pub fn lease_guard(&self) -> LeaseGuard {
        self.shared.lease_guard.clone()
    }

    /// Returns cluster time in Unix milliseconds.
    pub fn cluster_now_ms(&self) -> i64 {
        self.shared.lease_guard.cluster_now_ms()
    }

    /// Returns the shards that this node owns and is not releasing, with their epochs.
    pub fn owned(&self, map: &ClusterMap) -> Vec<(u16, u64)> {
        map.owned(self.shared.welcome.node)
    }

    /// Returns the shards to stop, flush and acknowledge with [`ack_released`](Self::ack_released), with the
    /// epochs of their moves.
    pub fn releasing(&self, map: &ClusterMap) -> Vec<(u16, u64)> {
        map.releasing(self.shared.welcome.node)
    }

    /// Returns the handle through which this service updates the contents of its heartbeats.
    pub fn progress(&self) -> Progress {
        self.shared.progress.clone()
    }

    /// Acknowledges that these shards have been stopped, flushed and unloaded for these moves. Retried in the
    /// background until the daemon confirms.
    pub fn ack_released(&self, shards: &[(u16, u64)]) {
        let mut pending = self.shared.pending_releases.lock();
        for &(shard, epoch) in shards {
            let held = pending.entry(shard).or_insert(epoch);
            *held = epoch.max(*held);
        }
        drop(pending);
        self.shared.release_added.notify_one();
    }

    /// Reports an event for operators to the node daemon.
    pub async fn report_event(&self, kind: &str, text: &str) -> Result<(), NodeApiError> {
        let report = EventReport {
            version: VERSION,
            role: self.shared.role,
            incarnation: self.shared.welcome.incarnation,
            kind: kind.chars().take(64).collect(),
            text: text.chars().take(1000).collect(),
        };
        request_with_timeout::<Value>(
            &self.shared.socket,
            Method::POST,
            "/v1/event",
            Some(&report),
            SERVICE_TIMEOUT,
        )
        .await?;
        Ok(())
    }

    /// Asks the node daemon to start a backup run, or returns the progress of the run with this number.
    pub async fn back_up(
        &self,
        number: i64,
        destination: &str,
        every_s: i64,
    ) -> Result<BackupState, NodeApiError> {
        let request = BackupRequest {
            version: VERSION,
            number,
            folder: destination.to_owned(),
            every_s,
            test_only: false,
        };
        request_with_timeout(&self.shared.socket, Method::POST, "/v1/backup", Some(&request), SERVICE_TIMEOUT)
            .await
    }

    /// Resolves when this process has been superseded, because another process holds its role or the node's
    /// identity has changed. The process must then exit. The lease guard is already closed.
    pub async fn superseded(&self) {
        self.shared.superseded.cancelled().await;
    }
}

impl Shared {
    fn status_text(&self, health_error: &str) -> String {
        let (map, has_lease) = (self.map.borrow(), self.lease_guard.session_if_valid().is_some());
        status::service_status(self.role, self.welcome.node, &map, has_lease, health_error)
    }
}

async fn hello(socket: &Path, role: Role, incarnation: Option<u64>) -> Result<Welcome, NodeApiError> {
    let hello = Hello { version: VERSION, role, pid: std::process::id(), incarnation };
    let welcome: Welcome =
        request_with_timeout(socket, Method::POST, "/v1/hello", Some(&hello), SERVICE_TIMEOUT).await?;
    if welcome.version != VERSION {
        return Err(NodeApiError::Malformed(format!(
            "the node daemon uses protocol version {}, but this program uses version {VERSION}",
            welcome.version
        )));
    }
    Ok(welcome)
}

/// Keeps the stream of lease updates open, reconnecting until this process is superseded.
async fn watch_loop(shared: Arc<Shared>, first: oneshot::Sender<()>) {
    let mut first = Some(first);
    let mut is_reconnect = false;
    loop {
        match watch_once(&shared, &mut first, is_reconnect).await {
            Err(NodeApiError::Superseded(why)) => {
                tracing::error!(role = shared.role.as_str(), %why, "this process has been superseded");
                shared.lease_guard.close();
                shared.superseded.cancel();
                return;
            }
            Err(error) => tracing::warn!(role = shared.role.as_str(), %error, "watch stream lost"),
            Ok(()) => tracing::info!(role = shared.role.as_str(), "watch stream ended"),
        }
        is_reconnect = true;
        sleep(RETRY_DELAY).await;
    }
}

async fn watch_once(
    shared: &Shared,
    first: &mut Option<oneshot::Sender<()>>,
    is_reconnect: bool,
) -> Result<(), NodeApiError> {
    let original = &shared.welcome;
    if is_reconnect {
        let current = hello(&shared.socket, shared.role, Some(original.incarnation)).await?;
        if (current.node, current.incarnation, &current.cluster)
            != (original.node, original.incarnation, &original.cluster)
        {
            return Err(NodeApiError::Superseded(format!(
                "the node daemon is now node {} of cluster {}, incarnation {}",
                current.node, current.cluster, current.incarnation
            )));
        }
    }
    let path = format!("/v1/watch?role={}&incarnation={}", shared.role.as_str(), original.incarnation);
    let mut body = open_stream(&shared.socket, &path).await?.into_body();
    let mut buffer = BytesMut::new();
    loop {
        let Ok(part) = timeout(STREAM_IDLE_TIMEOUT, body.frame()).await else {
            return Err(NodeApiError::Timeout {
                what: "the watch stream".into(),
                seconds: STREAM_IDLE_TIMEOUT.as_secs(),
            });
        };
        let Some(part) = part else { return Ok(()) };
        let part = part.map_err(|e| NodeApiError::Interrupted(e.to_string()))?;
        let Ok(data) = part.into_data() else { continue };
        let searched = buffer.len();
        buffer.extend_from_slice(&data);
        let mut from = searched;
        while let Some(end) = buffer[from..].iter().position(|b| *b == b'\n').map(|at| from + at) {
            let line = buffer.split_to(end);
            buffer.advance(1);
            from = 0;
            handle_line(shared, &line, first)?;
        }
        if buffer.len() > MAX_FRAME_BYTES {
            return Err(NodeApiError::Malformed(format!(
                "a watch stream line exceeds {MAX_FRAME_BYTES} bytes"
            )));
        }
    }
}

fn handle_line(
    shared: &Shared,
    line: &[u8],
    first: &mut Option<oneshot::Sender<()>>,
) -> Result<(), NodeApiError> {
    if line.is_empty() {
        return Ok(());
    }
    let frame: Frame = serde_json::from_slice(line).map_err(|e| NodeApiError::Malformed(e.to_string()))?;
    if frame.version != VERSION {
        return Err(NodeApiError::Malformed(format!(
            "the frame has version {}, expected {VERSION}",
            frame.version
        )));
    }
    // Update the lease first, so that a task woken by the new map sees the lease from the same frame.
    shared.lease_guard.set(frame.lease);
    crate::log::set_override(frame.log);
    for (kind, traffic) in DatabaseKind::ALL.into_iter().zip([frame.traffic, frame.history_traffic]) {
        let Some(traffic) = traffic else { continue };
        shared.traffic.get(kind).send_if_modified(|stored| {
            let new = stored.as_ref() != Some(&traffic);
            *stored = Some(traffic);
            new
        });
    }
    if let Some(map) = frame.map {
        // A restarted daemon may briefly have an older map. Never go back to an earlier revision.
        if map.revision >= shared.map.borrow().revision {
            shared.map.send_replace(Arc::new(map));
        }
        if let Some(first) = first.take() {
            let _ = first.send(());
        }
    }
    Ok(())
}

async fn heartbeat_loop(shared: Arc<Shared>) {
    let (mut ticks, mut connection) = (tokio::time::interval(HEARTBEAT_INTERVAL), KeptConnection::default());
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(heartbeat) = shared.progress.next_heartbeat(shared.role, shared.welcome.incarnation) else {
            tracing::error!(
                role = shared.role.as_str(),
                "the main loop has stalled; not sending a heartbeat"
            );
            status::set("hung: the main loop has stalled".to_owned());
            continue;
        };
        let sent = connection.post(&shared.socket, "/v1/heartbeat", &heartbeat).await;
        status::set(match sent {
            Ok(()) => shared.status_text(&heartbeat.health_error),
            Err(_) => status::WAITING_FOR_DAEMON.to_owned(),
        });
        if let Err(error) = sent {
            tracing::debug!(role = shared.role.as_str(), %error, "failed to send a heartbeat");
            if !heartbeat.shard_loads.is_empty() {
                shared.progress.report_load(heartbeat.shard_loads);
            }
        }
    }
}

async fn send_released(shared: Arc<Shared>) {
    loop {
        let shards: Vec<(u16, u64)> = {
            let pending = shared.pending_releases.lock();
            pending.iter().map(|(s, e)| (*s, *e)).collect()
        };
        if shards.is_empty() {
            shared.release_added.notified().await;
            continue;
        }
        let body = Released {
            version: VERSION,
            role: shared.role,
            incarnation: shared.welcome.incarnation,
            shards: shards.clone(),
        };
        match request_with_timeout::<Value>(
            &shared.socket,
            Method::POST,
            "/v1/released",
            Some(&body),
            SERVICE_TIMEOUT,
        )
        .await
        {
            Ok(_) => {
                let mut pending = shared.pending_releases.lock();
                for (shard, epoch) in shards {
                    if pending.get(&shard) == Some(&epoch) {
                        pending.remove(&shard);
                    }
                }
            }
            Err(error) => {
                tracing::warn!(role = shared.role.as_str(), %error, "failed to acknowledge a shard release; retrying");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

#[cfg(test)]
mod tests;
