//! Connection loop: forwards the journal from the last confirmed position, and reconnects after a failure.

use crate::Error;
use crate::position::PositionTracker;
use crate::record::parse_entry;
use crate::tls::{self, Server};
use elpis_node_api::atomic_file::write_atomic;
use elpis_node_api::status;
use futures_util::{FutureExt, StreamExt};
use socket2::{SockRef, TcpKeepalive};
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
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Probes keep an idle connection open in firewalls, and detect that one has dropped it.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10));
/// Approximate size of the kernel's send buffer, in bytes. It is smaller than a batch, so earlier data has
/// left the buffer once a batch has been accepted.
const SEND_BUFFER_BYTES: usize = 32 << 10;
/// Approximate number of bytes per write, and the maximum length of a journal entry in JSON.
const BATCH_BYTES: usize = 64 << 10;
const MAX_LINE_BYTES: usize = 1 << 20;
/// Journal fields that a record is built from.
const FIELDS: &str =
    "MESSAGE,PRIORITY,SYSLOG_FACILITY,SYSLOG_IDENTIFIER,SYSLOG_PID,_PID,_COMM,_HOSTNAME,_SYSTEMD_UNIT";
/// Version prefix of the stored position.
const VERSION_PREFIX: &str = "1 ";

/// Configuration of the forwarder.
#[derive(Clone, Debug)]
pub struct Config {
    /// The log server.
    pub server: Server,
    /// Directory in which the journal position is stored.
    pub data_dir: PathBuf,
    /// File that holds the current error while forwarding fails. It does not exist otherwise.
    pub error_file: PathBuf,
    /// Program that reads the journal.
    pub journalctl: PathBuf,
    /// PEM file with the CA certificates that the machine trusts.
    pub ca_file: PathBuf,
    /// Timeouts and intervals, which tests shorten.
    pub timing: Timing,
}

/// Timeouts and intervals of the forwarder.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Timeout for a write, and the time after which the kernel drops a connection with unacknowledged data.
    pub write_timeout: Duration,
    /// Time after which written data counts as delivered, because the connection would otherwise have failed.
    /// Must exceed `write_timeout`.
    pub confirm_after: Duration,
    /// If the server closes the connection at least this long after the last record, it has read everything.
    /// Otherwise its kernel would have reset the connection.
    pub clean_close_after: Duration,
    /// Interval for saving the position.
    pub save_interval: Duration,
    /// Initial delay after a failure. It doubles up to `max_backoff`.
    pub min_backoff: Duration,
    pub max_backoff: Duration,
    /// Time for which a failure must persist before it is shown on the screen.
    pub show_after: Duration,
}

pub(crate) const DEFAULT_TIMING: Timing = Timing {
    write_timeout: Duration::from_secs(30),
    confirm_after: Duration::from_secs(35),
    clean_close_after: Duration::from_secs(5),
    save_interval: Duration::from_secs(10),
    min_backoff: Duration::from_secs(1),
    max_backoff: Duration::from_secs(30),
    show_after: Duration::from_secs(60),
};

impl Config {
    /// Creates a configuration with the default paths of Debian.
    #[must_use]
    pub fn new(server: Server, data_dir: PathBuf, error_file: PathBuf) -> Config {
        Config {
            server,
            data_dir,
            error_file,
            journalctl: "journalctl".into(),
            ca_file: elpis_tls::client::SYSTEM_CA_BUNDLE.into(),
            timing: DEFAULT_TIMING,
        }
    }
}

/// Forwards the journal until the token is cancelled. Entries that cannot be sent stay in the journal and are
/// sent later.
///
/// # Errors
/// If the TLS configuration cannot be created.
pub async fn run(config: Config, stop: CancellationToken) -> Result<(), Error> {
    let timing = config.timing;
    let mut failures = FailureTracker::new(config.error_file.clone(), timing.show_after);
    let tls = tls::config(&config.server, &config.ca_file).inspect_err(|error| failures.show(error));
    let connector = TlsConnector::from(tls?);
    let confirm_after_ms = u64::try_from(timing.confirm_after.as_millis()).unwrap_or(u64::MAX);
    let mut forwarder = Forwarder {
        positions: PositionTracker::new(load_position(&config.data_dir), confirm_after_ms),
        saved_position: load_position(&config.data_dir),
        failures,
        started: Instant::now(),
        save_error: String::new(),
        config,
    };
    let mut backoff = timing.min_backoff;
    loop {
        let connected = tokio::select! {
            () = stop.cancelled() => break,
            connected = connect(&forwarder.config.server, &connector, timing.write_timeout) => connected,
        };
        let ended = match connected {
            Ok(stream) => {
                status::set(format!("forwarding the journal to {}", forwarder.config.server));
                tokio::select! {
                    () = stop.cancelled() => break,
                    ended = forwarder.send(stream) => ended,
                }
            }
            Err(error) => error,
        };
        forwarder.on_disconnect();
        forwarder.failures.record(&ended);
        status::set(format!("cannot forward the journal: {ended}"));
        backoff = if forwarder.failures.is_first_failure() {
            timing.min_backoff
        } else {
            (backoff * 2).min(timing.max_backoff)
        };
        tokio::select! {
            () = stop.cancelled() => break,
            () = sleep(backoff) => {}
        }
    }
    forwarder.on_disconnect();
    Ok(())
}

