//! A source's client for the data server. It reconnects after every disconnect and redelivers uncommitted
//! readings.

use crate::{
    AgentChecks, Backlog, ClusterReport, FrameReader, NamedValue, OLDEST_VERSION, PollerState, Reading,
    RepeatRequest, RepeatResult, Report, ToDataServer, ToSource, VERSION, WireError, encode_frame,
};
use elpis_monitor::ModuleId;
use elpis_monitor::self_monitoring::Measurement;
use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Initial and maximum delay before reconnecting. The delay doubles only for a data server on another node.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// Timeout for the data server to respond to a new connection.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Capacity of the queue of outgoing messages.
const OUTGOING_CAPACITY: usize = 64;
/// Responses to repeats are dropped while this many control messages are unsent.
const MAX_CONTROL_MESSAGES: usize = 16_384;
/// Number of incoming messages to read ahead. Kept small because a shard's checks take several times more
/// memory once decoded.
const READ_AHEAD: usize = 4;

/// The route to a data server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// The data server on this node, through its socket.
    Local(PathBuf),
    /// The data server on the node with this ID, through this node's relay socket.
    Relay(PathBuf, u64),
}

impl Route {
    /// Returns the route from the node `from`, whose `node.sock` is at `node_socket`, to the data server of the node `to`.
    pub fn between(from: u64, to: u64, node_socket: &Path) -> Route {
        match from == to {
            true => Route::Local(crate::data_server_socket_path(node_socket)),
            false => Route::Relay(crate::relay_socket_path(node_socket), to),
        }
    }

    pub(crate) async fn connect(&self) -> io::Result<UnixStream> {
        match self {
            Route::Local(socket) => UnixStream::connect(socket).await,
            Route::Relay(relay, node) => {
                let mut stream = UnixStream::connect(relay).await?;
                stream.write_u64(*node).await?;
                Ok(stream)
            }
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Route::Local(socket) => write!(f, "at {}", socket.display()),
            Route::Relay(relay, node) => write!(f, "on node {node} through {}", relay.display()),
        }
    }
}

/// A message from the data server, or a change in the state of the connection.
#[derive(Clone, Debug, PartialEq)]
pub enum SourceEvent {
    /// The connection is established. The data server will resend all check assignments.
    Connected,
    /// The data server is unreachable, for the given reason. Readings stay queued.
    Disconnected(String),
    /// The data server accepts readings for these shards.
    Accepting(Vec<u16>),
    /// These shards are moving away from the data server. Call [`DataServerClient::finish`].
    Leaving(Vec<u16>),
    /// The complete check assignments of these shards.
    Shards(Vec<(u16, Vec<AgentChecks>)>),
    /// The complete check assignments of these agents.
    Agents(Vec<AgentChecks>),
    /// These readings have been committed.
    Committed(Vec<Reading>),
    /// Some readings were requeued for redelivery.
    Requeued,
    /// Run these checks once, and pass their results to [`DataServerClient::repeated`].
    Repeat(Vec<RepeatRequest>),
    /// Another source is about to get the checks of these shards. Queue their last results, then call
    /// [`DataServerClient::recalled`].
    Recall(Vec<u16>),
    /// A poller's results for these modules were discarded, because they belong to another site.
    Refused(Vec<ModuleId>),
    /// Have the poller process this request, and pass its response to [`DataServerClient::respond`].
    PollerRequest(u64, Vec<u8>),
    /// Have the poller stop processing this request.
    PollerRequestEnded(u64),
    /// Pass this further input to the poller's request.
    PollerRequestInput(u64, Vec<u8>),
}

enum ConnectionEvent {
    /// The queue of outgoing messages, and the protocol version.
    Connected(mpsc::Sender<Vec<u8>>, u16),
    Disconnected(String),
    Message(ToSource),
}

/// A source's connection to a data server.
pub struct DataServerClient {
    backlog: Backlog,
    events: mpsc::Receiver<ConnectionEvent>,
    outgoing: Option<mpsc::Sender<Vec<u8>>>,
    /// Control messages, which are sent before any further readings.
    control_messages: VecDeque<Vec<u8>>,
    /// The latest unsent list of long-running checks. A newer list replaces it.
    in_progress: Option<Vec<u8>>,
    check_types: Vec<Cow<'static, str>>,
    poller: Option<PollerState>,
    subscribed_shards: Vec<u16>,
    /// The shards whose pinned checks this source offers to run.
    pinned_shards: Vec<u16>,
    /// The shards to report as finished once their queued readings are sent.
    finished: BTreeSet<u16>,
    /// Those of them whose later readings the data server does not accept.
    leaving: BTreeSet<u16>,
    last_report_number: u64,
    /// The protocol version of the current connection.
    version: u16,
    _cancel_guard: DropGuard,
}

