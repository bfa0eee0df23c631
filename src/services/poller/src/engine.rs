//! The poller's main loop.

mod connection;

use crate::assignments::Assignments;
use crate::buffer::{Buffer, Position, Record};
use crate::clock::{Clock, Local};
use crate::delivery;
use crate::directory::{BUFFER, CHECKS, Directory, IDENTITY, STATE, TRAPS};
use crate::identity::Identity;
use crate::link;
use crate::reports::{self, Reports};
use crate::status::StatusFile;
use crate::traps::Traps;
use crate::update::{Trial, Updates};
use crate::{Config, Exit, PollerError};
use connection::Connection;
use elpis_node_api::boottime_ms;
use elpis_probe::{Limits, Prober};
use elpis_source_api::Reading;
use elpis_source_api::poller::{ClusterAccess, FromPoller, HEARTBEAT_INTERVAL, Losses};
use elpis_sources::network::Runner;
use elpis_tentacle::standalone::QueuedReport;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

const MAX_IN_FLIGHT: usize = 8_192;
/// Results are buffered and sent at most this often.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);
/// Results that the cluster does not take at once are synced to disk at this interval.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);
const SAVE_INTERVAL: Duration = Duration::from_secs(600);
/// Losses are reported for this many heartbeats after the last one.
const LOSS_HEARTBEATS: u32 = 900;
/// The time for which a restart waits for running checks.
const MAX_DRAIN: Duration = Duration::from_secs(3);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The content of the state file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    clock: Clock,
    losses: Losses,
}

struct Engine<'a> {
    config: &'a Config,
    directory: &'a Directory,
    identity: Identity,
    cluster: watch::Sender<ClusterAccess>,
    /// Its losses are those that were last saved.
    state: State,
    loss_heartbeats: u32,
    assignments: Assignments,
    runner: Runner,
    unbuffered: Vec<Reading>,
    /// The confirmations that the senders of the unbuffered reports wait for.
    unconfirmed: Vec<oneshot::Sender<()>>,
    buffer: Buffer,
    traps: Traps,
    connection: Option<Connection>,
    syncs: JoinSet<std::io::Result<()>>,
    next_flush: Instant,
    next_tick: Instant,
    next_sync: Instant,
    /// The oldest uncommitted record at the last time for a sync.
    start_at_sync: Position,
    next_save: Instant,
    is_saving_failing: bool,
    is_identity_changed: bool,
    is_sync_failing: bool,
    updates: Updates,
    trial: Trial,
}

#[expect(
    clippy::disallowed_methods,
    reason = "the offset of the system clock from the cluster clock is measured"
)]
fn local_time() -> Local {
    let wall_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    Local { boot_ms: boottime_ms(), wall_ms: i64::try_from(wall_ms).unwrap_or(0) }
}

fn new_runner(config: &Config) -> Runner {
    // No lease is needed: two pollers may run a check at once, and the data server stores each slot once.
    let prober = Prober::new(Limits::default(), Arc::new(|| true));
    let prober = match &config.plugin_socket {
        Some(socket) => prober.with_plugin_socket(socket.clone()),
        None => prober,
    };
    Runner::new(prober, MAX_IN_FLIGHT)
}

/// Runs an enrolled poller until `stop` is cancelled.
pub(crate) async fn run(
    config: &Config,
    directory: &Directory,
    identity: Identity,
    status: &StatusFile,
    stop: &CancellationToken,
) -> Result<Exit, PollerError> {
    let (events_tx, mut events) = mpsc::channel(4);
    let mut engine = Engine::open(config, directory, identity)?;
    let (mut reports, mut link) = (Reports::listen(config).await?, JoinSet::new());
    link.spawn(link::maintain(
        engine.identity.dialer(config)?,
        engine.cluster.subscribe(),
        events_tx,
        status.clone(),
    ));
    let is_on_trial = elpis_self_update::is_on_trial();
    // Once set, no further check starts.
    let mut exit: Option<(Exit, Instant)> = None;
    loop {
        let until = engine.next_wakeup(exit.is_none());
        tokio::select! {
            () = stop.cancelled() => return engine.close().map(|()| Exit::Stopped),
            Some(is_ready) = engine.updates.finished() => {
                exit = exit.or(is_ready.then(|| (Exit::Update, Instant::now() + MAX_DRAIN)));
            }
            Some(event) = events.recv() => engine.handle_event(event)?,
            repeated = engine.runner.wait() => {
                repeated.into_values().for_each(|results| engine.send(&FromPoller::Repeated(results)));
            }
            Some(report) = reports.receive() => engine.accept_report(report),
            () = engine.traps.arrival() => {
                engine.take_traps()?;
                engine.deliver_traps()?;
            }
            Some(synced) = engine.syncs.join_next() => engine.finish_sync(synced.unwrap_or_else(|error| Err(error.into()))),
            () = sleep_until(until) => {}
        }
        engine.advance(exit.is_none())?;
        if is_on_trial && engine.trial.is_passed() {
            exit.get_or_insert((Exit::TrialPassed, Instant::now() + MAX_DRAIN));
        }
        if let Some((exit, _)) =
            exit.filter(|(_, deadline)| engine.runner.is_idle() || Instant::now() >= *deadline)
        {
            // Otherwise it would log the loss of its connection.
            link.shutdown().await;
            return engine.close().map(|()| exit);
        }
    }
}

