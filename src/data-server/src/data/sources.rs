//! The socket on which sources deliver readings. Each connection has a task that routes every reading to the
//! lane of its shard.

use super::LANES;
use crate::session::within;
use elpis_source_api::{
    Checked, ClusterReport, Frames, Reading, Report, ToJudge, ToSource, VERSION, WireError, frame,
};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum number of concurrent source connections.
const MOST: usize = 64;
/// Maximum time for a source to send its hello message.
const HELLO: Duration = Duration::from_secs(10);
/// Capacity of the outgoing queue per source. A source that stops reading is disconnected and must reconnect.
const SAID: usize = 4_096;

/// A message from a source to a lane. Each source's messages arrive in order.
#[derive(Debug)]
pub(super) enum FromSource {
    Came(u64, Voice),
    /// The complete set of shards whose checks the source runs.
    Wants(u64, Vec<u16>),
    Readings(Delivery),
    /// The source's long-running checks.
    UnderWay(u64, Vec<elpis_monitor::ModuleId>),
    /// The source will deliver no more results for these shards.
    Finished(u64, Vec<u16>),
    Gone(u64),
}

/// The part of a delivery that belongs to one lane.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) receipt: Receipt,
    pub(super) run: [u8; 16],
    pub(super) checks: Vec<Checked>,
    pub(super) reports: Vec<SourceReport>,
}

#[derive(Debug)]
pub(super) enum SourceReport {
    Agent(Report),
    Cluster(ClusterReport),
}

/// The sending half of a source's connection.
#[derive(Clone, Debug)]
pub(super) struct Voice {
    /// Queue of encoded frames, which use much less memory than a shard's decoded checks.
    out: mpsc::Sender<Vec<u8>>,
    end: CancellationToken,
    pub(super) source: Arc<str>,
    /// Name of the node on which the source runs.
    node: Arc<str>,
}

impl Voice {
    /// Sends a message. If that fails, closes the connection, so that the source reconnects and misses
    /// nothing.
    pub(super) fn say(&self, message: &ToSource) {
        if self.end.is_cancelled() {
            return;
        }
        let why = match frame(message).map(|message| self.out.try_send(message)) {
            Ok(Err(TrySendError::Full(_))) => "the source is not reading its messages".to_owned(),
            Err(error) => error.to_string(),
            Ok(_) => return,
        };
        tracing::warn!(source = %self.source, %why, "closing a source connection");
        self.end.cancel();
    }
}

/// Acknowledges a delivery once each of its parts is committed or redirected. If a part is dropped without
/// either, no response is sent and the source delivers again.
#[derive(Debug)]
pub(super) struct Receipt(Arc<Owed>);

#[derive(Debug)]
struct Owed {
    number: u64,
    voice: Voice,
    parts: AtomicUsize,
    is_back: AtomicBool,
}

impl Receipt {
    fn new(number: u64, voice: Voice) -> Receipt {
        let (parts, is_back) = (AtomicUsize::new(1), AtomicBool::new(false));
        Receipt(Arc::new(Owed { number, voice, parts, is_back }))
    }

    /// Returns a receipt for one more part of the delivery.
    pub(super) fn part(&self) -> Receipt {
        self.0.parts.fetch_add(1, Ordering::Relaxed);
        Receipt(self.0.clone())
    }

    pub(super) fn source(&self) -> &str {
        &self.0.voice.source
    }

    /// Returns the name of the node on which the source runs.
    pub(super) fn node(&self) -> &Arc<str> {
        &self.0.voice.node
    }

    /// Marks this part as committed, or as having nothing to store.
    pub(super) fn stands(self) {
        let Owed { number, voice, parts, is_back } = &*self.0;
        if parts.fetch_sub(1, Ordering::Relaxed) == 1 {
            let number = *number;
            let is_back = is_back.load(Ordering::Relaxed);
            voice.say(&if is_back { ToSource::Back(number) } else { ToSource::Taken(number) });
        }
    }

    /// Marks this part as belonging to another data server.
    pub(super) fn back(self) {
        self.0.is_back.store(true, Ordering::Relaxed);
        self.stands();
    }
}

