//! Registry of this node's service processes: which process holds each role, which ones miss heartbeats, and
//! what they have released and stored.
//!
//! The registry has no clock or tasks; callers pass `now` as `CLOCK_BOOTTIME` in milliseconds. It checks
//! whether processes are running and persists the incarnation counters, but leaves killing processes to the
//! caller.

use super::incarnation::Incarnations;
use super::messages::{MAX_LOADS, MAX_RELEASED};
use super::process::Process;
use crate::capabilities::Duties;
use elpis_node_api::{Duty, Heartbeat, Hello, Released, Role, SHARDS, ServiceHealth, ServiceMetrics};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Time without a heartbeat after which a process is killed.
pub const SILENCE_MS: i64 = 2000;
/// Shorter heartbeat timeout that applies while a planned move is waiting for the process.
pub const SILENCE_IN_MOVE_MS: i64 = 1500;
/// Time after daemon startup during which a role without a process is reported as starting.
const STARTING_MS: i64 = 10_000;
/// Time that a superseded process has to exit before it is killed.
const LEAVE_MS: i64 = 2000;
/// Number of exits within [`CRASH_LOOP_WINDOW_MS`] that make the node unhealthy until a process has run for
/// [`STABLE_UPTIME_MS`].
const ENDS: usize = 3;
const ENDS_MS: i64 = 60_000;
const LASTS_MS: i64 = 10_000;
/// Maximum number of superseded processes that are tracked until they exit.
const MAX_LEAVING: usize = 16;
/// Maximum length of a stored health error, in characters.
const MAX_UNFIT: usize = 400;
/// Maximum distance of a claimed incarnation above the last issued one. A larger gap cannot result from a
/// lost counter file.
const MAX_AHEAD: u64 = 1_000_000;

/// Reason why a process's registration or request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unwanted {
    #[error("{0}")]
    Superseded(String),
    #[error("{0} is not registered because this node daemon has just started; register again")]
    Unknown(&'static str),
    #[error(
        "{0} is not enabled on this node; start the node daemon with this role, or do not start the process"
    )]
    NoRole(&'static str),
    #[error("cannot save the incarnation counter: {0}; free up space in the data directory")]
    Disk(String),
}

/// State of a service as shown in the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceState {
    Up,
    Starting,
    Hung,
    Down,
}

impl ServiceState {
    /// Returns the name used in the status.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            ServiceState::Up => "up",
            ServiceState::Starting => "starting",
            ServiceState::Hung => "hung",
            ServiceState::Down => "down",
        }
    }
}

#[derive(Debug)]
struct Registered {
    process: Process,
    incarnation: u64,
    since: i64,
    beat_at: i64,
    beaten: bool,
    unfit: String,
    stored_ms: i64,
    stored_revision: u64,
    refused: u64,
    metrics: ServiceMetrics,
}

#[derive(Debug, Default)]
struct Seat {
    held: Option<Registered>,
    /// Exit times of the role's most recent processes.
    ends: VecDeque<i64>,
    /// Epoch of the acknowledged move, by shard. Outlives the process, because a release is never revoked.
    released: BTreeMap<u16, u64>,
    load: BTreeMap<u16, f32>,
}

impl Seat {
    /// Returns the number of recent exits if the role's process is in a crash loop.
    fn crash_loop(&self, now: i64) -> Option<usize> {
        let recent = self.ends.iter().filter(|at| now - **at < ENDS_MS).count();
        let is_stable = self.held.as_ref().is_some_and(|held| now - held.since >= LASTS_MS);
        (recent >= ENDS && !is_stable).then_some(recent)
    }
}

/// The service processes of this node, by role.
#[derive(Debug)]
pub struct Registry {
    counters: Incarnations,
    seats: BTreeMap<Role, Seat>,
    leaving: Vec<(Process, i64)>,
    /// Shards whose load has not been reported to the master yet.
    fresh: BTreeSet<u16>,
    started: i64,
}

/// An event about a service process, for the log and the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Happened {
    pub role: Role,
    pub kind: &'static str,
    pub text: String,
}

