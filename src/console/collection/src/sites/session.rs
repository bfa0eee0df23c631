//! The connection of one poller. The gateway is a source in its name, and trusts nothing that it sends: only results of checks,
//! reports and traps are passed on, and the data servers accept them only for the agents of its site.

use super::gateway::SessionConfig;
use super::receipts::{MAX_RESULTS, Receipts, TOO_MANY_RESULTS};
use super::replay::Replay;
use super::report_names::ReportNames;
use super::traps;
use crate::updates::offers;
use elpis_agent_protocol::update::UpdateOffer;
use elpis_console_core::app::App;
use elpis_console_core::auth::pollers::EnrolledPoller;
use elpis_monitor::MAX_SAMPLE_AGE_S;
use elpis_monitor::check::CHECK_TYPES;
use elpis_monitor::clock::TOLERANCE_S;
use elpis_monitor::trap::{DatagramReply, ForwardedDatagram};
use elpis_node_api::ClusterMap;
use elpis_source_api::poller::{
    FromPoller, HEARTBEAT_INTERVAL, Heartbeat, MAX_DATAGRAMS, MAX_MESSAGE_BYTES, MAX_SILENCE, REPLAY_AFTER_S,
    SOURCE, ToPoller, VERSION,
};
use elpis_source_api::{
    ConnectionId, Connections, FrameReader, Identity, PollerState, Reading, RepeatResult, SourceEvent,
    encode_frame, poller_routes,
};
use elpis_store::sites::PollerReport;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, sleep_until, timeout};

/// The rate at which a poller's messages are read, the least that each counts, and the length of a burst.
const BYTES_PER_S: u32 = 1 << 20;
const MIN_MESSAGE_BYTES: usize = 4 << 10;
const BURST: Duration = Duration::from_secs(1);
/// The size of the unsent messages at which a poller is disconnected, and the least that each counts.
const MAX_QUEUED_BYTES: usize = 32 << 20;
const MIN_FRAME_BYTES: usize = 4 << 10;
/// The poller is sent to another node if this one cannot reach a data server, or has no lease, for so long.
const MAX_OUTAGE: Duration = Duration::from_secs(10);
/// The same for results that are not committed, because a connection between nodes can fail without a sign.
const MAX_COMMIT_WAIT: Duration = Duration::from_secs(60);
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a value, and of a note or an error, in bytes. The data servers keep them in memory.
const MAX_VALUE_BYTES: usize = 256 << 10;
const MAX_NOTE_BYTES: usize = 8 << 10;
/// Maximum number of repeated checks in one message.
const MAX_REPEATS: usize = 20_000;
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);
/// An offer is repeated, because its download may have failed.
const OFFER_INTERVAL: Duration = Duration::from_secs(60);
const MAX_IN_PROGRESS: usize = 8_192;
const MAX_DATAGRAM_BYTES: usize = 65_535;
const MAX_VERSION_CHARS: usize = 40;

type Frame = (Vec<u8>, OwnedSemaphorePermit);
/// A message, and its size.
type Received = (FromPoller, usize);
/// The report that the session updates, and its configuration.
type Registration = (Arc<Mutex<PollerReport>>, watch::Receiver<SessionConfig>);

/// The queue of messages to a poller.
struct Outbox {
    frames: mpsc::Sender<Frame>,
    bytes: Arc<Semaphore>,
}

impl Outbox {
    fn send(&self, message: &ToPoller) -> Result<(), String> {
        let frame = encode_frame(message).map_err(|error| error.to_string())?;
        let bytes = u32::try_from(frame.len().max(MIN_FRAME_BYTES)).unwrap_or(u32::MAX);
        let permit = self.bytes.clone().try_acquire_many_owned(bytes).ok();
        let sent = permit.and_then(|permit| self.frames.try_send((frame, permit)).ok());
        sent.ok_or_else(|| "the poller is not reading its messages".to_owned())
    }
}

