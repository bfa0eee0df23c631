//! The socket on which sources deliver readings. Each connection has a task that routes every reading to the
//! lane of its shard.

use super::LANES;
use super::site_requests::Switchboard;
use crate::session::run_in_session;
use elpis_monitor::check::CHECK_TYPES;
use elpis_monitor::check::metrics::Series;
use elpis_monitor::plugin::output::CheckDetails;
use elpis_source_api::{
    CheckResult, ClusterReport, FrameReader, OLDEST_VERSION, PollerState, Reading, RepeatResult, Report,
    TimedFailure, ToDataServer, ToSource, VERSION, WireError, encode_frame,
};
use std::cell::RefCell;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum number of concurrent source connections. Each of up to 64 network servers and 1,000 pollers has one.
const MAX_SOURCES: usize = 2_048;
/// Maximum time for a source to send its hello message.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Capacity of the outgoing queue per source. A source that stops reading is disconnected and must reconnect.
const SEND_QUEUE_CAPACITY: usize = 4_096;
/// Maximum number of a source's readings whose acknowledgement waits for a confirmation. At twice as many, a source stops
/// delivering.
const MAX_RETAINED_READINGS: usize = 10_000;

/// A message from a source to a lane. Each source's messages arrive in order.
#[derive(Debug)]
pub(super) enum SourceMessage {
    Connected(u64, SourceSender),
    /// The names of the check types that the source runs.
    CheckTypes(u64, Vec<&'static str>),
    Poller(u64, PollerState),
    /// The complete sets of shards whose unpinned checks the source runs, and whose pinned checks it offers to run.
    Subscribe(u64, Vec<u16>, Vec<u16>),
    Readings(Delivery),
    /// The results of repeated checks, and the node that ran them.
    Repeated(Arc<str>, Vec<RepeatResult>),
    /// The source's long-running checks.
    Running(u64, Vec<elpis_monitor::ModuleId>),
    /// The source will deliver no more results for these shards.
    Drained(u64, Vec<u16>),
    Disconnected(u64),
}

/// The part of a delivery that belongs to one lane.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) receipt: Receipt,
    pub(super) run: [u8; 16],
    pub(super) checks: Vec<DeliveredCheck>,
    pub(super) reports: Vec<SourceReport>,
}

/// A check's result, with its details if a Nagios plugin reported any, and whether the network failed.
pub(super) type DeliveredCheck = (CheckResult, Option<Box<CheckDetails>>, Option<TimedFailure>);

#[derive(Debug)]
pub(super) enum SourceReport {
    Agent(Report),
    Cluster(ClusterReport),
    TrapAlert(elpis_source_api::TrapAlertUpdate),
    Derived(elpis_source_api::DerivedReport),
    Pushed(Box<elpis_source_api::Pushed>),
    File(Box<elpis_source_api::ReportFile>),
}

/// The sending half of a source's connection.
#[derive(Clone, Debug)]
pub(super) struct SourceSender {
    /// Queue of encoded frames, which use much less memory than a shard's decoded checks.
    frame_tx: mpsc::Sender<Vec<u8>>,
    closed: CancellationToken,
    /// The number of readings in [retained](Receipt::retain) deliveries.
    retained_readings: Arc<AtomicUsize>,
    pub(super) source: Arc<str>,
    /// Name of the node on which the source runs, or of the poller that it represents.
    pub(super) node: Arc<str>,
}

impl SourceSender {
    /// Sends a message. If that fails, closes the connection, so that the source reconnects and misses
    /// nothing.
    pub(super) fn send(&self, message: &ToSource) {
        if self.closed.is_cancelled() {
            return;
        }
        let why = match encode_frame(message).map(|message| self.frame_tx.try_send(message)) {
            Ok(Err(TrySendError::Full(_))) => "the source is not reading its messages".to_owned(),
            Err(error) => error.to_string(),
            Ok(_) => return,
        };
        self.close(&why);
    }

    pub(super) fn close(&self, why: &str) {
        tracing::warn!(source = %self.source, node = %self.node, why, "closing a source connection");
        self.closed.cancel();
    }
}

/// Acknowledges a delivery once each of its parts is committed or redirected. If a part is dropped without
/// either, no response is sent and the source delivers again.
#[derive(Debug)]
pub(super) struct Receipt(Arc<PendingAck>);

#[derive(Debug)]
struct PendingAck {
    number: u64,
    sender: SourceSender,
    remaining_parts: AtomicUsize,
    is_redirected: AtomicBool,
    readings: usize,
    is_retained: AtomicBool,
}

impl Drop for PendingAck {
    fn drop(&mut self) {
        if *self.is_retained.get_mut() {
            self.sender.retained_readings.fetch_sub(self.readings, Ordering::Relaxed);
        }
    }
}

