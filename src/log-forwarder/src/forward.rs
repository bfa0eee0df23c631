//! Connection loop: forwards the journal from the last confirmed position, and reconnects after a failure.

use crate::Error;
use crate::position::Positions;
use crate::record::read;
use crate::tls::{self, Server};
use elpis_node_api::atomic_file::write_whole;
use elpis_node_api::status;
use futures_util::{FutureExt, StreamExt};
use socket2::SockRef;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, interval, sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::codec::{FramedRead, LinesCodec, LinesCodecError};
use tokio_util::sync::CancellationToken;

/// Timeout for connecting, including the TLS handshake.
const CONNECT: Duration = Duration::from_secs(20);
/// Approximate size of the kernel's send buffer, in bytes. It is smaller than a batch, so earlier data has
/// left the buffer once a batch has been accepted.
const QUEUE: usize = 32 << 10;
/// Approximate number of bytes per write, and the maximum length of a journal entry in JSON.
const BATCH: usize = 64 << 10;
const LINE: usize = 1 << 20;
/// Journal fields that a record is built from.
const FIELDS: &str =
    "MESSAGE,PRIORITY,SYSLOG_FACILITY,SYSLOG_IDENTIFIER,SYSLOG_PID,_PID,_COMM,_HOSTNAME,_SYSTEMD_UNIT";
/// Version prefix of the stored position.
const VERSION: &str = "1 ";

/// Configuration of the forwarder.
#[derive(Clone, Debug)]
pub struct Config {
    /// The log server.
    pub server: Server,
    /// Directory in which the journal position is stored.
    pub data: PathBuf,
    /// File that holds the current error while forwarding fails. It does not exist otherwise.
    pub trouble: PathBuf,
    /// Program that reads the journal.
    pub journalctl: PathBuf,
    /// PEM file with the CA certificates that the machine trusts.
    pub authorities: PathBuf,
    /// Timeouts and intervals, which tests shorten.
    pub pace: Pace,
}

/// Timeouts and intervals of the forwarder.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Timeout for a write, and the time after which the kernel drops a connection with unacknowledged data.
    pub taken: Duration,
    /// Time after which written data counts as delivered, because the connection would otherwise have failed.
    /// Must exceed `write_timeout`.
    pub sure: Duration,
    /// If the server closes the connection at least this long after the last record, it has read everything.
    /// Otherwise its kernel would have reset the connection.
    pub quiet: Duration,
    /// Interval for saving the position.
    pub keep: Duration,
    /// Initial delay after a failure. It doubles up to `max_backoff`.
    pub first: Duration,
    pub last: Duration,
    /// Time for which a failure must persist before it is shown on the screen.
    pub lasts: Duration,
}

const PACE: Pace = Pace {
    taken: Duration::from_secs(30),
    sure: Duration::from_secs(35),
    quiet: Duration::from_secs(5),
    keep: Duration::from_secs(10),
    first: Duration::from_secs(1),
    last: Duration::from_secs(30),
    lasts: Duration::from_secs(60),
};

impl Config {
    /// Creates a configuration with the default paths of Debian.
    #[must_use]
    pub fn new(server: Server, data: PathBuf, trouble: PathBuf) -> Config {
        Config {
            server,
            data,
            trouble,
            journalctl: "journalctl".into(),
            authorities: elpis_tls::client::AUTHORITIES.into(),
            pace: PACE,
        }
    }
}

/// Forwards the journal until the token is cancelled. Entries that cannot be sent stay in the journal and are
/// sent later.
///
/// # Errors
/// If the TLS configuration cannot be created.
pub async fn run(config: Config, stop: CancellationToken) -> Result<(), Error> {
    let pace = config.pace;
    let mut trouble = Trouble::new(config.trouble.clone(), pace.lasts);
    let tls = tls::config(&config.server, &config.authorities).inspect_err(|error| trouble.show(error));
    let connector = TlsConnector::from(tls?);
    let sure_ms = u64::try_from(pace.sure.as_millis()).unwrap_or(u64::MAX);
    let mut forwarder = Forwarder {
        positions: Positions::from(kept(&config.data), sure_ms),
        written: kept(&config.data),
        trouble,
        began: Instant::now(),
        unwritten: String::new(),
        config,
    };
    let mut pause = pace.first;
    loop {
        let connected = tokio::select! {
            () = stop.cancelled() => break,
            connected = connect(&forwarder.config.server, &connector, pace.taken) => connected,
        };
        let ended = match connected {
            Ok(stream) => {
                status::say(format!("forwarding the journal to {}", forwarder.config.server));
                tokio::select! {
                    () = stop.cancelled() => break,
                    ended = forwarder.send(stream) => ended,
                }
            }
            Err(error) => error,
        };
        forwarder.give_up();
        forwarder.trouble.say(&ended);
        status::say(format!("cannot forward the journal: {ended}"));
        pause = if forwarder.trouble.is_new() { pace.first } else { (pause * 2).min(pace.last) };
        tokio::select! {
            () = stop.cancelled() => break,
            () = sleep(pause) => {}
        }
    }
    forwarder.give_up();
    Ok(())
}