pub(crate) async fn connect(
    server: &Server,
    connector: &TlsConnector,
    write_timeout: Duration,
) -> Result<TlsStream<TcpStream>, Error> {
    let failed = |why: String| Error::Server { server: server.to_string(), reason: why };
    let name = tls::server_name(server)?;
    let connected = timeout(CONNECT_TIMEOUT, async {
        let stream = TcpStream::connect((server.host.as_str(), server.port)).await?;
        configure_socket(&stream, write_timeout)?;
        connector.connect(name, stream).await
    });
    let timed_out = || failed(format!("connection timed out after {} s", CONNECT_TIMEOUT.as_secs()));
    connected.await.map_err(|_| timed_out())?.map_err(|error| failed(error.to_string()))
}

fn configure_socket(stream: &TcpStream, write_timeout: Duration) -> std::io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_tcp_user_timeout(Some(write_timeout))?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    socket.set_send_buffer_size(SEND_BUFFER_BYTES)
}

struct Forwarder {
    config: Config,
    positions: PositionTracker<String>,
    failures: FailureTracker,
    started: Instant,
    /// The last saved position, and the last error from saving it.
    saved_position: Option<String>,
    save_error: String,
}

impl Forwarder {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Forwards the journal over one connection, and returns the error that ended it.
    async fn send(&mut self, stream: TlsStream<TcpStream>) -> Error {
        let server = self.config.server.to_string();
        let server_error = |why: String| Error::Server { server: server.clone(), reason: why };
        let Timing { write_timeout, clean_close_after, save_interval, .. } = self.config.timing;
        let now = self.now_ms();
        let mut journal =
            match Journal::open(&self.config.journalctl, self.positions.confirmed(now).as_deref()) {
                Ok(journal) => journal,
                Err(error) => return error,
            };
        tracing::info!(server, "forwarding the journal to the log server");
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (mut save_interval, mut discard, mut last_write) =
            (interval(save_interval), [0; 1024], Instant::now());
        loop {
            tokio::select! {
                // Detect a broken connection before any data written to it is counted as delivered.
                biased;
                // A log server sends no data, so reading only serves to detect a closed connection.
                read = reader.read(&mut discard) => {
                    let closed = match read {
                        Ok(0) => "connection closed by the server".to_owned(),
                        Err(error) if error.kind() == ErrorKind::UnexpectedEof => "connection closed by the server".to_owned(),
                        Ok(_) => continue,
                        Err(error) => return server_error(error.to_string()),
                    };
                    if last_write.elapsed() >= clean_close_after {
                        self.positions.confirm_all();
                    }
                    return server_error(closed);
                }
                _ = save_interval.tick() => self.save_position(),
                batch = journal.next_batch() => {
                    let Batch { frames, cursor } = match batch {
                        Ok(batch) => batch,
                        Err(error) => return error,
                    };
                    let written = timeout(write_timeout, async {
                        writer.write_all(&frames).await?;
                        writer.flush().await
                    });
                    match written.await {
                        Ok(Ok(())) => {}
                        Ok(Err(error)) => return server_error(error.to_string()),
                        Err(_) => return server_error(format!("no data was accepted for {} s", write_timeout.as_secs())),
                    }
                    last_write = Instant::now();
                    let now = self.now_ms();
                    self.positions.record_sent(now, cursor);
                }
            }
        }
    }

    /// Handles the end of a connection. The time of the failure is unknown, so all positions that were not
    /// yet confirmed are discarded.
    fn on_disconnect(&mut self) {
        self.positions.discard_pending();
        self.save_position();
    }

