//! Delivers what clients send to the data server that owns its agent, and follows that agent through a failover.

use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_node_api::{ClusterMap, NodeClient, NodeId, Role};
use elpis_source_api::{DataServerClient, Pushed, PushedContent, Reading, Route, SourceEvent};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};

/// How long a request may wait, which covers a failover of the node with the database primary.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);
/// From this compatibility level on, all data servers accept [`Pushed`].
const PUSH_LEVEL: u16 = 5;
/// Maximum size of all requests that wait, in bytes, and the least that one counts.
const MAX_WAITING_BYTES: usize = 32 << 20;
const MIN_REQUEST_BYTES: usize = 16 << 10;

type Submission = (Box<Pushed>, oneshot::Sender<()>);

struct Queue {
    sender: mpsc::Sender<Submission>,
    receiver: Mutex<mpsc::Receiver<Submission>>,
    bytes: Semaphore,
    /// The last compatibility level that was known. It is unknown for a moment after an election.
    level: AtomicU16,
}

impl Default for Queue {
    fn default() -> Queue {
        let (sender, receiver) = mpsc::channel(MAX_WAITING_BYTES / MIN_REQUEST_BYTES);
        Queue {
            sender,
            receiver: Mutex::new(receiver),
            bytes: Semaphore::new(MAX_WAITING_BYTES),
            level: AtomicU16::new(0),
        }
    }
}

impl Queue {
    fn update_level(&self, app: &App) -> u16 {
        app.known_level()
            .inspect(|level| self.level.store(*level, Relaxed))
            .unwrap_or_else(|| self.level.load(Relaxed))
    }
}

/// Fails while a node of an earlier version may own an agent.
pub(crate) fn require_support(app: &App) -> Result<(), ApiError> {
    match app.state::<Queue>().update_level(app) >= PUSH_LEVEL {
        true => Ok(()),
        false => Err(ApiError::unavailable(
            "push checks and sending samples are available once all nodes are updated and have a quorum",
        )),
    }
}

/// Returns once the content, which has about `bytes` bytes, is committed.
pub(super) async fn deliver(
    app: &App,
    (agent, time_ms): (String, i64),
    (content, bytes): (PushedContent, usize),
    deadline: Instant,
) -> Result<(), ApiError> {
    require_support(app)?;
    let (queue, mut key) = (app.state::<Queue>(), [0; 16]);
    aws_lc_rs::rand::fill(&mut key).map_err(|_| {
        ApiError::internal("the system's random number generator failed; restart this machine")
    })?;
    let busy = || ApiError::unavailable("too many requests are waiting for the database; try again later");
    let bytes = u32::try_from(bytes.max(MIN_REQUEST_BYTES)).unwrap_or(u32::MAX);
    let _permit = queue.bytes.try_acquire_many(bytes).map_err(|_| busy())?;
    let (done, committed) = oneshot::channel();
    queue.sender.try_send((Box::new(Pushed { key, agent, time_ms, content }), done)).map_err(|_| busy())?;
    match tokio::time::timeout_at(deadline.into(), committed).await {
        Ok(Ok(())) => Ok(()),
        _ => Err(ApiError::unavailable("the cluster did not confirm in time that this is stored; try again")),
    }
}

/// The connections to the data servers, and the requests that wait for them.
struct Connections<'a> {
    link: &'a NodeClient,
    clients: BTreeMap<NodeId, DataServerClient>,
    waiting: HashMap<[u8; 16], oneshot::Sender<()>>,
}

fn key_of(reading: &Reading) -> [u8; 16] {
    if let Reading::Pushed(pushed) = reading { pushed.key } else { [0; 16] }
}

fn owner(map: &ClusterMap, reading: &Reading) -> NodeId {
    map.shards.get(usize::from(reading.shard())).map_or(0, |shard| shard.node)
}

impl Connections<'_> {
    fn send(&mut self, map: &ClusterMap, reading: Reading) {
        let (node, me) = (owner(map, &reading), self.link.welcome());
        let client = self.clients.entry(node).or_insert_with(|| {
            DataServerClient::open(
                Route::between(me.node, node, self.link.socket()),
                Role::Console.as_str(),
                &me.name,
            )
        });
        client.push(reading);
        client.send();
    }

    /// Moves readings to the new owners of their agents, and drops those whose clients no longer wait.
    fn review(&mut self, map: &ClusterMap) {
        self.waiting.retain(|_, done| !done.is_closed());
        let is_awaited = |reading: &Reading| self.waiting.contains_key(&key_of(reading));
        let mut moved = Vec::new();
        for (node, client) in &mut self.clients {
            moved.extend(
                client.extract_unowned(|reading| is_awaited(reading) && owner(map, reading) == *node),
            );
        }
        moved.retain(is_awaited);
        self.clients
            .retain(|node, client| client.backlog() > 0 || map.nodes.get(node).is_some_and(|one| one.live));
        for reading in moved {
            self.send(map, reading);
        }
    }

    async fn next_event(&mut self) -> SourceEvent {
        std::future::poll_fn(|context| {
            let mut events = self.clients.values_mut().map(|client| client.poll_event(context));
            events.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }
}

pub(super) async fn run(app: &Arc<App>) {
    let (queue, mut maps) = (app.state::<Queue>(), app.link.map());
    let mut submissions = queue.receiver.lock().await;
    let mut connections = Connections { link: &app.link, clients: BTreeMap::new(), waiting: HashMap::new() };
    let (mut map, mut next_review) = (maps.borrow_and_update().clone(), tokio::time::Instant::now());
    loop {
        tokio::select! {
            () = app.stop.cancelled() => return,
            Some((pushed, done)) = submissions.recv() => {
                connections.waiting.insert(pushed.key, done);
                connections.send(&map, Reading::Pushed(pushed));
            }
            Ok(()) = maps.changed() => {
                map = maps.borrow_and_update().clone();
                queue.update_level(app);
                connections.review(&map);
            }
            () = tokio::time::sleep_until(next_review), if !connections.waiting.is_empty() => {
                next_review = tokio::time::Instant::now() + Duration::from_secs(1);
                connections.review(&map);
            }
            event = connections.next_event() => {
                let SourceEvent::Committed(readings) = event else { continue };
                for done in readings.iter().filter_map(|reading| connections.waiting.remove(&key_of(reading))) {
                    // Sending fails only if the client has disconnected.
                    let _ = done.send(());
                }
            }
        }
    }
}
