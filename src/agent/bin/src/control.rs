//! An enrolled agent's requests other than reports: check-ins, and polling for the remote configuration and updates. They run in
//! their own thread, so that an unreachable server never delays the modules.

use crate::config_file::ConfigFile;
use crate::delivery::Route;
use crate::delivery::endpoint::{Endpoint, Session};
use crate::delivery::https::Client;
use crate::enrollment::Enrolled;
use crate::log;
use crate::remote::RemoteStore;
use crate::run::Event;
use anyhow::{Result, bail, ensure};
use elpis_agent_config::Server;
use elpis_agent_protocol::ProtocolError;
use elpis_agent_protocol::messages::{CONFIG_PATH, ConfigOffer, ConfigStatus, FILES_PREFIX, ReportStatus};
use elpis_agent_protocol::remote_config::{CollectionFile, EXTENSION, MAX_ENCRYPTED_BYTES};
use elpis_agent_protocol::update::UpdateOffer;
use elpis_self_update::Updater;
use md5::{Digest, Md5};
use std::io::Write;
use std::path::Path;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const CHECK_IN_INTERVAL: Duration = Duration::from_secs(3600);
const CHECK_IN_RETRY_DELAY: Duration = Duration::from_secs(300);
/// A configuration with a long interval must not delay its own correction.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(300);
/// Failed polls in a row after which "Agent errors" lists the failure. Fewer are normal in a failover.
const MAX_FAILED_POLLS: u32 = 3;

/// The number of recent polls after another process's that reveals a copy of this agent. One follows every restart, and another
/// may follow a restore of the cluster.
const MAX_INTERLEAVED_POLLS: u32 = 3;
const CLONED: &str = "another machine uses this agent's identity, so their values are mixed; delete the state directory of the copy, and enroll it under its own name";

#[derive(Default)]
struct State {
    /// The consoles to check in with. The one that worked last is first.
    consoles: Vec<Endpoint>,
    /// The servers that receive the reports, if they use Tentacle.
    tentacle_servers: Vec<Endpoint>,
    is_remote_allowed: bool,
    poll_interval: Duration,
    /// Whether the next poll is due at once.
    is_woken: bool,
    /// `None` = at once.
    next_check_in: Option<Instant>,
    has_check_in_failed: bool,
    /// The warning about the certificate that was last logged.
    expiry_warning: Option<String>,
    /// The status that a console has last received.
    sent_status: Option<ConfigStatus>,
    failed_polls: u32,
    poll_error: String,
    /// `None` if the agent does not update itself.
    updater: Option<Updater>,
    update_offer: Option<UpdateOffer>,
    is_update_ready: bool,
    instance: Option<u32>,
    /// A bit for each of the last polls, which is set if another process had polled before it.
    interleaved_polls: u16,
}

/// A handle to the state that the main loop and the control thread share.
#[derive(Clone)]
pub(crate) struct Control {
    enrolled: Arc<Enrolled>,
    remote: Arc<RemoteStore>,
    shared: Arc<(Mutex<State>, Condvar)>,
}