    /// Saves the confirmed position. An advancing position shows that records are being delivered. Forwarding
    /// continues even if the position cannot be saved.
    fn save_position(&mut self) {
        let now = self.now_ms();
        let confirmed = self.positions.confirmed(now);
        if confirmed == self.saved_position {
            return;
        }
        self.failures.clear();
        let file = self.config.data_dir.join("position");
        let text = format!("{VERSION_PREFIX}{}\n", confirmed.as_deref().unwrap_or_default());
        match write_atomic(&file, text.as_bytes(), 0o600) {
            Ok(()) => self.save_error.clear(),
            Err(error) => {
                let why = format!("cannot write {}: {error}", file.display());
                if self.save_error != why {
                    tracing::warn!(
                        "{why}; forwarding continues, but some entries will be resent after a restart"
                    );
                    self.save_error = why;
                }
            }
        }
        self.saved_position = confirmed;
    }
}

/// Reads the stored position. Returns `None` if it is missing, has another version or is not a cursor.
fn load_position(folder: &Path) -> Option<String> {
    let text = std::fs::read_to_string(folder.join("position")).ok()?;
    let cursor = text.strip_prefix(VERSION_PREFIX)?.trim();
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
            lines: FramedRead::new(output, LinesCodec::new_with_max_length(MAX_LINE_BYTES)),
        })
    }

    /// Waits for one record and returns it together with any others that are ready. Cancel-safe: nothing is
    /// consumed before the only await point.
    async fn next_batch(&mut self) -> Result<Batch, Error> {
        let mut batch: Option<Batch> = None;
        loop {
            let line = match &batch {
                None => self.lines.next().await,
                Some(full) if full.frames.len() >= BATCH_BYTES => break,
                Some(_) => match self.lines.next().now_or_never() {
                    Some(line) => line,
                    None => break,
                },
            };
            let line = match line {
                Some(Ok(line)) => line,
                Some(Err(LinesCodecError::MaxLineLengthExceeded)) => {
                    tracing::warn!("skipped a journal entry larger than {MAX_LINE_BYTES} bytes");
                    // After a codec error, the reader yields one spurious end of stream.
                    let _ = self.lines.next().now_or_never();
                    continue;
                }
                Some(Err(LinesCodecError::Io(error))) => return Err(Error::Journal(error.to_string())),
                None if batch.is_some() => break,
                None => return Err(Error::Journal("journalctl exited".to_owned())),
            };
            let Some(record) = parse_entry(&line) else {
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
struct FailureTracker {
    file: PathBuf,
    show_after: Duration,
    since: Option<(Instant, jiff::Timestamp)>,
    last_message: String,
    /// Whether an error is shown on the screen, possibly from an earlier run.
    shown: bool,
    count: u32,
}

impl FailureTracker {
    fn new(file: PathBuf, show_after: Duration) -> FailureTracker {
        let shown = file.exists();
        FailureTracker { file, show_after, since: None, last_message: String::new(), shown, count: 0 }
    }

    fn is_first_failure(&self) -> bool {
        self.count <= 1
    }

    fn record(&mut self, error: &Error) {
        self.count = self.count.saturating_add(1);
        let text = error.to_string();
        if self.last_message != text {
            tracing::warn!("{text}; retrying, and nothing is lost while the journal has free space");
            self.last_message = text;
        }
        if self.since().0.elapsed() >= self.show_after {
            self.show(error);
        }
    }

    fn since(&mut self) -> (Instant, jiff::Timestamp) {
        *self.since.get_or_insert_with(|| (Instant::now(), jiff::Timestamp::now()))
    }

    fn show(&mut self, error: &Error) {
        let at = self.since().1.strftime("%Y-%m-%d %H:%M UTC");
        let text = format!("no confirmed log delivery since {at}: {error}");
        match write_atomic(&self.file, text.as_bytes(), 0o644) {
            Ok(()) => self.shown = true,
            Err(error) => tracing::warn!(%error, "cannot write {}", self.file.display()),
        }
    }

    fn clear(&mut self) {
        if self.since.take().is_some() {
            tracing::info!("the log server is accepting the journal again");
        }
        self.last_message.clear();
        self.count = 0;
        if std::mem::take(&mut self.shown)
            && let Err(error) = std::fs::remove_file(&self.file)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove {}", self.file.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_idle_connection_is_probed_after_a_minute() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        configure_socket(&stream, DEFAULT_TIMING.write_timeout).unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(60));
    }
}