impl fmt::Debug for DataServerClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataServerClient").field("backlog", &self.backlog.len()).finish_non_exhaustive()
    }
}

impl DataServerClient {
    /// Creates a client that connects over `route` in the background. `source` is the type of source, and
    /// `node` is the name of the node that it runs on. The connection is closed when the client is dropped.
    pub fn open(route: Route, source: &str, node: &str) -> DataServerClient {
        let (events_tx, events) = mpsc::channel(READ_AHEAD);
        let cancel = CancellationToken::new();
        let task = maintain_connection(route, source.to_owned(), node.to_owned(), events_tx);
        tokio::spawn(cancel.clone().run_until_cancelled_owned(task));
        DataServerClient {
            backlog: Backlog::default(),
            events,
            outgoing: None,
            control_messages: VecDeque::new(),
            in_progress: None,
            check_types: Vec::new(),
            poller: None,
            subscribed_shards: Vec::new(),
            pinned_shards: Vec::new(),
            finished: BTreeSet::new(),
            leaving: BTreeSet::new(),
            last_report_number: 0,
            version: VERSION,
            _cancel_guard: cancel.drop_guard(),
        }
    }

    /// Declares the check types that this source runs, by name. Call it before polling for events.
    #[must_use]
    pub fn with_check_types(mut self, names: impl IntoIterator<Item = &'static str>) -> DataServerClient {
        self.check_types = names.into_iter().map(Cow::Borrowed).collect();
        self
    }

    /// Waits for the next event. This method is cancel safe.
    pub async fn next_event(&mut self) -> SourceEvent {
        std::future::poll_fn(|context| self.poll_event(context)).await
    }

    /// Polls for the next event, for callers that multiplex several clients.
    pub fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<SourceEvent> {
        loop {
            let Some(event) = ready!(self.events.poll_recv(context)) else { return Poll::Pending };
            let source_event = match event {
                ConnectionEvent::Connected(outgoing, version) => {
                    (self.outgoing, self.version) = (Some(outgoing), version);
                    self.queue_control(&ToDataServer::CheckTypes(self.check_types.clone()));
                    if let Some(state) = self.poller.clone() {
                        self.queue_control(&ToDataServer::Poller(state));
                    }
                    self.send_subscription();
                    SourceEvent::Connected
                }
                ConnectionEvent::Disconnected(reason) => {
                    self.outgoing = None;
                    self.control_messages.clear();
                    self.in_progress = None;
                    self.finished.clear();
                    self.leaving.clear();
                    self.backlog.requeue_all();
                    SourceEvent::Disconnected(reason)
                }
                ConnectionEvent::Message(message) => match message {
                    ToSource::Welcome { .. } | ToSource::SiteResponse(_) => continue,
                    ToSource::Refused(modules) => SourceEvent::Refused(modules),
                    ToSource::PollerRequest(number, payload) => SourceEvent::PollerRequest(number, payload),
                    ToSource::PollerRequestEnded(number) => SourceEvent::PollerRequestEnded(number),
                    ToSource::PollerRequestInput(number, input) => {
                        SourceEvent::PollerRequestInput(number, input)
                    }
                    ToSource::Accepting(shards) => {
                        self.backlog.add_shards(&shards);
                        // A shard may return before it has been reported as finished.
                        for shard in &shards {
                            self.leaving.remove(shard);
                        }
                        SourceEvent::Accepting(shards)
                    }
                    ToSource::Leaving(shards) => SourceEvent::Leaving(shards),
                    ToSource::Repeat(requests) => SourceEvent::Repeat(requests),
                    ToSource::Recall(shards) => SourceEvent::Recall(shards),
                    ToSource::Shards(shards) => SourceEvent::Shards(shards),
                    ToSource::Agents(agents) => SourceEvent::Agents(agents),
                    ToSource::Committed(number) => SourceEvent::Committed(self.backlog.ack(number)),
                    ToSource::Redeliver(number) => {
                        self.backlog.requeue(number);
                        SourceEvent::Requeued
                    }
                },
            };
            self.send();
            return Poll::Ready(source_event);
        }
    }

    /// Announces the state of the poller that this connection represents, ahead of all queued readings.
    pub(crate) fn set_poller_state(&mut self, state: PollerState) {
        self.queue_control(&ToDataServer::Poller(state.clone()));
        self.poller = Some(state);
    }