impl Receipt {
    fn new(number: u64, readings: usize, sender: SourceSender) -> Receipt {
        let (remaining_parts, (is_redirected, is_retained)) = (AtomicUsize::new(1), Default::default());
        Receipt(Arc::new(PendingAck {
            number,
            sender,
            remaining_parts,
            is_redirected,
            readings,
            is_retained,
        }))
    }

    /// Returns a receipt for a part that may take seconds, unless that would hold up the source's other results. Without
    /// one, the part is lost if this process loses its shard.
    pub(super) fn retain(&self) -> Option<Receipt> {
        let PendingAck { sender, readings, is_retained, .. } = &*self.0;
        if sender.retained_readings.load(Ordering::Relaxed) + readings <= MAX_RETAINED_READINGS
            && !is_retained.swap(true, Ordering::Relaxed)
        {
            sender.retained_readings.fetch_add(*readings, Ordering::Relaxed);
        }
        is_retained.load(Ordering::Relaxed).then(|| self.part())
    }

    /// Returns a receipt for one more part of the delivery.
    pub(super) fn part(&self) -> Receipt {
        self.0.remaining_parts.fetch_add(1, Ordering::Relaxed);
        Receipt(self.0.clone())
    }

    pub(super) fn source(&self) -> &str {
        &self.0.sender.source
    }

    /// Returns the name of the node on which the source runs.
    pub(super) fn node(&self) -> &Arc<str> {
        &self.0.sender.node
    }

    /// Reports that a poller's results for these modules were discarded.
    pub(super) fn refuse(&self, modules: Vec<elpis_monitor::ModuleId>) {
        self.0.sender.send(&ToSource::Refused(modules));
    }

    /// Marks this part as committed, or as having nothing to store.
    pub(super) fn ack(self) {
        let PendingAck { number, sender, remaining_parts: parts, is_redirected, .. } = &*self.0;
        if parts.fetch_sub(1, Ordering::Relaxed) == 1 {
            let number = *number;
            let is_redirected = is_redirected.load(Ordering::Relaxed);
            sender.send(&if is_redirected {
                ToSource::Redeliver(number)
            } else {
                ToSource::Committed(number)
            });
        }
    }

    /// Marks this part as belonging to another data server.
    pub(super) fn redirect(self) {
        self.0.is_redirected.store(true, Ordering::Relaxed);
        self.ack();
    }
}

/// Binds the socket, creating its directory if necessary.
pub(super) fn listen(path: &Path) -> io::Result<UnixListener> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir)?;
    }
    let _ = std::fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    // The directory's permissions control who can reach the socket.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    Ok(listener)
}

/// Serves sources until the session ends.
pub(super) async fn serve(
    listener: Arc<UnixListener>,
    lanes: Vec<mpsc::Sender<SourceMessage>>,
    session: CancellationToken,
) {
    let (permits, mut last_id) = (Arc::new(tokio::sync::Semaphore::new(MAX_SOURCES)), 0);
    let switchboard = Rc::new(RefCell::new(Switchboard::default()));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a source connection");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        last_id += 1;
        let (id, lanes, switchboard) = (last_id, lanes.clone(), switchboard.clone());
        tokio::task::spawn_local(run_in_session(session.clone(), async move {
            match handle_connection(stream, id, &lanes, &switchboard).await {
                Ok(()) => {}
                // The source was stopped or killed, which the node daemon already reports.
                Err(WireError::Io(error)) => tracing::info!(%error, "source connection closed"),
                Err(error) => tracing::warn!(%error, "source connection closed"),
            }
            switchboard.borrow_mut().disconnect(id);
            for lane in &lanes {
                // If a lane has ended, the session is ending too and will cancel this task.
                let _ = lane.send(SourceMessage::Disconnected(id)).await;
            }
            drop(permit);
        }));
    }
}

