//! A source's way to the judge: connects again after every end, and delivers again what does not stand yet.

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

/// Pause before the next try to reach the judge; doubled up to the longest one on the way to another node.
const AGAIN: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(1);
/// How long it may take to answer a new connection.
const ANSWER: Duration = Duration::from_secs(10);
/// Messages on their way to the judge.
const UNDER_WAY: usize = 64;
/// Messages of the judge that are read ahead. Few: unpacked, a shard's checks take several times the room.
const READ_AHEAD: usize = 4;

/// How a judge is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// By its socket.
    Here(PathBuf),
    /// On the node of this number, through this node's relay.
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
            Way::Through(relay, node) => write!(f, "of node {node} through {}", relay.display()),
        }
    }
}

/// What the judge said, and what became of the way to it.
#[derive(Clone, Debug, PartialEq)]
pub enum Heard {
    /// It is there, and will say anew what is to be found out.
    Met,
    /// It is away, for this reason. Readings wait.
    Lost(String),
    /// It takes readings of these shards.
    Judges(Vec<u16>),
    /// These shards leave it: end their checks, then call [`Judge::finish`].
    Leaving(Vec<u16>),
    /// All checks of these shards.
    Shards(Vec<(u16, Vec<AgentChecks>)>),
    /// All checks of these agents.
    Agents(Vec<AgentChecks>),
    /// These readings stand.
    Taken(Vec<Reading>),
    /// Some readings have to go again.
    Back,
}

enum Event {
    Met(mpsc::Sender<Vec<u8>>),
    Lost(String),
    Said(ToSource),
}

/// The judge, as a source sees it.
pub struct Judge {
    backlog: Backlog,
    events: mpsc::Receiver<Event>,
    out: Option<mpsc::Sender<Vec<u8>>>,
    /// Messages that go before the next readings.
    first: VecDeque<Vec<u8>>,
    /// The newest of its kind; an older one says nothing any more.
    under_way: Option<Vec<u8>>,
    wants: Vec<u16>,
    finished: Vec<u16>,
    reports: u64,
    _end: DropGuard,
}

impl fmt::Debug for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Judge").field("backlog", &self.backlog.len()).finish_non_exhaustive()
    }
}

impl Judge {
    /// The one that is reached this way. `source` names the kind of source, and `node` where it runs. Ends when the value
    /// goes.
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

    /// The next thing that happens. May be cancelled.
    pub async fn hear(&mut self) -> Heard {
        std::future::poll_fn(|context| self.poll_hear(context)).await
    }

    /// The same, for whoever listens to several.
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

    /// The checks of these shards are this source's to run.
    pub fn want(&mut self, shards: Vec<u16>) {
        if self.wants != shards {
            self.wants = shards;
            self.say_wants();
        }
    }

    /// Takes a reading; [`send`](Self::send) lets it go.
    pub fn push(&mut self, reading: Reading) {
        self.backlog.push(reading);
    }

    /// Takes values of an agent by name, found at this time (Unix seconds).
    pub fn report(&mut self, agent: &str, time: i64, values: Vec<Named>) {
        self.reports += 1;
        self.push(Reading::Report(Report { number: self.reports, agent: agent.to_owned(), time, values }));
    }

    /// Queues a report of the built-in agent, measured at this time (Unix seconds).
    pub fn report_cluster(&mut self, time: i64, measurements: Vec<Measurement>) {
        self.reports += 1;
        self.push(Reading::Cluster(ClusterReport { number: self.reports, time, measurements }));
    }

    /// Checks that take long and are still under way.
    pub fn under_way(&mut self, checks: &[(u16, ModuleId)]) {
        if self.out.is_none() {
            return;
        }
        match frame(&ToJudge::UnderWay(Cow::Borrowed(checks))) {
            Ok(message) => self.under_way = Some(message),
            Err(error) => tracing::error!(%error, "the judge cannot be told"),
        }
    }

    /// No more readings of these shards come after those that it was given.
    pub fn finish(&mut self, shards: &[u16]) {
        self.finished.extend(shards);
        self.send();
    }

    /// Lets readings go as far as the judge takes them.
    pub fn send(&mut self) {
        let Some(out) = self.out.clone() else { return };
        while let Ok(permit) = out.try_reserve() {
            if let Some(message) = self.first.pop_front().or_else(|| self.under_way.take()) {
                permit.send(message);
            } else if let Some((number, readings)) = self.backlog.delivery() {
                match frame(&ToJudge::Readings { number, readings: Cow::Borrowed(readings) }) {
                    Ok(message) => permit.send(message),
                    Err(error) => {
                        tracing::error!(%error, "readings cannot be delivered and are dropped");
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

    /// Readings that do not stand yet.
    pub fn backlog(&self) -> usize {
        self.backlog.len()
    }

    /// Readings that have not left yet.
    pub fn waiting(&self) -> usize {
        self.backlog.waiting()
    }

    /// Takes back readings that do not stand yet and are not this judge's any more.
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
            Err(error) => tracing::error!(%error, "the judge cannot be told"),
        }
    }
}

/// Keeps a connection for as long as somebody listens.
async fn keep(way: Way, source: String, node: String, events: mpsc::Sender<Event>) {
    let mut run = [0; 16];
    if aws_lc_rs::rand::fill(&mut run).is_err() {
        tracing::error!("the system gives no random numbers; no reading can be delivered");
        return;
    }
    let (source, node) = (Cow::Borrowed(&*source), Cow::Borrowed(&*node));
    let hello = ToJudge::Hello { version: VERSION, source, node, run };
    let (mut told, mut pause) = (String::new(), AGAIN);
    loop {
        let mut met = false;
        let why = match way.go().await {
            Err(error) => format!("cannot reach the judge {way}: {error}"),
            Ok(stream) => match talk(stream, &hello, &events, &mut met).await {
                Ok(()) => "the judge has closed the connection".to_owned(),
                Err(error) => error.to_string(),
            },
        };
        // The same again and again is said once.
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

/// One connection, to its end. `met`: the judge has answered.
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
    // Whichever ends first ends both.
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