    /// Responds to [`SourceEvent::PollerRequest`].
    pub fn respond(&mut self, number: u64, payload: Vec<u8>) {
        self.queue_control(&ToDataServer::PollerResponse(number, payload));
        self.send();
    }

    /// Sets the shards whose checks this source runs.
    pub fn subscribe(&mut self, shards: Vec<u16>) {
        self.subscribe_with_pins(shards, Vec::new());
    }

    /// Like [`subscribe`](Self::subscribe), and offers to run the checks of the `pinned` shards that are pinned to
    /// this node. Call [`in_progress`](Self::in_progress) every second, or the data server assigns them elsewhere.
    pub fn subscribe_with_pins(&mut self, shards: Vec<u16>, pinned: Vec<u16>) {
        if self.subscribed_shards != shards || self.pinned_shards != pinned {
            (self.subscribed_shards, self.pinned_shards) = (shards, pinned);
            self.send_subscription();
        }
    }

    /// Queues a reading. Call [`send`](Self::send) to transmit it.
    pub fn push(&mut self, reading: Reading) {
        self.backlog.push(reading);
    }

    /// Queues a report for the named agent, with values measured at `time` (Unix seconds).
    pub fn report(&mut self, agent: &str, time: i64, values: Vec<NamedValue>) {
        self.last_report_number += 1;
        self.push(Reading::Report(Report {
            number: self.last_report_number,
            agent: agent.to_owned(),
            time,
            values,
        }));
    }

    /// Queues a report of the built-in agent, measured at this time (Unix seconds).
    pub fn report_cluster(&mut self, time: i64, measurements: Vec<Measurement>) {
        self.last_report_number += 1;
        self.push(Reading::Cluster(ClusterReport { number: self.last_report_number, time, measurements }));
    }

    /// Queues values for the derived modules of the named agent, calculated at `time` (Unix seconds).
    pub fn report_derived(&mut self, agent: String, time: i64, values: Vec<crate::DerivedValue>) {
        self.last_report_number += 1;
        let number = self.last_report_number;
        self.push(Reading::Derived(crate::DerivedReport { number, agent, time, values }));
    }

    /// Queues the list of long-running checks that are still in progress.
    pub fn in_progress(&mut self, checks: &[(u16, ModuleId)]) {
        if self.outgoing.is_none() {
            return;
        }
        match encode_frame(&ToDataServer::InProgress(Cow::Borrowed(checks))) {
            Ok(message) => self.in_progress = Some(message),
            Err(error) => tracing::error!(%error, "cannot encode a message for the data server"),
        }
    }

    /// Declares that no readings for these shards will follow those already queued.
    pub fn finish(&mut self, shards: &[u16]) {
        self.leaving.extend(shards);
        self.recalled(shards);
    }

    /// Responds to [`SourceEvent::Recall`] after the readings that are already queued. Later ones are still delivered.
    pub fn recalled(&mut self, shards: &[u16]) {
        self.finished.extend(shards);
        self.send();
    }

    /// Responds to [`SourceEvent::Repeat`]. The results are dropped if the data server is unreachable or not reading,
    /// because it does not wait for long.
    pub fn repeated(&mut self, results: Vec<RepeatResult>) {
        if self.control_messages.len() < MAX_CONTROL_MESSAGES {
            self.queue_control(&ToDataServer::Repeated(results));
            self.send();
        }
    }