/// Serves a poller, and returns the reason why its connection has ended.
pub(super) async fn run(
    app: &App,
    poller: EnrolledPoller,
    stream: impl AsyncRead + AsyncWrite,
    registration: Registration,
) -> String {
    let (reader, writer) = tokio::io::split(stream);
    let (frames, unsent) = mpsc::channel(MAX_QUEUED_BYTES / MIN_FRAME_BYTES);
    let (received, messages) = mpsc::channel(1);
    let outbox = Outbox { frames, bytes: Arc::new(Semaphore::new(MAX_QUEUED_BYTES)) };
    let mut writing = std::pin::pin!(write(writer, unsent));
    let Err(why) = tokio::select! {
        ended = read(reader, received) => ended,
        ended = Box::pin(serve(app, poller, &outbox, messages, registration)) => ended,
        ended = &mut writing => return ended.map_or_else(|error| error.to_string(), |()| String::new()),
    };
    if outbox.send(&ToPoller::Closing(why.clone())).is_ok() {
        drop(outbox);
        // Best effort: a failed link cannot deliver the reason.
        let _ = timeout(HEARTBEAT_INTERVAL, writing).await;
    }
    why
}

async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut frames: mpsc::Receiver<Frame>,
) -> std::io::Result<()> {
    while let Some((frame, _permit)) = frames.recv().await {
        writer.write_all(&frame).await?;
        if frames.is_empty() {
            writer.flush().await?;
        }
    }
    writer.shutdown().await
}

async fn read(reader: impl AsyncRead + Unpin, received: mpsc::Sender<Received>) -> Result<!, String> {
    let mut frames = FrameReader::new(reader).with_max_bytes(MAX_MESSAGE_BYTES).with_max_silence(MAX_SILENCE);
    let mut next_allowed = Instant::now();
    loop {
        let message =
            frames.next().await.map_err(|error| error.to_string())?.ok_or("it closed the connection")?;
        received.send((message, frames.last_len())).await.map_err(|error| error.to_string())?;
        let (bytes, now) = (frames.last_len().max(MIN_MESSAGE_BYTES) as u64, Instant::now());
        next_allowed = next_allowed.max(now) + Duration::from_secs(bytes) / BYTES_PER_S;
        if next_allowed > now + BURST {
            sleep_until(next_allowed - BURST).await;
        }
    }
}

struct Session<'a> {
    app: &'a App,
    poller: Arc<EnrolledPoller>,
    outbox: &'a Outbox,
    report: Arc<Mutex<PollerReport>>,
    connections: Connections,
    state: PollerState,
    heartbeat: Heartbeat,
    last_heartbeat: Instant,
    /// When this node last had a lease.
    last_lease: Instant,
    receipts: Receipts,
    replay: Replay,
    /// Stores the last datagrams.
    storing_traps: JoinSet<Result<Vec<DatagramReply>, String>>,
    /// The connection on which the latest repeat of each shard was requested.
    repeats: HashMap<u16, ConnectionId>,
    /// The origin of each request, by the number that the poller knows.
    requests: BTreeMap<u64, (ConnectionId, u64)>,
    last_request: u64,
    /// The number of refused results that are not in the audit log yet.
    refused: usize,
    next_audit: Instant,
    /// The update that is due, and when to offer it next.
    update: Option<(UpdateOffer, Instant)>,
}

