//! Client of the node daemon: registers a service process, follows its watch stream and sends heartbeats.

use bytes::{Buf, BytesMut};
use http_body_util::BodyExt;
use hyper::Method;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::http::{EXCHANGE, exchange, open};
use crate::types::{
    BackupOrder, BackupState, Frame, Hello, Map, Released, Report, Traffic, TrafficDone, VERSION, Welcome,
};
use crate::{Both, DatabaseKind, Gate, LinkError, Progress, Role, status};

/// Maximum length of a watch stream line, in bytes.
const MAX_FRAME: usize = 1 << 20;
/// Time without a line after which the stream is considered dead. The daemon sends a line with every lease
/// renewal.
const STREAM_SILENCE: Duration = Duration::from_secs(3);
/// Delay before retrying a request to the node daemon.
const RETRY: Duration = Duration::from_millis(100);
/// How long [`NodeClient::connect`] waits for a node daemon that is still starting.
const FIRST_CONTACT: Duration = Duration::from_secs(30);
const HEARTBEAT: Duration = Duration::from_millis(500);

/// A service's connection to its node daemon. Cheap to clone; dropping the last clone closes it.
///
/// The client reconnects indefinitely. After a daemon restart, it registers again with its existing
/// incarnation. Meanwhile, the [`LeaseGuard`] expires automatically.
#[derive(Clone, Debug)]
pub struct Link {
    shared: Arc<Shared>,
    _end: Arc<DropGuard>,
}

#[derive(Debug)]
struct Shared {
    socket: PathBuf,
    role: Role,
    welcome: Welcome,
    gate: Gate,
    progress: Progress,
    map: watch::Sender<Arc<Map>>,
    traffic: Both<watch::Sender<Option<Traffic>>>,
    /// Release acknowledgements that the daemon has not received yet: the epoch of the move, by shard.
    released: Mutex<BTreeMap<u16, u64>>,
    released_more: Notify,
    superseded: CancellationToken,
    stop: CancellationToken,
}

impl Link {
    /// Registers this process and returns once the first map has arrived. Waits up to 30 s for the node
    /// daemon to start.
    pub async fn connect(socket: &Path, role: Role) -> Result<Link, LinkError> {
        let begin = Instant::now();
        status::say(status::WAITS.to_owned());
        loop {
            let error = match Self::try_connect(socket, role).await {
                Ok(link) => return Ok(link),
                Err(e @ (LinkError::Superseded(_) | LinkError::Malformed(_))) => return Err(e),
                Err(e) => e,
            };
            if begin.elapsed() > FIRST_CONTACT {
                return Err(error);
            }
            tracing::debug!(role = role.as_str(), %error, "the node daemon is not ready yet");
            sleep(RETRY).await;
        }
    }

