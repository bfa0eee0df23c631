//! A source's client for the data server. It reconnects after every disconnect and redelivers uncommitted
//! readings.

use crate::{
    AgentChecks, Backlog, ClusterReport, Frames, Named, Reading, Report, ToJudge, ToSource, VERSION,
    WireError, frame,
};
use elpis_monitor::ModuleId;
use elpis_monitor::self_monitoring::Measurement;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Initial and maximum delay before reconnecting. The delay doubles only for a data server on another node.
const AGAIN: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(1);
/// Timeout for the data server to respond to a new connection.
const ANSWER: Duration = Duration::from_secs(10);
/// Capacity of the queue of outgoing messages.
const UNDER_WAY: usize = 64;
/// Number of incoming messages to read ahead. Kept small because a shard's checks take several times more
/// memory once decoded.
const READ_AHEAD: usize = 4;

/// The route to a data server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// The data server on this node, through its socket.
    Here(PathBuf),
    /// The data server on the node with this ID, through this node's relay socket.
    Through(PathBuf, u64),
}

impl Way {
    async fn go(&self) -> io::Result<UnixStream> {
        match self {
            Way::Here(socket) => UnixStream::connect(socket).await,
            Way::Through(relay, node) => {
                let mut stream = UnixStream::connect(relay).await?;
                stream.write_u64(*node).await?;
                Ok(stream)
            }
        }
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Way::Here(socket) => write!(f, "at {}", socket.display()),
            Way::Through(relay, node) => write!(f, "on node {node} through {}", relay.display()),
        }
    }
}

/// A message from the data server, or a change in the state of the connection.
#[derive(Clone, Debug, PartialEq)]
pub enum Heard {
    /// The connection is established. The data server will resend all check assignments.
    Met,
    /// The data server is unreachable, for the given reason. Readings stay queued.
    Lost(String),
    /// The data server accepts readings for these shards.
    Judges(Vec<u16>),
    /// These shards are moving away from the data server. Stop their checks, then call
    /// [`DataServerClient::finish`].
    Leaving(Vec<u16>),
    /// The complete check assignments of these shards.
    Shards(Vec<(u16, Vec<AgentChecks>)>),
    /// The complete check assignments of these agents.
    Agents(Vec<AgentChecks>),
    /// These readings have been committed.
    Taken(Vec<Reading>),
    /// Some readings were requeued for redelivery.
    Back,
}

enum Event {
    Met(mpsc::Sender<Vec<u8>>),
    Lost(String),
    Said(ToSource),
}

/// A source's connection to a data server.
pub struct Judge {
    backlog: Backlog,
    events: mpsc::Receiver<Event>,
    out: Option<mpsc::Sender<Vec<u8>>>,
    /// Control messages, which are sent before any further readings.
    first: VecDeque<Vec<u8>>,
    /// The latest unsent list of long-running checks. A newer list replaces it.
    under_way: Option<Vec<u8>>,
    wants: Vec<u16>,
    finished: Vec<u16>,
    reports: u64,
    _end: DropGuard,
}

impl fmt::Debug for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataServerClient").field("backlog", &self.backlog.len()).finish_non_exhaustive()
    }
}

impl Judge {
    /// Creates a client that connects over `route` in the background. `source` is the type of source, and
    /// `node` is the name of the node that it runs on. The connection is closed when the client is dropped.
    pub fn open(way: Way, source: &str, node: &str) -> Judge {
        let (to, events) = mpsc::channel(READ_AHEAD);
        let end = CancellationToken::new();
        let keep = keep(way, source.to_owned(), node.to_owned(), to);
        tokio::spawn(end.clone().run_until_cancelled_owned(keep));
        Judge {
            backlog: Backlog::default(),
            events,
            out: None,
            first: VecDeque::new(),
            under_way: None,
            wants: Vec::new(),
            finished: Vec::new(),
            reports: 0,
            _end: end.drop_guard(),
        }
    }

    /// Waits for the next event. This method is cancel safe.
    pub async fn hear(&mut self) -> Heard {
        std::future::poll_fn(|context| self.poll_hear(context)).await
    }

    /// Polls for the next event, for callers that multiplex several clients.
    pub fn poll_hear(&mut self, context: &mut Context<'_>) -> Poll<Heard> {
        loop {
            let Some(event) = ready!(self.events.poll_recv(context)) else { return Poll::Pending };
            let heard = match event {
                Event::Met(out) => {
                    self.out = Some(out);
                    self.say_wants();
                    Heard::Met
                }
                Event::Lost(why) => {
                    self.out = None;
                    self.first.clear();
                    self.under_way = None;
                    self.finished.clear();
                    self.backlog.lost();
                    Heard::Lost(why)
                }
                Event::Said(said) => match said {
                    ToSource::Welcome { .. } => continue,
                    ToSource::Judges(shards) => {
                        self.backlog.judges(&shards);
                        Heard::Judges(shards)
                    }
                    ToSource::Leaving(shards) => Heard::Leaving(shards),
                    ToSource::Shards(shards) => Heard::Shards(shards),
                    ToSource::Agents(agents) => Heard::Agents(agents),
                    ToSource::Taken(number) => Heard::Taken(self.backlog.taken(number)),
                    ToSource::Back(number) => {
                        self.backlog.back(number);
                        Heard::Back
                    }
                },
            };
            self.send();
            return Poll::Ready(heard);
        }
    }

    /// Sets the shards whose checks this source runs.
    pub fn want(&mut self, shards: Vec<u16>) {
        if self.wants != shards {
            self.wants = shards;
            self.say_wants();
        }
    }

    /// Queues a reading. Call [`send`](Self::send) to transmit it.
    pub fn push(&mut self, reading: Reading) {
        self.backlog.push(reading);
    }