async fn serve(
    app: &App,
    poller: EnrolledPoller,
    outbox: &Outbox,
    mut messages: mpsc::Receiver<Received>,
    (report, mut config): Registration,
) -> Result<!, String> {
    let introduction = timeout(HELLO_TIMEOUT, async { (messages.recv().await, messages.recv().await) });
    let (hello, heartbeat) = introduction.await.unwrap_or_default();
    let Some((FromPoller::Hello { version, release, check_types }, _)) = hello else {
        return Err("the poller did not introduce itself".to_owned());
    };
    if version != VERSION {
        return Err(format!(
            "the poller uses protocol version {version}, but this node uses version {VERSION}"
        ));
    }
    let check_types =
        Vec::from_iter(CHECK_TYPES.iter().filter(|one| check_types.iter().any(|name| name == one.name)));
    {
        let status = &mut report.lock().status;
        status.version = release.chars().filter(char::is_ascii_graphic).take(MAX_VERSION_CHARS).collect();
        status.runs_plugins = check_types.iter().any(|one| one.uses_plugin_server());
    }
    let check_types = check_types.into_iter().map(|one| one.name).collect();
    let identity = Identity { source: SOURCE, name: poller.name.clone(), check_types };
    let mut session = Session {
        app,
        outbox,
        report,
        connections: Connections::new(app.link.welcome().node, identity, app.link.socket()),
        state: PollerState { site_pollers: poller.site_pollers, ..PollerState::default() },
        poller: Arc::new(poller),
        heartbeat: Heartbeat::default(),
        last_heartbeat: Instant::now(),
        last_lease: Instant::now(),
        receipts: Receipts::default(),
        replay: Replay::default(),
        storing_traps: JoinSet::new(),
        repeats: HashMap::new(),
        requests: BTreeMap::new(),
        last_request: 0,
        refused: 0,
        next_audit: Instant::now(),
        update: None,
    };
    // The data servers must know from the start whether it is replaying.
    let Some((FromPoller::Heartbeat(heartbeat), _)) = heartbeat else {
        return Err("the poller did not send a heartbeat".to_owned());
    };
    session.handle_heartbeat(heartbeat)?;
    let mut maps = app.link.map();
    let map = maps.borrow_and_update().clone();
    if map.shards.is_empty() || map.shards.iter().any(|shard| shard.node == 0) {
        return Err("the cluster has not assigned its shards yet".to_owned());
    }
    session.set_map(&map);
    tracing::info!(poller = session.poller.name, "a poller has connected");
    let (mut report_names, mut ticks) = (ReportNames::default(), tokio::time::interval(HEARTBEAT_INTERVAL));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = app.stop.cancelled() => return Err("the node's console is stopping".to_owned()),
            Some((mut message, bytes)) = messages.recv() => {
                if let FromPoller::Results(_, readings) = &mut message && readings.len() <= MAX_RESULTS {
                    Box::pin(report_names.assign(&session.poller, readings)).await?;
                }
                session.handle_message(message, bytes)?;
            }
            (connection, event) = session.connections.next_event() => session.handle_event(connection, event)?,
            Some(stored) = session.storing_traps.join_next() => {
                let stored = stored.unwrap_or_else(|error| Err(error.to_string()));
                session.report.lock().status.trap_error = stored.as_ref().err().cloned().unwrap_or_default();
                outbox.send(&ToPoller::DatagramsProcessed(stored.ok()))?;
            }
            Ok(()) = maps.changed() => {
                let map = maps.borrow_and_update().clone();
                session.set_map(&map);
            }
            changed = config.changed() => {
                changed.map_err(|_| "the poller has been revoked, or has connected again")?;
                let SessionConfig { site_pollers, cluster, update } = config.borrow_and_update().clone();
                session.update = update.map(|offer| (offer, Instant::now()));
                session.set_state(PollerState { site_pollers, ..session.state });
                cluster.map_or(Ok(()), |cluster| outbox.send(&ToPoller::Cluster(cluster)))?;
            }
            _ = ticks.tick() => session.tick()?,
        }
        session.connections.send();
    }
}

/// Cuts texts that no probe produces.
fn limit_texts(found: &mut Result<String, String>, note: &mut String) {
    if found.as_ref().is_ok_and(|value| value.len() > MAX_VALUE_BYTES) {
        *found = Err(format!("the value is larger than the {MAX_VALUE_BYTES} bytes that a poller may send"));
    }
    for text in found.as_mut().err().into_iter().chain([note]).filter(|text| text.len() > MAX_NOTE_BYTES) {
        text.truncate(text.floor_char_boundary(MAX_NOTE_BYTES));
        text.shrink_to_fit();
    }
}