/// Runs `action` with each server until it succeeds. Returns that server's position and the result.
pub(crate) fn try_each<T>(
    servers: &[Endpoint],
    mut action: impl FnMut(&mut Session<'_>) -> Result<T>,
) -> Result<(usize, T)> {
    let mut errors = Vec::new();
    for (index, server) in servers.iter().enumerate() {
        let result =
            server.open(|_| Ok(())).and_then(|mut session| action(&mut session).inspect(|_| session.close()));
        match result {
            Ok(value) => return Ok((index, value)),
            Err(error) => errors.push(format!("{server}: {error:#}")),
        }
    }
    bail!("{}", errors.join("; "))
}

fn download(session: &mut Session<'_>, file: &CollectionFile, target: &mut dyn Write) -> Result<()> {
    let is_found = match session {
        Session::Https(client) => {
            client.get(&format!("{FILES_PREFIX}{}", file.sha256), file.size, target).map(|()| true)?
        }
        Session::Tentacle(connection) => {
            connection.receive(&format!("{}.efile", file.sha256), file.size, target)?
        }
        Session::Directory(_) => false,
    };
    ensure!(is_found, "the server does not have it yet");
    Ok(())
}

impl Control {
    pub(crate) fn new(enrolled: Arc<Enrolled>, remote: Arc<RemoteStore>) -> Control {
        Control { enrolled, remote, shared: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adopts a configuration's servers and interval.
    pub(crate) fn configure(&self, file: &ConfigFile, routes: &[Route], state_dir: &Path) -> Result<()> {
        let nodes = routes.first().map_or(&[][..], |route| &route.nodes);
        let consoles = match nodes.first() {
            Some(Endpoint::Https(..)) => nodes.to_vec(),
            _ => Endpoint::all(&Server::default(), &file.home, Some(&self.enrolled))?,
        };
        let mut state = self.lock();
        state.consoles = consoles;
        state.tentacle_servers =
            nodes.iter().filter(|node| matches!(node, Endpoint::Tentacle(_))).cloned().collect();
        state.is_remote_allowed = file.allows_remote();
        // An update could not pass its trial without a report.
        state.updater = crate::update::updater(file, state_dir).filter(|_| !file.config.runtime.standby);
        state.poll_interval = file.config.runtime.interval.min(MAX_POLL_INTERVAL);
        drop(state);
        self.wake();
        Ok(())
    }

    /// Makes the thread poll now, which also sends the status.
    pub(crate) fn wake(&self) {
        self.lock().is_woken = true;
        self.shared.1.notify_all();
    }

    /// Returns the problems for "Agent errors".
    pub(crate) fn errors(&self) -> Vec<String> {
        let state = self.lock();
        let is_failing = state.is_remote_allowed && state.failed_polls >= MAX_FAILED_POLLS;
        let poll_error = is_failing.then(|| state.poll_error.clone());
        let failure = self.remote.status(state.is_remote_allowed).failure;
        failure
            .into_iter()
            .chain(poll_error)
            .map(|reason| format!("remote configuration: {reason}"))
            .chain((state.interleaved_polls.count_ones() >= MAX_INTERLEAVED_POLLS).then(|| CLONED.to_owned()))
            .collect()
    }

    /// Starts the thread, which sends an event whenever the agent must restart its modules or senders.
    pub(crate) fn spawn(&self, events: SyncSender<Event>) -> Result<()> {
        let (control, mut instance) = (self.clone(), [0; 4]);
        aws_lc_rs::rand::fill(&mut instance).map_err(ProtocolError::from)?;
        self.lock().instance = Some(u32::from_le_bytes(instance));
        std::thread::Builder::new().name("control".to_owned()).spawn(move || {
            loop {
                control.lock().is_woken = false;
                if control.synchronize() && events.send(Event::Refresh).is_err() {
                    return;
                }
                control.send_changed_status();
                let state = control.lock();
                let interval = state.poll_interval;
                drop(control.shared.1.wait_timeout_while(state, interval, |state| !state.is_woken));
            }
        })?;
        Ok(())
    }

    /// Checks in if that is due, and polls. Returns whether the registration or the configuration has changed.
    pub(crate) fn synchronize(&self) -> bool {
        let is_due = self.lock().next_check_in.is_none_or(|due| due <= Instant::now());
        let saved_pin = self.enrolled.saved_pin();
        let mut is_renewed = is_due && self.check_in();
        if self.enrolled.saved_pin() != saved_pin {
            // A key rotation waits for this confirmation.
            is_renewed |= self.check_in();
        }
        let is_changed = self.poll() || is_renewed;
        self.download_update();
        is_changed
    }

    fn download_update(&self) {
        let mut state = self.lock();
        let (Some(offer), Some(updater)) = (state.update_offer.take(), state.updater.clone()) else { return };
        drop(state);
        let Some(download) = updater.accept(offer) else { return };
        let result = self.call_console(|client| {
            client.get(&download.url_path(), download.size(), &mut download.create_file()?)?;
            download.verify().map_err(anyhow::Error::msg)
        });
        let is_ready = updater.finish(download, result.map(drop).map_err(|error| format!("{error:#}")));
        self.lock().is_update_ready |= is_ready;
    }

    /// Returns whether an update waits for its trial.
    pub(crate) fn is_update_ready(&self) -> bool {
        self.lock().is_update_ready
    }

    /// Returns the updater with which to try that update, unless updates have been turned off.
    pub(crate) fn take_update(&self) -> Option<Updater> {
        let mut state = self.lock();
        state.is_update_ready = false;
        state.updater.clone()
    }

    pub(crate) fn report_status(&self) -> Result<ReportStatus> {
        Ok(self.call_console(|client| client.report_status())?.1)
    }

    fn status(&self, state: &State) -> ConfigStatus {
        let updates = state.updater.as_ref().map(Updater::status);
        ConfigStatus { updates, instance: state.instance, ..self.remote.status(state.is_remote_allowed) }
    }

    /// Sends the status if it differs from the one that a console has received.
    pub(crate) fn send_changed_status(&self) {
        let state = self.lock();
        let status = self.status(&state);
        if state.sent_status.as_ref().is_none_or(|sent| *sent == status) {
            return;
        }
        drop(state);
        // An offer in the response is repeated at the next poll.
        if let Err(error) = self.exchange_status() {
            log::warn(format!("cannot send the status of the remote configuration: {error:#}"));
        }
    }

    /// Calls the first console that works, and returns it with the result.
    fn call_console<T>(&self, action: impl Fn(&mut Client<'_>) -> Result<T>) -> Result<(Endpoint, T)> {
        let mut consoles = self.lock().consoles.clone();
        let (index, value) = try_each(&consoles, |session| match session {
            Session::Https(client) => action(client),
            _ => bail!("this is not a console"),
        })?;
        let mut state = self.lock();
        // The list may have been replaced meanwhile.
        if index < state.consoles.len() {
            state.consoles.rotate_left(index);
        }
        Ok((consoles.swap_remove(index), value))
    }

    fn check_in(&self) -> bool {
        let result = self.call_console(|client| client.check_in(self.enrolled.saved_pin()));
        let mut state = self.lock();
        let had_failed = std::mem::replace(&mut state.has_check_in_failed, result.is_err());
        state.next_check_in =
            Some(Instant::now() + if result.is_ok() { CHECK_IN_INTERVAL } else { CHECK_IN_RETRY_DELAY });
        let expiry_warning = self.enrolled.expiry_warning().filter(|_| result.is_err());
        if expiry_warning != state.expiry_warning {
            expiry_warning.iter().for_each(log::warn);
            state.expiry_warning = expiry_warning;
        }
        drop(state);
        if let (Err(error), false) = (&result, had_failed) {
            log::warn(format!(
                "cannot check in, so the certificate and the list of nodes are not renewed: {error:#}"
            ));
        }
        result.is_ok_and(|(_, registration)| self.enrolled.update(registration))
    }

    /// Sends the status, and returns the console and its offer.
    fn exchange_status(&self) -> Result<(Endpoint, Option<Vec<u8>>)> {
        let status = self.status(&self.lock());
        let result = self.call_console(|client| client.post(CONFIG_PATH, &status));
        let mut state = self.lock();
        state.sent_status = result.is_ok().then_some(status);
        if let Ok((_, offer)) = &result {
            state.interleaved_polls =
                state.interleaved_polls << 1 | u16::from(*offer == ConfigOffer::OtherInstance);
        }
        drop(state);
        result.map(|(console, offer)| match offer {
            ConfigOffer::Unchanged | ConfigOffer::OtherInstance => (console, None),
            ConfigOffer::Update { encrypted } => (console, Some(encrypted.into_bytes())),
            ConfigOffer::UpdateProgram(offer) => {
                self.lock().update_offer = Some(offer);
                (console, None)
            }
        })
    }

    /// Returns a server and the configuration that it offers. A console is preferred, because it learns the status.
    fn fetch(&self) -> Result<Option<(Endpoint, Option<Vec<u8>>)>> {
        let state = self.lock();
        let mut servers = if state.is_remote_allowed { state.tentacle_servers.clone() } else { Vec::new() };
        // An agent in an isolated network tries the consoles only when it checks in.
        let tries_console = state.tentacle_servers.is_empty() || !state.has_check_in_failed;
        drop(state);
        match tries_console.then(|| self.exchange_status()) {
            Some(Ok(offer)) => return Ok(Some(offer)),
            Some(Err(error)) if servers.is_empty() => return Err(error),
            None if servers.is_empty() => return Ok(None),
            _ => {}
        }
        let name = format!("{}.{EXTENSION}", hex::encode(Md5::digest(self.enrolled.name())));
        let (index, offer) = try_each(&servers, |session| {
            let Session::Tentacle(connection) = session else { bail!("this is not a Tentacle server") };
            let mut content = Vec::new();
            Ok(connection.receive(&name, MAX_ENCRYPTED_BYTES as u64, &mut content)?.then_some(content))
        })?;
        Ok(Some((servers.swap_remove(index), offer)))
    }

    /// Fetches the configuration and its files. Returns whether a new one is ready for its trial.
    fn poll(&self) -> bool {
        let fetched = self.fetch();
        let mut state = self.lock();
        state.failed_polls = if fetched.is_ok() { 0 } else { state.failed_polls.saturating_add(1) };
        if let Err(error) = &fetched {
            state.poll_error = format!("cannot check for a new version: {error:#}");
            if state.failed_polls == 1 {
                log::warn(format!("remote configuration: {}", state.poll_error));
            }
        }
        let (Ok(Some((server, offer))), true) = (fetched, state.is_remote_allowed) else { return false };
        drop(state);
        offer.inspect(|encrypted| self.remote.receive(encrypted, &self.enrolled));
        let mut open = None;
        let is_ready = self.remote.install_files(&mut |file, target| {
            let session = open.take().map_or_else(|| server.open(|_| Ok(())), Ok)?;
            download(open.insert(session), file, target)
        });
        open.into_iter().for_each(Session::close);
        is_ready
    }
}