async fn connect(
    server: &Server,
    connector: &TlsConnector,
    taken: Duration,
) -> Result<TlsStream<TcpStream>, Error> {
    let failed = |why: String| Error::Server { server: server.to_string(), why };
    let name = tls::name(server)?;
    let connected = timeout(CONNECT, async {
        let stream = TcpStream::connect((server.host.as_str(), server.port)).await?;
        SockRef::from(&stream).set_tcp_user_timeout(Some(taken))?;
        SockRef::from(&stream).set_send_buffer_size(QUEUE)?;
        connector.connect(name, stream).await
    });
    let late = || failed(format!("connection timed out after {} s", CONNECT.as_secs()));
    connected.await.map_err(|_| late())?.map_err(|error| failed(error.to_string()))
}

struct Forwarder {
    config: Config,
    positions: Positions,
    trouble: Trouble,
    began: Instant,
    /// The last saved position, and the last error from saving it.
    written: Option<String>,
    unwritten: String,
}

impl Forwarder {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Forwards the journal over one connection, and returns the error that ended it.
    async fn send(&mut self, stream: TlsStream<TcpStream>) -> Error {
        let server = self.config.server.to_string();
        let broke = |why: String| Error::Server { server: server.clone(), why };
        let Pace { taken, quiet, keep, .. } = self.config.pace;
        let now = self.now_ms();
        let mut journal = match Journal::open(&self.config.journalctl, self.positions.safe(now)) {
            Ok(journal) => journal,
            Err(error) => return error,
        };
        tracing::info!(server, "forwarding the journal to the log server");
        let (mut answers, mut out) = tokio::io::split(stream);
        let (mut keep, mut unasked, mut last) = (interval(keep), [0; 1024], Instant::now());
        loop {
            tokio::select! {
                // Detect a broken connection before any data written to it is counted as delivered.
                biased;
                // A log server sends no data, so reading only serves to detect a closed connection.
                read = answers.read(&mut unasked) => {
                    let closed = match read {
                        Ok(0) => "connection closed by the server".to_owned(),
                        Err(error) if error.kind() == ErrorKind::UnexpectedEof => "connection closed by the server".to_owned(),
                        Ok(_) => continue,
                        Err(error) => return broke(error.to_string()),
                    };
                    if last.elapsed() >= quiet {
                        self.positions.taken();
                    }
                    return broke(closed);
                }
                _ = keep.tick() => self.settle(),
                batch = journal.batch() => {
                    let Batch { frames, cursor } = match batch {
                        Ok(batch) => batch,
                        Err(error) => return error,
                    };
                    let written = timeout(taken, async {
                        out.write_all(&frames).await?;
                        out.flush().await
                    });
                    match written.await {
                        Ok(Ok(())) => {}
                        Ok(Err(error)) => return broke(error.to_string()),
                        Err(_) => return broke(format!("no data was accepted for {} s", taken.as_secs())),
                    }
                    last = Instant::now();
                    let now = self.now_ms();
                    self.positions.sent(now, cursor);
                }
            }
        }
    }

    /// Handles the end of a connection. The time of the failure is unknown, so all positions that were not
    /// yet confirmed are discarded.
    fn give_up(&mut self) {
        self.positions.broken();
        self.settle();
    }

    /// Saves the confirmed position. An advancing position shows that records are being delivered. Forwarding
    /// continues even if the position cannot be saved.
    fn settle(&mut self) {
        let now = self.now_ms();
        let safe = self.positions.safe(now).map(str::to_owned);
        if safe == self.written {
            return;
        }
        self.trouble.over();
        let file = self.config.data.join("position");
        let text = format!("{VERSION}{}\n", safe.as_deref().unwrap_or_default());
        match write_whole(&file, text.as_bytes(), 0o600) {
            Ok(()) => self.unwritten.clear(),
            Err(error) => {
                let why = format!("cannot write {}: {error}", file.display());
                if self.unwritten != why {
                    tracing::warn!(
                        "{why}; forwarding continues, but some entries will be resent after a restart"
                    );
                    self.unwritten = why;
                }
            }
        }
        self.written = safe;
    }
}

/// Reads the stored position. Returns `None` if it is missing, has another version or is not a cursor.
fn kept(folder: &Path) -> Option<String> {
    let text = std::fs::read_to_string(folder.join("position")).ok()?;
    let cursor = text.strip_prefix(VERSION)?.trim();
    (!cursor.is_empty() && !cursor.contains(char::is_whitespace)).then(|| cursor.to_owned())
}