    /// Sends queued messages and readings, as far as the data server accepts them.
    pub fn send(&mut self) {
        let Some(outgoing) = self.outgoing.clone() else { return };
        while let Ok(permit) = outgoing.try_reserve() {
            if let Some(message) = self.control_messages.pop_front().or_else(|| self.in_progress.take()) {
                permit.send(message);
            } else if let Some((number, readings)) = self.backlog.next_delivery() {
                let readings: Cow<'_, [Reading]> = match self.version {
                    VERSION => Cow::Borrowed(readings),
                    earlier => readings.iter().map(|reading| reading.for_version(earlier)).collect(),
                };
                match encode_frame(&ToDataServer::Readings { number, readings }) {
                    Ok(message) => permit.send(message),
                    Err(error) => {
                        tracing::error!(%error, "cannot encode readings; dropping them");
                        self.backlog.ack(number);
                    }
                }
            } else if !self.finished.is_empty() && !self.backlog.has_queued(&self.finished) {
                let finished = std::mem::take(&mut self.finished).into_iter().collect();
                let left: Vec<u16> = std::mem::take(&mut self.leaving).into_iter().collect();
                self.backlog.remove_shards(&left);
                self.queue_control(&ToDataServer::Finished(Cow::Owned(finished)));
            } else {
                return;
            }
        }
    }

    /// Returns the number of uncommitted readings.
    pub fn backlog(&self) -> usize {
        self.backlog.len()
    }

    /// Returns the number of readings that have not been sent yet.
    pub fn queued(&self) -> usize {
        self.backlog.queued()
    }

    /// Removes and returns the uncommitted readings that this data server no longer owns.
    pub fn extract_unowned(&mut self, is_owned: impl Fn(&Reading) -> bool) -> Vec<Reading> {
        self.backlog.extract_unowned(is_owned)
    }

    fn send_subscription(&mut self) {
        let shards = Cow::Owned(self.subscribed_shards.clone());
        let message = match self.pinned_shards.is_empty() {
            true => ToDataServer::Subscribe(shards),
            false => {
                ToDataServer::SubscribeWithPins { shards, pinned: Cow::Owned(self.pinned_shards.clone()) }
            }
        };
        self.queue_control(&message);
        self.send();
    }

    fn queue_control(&mut self, control: &ToDataServer<'_>) {
        if self.outgoing.is_none() {
            return;
        }
        match encode_frame(control) {
            Ok(message) => self.control_messages.push_back(message),
            Err(error) => tracing::error!(%error, "cannot encode a message for the data server"),
        }
    }
}

/// Keeps a connection open, reconnecting as needed, until the client is dropped.
async fn maintain_connection(
    route: Route,
    source: String,
    node: String,
    events: mpsc::Sender<ConnectionEvent>,
) {
    let mut run_id = [0; 16];
    if aws_lc_rs::rand::fill(&mut run_id).is_err() {
        tracing::error!("the system's random number generator failed; no readings can be delivered");
        return;
    }
    let (source, node) = (Cow::Borrowed(&*source), Cow::Borrowed(&*node));
    let hello = ToDataServer::Hello { version: VERSION, source, node, run: run_id };
    let (mut last_error, mut delay) = (String::new(), RECONNECT_DELAY);
    loop {
        let mut connected = false;
        let reason = match route.connect().await {
            Err(error) => format!("cannot reach the data server {route}: {error}"),
            Ok(stream) => match run_connection(stream, &hello, &events, &mut connected).await {
                Ok(()) => "the data server closed the connection".to_owned(),
                Err(error) => error.to_string(),
            },
        };
        // Report a recurring error only once.
        if (connected || last_error != reason)
            && events.send(ConnectionEvent::Disconnected(reason.clone())).await.is_err()
        {
            return;
        }
        last_error = reason;
        delay = match route {
            Route::Relay(..) if !connected => (delay * 2).min(MAX_RECONNECT_DELAY),
            _ => RECONNECT_DELAY,
        };
        sleep(delay).await;
    }
}

/// Runs one connection until it ends. Sets `connected` once the handshake has succeeded.
async fn run_connection(
    stream: UnixStream,
    hello: &ToDataServer<'_>,
    events: &mpsc::Sender<ConnectionEvent>,
    connected: &mut bool,
) -> Result<(), WireError> {
    let (reader, mut writer) = stream.into_split();
    writer.write_all(&encode_frame(hello)?).await?;
    let mut frames = FrameReader::new(reader);
    let version = match timeout(HANDSHAKE_TIMEOUT, frames.next::<ToSource>()).await {
        Err(_) => return Err(io::Error::from(io::ErrorKind::TimedOut).into()),
        Ok(message) => match message? {
            Some(ToSource::Welcome { version }) if (OLDEST_VERSION..=VERSION).contains(&version) => version,
            Some(ToSource::Welcome { version: theirs }) => {
                return Err(WireError::Version { theirs, ours: VERSION });
            }
            _ => return Ok(()),
        },
    };
    *connected = true;
    let (outgoing, messages) = mpsc::channel(OUTGOING_CAPACITY);
    if events.send(ConnectionEvent::Connected(outgoing, version)).await.is_err() {
        return Ok(());
    }
    let read_loop = async {
        while let Some(message) = frames.next().await? {
            if events.send(ConnectionEvent::Message(message)).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    // Stop both directions as soon as either one ends.
    tokio::select! {
        result = read_loop => result,
        result = write_loop(writer, messages) => result,
    }
}

async fn write_loop(
    mut writer: impl AsyncWrite + Unpin,
    mut messages: mpsc::Receiver<Vec<u8>>,
) -> Result<(), WireError> {
    while let Some(message) = messages.recv().await {
        writer.write_all(&message).await?;
    }
    Ok(())
}