/// Binds the socket, creating its directory if necessary.
pub(super) fn listen(path: &Path) -> io::Result<UnixListener> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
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
    lanes: Vec<mpsc::Sender<FromSource>>,
    session: CancellationToken,
) {
    let (slots, mut last) = (Arc::new(tokio::sync::Semaphore::new(MOST)), 0);
    loop {
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a source connection");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        last += 1;
        let (id, lanes) = (last, lanes.clone());
        tokio::task::spawn_local(within(session.clone(), async move {
            match attend(stream, id, &lanes).await {
                Ok(()) => {}
                // The source was stopped or killed, which the node daemon already reports.
                Err(WireError::Io(error)) => tracing::info!(%error, "source connection closed"),
                Err(error) => tracing::warn!(%error, "source connection closed"),
            }
            for lane in &lanes {
                // If a lane has ended, the session is ending too and will cancel this task.
                let _ = lane.send(FromSource::Gone(id)).await;
            }
            drop(slot);
        }));
    }
}

async fn attend(stream: UnixStream, id: u64, lanes: &[mpsc::Sender<FromSource>]) -> Result<(), WireError> {
    let (reads, mut writes) = stream.into_split();
    let mut frames = Frames::new(reads);
    let first = timeout(HELLO, frames.next::<ToJudge<'static>>()).await;
    let first = first.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    let Some(ToJudge::Hello { version, source, node, run }) = first else { return Ok(()) };
    writes.write_all(&frame(&ToSource::Welcome { version: VERSION })?).await?;
    if version != VERSION {
        return Err(WireError::Version { theirs: version, ours: VERSION });
    }
    let (out, mut said) = mpsc::channel(SAID);
    let end = CancellationToken::new();
    let voice = Voice { out, end: end.clone(), source: source.into(), node: node.into() };
    for lane in lanes {
        let _ = lane.send(FromSource::Came(id, voice.clone())).await;
    }
    let hears = async {
        while let Some(message) = frames.next::<ToJudge<'static>>().await? {
            for (lane, part) in lanes.iter().zip(divide(id, message, &voice, run)) {
                if let Some(part) = part
                    && lane.send(part).await.is_err()
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    };
    let says = async {
        while let Some(message) = said.recv().await {
            writes.write_all(&message).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = hears => ended,
        ended = says => ended,
        () = end.cancelled() => Ok(()),
    }
}

/// Splits a source's message into one message per lane.
fn divide(
    id: u64,
    message: ToJudge<'static>,
    voice: &Voice,
    run: [u8; 16],
) -> [Option<FromSource>; LANES as usize] {
    let lane = |shard: u16| usize::from(shard % LANES);
    let mine = |shards: &[u16], number: usize| -> Vec<u16> {
        shards.iter().copied().filter(|shard| lane(*shard) == number).collect()
    };
    match message {
        ToJudge::Hello { .. } => Default::default(),
        ToJudge::Wants(shards) => {
            std::array::from_fn(|number| Some(FromSource::Wants(id, mine(&shards, number))))
        }
        ToJudge::Finished(shards) => {
            std::array::from_fn(|number| Some(FromSource::Finished(id, mine(&shards, number))))
        }
        ToJudge::UnderWay(checks) => std::array::from_fn(|number| {
            let mine = checks.iter().filter(|(shard, _)| lane(*shard) == number);
            Some(FromSource::UnderWay(id, mine.map(|(_, module)| *module).collect()))
        }),
        ToJudge::Readings { number, readings } => {
            let mut parts: [(Vec<Checked>, Vec<SourceReport>); LANES as usize] = Default::default();
            for reading in readings.into_owned() {
                let (checks, reports) = &mut parts[lane(reading.shard())];
                match reading {
                    Reading::Check(checked) => checks.push(checked),
                    Reading::Report(report) => reports.push(SourceReport::Agent(report)),
                    Reading::Cluster(report) => reports.push(SourceReport::Cluster(report)),
                }
            }
            let receipt = Receipt::new(number, voice.clone());
            let parts = parts.map(|(checks, reports)| {
                let is_any = !(checks.is_empty() && reports.is_empty());
                is_any
                    .then(|| FromSource::Readings(Delivery { receipt: receipt.part(), run, checks, reports }))
            });
            receipt.stands();
            parts
        }
    }
}