impl<'a> Engine<'a> {
    fn open(
        config: &'a Config,
        directory: &'a Directory,
        identity: Identity,
    ) -> Result<Engine<'a>, PollerError> {
        let mut state: State = directory.read_json(STATE).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the saved clock; buffered results with uncertain times will be discarded");
            None
        }).unwrap_or_default();
        // Without the ID, every start counts as a reboot.
        state.clock.resume(std::fs::read_to_string(BOOT_ID).unwrap_or_default().trim(), local_time());
        let parse = |file: Vec<u8>| {
            Assignments::parse(&file).or_else(|| {
                tracing::warn!("cannot read the saved checks; none run until the cluster is reached");
                None
            })
        };
        let (path, now) = (directory.path(BUFFER), Instant::now());
        let mut engine = Engine {
            config,
            directory,
            cluster: watch::Sender::new(identity.cluster.clone()),
            identity,
            loss_heartbeats: 0,
            assignments: directory.read(CHECKS)?.and_then(parse).unwrap_or_default(),
            runner: new_runner(config),
            unbuffered: Vec::new(),
            unconfirmed: Vec::new(),
            traps: Traps::open(config, directory)?,
            buffer: Buffer::open(&path, config.buffer_bytes, state.losses)
                .map_err(PollerError::file(&path))?,
            state,
            connection: None,
            syncs: JoinSet::new(),
            next_flush: now,
            next_tick: now,
            next_sync: now,
            start_at_sync: (0, 0),
            next_save: now,
            is_saving_failing: false,
            is_identity_changed: false,
            is_sync_failing: false,
            updates: Updates::new(config),
            trial: Trial::default(),
        };
        engine.save();
        engine.schedule_all()?;
        Ok(engine)
    }

    fn close(mut self) -> Result<(), PollerError> {
        self.flush()?;
        self.take_traps()?;
        self.save();
        let errors = (self.buffer_error(), self.traps_error());
        self.buffer.close().map_err(errors.0).and(self.traps.buffer.close().map_err(errors.1))
    }

    fn now_ms(&self) -> i64 {
        self.state.clock.now_ms(boottime_ms())
    }

    fn buffer_error(&self) -> impl Fn(std::io::Error) -> PollerError + use<> {
        let path = self.directory.path(BUFFER);
        move |error| PollerError::file(&path)(error)
    }

    fn traps_error(&self) -> impl Fn(std::io::Error) -> PollerError + use<> {
        let path = self.directory.path(TRAPS);
        move |error| PollerError::file(&path)(error)
    }

    fn checks_error(&self) -> impl Fn(elpis_source_api::WireError) -> PollerError + use<> {
        let path = self.directory.path(CHECKS);
        move |error| PollerError::file(&path)(error)
    }

    fn schedule_all(&mut self) -> Result<(), PollerError> {
        let (now_ms, error) = (self.now_ms(), self.checks_error());
        for agent in self.assignments.agents() {
            self.runner.set_agent(&agent.map_err(&error)?, now_ms);
        }
        Ok(())
    }

    fn next_wakeup(&mut self, starts_checks: bool) -> Instant {
        let flush = (!self.unbuffered.is_empty()).then_some(self.next_flush);
        [self.runner.next_start(self.now_ms()).filter(|_| starts_checks), flush]
            .into_iter()
            .flatten()
            .fold(self.next_tick, Instant::min)
    }

    fn advance(&mut self, starts_checks: bool) -> Result<(), PollerError> {
        let (now, now_ms) = (Instant::now(), self.now_ms());
        self.runner.take_readings(now_ms, |reading| self.unbuffered.push(reading));
        self.trial.has_results |= !self.unbuffered.is_empty();
        if starts_checks {
            self.runner.dispatch(now_ms);
        }
        if now >= self.next_flush && !self.unbuffered.is_empty() {
            self.next_flush = now + FLUSH_INTERVAL;
            self.flush()?;
            self.deliver()?;
        }
        if now >= self.next_tick {
            self.next_tick = now + HEARTBEAT_INTERVAL;
            self.tick(now)?;
        }
        Ok(())
    }

    fn tick(&mut self, now: Instant) -> Result<(), PollerError> {
        let is_connected = self.send_heartbeat()?;
        if now >= self.next_sync && self.syncs.is_empty() {
            self.next_sync = now + SYNC_INTERVAL;
            let mut files = self.traps.buffer.take_unsynced();
            let is_stuck =
                std::mem::replace(&mut self.start_at_sync, self.buffer.start()) == self.buffer.start();
            if is_stuck || self.connection.as_ref().is_none_or(|one| one.is_replaying) {
                files.extend(self.buffer.take_unsynced());
            }
            if !files.is_empty() {
                self.syncs.spawn_blocking(move || files.iter().try_for_each(|file| file.sync_data()));
            }
        }
        self.deliver_traps()?;
        self.buffer.losses.traps += self.traps.take_losses();
        if self.buffer.losses != self.state.losses {
            let Losses { overflow, wrong_time, damaged_files, traps } = self.buffer.losses;
            tracing::warn!(
                overflow,
                wrong_time,
                damaged_files,
                traps,
                "results or traps have been discarded"
            );
            (self.loss_heartbeats, self.next_save) = (0, now);
        } else if is_connected && self.state.losses != Losses::default() {
            self.loss_heartbeats += 1;
            if self.loss_heartbeats >= LOSS_HEARTBEATS {
                (self.buffer.losses, self.next_save) = (Losses::default(), now);
            }
        }
        let is_changed = self.assignments.is_changed || self.is_identity_changed;
        if now >= self.next_save || (is_changed && !self.is_saving_failing) {
            self.save();
        }
        Ok(())
    }

    /// Saves the state and the checks. A failure is not fatal: the disk may be full of results that can still be delivered.
    fn save(&mut self) {
        self.state.clock.prepare_saving(local_time());
        self.state.losses = self.buffer.losses;
        let saved = self.directory.write_json(STATE, &self.state).and_then(|()| self.save_changes());
        let was_failing = std::mem::replace(&mut self.is_saving_failing, saved.is_err());
        self.next_save = Instant::now() + if saved.is_ok() { SAVE_INTERVAL } else { SYNC_INTERVAL };
        if let Some(error) = saved.err().filter(|_| !was_failing) {
            tracing::error!(%error, "cannot save the checks; a restart without the cluster would use earlier ones");
        }
    }

    fn save_changes(&mut self) -> Result<(), PollerError> {
        if self.is_identity_changed {
            self.directory.write_json(IDENTITY, &self.identity)?;
            self.is_identity_changed = false;
        }
        if self.assignments.is_changed {
            self.directory.write(CHECKS, &self.assignments.to_file().map_err(self.checks_error())?)?;
            self.assignments.is_changed = false;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), PollerError> {
        let (era, written_at) = (self.state.clock.era(), self.now_ms().div_euclid(1000));
        let record = Record { era, written_at, items: std::mem::take(&mut self.unbuffered) };
        let is_stored = delivery::store(&mut self.buffer, record).map_err(self.buffer_error())?;
        let unconfirmed = std::mem::take(&mut self.unconfirmed);
        if is_stored && !unconfirmed.is_empty() {
            let files = self.buffer.take_unsynced();
            self.syncs.spawn_blocking(move || {
                files.iter().try_for_each(|file| file.sync_data())?;
                // An agent that has left sends its report again.
                unconfirmed.into_iter().for_each(|sender| _ = sender.send(()));
                Ok(())
            });
        }
        Ok(())
    }

    /// A failure is not fatal, because the records can usually still be read and delivered. If not, they count as damaged.
    fn finish_sync(&mut self, result: std::io::Result<()>) {
        let was_failing = std::mem::replace(&mut self.is_sync_failing, result.is_err());
        if let Some(error) = result.err().filter(|_| !was_failing) {
            tracing::error!(%error, "cannot sync the buffer, so a power failure would lose results; check the disk");
        }
    }

    /// Agents have their own buffers, so they keep their reports when this one is filling up.
    fn accept_report(&mut self, QueuedReport { name, content, stored }: QueuedReport) {
        if self.buffer.has_room_to_spare() {
            let reading = reports::to_reading(name, content, self.now_ms());
            self.unbuffered.push(reading);
            self.unconfirmed.push(stored);
        }
    }

    fn take_traps(&mut self) -> Result<(), PollerError> {
        let now_ms = self.now_ms();
        self.traps.take(self.state.clock.era(), now_ms, self.directory)
    }
}