    /// Queues a report for the named agent, with values measured at `time` (Unix seconds).
    pub fn report(&mut self, agent: &str, time: i64, values: Vec<Named>) {
        self.reports += 1;
        self.push(Reading::Report(Report { number: self.reports, agent: agent.to_owned(), time, values }));
    }

    /// Queues a report of the built-in agent, measured at this time (Unix seconds).
    pub fn report_cluster(&mut self, time: i64, measurements: Vec<Measurement>) {
        self.reports += 1;
        self.push(Reading::Cluster(ClusterReport { number: self.reports, time, measurements }));
    }

    /// Queues the list of long-running checks that are still in progress.
    pub fn under_way(&mut self, checks: &[(u16, ModuleId)]) {
        if self.out.is_none() {
            return;
        }
        match frame(&ToJudge::UnderWay(Cow::Borrowed(checks))) {
            Ok(message) => self.under_way = Some(message),
            Err(error) => tracing::error!(%error, "cannot encode a message for the data server"),
        }
    }

    /// Declares that no readings for these shards will follow those already queued.
    pub fn finish(&mut self, shards: &[u16]) {
        self.finished.extend(shards);
        self.send();
    }

    /// Sends queued messages and readings, as far as the data server accepts them.
    pub fn send(&mut self) {
        let Some(out) = self.out.clone() else { return };
        while let Ok(permit) = out.try_reserve() {
            if let Some(message) = self.first.pop_front().or_else(|| self.under_way.take()) {
                permit.send(message);
            } else if let Some((number, readings)) = self.backlog.delivery() {
                match frame(&ToJudge::Readings { number, readings: Cow::Borrowed(readings) }) {
                    Ok(message) => permit.send(message),
                    Err(error) => {
                        tracing::error!(%error, "cannot encode readings; dropping them");
                        self.backlog.taken(number);
                    }
                }
            } else if !self.finished.is_empty() && !self.backlog.waits_for(&self.finished) {
                let finished = std::mem::take(&mut self.finished);
                self.backlog.leaves(&finished);
                self.order(&ToJudge::Finished(Cow::Owned(finished)));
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
    pub fn waiting(&self) -> usize {
        self.backlog.waiting()
    }

    /// Removes and returns the uncommitted readings that this data server no longer owns.
    pub fn take_back(&mut self, is_his: impl Fn(&Reading) -> bool) -> Vec<Reading> {
        self.backlog.take_back(is_his)
    }

    fn say_wants(&mut self) {
        let wants = std::mem::take(&mut self.wants);
        self.order(&ToJudge::Wants(Cow::Borrowed(&wants)));
        self.wants = wants;
        self.send();
    }

    fn order(&mut self, order: &ToJudge<'_>) {
        if self.out.is_none() {
            return;
        }
        match frame(order) {
            Ok(message) => self.first.push_back(message),
            Err(error) => tracing::error!(%error, "cannot encode a message for the data server"),
        }
    }
}

/// Keeps a connection open, reconnecting as needed, until the client is dropped.
async fn keep(way: Way, source: String, node: String, events: mpsc::Sender<Event>) {
    let mut run = [0; 16];
    if aws_lc_rs::rand::fill(&mut run).is_err() {
        tracing::error!("the system's random number generator failed; no readings can be delivered");
        return;
    }
    let (source, node) = (Cow::Borrowed(&*source), Cow::Borrowed(&*node));
    let hello = ToJudge::Hello { version: VERSION, source, node, run };
    let (mut told, mut pause) = (String::new(), AGAIN);
    loop {
        let mut met = false;
        let why = match way.go().await {
            Err(error) => format!("cannot reach the data server {way}: {error}"),
            Ok(stream) => match talk(stream, &hello, &events, &mut met).await {
                Ok(()) => "the data server closed the connection".to_owned(),
                Err(error) => error.to_string(),
            },
        };
        // Report a recurring error only once.
        if (met || told != why) && events.send(Event::Lost(why.clone())).await.is_err() {
            return;
        }
        told = why;
        pause = match way {
            Way::Through(..) if !met => (pause * 2).min(LONGEST),
            _ => AGAIN,
        };
        sleep(pause).await;
    }
}

/// Runs one connection until it ends. Sets `connected` once the handshake has succeeded.
async fn talk(
    stream: UnixStream,
    hello: &ToJudge<'_>,
    events: &mpsc::Sender<Event>,
    met: &mut bool,
) -> Result<(), WireError> {
    let (reads, mut writes) = stream.into_split();
    writes.write_all(&frame(hello)?).await?;
    let mut frames = Frames::new(reads);
    match timeout(ANSWER, frames.next::<ToSource>()).await {
        Err(_) => return Err(io::Error::from(io::ErrorKind::TimedOut).into()),
        Ok(said) => match said? {
            Some(ToSource::Welcome { version: VERSION }) => {}
            Some(ToSource::Welcome { version }) => {
                return Err(WireError::Version { theirs: version, ours: VERSION });
            }
            _ => return Ok(()),
        },
    }
    *met = true;
    let (out, messages) = mpsc::channel(UNDER_WAY);
    if events.send(Event::Met(out)).await.is_err() {
        return Ok(());
    }
    let hears = async {
        while let Some(said) = frames.next().await? {
            if events.send(Event::Said(said)).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    // Stop both directions as soon as either one ends.
    tokio::select! {
        ended = hears => ended,
        ended = write(writes, messages) => ended,
    }
}

async fn write(
    mut to: impl AsyncWrite + Unpin,
    mut messages: mpsc::Receiver<Vec<u8>>,
) -> Result<(), WireError> {
    while let Some(message) = messages.recv().await {
        to.write_all(&message).await?;
    }
    Ok(())
}