impl Registry {
    /// Creates a registry for the given roles.
    #[must_use]
    pub fn new(roles: &[Role], counters: Incarnations, now: i64) -> Registry {
        let seats = roles.iter().map(|role| (*role, Seat::default())).collect();
        Registry { counters, seats, leaving: Vec::new(), fresh: BTreeSet::new(), started: now }
    }

    /// Ensures that all future incarnations are above `base`.
    pub fn above(&mut self, base: u64) {
        self.counters.above(base);
    }

    /// Registers a process and returns its incarnation. A new process supersedes the previous one.
    ///
    /// # Errors
    /// If the role is not enabled or is held by another process, or the counter cannot be persisted.
    pub fn hello(&mut self, hello: &Hello, process: Process, now: i64) -> Result<u64, Unwanted> {
        let role = hello.role;
        let seat = self.seats.get_mut(&role).ok_or(Unwanted::NoRole(role.as_str()))?;
        let disk = |error: std::io::Error| Unwanted::Disk(error.to_string());
        let last = self.counters.last(role);
        // On a stalled machine, the process may time out and register again. A new incarnation would make it
        // supersede itself.
        let asks_again = seat.held.as_ref().filter(|held| !held.beaten && held.process == process);
        let incarnation = match hello.incarnation {
            None if let Some(held) = asks_again => held.incarnation,
            None => self.counters.next(role).map_err(disk)?,
            Some(held) if held < last || held > last.saturating_add(MAX_AHEAD) => {
                return Err(Unwanted::Superseded(format!(
                    "a newer {} has started with incarnation {last}; this process has incarnation \
                     {held}",
                    role.as_str()
                )));
            }
            Some(held) => {
                self.counters.seen(role, held).map_err(disk)?;
                held
            }
        };
        if let Some(before) = seat.held.take() {
            if before.incarnation == incarnation && before.process != process && before.process.runs() {
                let holder = before.process.pid();
                seat.held = Some(before);
                return Err(Unwanted::Superseded(format!(
                    "process {holder} holds incarnation {incarnation}"
                )));
            }
            if before.process != process && self.leaving.len() < MAX_LEAVING {
                self.leaving.push((before.process, now + LEAVE_MS));
            }
        }
        seat.held = Some(Registered {
            process,
            incarnation,
            since: now,
            beat_at: now,
            beaten: false,
            unfit: String::new(),
            stored_ms: 0,
            stored_revision: 0,
            refused: 0,
            metrics: ServiceMetrics::default(),
        });
        Ok(incarnation)
    }

    /// Records a heartbeat.
    ///
    /// # Errors
    /// If the sender does not hold the role.
    pub fn beat(&mut self, role: Role, beat: &Heartbeat, now: i64) -> Result<(), Unwanted> {
        self.wanted(role, beat.incarnation)?;
        let Some(seat) = self.seats.get_mut(&role) else { return Ok(()) };
        let Some(held) = seat.held.as_mut() else { return Ok(()) };
        held.beat_at = now;
        held.beaten = true;
        held.unfit = beat.unfit.chars().take(MAX_UNFIT).collect();
        (held.stored_ms, held.stored_revision) = (beat.stored_ms, beat.stored_revision);
        held.refused = beat.refused;
        held.metrics = beat.metrics;
        for &(shard, load) in beat.load.iter().take(SHARDS) {
            if usize::from(shard) < SHARDS && load.is_finite() && load >= 0.0 {
                seat.load.insert(shard, load);
                self.fresh.insert(shard);
            }
        }
        Ok(())
    }

    /// Returns the number of values, files and settings that each process has rejected since it started.
    pub fn refused(&self) -> impl Iterator<Item = (Role, u64)> {
        self.seats.iter().filter_map(|(role, seat)| Some((*role, seat.held.as_ref()?.refused)))
    }