impl Session<'_> {
    fn set_map(&mut self, map: &ClusterMap) {
        self.connections.set_routes(poller_routes(map), map);
    }

    fn set_state(&mut self, state: PollerState) {
        self.connections.set_poller_state(state.clone());
        self.state = state;
    }

    fn tick(&mut self) -> Result<(), String> {
        self.connections.report_in_progress(&self.heartbeat.in_progress);
        self.audit_refusals();
        if let Some((offer, due)) = self.update.as_mut().filter(|(_, due)| *due <= Instant::now()) {
            *due = Instant::now() + OFFER_INTERVAL;
            self.outbox.send(&ToPoller::Update(offer.clone()))?;
        }
        if self.app.link.lease_guard().session_if_valid().is_some() {
            self.last_lease = Instant::now();
        } else if self.last_lease.elapsed() > MAX_OUTAGE {
            return Err("the node has lost contact with the cluster".to_owned());
        }
        if self.receipts.longest_wait() > MAX_COMMIT_WAIT {
            return Err("the node cannot have the results stored".to_owned());
        }
        match self.connections.longest_outage() {
            None => self.report.lock().seen_at = self.app.now(),
            Some((duration, why)) if duration > MAX_OUTAGE => {
                return Err(format!("the node cannot reach a data server: {why}"));
            }
            Some(_) => {}
        }
        if self.last_heartbeat.elapsed() > 2 * HEARTBEAT_INTERVAL {
            self.outbox.send(&ToPoller::KeepAlive)
        } else {
            Ok(())
        }
    }

    fn audit(&self, summary: String) {
        tracing::warn!(poller = self.poller.name, summary, "refused a poller's message");
        let poller = self.poller.clone();
        tokio::spawn(async move { poller.audit_rejection(&summary).await });
    }

    fn audit_refusals(&mut self) {
        if self.refused > 0 && Instant::now() >= self.next_audit {
            self.next_audit = Instant::now() + AUDIT_INTERVAL;
            let count = std::mem::take(&mut self.refused);
            self.audit(format!(
                "refused results or reports that are not those of its site's agents: {count}"
            ));
        }
    }

    fn handle_heartbeat(&mut self, mut heartbeat: Heartbeat) -> Result<(), String> {
        let load = heartbeat.load;
        let is_replaying = self.replay.update(load.delay_s, std::time::Instant::now());
        self.set_state(PollerState {
            has_backlog: load.delay_s > REPLAY_AFTER_S,
            is_replaying,
            ..self.state
        });
        let status = &mut self.report.lock().status;
        (status.checks, status.lag_s, status.delay_s) = (load.checks, load.lag_s, load.delay_s);
        (status.buffered_bytes, status.damaged_files) = (load.buffered_bytes, load.losses.damaged_files);
        (status.overflowed_results, status.mistimed_results) = (load.losses.overflow, load.losses.wrong_time);
        (status.lost_traps, status.updates) =
            (load.losses.traps, heartbeat.updates.take().map(offers::bounded));
        heartbeat.in_progress.truncate(MAX_IN_PROGRESS);
        let sent_at_ms = heartbeat.sent_at_ms;
        (self.heartbeat, self.last_heartbeat) = (heartbeat, Instant::now());
        self.outbox.send(&ToPoller::Time { sent_at_ms, cluster_ms: self.app.now_ms() })
    }

    fn handle_message(&mut self, message: FromPoller, bytes: usize) -> Result<(), String> {
        match message {
            FromPoller::Hello { .. } => {}
            FromPoller::Heartbeat(heartbeat) => self.handle_heartbeat(heartbeat)?,
            FromPoller::Results(number, readings) => self.handle_results(number, readings, bytes)?,
            FromPoller::Repeated(results) => {
                let mut by_connection: BTreeMap<ConnectionId, Vec<RepeatResult>> = BTreeMap::new();
                for mut result in results.into_iter().take(MAX_REPEATS) {
                    if let Some(outcome) = &mut result.outcome {
                        limit_texts(&mut outcome.found, &mut outcome.note);
                    }
                    if let Some(connection) = self.repeats.get(&result.shard) {
                        by_connection.entry(*connection).or_default().push(result);
                    }
                }
                by_connection.into_iter().for_each(|(id, results)| self.connections.repeated(id, results));
            }
            FromPoller::Response(number, payload) => {
                if let Some(&(connection, request)) = self.requests.get(&number) {
                    self.connections.respond(connection, request, payload);
                }
            }
            FromPoller::Datagrams(datagrams) => self.handle_datagrams(datagrams)?,
        }
        Ok(())
    }

    /// Returns whether a poller may deliver something from this time, in Unix seconds.
    fn is_plausible(&self, time: i64) -> bool {
        let now = self.app.now();
        (now - MAX_SAMPLE_AGE_S..=now + TOLERANCE_S).contains(&time)
    }

    fn disconnect(&self, why: &str) -> Result<(), String> {
        self.audit(format!("disconnected the poller, because {why}"));
        Err(why.to_owned())
    }

    fn handle_datagrams(&mut self, mut datagrams: Vec<ForwardedDatagram>) -> Result<(), String> {
        let count = datagrams.len();
        if count > MAX_DATAGRAMS || !self.storing_traps.is_empty() {
            return self.disconnect("it has sent more traps at once than allowed");
        }
        datagrams.retain(|one| {
            one.data.len() <= MAX_DATAGRAM_BYTES && self.is_plausible(one.received_ms.div_euclid(1000))
        });
        self.refused += count - datagrams.len();
        self.storing_traps.spawn(traps::submit(self.app, self.poller.name.clone(), datagrams));
        Ok(())
    }

    /// Has the poller stop the requests whose origin meets a condition.
    fn end_requests(&mut self, has_ended: impl Fn(ConnectionId, u64) -> bool) -> Result<(), String> {
        let mut ended =
            self.requests.extract_if(.., |_, (connection, number)| has_ended(*connection, *number));
        ended.try_for_each(|(number, _)| self.outbox.send(&ToPoller::RequestEnded(number)))
    }

    fn handle_results(
        &mut self,
        number: u64,
        mut readings: Vec<Reading>,
        bytes: usize,
    ) -> Result<(), String> {
        let count = readings.len();
        if count > MAX_RESULTS {
            return self.disconnect(TOO_MANY_RESULTS);
        }
        readings.retain(|reading| {
            let time = match reading {
                Reading::File(file) => Some(file.received_ms.div_euclid(1000)),
                other => other.check_result().map(|result| result.slot),
            };
            time.is_some_and(|time| self.is_plausible(time)) && self.connections.has_owner(reading.shard())
        });
        self.refused += count - readings.len();
        self.audit_refusals();
        if readings.is_empty() {
            return self.outbox.send(&ToPoller::Committed(number));
        }
        if let Err(why) = self.receipts.add(number, bytes, &readings) {
            return self.disconnect(why);
        }
        for mut reading in readings {
            if let Some(result) = reading.check_result_mut() {
                limit_texts(&mut result.found, &mut result.note);
            }
            self.connections.push(reading);
        }
        Ok(())
    }

    fn handle_event(&mut self, connection: ConnectionId, event: SourceEvent) -> Result<(), String> {
        let is_owner = |shard: u16| self.connections.accepts_checks(connection.node, shard);
        match event {
            SourceEvent::Shards(mut shards) => {
                shards.retain(|(shard, _)| is_owner(*shard));
                self.outbox.send(&ToPoller::Shards(shards))?;
            }
            SourceEvent::Agents(mut agents) => {
                agents.retain(|agent| is_owner(agent.shard));
                self.outbox.send(&ToPoller::Agents(agents))?;
            }
            SourceEvent::Committed(readings) => {
                for number in self.receipts.commit(&readings) {
                    self.outbox.send(&ToPoller::Committed(number))?;
                }
            }
            SourceEvent::Repeat(requests) => {
                self.repeats.extend(requests.iter().map(|request| (request.shard, connection)));
                self.outbox.send(&ToPoller::Repeat(requests))?;
            }
            SourceEvent::PollerRequest(number, payload) => {
                self.last_request += 1;
                self.requests.insert(self.last_request, (connection, number));
                self.outbox.send(&ToPoller::Request(self.last_request, payload))?;
            }
            SourceEvent::PollerRequestInput(request, input) => {
                if let Some((number, _)) =
                    self.requests.iter().find(|(_, origin)| **origin == (connection, request))
                {
                    self.outbox.send(&ToPoller::RequestInput(*number, input))?;
                }
            }
            SourceEvent::PollerRequestEnded(ended) => {
                self.end_requests(|id, number| (id, number) == (connection, ended))?;
            }
            SourceEvent::Disconnected(_) => self.end_requests(|id, _| id.node == connection.node)?,
            SourceEvent::Refused(modules) => {
                self.refused += modules.len();
                self.audit_refusals();
            }
            SourceEvent::Leaving(shards) => self.connections.finish(connection.node, &shards),
            SourceEvent::Recall(_)
            | SourceEvent::Connected
            | SourceEvent::Accepting(_)
            | SourceEvent::Requeued => {}
        }
        Ok(())
    }
}