/// Records that are sent in one write.
struct Batch {
    frames: Vec<u8>,
    /// Cursor of the last record.
    cursor: String,
}

/// A `journalctl` process that follows the journal. It is killed on drop.
struct Journal {
    _program: Child,
    lines: FramedRead<ChildStdout, LinesCodec>,
}

impl Journal {
    /// Starts reading at the cursor's own entry, which is therefore sent twice. Starting after the cursor
    /// would skip an entry if the cursor's entry no longer exists. Without a cursor, reads the whole journal.
    fn open(program: &Path, after: Option<&str>) -> Result<Journal, Error> {
        let from = after.map(|cursor| format!("--cursor={cursor}"));
        let started = Command::new(program)
            .args(["--output=json", "--all", "--quiet", "--follow", "--no-tail", "--no-pager"])
            .arg(format!("--output-fields={FIELDS}"))
            .args(from)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let failed = |why: &str| Error::Journal(format!("cannot run {}: {why}", program.display()));
        let mut program = started.map_err(|error| failed(&error.to_string()))?;
        let output = program.stdout.take().ok_or_else(|| failed("its output is not available"))?;
        Ok(Journal {
            _program: program,
            lines: FramedRead::new(output, LinesCodec::new_with_max_length(LINE)),
        })
    }

    /// Waits for one record and returns it together with any others that are ready. Cancel-safe: nothing is
    /// consumed before the only await point.
    async fn batch(&mut self) -> Result<Batch, Error> {
        let mut batch: Option<Batch> = None;
        loop {
            let line = match &batch {
                None => self.lines.next().await,
                Some(full) if full.frames.len() >= BATCH => break,
                Some(_) => match self.lines.next().now_or_never() {
                    Some(line) => line,
                    None => break,
                },
            };
            let line = match line {
                Some(Ok(line)) => line,
                Some(Err(LinesCodecError::MaxLineLengthExceeded)) => {
                    tracing::warn!("skipped a journal entry larger than {LINE} bytes");
                    // After a codec error, the reader yields one spurious end of stream.
                    let _ = self.lines.next().now_or_never();
                    continue;
                }
                Some(Err(LinesCodecError::Io(error))) => return Err(Error::Journal(error.to_string())),
                None if batch.is_some() => break,
                None => return Err(Error::Journal("journalctl exited".to_owned())),
            };
            let Some(record) = read(&line) else {
                tracing::warn!("skipped a line from journalctl that is not a journal entry");
                continue;
            };
            match &mut batch {
                Some(batch) => {
                    batch.frames.extend(record.frame);
                    batch.cursor = record.cursor;
                }
                None => batch = Some(Batch { frames: record.frame, cursor: record.cursor }),
            }
        }
        batch.ok_or_else(|| Error::Journal("journalctl exited".to_owned()))
    }
}

/// Tracks failures since the last confirmed delivery. New errors are logged, and persistent ones are shown on
/// the screen.
struct Trouble {
    file: PathBuf,
    lasts: Duration,
    since: Option<(Instant, jiff::Timestamp)>,
    said: String,
    /// Whether an error is shown on the screen, possibly from an earlier run.
    shown: bool,
    count: u32,
}

impl Trouble {
    fn new(file: PathBuf, lasts: Duration) -> Trouble {
        let shown = file.exists();
        Trouble { file, lasts, since: None, said: String::new(), shown, count: 0 }
    }

    fn is_new(&self) -> bool {
        self.count <= 1
    }

    fn say(&mut self, error: &Error) {
        self.count = self.count.saturating_add(1);
        let text = error.to_string();
        if self.said != text {
            tracing::warn!("{text}; retrying, and nothing is lost while the journal has free space");
            self.said = text;
        }
        if self.since().0.elapsed() >= self.lasts {
            self.show(error);
        }
    }

    fn since(&mut self) -> (Instant, jiff::Timestamp) {
        *self.since.get_or_insert_with(|| (Instant::now(), jiff::Timestamp::now()))
    }

    fn show(&mut self, error: &Error) {
        let at = self.since().1.strftime("%Y-%m-%d %H:%M UTC");
        let text = format!("no confirmed log delivery since {at}: {error}");
        match write_whole(&self.file, text.as_bytes(), 0o644) {
            Ok(()) => self.shown = true,
            Err(error) => tracing::warn!(%error, "cannot write {}", self.file.display()),
        }
    }

    fn over(&mut self) {
        if self.since.take().is_some() {
            tracing::info!("the log server is accepting the journal again");
        }
        self.said.clear();
        self.count = 0;
        if std::mem::take(&mut self.shown)
            && let Err(error) = std::fs::remove_file(&self.file)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove {}", self.file.display());
        }
    }
}