    /// Records acknowledgements of released shards.
    ///
    /// # Errors
    /// If the sender does not hold the role.
    pub fn released(&mut self, released: &Released) -> Result<(), Unwanted> {
        self.wanted(released.role, released.incarnation)?;
        let Some(seat) = self.seats.get_mut(&released.role) else { return Ok(()) };
        for &(shard, epoch) in &released.shards {
            if usize::from(shard) < SHARDS {
                let held = seat.released.entry(shard).or_insert(epoch);
                *held = epoch.max(*held);
            }
        }
        Ok(())
    }

    /// Checks that this incarnation holds the role.
    ///
    /// # Errors
    /// If the role is not enabled, or the incarnation is superseded or not registered.
    pub fn wanted(&self, role: Role, incarnation: u64) -> Result<(), Unwanted> {
        let seat = self.seats.get(&role).ok_or(Unwanted::NoRole(role.as_str()))?;
        match &seat.held {
            Some(held) if held.incarnation == incarnation => Ok(()),
            _ if incarnation < self.counters.last(role) => Err(Unwanted::Superseded(format!(
                "a newer {} has started with incarnation {}; this process has incarnation {incarnation}",
                role.as_str(),
                self.counters.last(role)
            ))),
            _ => Err(Unwanted::Unknown(role.as_str())),
        }
    }

    /// Checks all processes. Returns the ones to kill and the resulting events. `releasing` is true while a
    /// planned move is waiting for this node.
    pub fn tick(&mut self, releasing: bool, now: i64) -> (Vec<Process>, Vec<Happened>) {
        let (mut kill, mut happened) = (Vec::new(), Vec::new());
        let limit = if releasing { SILENCE_IN_MOVE_MS } else { SILENCE_MS };
        for (role, seat) in &mut self.seats {
            let Some(held) = &seat.held else { continue };
            let silent = now - held.beat_at;
            let limit = if role.duty().bears_shards { limit } else { SILENCE_MS };
            if !held.process.runs() {
                let text =
                    format!("process {} (incarnation {}) exited", held.process.pid(), held.incarnation);
                happened.push(Happened { role: *role, kind: "ended", text });
                seat.ends.push_back(now);
                while seat.ends.len() > ENDS {
                    seat.ends.pop_front();
                }
                seat.held = None;
            } else if silent > limit {
                kill.push(held.process.clone());
                let text = format!("killing process {}: no heartbeat for {silent} ms", held.process.pid());
                happened.push(Happened { role: *role, kind: "hung", text });
            }
        }
        self.leaving.retain(|(process, until)| {
            if now > *until {
                kill.push(process.clone());
            }
            now <= *until && process.runs()
        });
        (kill, happened)
    }

    /// Extends the heartbeat deadlines after the daemon itself stalled and could not receive heartbeats.
    pub fn pardon(&mut self, now: i64) {
        for held in self.seats.values_mut().filter_map(|seat| seat.held.as_mut()) {
            held.beat_at = held.beat_at.max(now - SILENCE_IN_MOVE_MS / 2);
        }
    }

    fn state_of(&self, seat: &Seat, now: i64) -> ServiceState {
        match &seat.held {
            Some(held) if now - held.beat_at > SILENCE_IN_MOVE_MS => ServiceState::Hung,
            Some(held) if held.beaten => ServiceState::Up,
            Some(_) => ServiceState::Starting,
            None if seat.ends.is_empty() && now - self.started < STARTING_MS => ServiceState::Starting,
            None => ServiceState::Down,
        }
    }

    /// Returns the state of each service that should be running.
    #[must_use]
    pub fn services(&self, now: i64) -> BTreeMap<String, String> {
        let state = |seat| self.state_of(seat, now).as_str().to_owned();
        self.seats.iter().map(|(role, seat)| (role.as_str().to_owned(), state(seat))).collect()
    }

