//! Delivers reports in the background, oldest first, so that an unreachable server never delays the modules.

mod buffer;
pub(crate) mod connection;
pub(crate) mod endpoint;
pub(crate) mod https;
mod tentacle;
pub(crate) mod tls;

pub(crate) use buffer::log_reports_lost_from_memory;

use crate::config_file::ConfigFile;
use crate::enrollment::Enrolled;
use crate::log;
use anyhow::{Context, Result, bail, ensure};
use buffer::{Buffer, Limits};
use elpis_agent_config::SecondaryMode;
use elpis_agent_protocol::{SigningKey, report};
use elpis_agent_system::paths::from_config;
use elpis_agent_system::socket;
use endpoint::{Endpoint, SendOutcome, Session};
use md5::{Digest, Md5};
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const STOPPING: &str = "the agent is stopping or reloading";
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The result of the latest attempt to empty a buffer.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    /// Whether every report was delivered.
    pub(crate) is_delivered: bool,
    /// A description for the log.
    pub(crate) summary: String,
}

#[derive(Debug)]
struct State {
    buffer: Buffer,
    /// Whether a report was added since the last attempt started.
    has_new_report: bool,
    /// The result of the attempt that covered the newest report, once it has ended.
    attempt: Option<Attempt>,
    /// The number of reports that a server refused for good since the last [`Sender::wait`].
    refused: usize,
    is_stopping: bool,
    /// The socket of the current attempt, so that stopping need not wait for a timeout.
    socket: Option<TcpStream>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until `is_ready` holds, for at most `timeout`.
    fn wait(&self, timeout: Duration, is_ready: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let waited = self.changed.wait_timeout_while(self.lock(), timeout, |state| !is_ready(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

/// A buffer, and the thread that sends its reports to one of several equivalent servers.
#[derive(Debug)]
pub(crate) struct Sender {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// The servers that receive one copy of each report.
#[derive(Debug)]
pub(crate) struct Route {
    /// The name of the route's buffer directory.
    name: &'static str,
    /// The cluster's nodes. The one that worked last is tried first.
    pub(crate) nodes: Vec<Endpoint>,
    /// Servers that are used only while all nodes fail.
    pub(crate) fallbacks: Vec<Endpoint>,
    /// The key of an enrolled agent. Reports are signed when sent, because some may predate the enrollment.
    key: Option<Arc<SigningKey>>,
}

/// Returns the configured routes: one, or two with `secondary_mode always`.
pub(crate) fn routes(file: &ConfigFile, enrolled: Option<&Enrolled>) -> Result<Vec<Route>> {
    let key = enrolled.map(|enrolled| enrolled.key.clone());
    let delivery = &file.config.delivery;
    let mut routes = vec![Route {
        name: "buffer",
        nodes: Endpoint::all(&delivery.primary, &file.home, enrolled)?,
        fallbacks: Vec::new(),
        key: key.clone(),
    }];
    if let Some((mode, server)) = &delivery.secondary {
        let nodes = Endpoint::all(server, &file.home, enrolled).context("secondary server")?;
        match mode {
            SecondaryMode::OnError => routes[0].fallbacks = nodes,
            SecondaryMode::Always => {
                routes.push(Route { name: "secondary-buffer", nodes, fallbacks: Vec::new(), key });
            }
        }
    }
    Ok(routes)
}

impl Sender {
    /// Opens the route's buffer and starts sending what it holds.
    pub(crate) fn start(
        route: Route,
        file: &ConfigFile,
        agent_name: &str,
        state_dir: &Path,
    ) -> Result<Sender> {
        let settings = &file.config.delivery.buffer;
        let prefix = hex::encode(Md5::digest(agent_name));
        let limits = Limits {
            bytes: settings.max_bytes,
            files: settings.max_files,
            min_free_bytes: settings.min_free_bytes,
        };
        // `temporal` is usually /tmp, which other agents and users share.
        let custom = settings
            .directory
            .as_ref()
            .map(|dir| file.home.join(from_config(dir)).join(format!("elpis-agent-{prefix}-{}", route.name)));
        let dirs: Vec<_> =
            custom.into_iter().chain([state_dir.join(route.name)]).filter(|_| settings.enabled).collect();
        let buffer = Buffer::open(&dirs, prefix, limits);
        let state = State {
            has_new_report: buffer.len() > 0,
            buffer,
            attempt: None,
            refused: 0,
            is_stopping: false,
            socket: None,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        let mut worker = Worker { shared: shared.clone(), route, retries: settings.enabled };
        let thread = std::thread::Builder::new().name("sender".to_owned()).spawn(move || worker.run())?;
        Ok(Sender { shared, thread: Some(thread) })
    }

    /// Queues a report behind all earlier ones.
    pub(crate) fn submit(&self, report: &[u8]) {
        let mut state = self.shared.lock();
        state.buffer.push(report, jiff::Timestamp::now().as_millisecond().unsigned_abs());
        (state.has_new_report, state.attempt) = (true, None);
        self.shared.changed.notify_all();
    }

    /// Waits for the attempt to deliver the newest report, and describes the state if it takes longer than `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) -> Attempt {
        let mut state = self.shared.wait(timeout, |state| state.attempt.is_some());
        let pending = || Attempt {
            is_delivered: false,
            summary: format!("still sending ({})", state.buffer.describe()),
        };
        let attempt = state.attempt.clone().unwrap_or_else(pending);
        match std::mem::take(&mut state.refused) {
            0 => attempt,
            lost => Attempt { is_delivered: false, summary: format!("{}; {lost} lost", attempt.summary) },
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.is_stopping = true;
        state.socket.take().inspect(socket::interrupt);
        drop(state);
        self.shared.changed.notify_all();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            log::error("the sender thread panicked");
        }
    }
}

struct Worker {
    shared: Arc<Shared>,
    route: Route,
    /// Whether an undelivered report is retried (`xml_buffer`).
    retries: bool,
}

impl Worker {
    fn run(&mut self) {
        let (mut delay, mut last_logged) = (FIRST_RETRY_DELAY, None::<Instant>);
        loop {
            let mut state = self.shared.wait(delay, |state| state.has_new_report || state.is_stopping);
            if state.is_stopping {
                return;
            }
            let is_retry = !std::mem::take(&mut state.has_new_report);
            if is_retry && state.buffer.len() == 0 {
                delay = MAX_RETRY_DELAY;
                continue;
            }
            drop(state);
            let started = Instant::now();
            let attempt = self.attempt();
            delay = if attempt.is_delivered || !is_retry {
                FIRST_RETRY_DELAY
            } else {
                (delay * 2).min(MAX_RETRY_DELAY)
            };
            // The line of a run covers only an attempt that ends promptly, so the others are logged here.
            if attempt.is_delivered && is_retry {
                log::info(&attempt.summary);
            } else if !attempt.is_delivered
                && started.elapsed() > crate::run::MIN_DELIVERY_WAIT
                && last_logged.is_none_or(|time| time.elapsed() > MAX_RETRY_DELAY)
            {
                last_logged = Some(Instant::now());
                log::warn(&attempt.summary);
            }
            let mut state = self.shared.lock();
            if !state.has_new_report {
                state.attempt = Some(attempt);
                self.shared.changed.notify_all();
            }
        }
    }

    /// Tries each server in turn until the buffer is empty.
    fn attempt(&mut self) -> Attempt {
        let (mut sent, mut errors) = (0, Vec::new());
        for (index, endpoint) in self.route.nodes.iter().chain(&self.route.fallbacks).enumerate() {
            let drained = self.drain(endpoint, index >= self.route.nodes.len(), &mut sent);
            self.shared.lock().socket = None;
            if let Err(error) = drained {
                errors.push(format!("{endpoint}: {error:#}"));
                continue;
            }
            let mut summary = match sent {
                1 => format!("sent to {endpoint}"),
                _ => format!("{sent} reports sent to {endpoint}"),
            };
            if !errors.is_empty() {
                summary += &format!(" (failed: {})", errors.join("; "));
            }
            if index < self.route.nodes.len() {
                self.route.nodes.rotate_left(index);
            }
            return Attempt { is_delivered: true, summary };
        }
        let mut state = self.shared.lock();
        let outcome = match self.retries {
            true => format!("buffered ({})", state.buffer.describe()),
            false => {
                state.buffer.clear();
                "discarded (xml_buffer is 0)".to_owned()
            }
        };
        Attempt { is_delivered: false, summary: format!("{outcome}: {}", errors.join("; ")) }
    }

    fn open<'a>(&self, endpoint: &'a Endpoint) -> Result<Session<'a>> {
        ensure!(!self.shared.lock().is_stopping, STOPPING);
        endpoint.open(|socket| {
            let mut state = self.shared.lock();
            ensure!(!state.is_stopping, STOPPING);
            state.socket = Some(socket.try_clone()?);
            Ok(())
        })
    }

    /// Sends the buffered reports over one connection.
    fn drain(&self, endpoint: &Endpoint, is_fallback: bool, sent: &mut usize) -> Result<()> {
        let mut session = self.open(endpoint)?;
        loop {
            let mut state = self.shared.lock();
            ensure!(!state.is_stopping, STOPPING);
            let Some((name, mut content)) = state.buffer.oldest().context("cannot read the buffer")? else {
                // This attempt has covered every report that was added meanwhile.
                state.has_new_report = false;
                drop(state);
                session.close();
                return Ok(());
            };
            drop(state);
            if let Some(key) = &self.route.key {
                content = report::sign(&content, key);
            }
            match session.send(&name, &content)? {
                SendOutcome::Stored => *sent += 1,
                // The cluster may accept what its fallback does not.
                SendOutcome::Refused(reason) if is_fallback => {
                    bail!("cannot send a report, because the server {reason}")
                }
                SendOutcome::Refused(reason) => {
                    self.shared.lock().refused += 1;
                    log::error(format!("discarded the report {name}, because {endpoint} {reason}"));
                    self.shared.lock().buffer.remove(&name);
                    // A server may end the session after a refusal.
                    drop(session);
                    session = self.open(endpoint)?;
                    continue;
                }
            }
            self.shared.lock().buffer.remove(&name);
        }
    }
}