    async fn try_connect(socket: &Path, role: Role) -> Result<Link, LinkError> {
        let welcome = hello(socket, role, None).await?;
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            socket: socket.to_path_buf(),
            role,
            welcome,
            gate: Gate::default(),
            progress: Progress::default(),
            map: watch::Sender::new(Arc::new(Map::default())),
            traffic: Both::default(),
            released: Mutex::new(BTreeMap::new()),
            released_more: Notify::new(),
            superseded: CancellationToken::new(),
            stop: stop.clone(),
        });
        let (first, seen) = oneshot::channel();
        let guard = stop.clone().drop_guard();
        tokio::spawn(stop.clone().run_until_cancelled_owned(follow(shared.clone(), first)));
        tokio::spawn(stop.clone().run_until_cancelled_owned(beat(shared.clone())));
        tokio::spawn(stop.run_until_cancelled_owned(send_released(shared.clone())));
        match timeout(FIRST_CONTACT, seen).await {
            Ok(Ok(())) => Ok(Link { shared, _end: Arc::new(guard) }),
            Ok(Err(_)) => {
                Err(LinkError::Superseded("the node daemon closed the watch stream immediately".into()))
            }
            Err(_) => Err(LinkError::Timeout {
                what: "the first map of the watch stream".into(),
                seconds: FIRST_CONTACT.as_secs(),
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
    pub fn map(&self) -> watch::Receiver<Arc<Map>> {
        self.shared.map.subscribe()
    }

    /// Subscribes to the database proxy's traffic settings for the main database; `None` until the first
    /// command.
    pub fn traffic(&self) -> watch::Receiver<Option<Traffic>> {
        self.traffic_of(DatabaseKind::Main)
    }

    /// Subscribes to the database proxy's traffic settings for the given database.
    pub fn traffic_of(&self, database: DatabaseKind) -> watch::Receiver<Option<Traffic>> {
        self.shared.traffic.of(database).subscribe()
    }

    /// Acknowledges that a command from [`traffic`](Self::traffic) has been applied.
    pub async fn traffic_done(&self, number: u64, replication_port: u16) -> Result<(), LinkError> {
        self.traffic_done_of(DatabaseKind::Main, number, replication_port).await
    }

    /// Acknowledges that a command from [`traffic_of`](Self::traffic_of) has been applied.
    pub async fn traffic_done_of(
        &self,
        database: DatabaseKind,
        number: u64,
        replication_port: u16,
    ) -> Result<(), LinkError> {
        let incarnation = self.shared.welcome.incarnation;
        let done = TrafficDone { version: VERSION, incarnation, number, replication_port, database };
        exchange::<Value>(&self.shared.socket, Method::POST, "/v1/traffic", Some(&done), EXCHANGE).await?;
        Ok(())
    }

    /// Returns the lease guard. Check it immediately before every probe packet and every COMMIT.
    pub fn gate(&self) -> Gate {
        self.shared.gate.clone()
    }

    /// Returns cluster time in Unix milliseconds.
    pub fn cluster_now_ms(&self) -> i64 {
        self.shared.gate.cluster_now_ms()
    }

    /// Returns the shards that this node owns and is not releasing, with their epochs.
    pub fn owned(&self, map: &Map) -> Vec<(u16, u64)> {
        map.owned(self.shared.welcome.node)
    }

    /// Returns the shards to stop, flush and acknowledge with [`ack_released`](Self::ack_released), with the
    /// epochs of their moves.
    pub fn releasing(&self, map: &Map) -> Vec<(u16, u64)> {
        map.releasing(self.shared.welcome.node)
    }

    /// Returns the handle through which this service updates the contents of its heartbeats.
    pub fn progress(&self) -> Progress {
        self.shared.progress.clone()
    }

    /// Acknowledges that these shards have been stopped, flushed and unloaded for these moves. Retried in the
    /// background until the daemon confirms.
    pub fn released(&self, shards: &[(u16, u64)]) {
        let mut pending = self.shared.released.lock().unwrap_or_else(PoisonError::into_inner);
        for &(shard, epoch) in shards {
            let held = pending.entry(shard).or_insert(epoch);
            *held = epoch.max(*held);
        }
        drop(pending);
        self.shared.released_more.notify_one();
    }

    /// Reports an event for operators to the node daemon.
    pub async fn report_event(&self, kind: &str, text: &str) -> Result<(), LinkError> {
        let report = Report {
            version: VERSION,
            role: self.shared.role,
            incarnation: self.shared.welcome.incarnation,
            kind: kind.chars().take(64).collect(),
            text: text.chars().take(1000).collect(),
        };
        exchange::<Value>(&self.shared.socket, Method::POST, "/v1/event", Some(&report), EXCHANGE).await?;
        Ok(())
    }

    /// Asks the node daemon to start a backup run, or returns the progress of the run with this number.
    pub async fn back_up(&self, number: i64, folder: &str, every_s: i64) -> Result<BackupState, LinkError> {
        let order = BackupOrder { version: VERSION, number, folder: folder.to_owned(), every_s, look: false };
        exchange(&self.shared.socket, Method::POST, "/v1/backup", Some(&order), EXCHANGE).await
    }

    /// Resolves when this process has been superseded, because another process holds its role or the node's
    /// identity has changed. The process must then exit. The lease guard is already closed.
    pub async fn superseded(&self) {
        self.shared.superseded.cancelled().await;
    }
}

impl Shared {
    fn doing(&self, unfit: &str) -> String {
        let (map, leased) = (self.map.borrow(), self.gate.session_if_valid().is_some());
        status::of_server(self.role, self.welcome.node, &map, leased, unfit)
    }
}

async fn hello(socket: &Path, role: Role, incarnation: Option<u64>) -> Result<Welcome, LinkError> {
    let hello = Hello { version: VERSION, role, pid: std::process::id(), incarnation };
    let welcome: Welcome = exchange(socket, Method::POST, "/v1/hello", Some(&hello), EXCHANGE).await?;
    if welcome.version != VERSION {
        return Err(LinkError::Malformed(format!(
            "the node daemon uses protocol version {}, but this program uses version {VERSION}",
            welcome.version
        )));
    }
    Ok(welcome)
}

/// Keeps the watch stream open, reconnecting until this process is superseded.
async fn follow(shared: Arc<Shared>, first: oneshot::Sender<()>) {
    let mut first = Some(first);
    let mut again = false;
    loop {
        match follow_once(&shared, &mut first, again).await {
            Err(LinkError::Superseded(why)) => {
                tracing::error!(role = shared.role.as_str(), %why, "this process has been superseded");
                shared.gate.close();
                shared.superseded.cancel();
                return;
            }
            Err(error) => tracing::warn!(role = shared.role.as_str(), %error, "watch stream lost"),
            Ok(()) => tracing::info!(role = shared.role.as_str(), "watch stream ended"),
        }
        again = true;
        sleep(RETRY).await;
    }
}

async fn follow_once(
    shared: &Shared,
    first: &mut Option<oneshot::Sender<()>>,
    again: bool,
) -> Result<(), LinkError> {
    let mine = &shared.welcome;
    if again {
        let now = hello(&shared.socket, shared.role, Some(mine.incarnation)).await?;
        if (now.node, now.incarnation, &now.cluster) != (mine.node, mine.incarnation, &mine.cluster) {
            return Err(LinkError::Superseded(format!(
                "the node daemon is now node {} of cluster {}, incarnation {}",
                now.node, now.cluster, now.incarnation
            )));
        }
    }
    let path = format!("/v1/watch?role={}&incarnation={}", shared.role.as_str(), mine.incarnation);
    let mut body = open(&shared.socket, &path).await?.into_body();
    let mut buffer = BytesMut::new();
    loop {
        let Ok(part) = timeout(STREAM_SILENCE, body.frame()).await else {
            return Err(LinkError::Timeout {
                what: "the watch stream".into(),
                seconds: STREAM_SILENCE.as_secs(),
            });
        };
        let Some(part) = part else { return Ok(()) };
        let part = part.map_err(|e| LinkError::Broken(e.to_string()))?;
        let Ok(data) = part.into_data() else { continue };
        let searched = buffer.len();
        buffer.extend_from_slice(&data);
        let mut from = searched;
        while let Some(end) = buffer[from..].iter().position(|b| *b == b'\n').map(|at| from + at) {
            let line = buffer.split_to(end);
            buffer.advance(1);
            from = 0;
            take_line(shared, &line, first)?;
        }
        if buffer.len() > MAX_FRAME {
            return Err(LinkError::Malformed(format!("a watch stream line exceeds {MAX_FRAME} bytes")));
        }
    }
}

fn take_line(shared: &Shared, line: &[u8], first: &mut Option<oneshot::Sender<()>>) -> Result<(), LinkError> {
    if line.is_empty() {
        return Ok(());
    }
    let frame: Frame = serde_json::from_slice(line).map_err(|e| LinkError::Malformed(e.to_string()))?;
    if frame.version != VERSION {
        return Err(LinkError::Malformed(format!(
            "the frame has version {}, expected {VERSION}",
            frame.version
        )));
    }
    // Update the lease first, so that a task woken by the new map sees the lease from the same frame.
    shared.gate.set(frame.lease);
    crate::log::want(frame.log);
    for (of, traffic) in DatabaseKind::ALL.into_iter().zip([frame.traffic, frame.history_traffic]) {
        let Some(traffic) = traffic else { continue };
        shared.traffic.of(of).send_if_modified(|held| {
            let new = held.as_ref() != Some(&traffic);
            *held = Some(traffic);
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

async fn beat(shared: Arc<Shared>) {
    let mut ticks = tokio::time::interval(HEARTBEAT);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(beat) = shared.progress.beat(shared.role, shared.welcome.incarnation) else {
            tracing::error!(
                role = shared.role.as_str(),
                "the main loop has stalled; not sending a heartbeat"
            );
            status::say("hung: the main loop has stalled".to_owned());
            continue;
        };
        let sent =
            exchange::<Value>(&shared.socket, Method::POST, "/v1/heartbeat", Some(&beat), EXCHANGE).await;
        status::say(match sent {
            Ok(_) => shared.doing(&beat.unfit),
            Err(_) => status::WAITS.to_owned(),
        });
        if let Err(error) = sent {
            tracing::debug!(role = shared.role.as_str(), %error, "failed to send a heartbeat");
            if !beat.load.is_empty() {
                shared.progress.load(beat.load);
            }
        }
    }
}

async fn send_released(shared: Arc<Shared>) {
    loop {
        let shards: Vec<(u16, u64)> = {
            let pending = shared.released.lock().unwrap_or_else(PoisonError::into_inner);
            pending.iter().map(|(s, e)| (*s, *e)).collect()
        };
        if shards.is_empty() {
            shared.released_more.notified().await;
            continue;
        }
        let body = Released {
            version: VERSION,
            role: shared.role,
            incarnation: shared.welcome.incarnation,
            shards: shards.clone(),
        };
        match exchange::<Value>(&shared.socket, Method::POST, "/v1/released", Some(&body), EXCHANGE).await {
            Ok(_) => {
                let mut pending = shared.released.lock().unwrap_or_else(PoisonError::into_inner);
                for (shard, epoch) in shards {
                    if pending.get(&shard) == Some(&epoch) {
                        pending.remove(&shard);
                    }
                }
            }
            Err(error) => {
                tracing::warn!(role = shared.role.as_str(), %error, "failed to acknowledge a shard release; retrying");
                sleep(RETRY).await;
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