    /// Returns the health and metrics of each service that has a process.
    #[must_use]
    pub fn health(&self, now: i64) -> BTreeMap<String, ServiceHealth> {
        let health = |(role, seat): (&Role, &Seat)| {
            let held = seat.held.as_ref()?;
            let error = match seat.crash_loop(now) {
                Some(ends) if held.unfit.is_empty() => format!("it exited {ends} times in a minute"),
                _ => held.unfit.clone(),
            };
            let uptime_s = (now - held.since) / 1000;
            Some((role.as_str().to_owned(), ServiceHealth { uptime_s, error, metrics: held.metrics }))
        };
        self.seats.iter().filter_map(health).collect()
    }

    /// Returns the latest incarnation of each role.
    #[must_use]
    pub fn incarnations(&self) -> Vec<(Role, u64)> {
        self.seats.keys().map(|role| (*role, self.counters.last(*role))).collect()
    }

    /// Returns whether the service of this role is up and healthy on this node.
    #[must_use]
    pub fn works(&self, role: Role, now: i64) -> bool {
        let Some(seat) = self.seats.get(&role) else { return false };
        let well = seat.held.as_ref().is_some_and(|held| held.unfit.is_empty());
        well && self.state_of(seat, now) == ServiceState::Up
    }

    /// Returns this node's current capabilities. The master acts on a change only if it persists.
    #[must_use]
    pub fn duties(&self, now: i64) -> Duties {
        let prober = self.seats.contains_key(&Role::NetworkServer);
        let none = || "network-server is not enabled on this node".to_owned();
        Duties {
            no_judge: !self.seats.contains_key(&Role::DataServer),
            cannot_judge: self.trouble(|duty| duty.bears_shards, now),
            cannot_probe: if prober { self.trouble(|duty| duty.probes, now) } else { none() },
            level: elpis_node_api::LEVEL,
        }
    }

    /// Returns the first error among the services selected by `needed`, or an empty string if all are
    /// healthy.
    fn trouble(&self, needed: fn(&Duty) -> bool, now: i64) -> String {
        for (role, seat) in self.seats.iter().filter(|(role, _)| needed(&role.duty())) {
            let name = role.as_str();
            match &seat.held {
                Some(held) if !held.unfit.is_empty() => return format!("{name}: {}", held.unfit),
                _ => {}
            }
            let state = self.state_of(seat, now);
            if state != ServiceState::Up {
                return format!("{name} is {}", state.as_str());
            }
            if let Some(lately) = seat.crash_loop(now) {
                return format!("{name} exited {lately} times in a minute");
            }
        }
        String::new()
    }

    /// Returns the moves that every shard-owning service has acknowledged.
    #[must_use]
    pub fn acknowledged(&self, moves: &[(u16, u64)]) -> Vec<(u16, u64)> {
        let done = |(shard, epoch): &(u16, u64)| {
            let mut seats = self.seats.iter().filter(|(role, _)| role.duty().releases_shards);
            seats.all(|(_, seat)| seat.released.get(shard).is_some_and(|acknowledged| acknowledged >= epoch))
        };
        moves.iter().copied().filter(|a_move| done(a_move)).take(MAX_RELEASED).collect()
    }

    /// Returns the shard loads that have not been reported to the master yet, summed over all roles.
    #[must_use]
    pub fn loads(&self) -> Vec<(u16, f32)> {
        let sum = |shard: &u16| self.seats.values().filter_map(|seat| seat.load.get(shard)).sum();
        self.fresh.iter().take(MAX_LOADS).map(|shard| (*shard, sum(shard))).collect()
    }

    /// Marks all loads as unreported, because a new master has none of them.
    pub fn all_loads_unheard(&mut self) {
        self.fresh = self.seats.values().flat_map(|seat| seat.load.keys().copied()).collect();
    }

    /// Marks these loads as received by the master.
    pub fn loads_heard(&mut self, loads: &[(u16, f32)]) {
        for (shard, _) in loads {
            self.fresh.remove(shard);
        }
    }

    /// Returns the cluster time of the latest transaction that stored results, and the map revision under
    /// which it ran.
    #[must_use]
    pub fn stored(&self) -> (i64, u64) {
        let held = self.seats.values().filter_map(|seat| seat.held.as_ref());
        held.map(|held| (held.stored_ms, held.stored_revision)).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