async fn handle_connection(
    stream: UnixStream,
    id: u64,
    lanes: &[mpsc::Sender<SourceMessage>],
    switchboard: &RefCell<Switchboard>,
) -> Result<(), WireError> {
    let (read_half, mut write_half) = stream.into_split();
    let mut frames = FrameReader::new(read_half);
    let first = timeout(HELLO_TIMEOUT, frames.next::<ToDataServer<'static>>()).await;
    let first = first.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    let Some(ToDataServer::Hello { version, source, node, run }) = first else { return Ok(()) };
    let (offered, version) = (version, version.clamp(OLDEST_VERSION, VERSION));
    write_half.write_all(&encode_frame(&ToSource::Welcome { version })?).await?;
    if offered < version {
        return Err(WireError::Version { theirs: offered, ours: VERSION });
    }
    let (frame_tx, mut frame_rx) = mpsc::channel(SEND_QUEUE_CAPACITY);
    let closed = CancellationToken::new();
    let sender = SourceSender {
        frame_tx,
        closed: closed.clone(),
        retained_readings: Arc::default(),
        source: source.into(),
        node: node.into(),
    };
    for lane in lanes {
        let _ = lane.send(SourceMessage::Connected(id, sender.clone())).await;
    }
    switchboard.borrow_mut().connect(id, &sender);
    let receive_loop = async {
        while let Some(message) = frames.next::<ToDataServer<'static>>().await? {
            let Some(message) = switchboard.borrow_mut().route((id, &sender), message) else { continue };
            for (lane, part) in lanes.iter().zip(split_by_lane(id, message, &sender, run)) {
                if let Some(part) = part
                    && lane.send(part).await.is_err()
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    };
    let send_loop = async {
        while let Some(message) = frame_rx.recv().await {
            write_half.write_all(&message).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = receive_loop => result,
        result = send_loop => result,
        () = closed.cancelled() => Ok(()),
    }
}

/// Splits a source's message into one message per lane.
fn split_by_lane(
    id: u64,
    message: ToDataServer<'static>,
    sender: &SourceSender,
    run: [u8; 16],
) -> [Option<SourceMessage>; LANES as usize] {
    let lane = |shard: u16| usize::from(shard % LANES);
    let for_lane = |shards: &[u16], number: usize| -> Vec<u16> {
        shards.iter().copied().filter(|shard| lane(*shard) == number).collect()
    };
    match message {
        ToDataServer::Hello { .. }
        | ToDataServer::SiteRequest { .. }
        | ToDataServer::PollerResponse(..)
        | ToDataServer::SiteInput(_) => Default::default(),
        ToDataServer::Poller(state) => {
            std::array::from_fn(|_| Some(SourceMessage::Poller(id, state.clone())))
        }
        ToDataServer::CheckTypes(names) => {
            let known = CHECK_TYPES.iter().map(|check_type| check_type.name);
            let declared: Vec<_> = known.filter(|known| names.iter().any(|name| name == known)).collect();
            std::array::from_fn(|_| Some(SourceMessage::CheckTypes(id, declared.clone())))
        }
        ToDataServer::Subscribe(shards) => std::array::from_fn(|number| {
            Some(SourceMessage::Subscribe(id, for_lane(&shards, number), Vec::new()))
        }),
        ToDataServer::SubscribeWithPins { shards, pinned } => std::array::from_fn(|number| {
            Some(SourceMessage::Subscribe(id, for_lane(&shards, number), for_lane(&pinned, number)))
        }),
        ToDataServer::Finished(shards) => {
            std::array::from_fn(|number| Some(SourceMessage::Drained(id, for_lane(&shards, number))))
        }
        ToDataServer::InProgress(checks) => std::array::from_fn(|number| {
            let for_lane = checks.iter().filter(|(shard, _)| lane(*shard) == number);
            Some(SourceMessage::Running(id, for_lane.map(|(_, module)| *module).collect()))
        }),
        ToDataServer::Repeated(mut results) => std::array::from_fn(|number| {
            let part: Vec<_> = results.extract_if(.., |result| lane(result.shard) == number).collect();
            (!part.is_empty()).then(|| SourceMessage::Repeated(sender.node.clone(), part))
        }),
        ToDataServer::Readings { number, readings } => {
            let receipt = Receipt::new(number, readings.len(), sender.clone());
            let mut parts: [(Vec<DeliveredCheck>, Vec<SourceReport>); LANES as usize] = Default::default();
            for reading in readings.into_owned() {
                let (checks, reports) = &mut parts[lane(reading.shard())];
                match reading {
                    Reading::Check(checked) => checks.push((checked, None, None)),
                    Reading::DetailedCheck(checked, details) => checks.push((checked, Some(details), None)),
                    Reading::FailedCheck(checked, details, failure) => {
                        checks.push((checked, details, Some(failure)));
                    }
                    Reading::Scrape(checked, mut details, series) => {
                        // An earlier version does not say why series are missing, so none may end yet.
                        details.series = series;
                        checks.push((checked, Some(details), None));
                    }
                    Reading::DescribedScrape(checked, mut details, series, extent) => {
                        let series = series.into_iter().map(|(series, traits)| Series { traits, ..series });
                        (details.series, details.extent) = (series.collect(), Some(extent));
                        checks.push((checked, Some(details), None));
                    }
                    Reading::Pushed(pushed) => reports.push(SourceReport::Pushed(pushed)),
                    Reading::File(file) => reports.push(SourceReport::File(file)),
                    Reading::Report(report) => reports.push(SourceReport::Agent(report)),
                    Reading::TrapAlert(update) => reports.push(SourceReport::TrapAlert(update)),
                    Reading::Derived(report) => reports.push(SourceReport::Derived(report)),
                    Reading::Cluster(report) => reports.push(SourceReport::Cluster(report)),
                }
            }
            let parts = parts.map(|(checks, reports)| {
                let has_readings = !(checks.is_empty() && reports.is_empty());
                has_readings.then(|| {
                    SourceMessage::Readings(Delivery { receipt: receipt.part(), run, checks, reports })
                })
            });
            receipt.ack();
            parts
        }
    }
}
