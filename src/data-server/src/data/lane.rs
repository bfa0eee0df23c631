//! A lane: the event loop for a subset of the shards. It evaluates readings, holds the module states, and
//! builds the next batch while the previous one is being written. The loop never waits for the database or
//! the disk.

use super::alerts::Alerts;
use super::auto_create::Lacking;
use super::dedup::Known;
use super::intake_sync::Intake;
use super::lookups::Answer;
use super::open_batch::{BATCH, Finish, Open};
use super::poison::{Suspects, key_of_check};
use super::reports::Reports;
use super::sources::{Delivery, FromSource, Receipt};
use super::spool_reader::{Broken, Spooled};
use super::subscriptions::{Attendants, checks_of};
use super::writer::{self, Job, Wrote};
use crate::agent_cache::Roster;
use crate::context::{Base, FirstAlerts, Turn};
use crate::loader::{Read, Reader};
use crate::shards::Shards;
use crate::unknown_detection::Rounds;
use elpis_monitor::{Agent, AgentId, Context, Module, Settings};
use elpis_node_api::Map;
use elpis_store::{LoadedAgent, Writer};
use elpis_tentacle::spool::Spool;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const TICK: Duration = Duration::from_secs(1);
const ROUND: Duration = Duration::from_millis(250);
/// Maximum time for sources to drain shards that are being released.
const ABANDON: Duration = Duration::from_millis(500);

/// The parameters of a new lane.
pub(super) struct Start {
    pub(super) base: Arc<Base>,
    pub(super) spool: Spool,
    pub(super) writer: Writer,
    pub(super) session: CancellationToken,
    pub(super) stopping: CancellationToken,
    pub(super) settings: Settings,
    pub(super) alerting: FirstAlerts,
    pub(super) flushes: Arc<AtomicU64>,
    pub(super) suspects: Arc<Suspects>,
    pub(super) intake: Arc<Intake>,
    pub(super) from_sources: mpsc::Receiver<FromSource>,
    pub(super) beat: Arc<AtomicU64>,
    pub(super) number: u16,
    pub(super) lanes: u16,
}

/// The reason why a lane cannot continue.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stop {
    /// The session has ended or the in-memory state is stale, so a new session is needed.
    Again,
}

/// Acknowledgements to send once a batch is committed.
#[derive(Debug, Default)]
pub(super) struct Ticket {
    pub(super) finish: Vec<Finish>,
    receipts: Vec<Receipt>,
    /// The latest map revision whose shards were all loaded.
    revision: u64,
    stored: bool,
}

/// Shards that are being released: the sources finish their checks, pending data is committed, and then the
/// release is acknowledged.
#[derive(Debug)]
struct Drain {
    shards: Vec<u16>,
    abandon_at: Instant,
    /// The number of batches that must be committed before the release, or `None` while sources are still
    /// delivering.
    batches: Option<u64>,
}

pub(super) struct Lane {
    pub(super) base: Arc<Base>,
    pub(super) writer: Writer,
    pub(super) session: CancellationToken,
    pub(super) settings: Settings,
    pub(super) offset_s: i64,
    start: Rest,
    // Shards and cached agents.
    map: Arc<Map>,
    revision: u64,
    pub(super) shards: Shards,
    pub(super) roster: Roster,
    pub(super) names: HashMap<String, AgentId>,
    /// Agents whose parent was not found, with the time of the last lookup (cluster time, Unix seconds).
    pub(super) orphans: HashMap<AgentId, i64>,
    /// Agents that changed while their shard was being loaded.
    changed: BTreeMap<u16, BTreeSet<AgentId>>,
    drains: Vec<Drain>,
    rounds: Rounds,
    next_tick: Instant,
    // Input.
    pub(super) spool: Spool,
    pub(super) spooled: Spooled,
    /// Whether shards were loaded that the scanner does not know about yet.
    shards_came: bool,
    pub(super) reports: Reports,
    pub(super) known: Known,
    pub(super) lacking: Lacking,
    pub(super) suspects: Arc<Suspects>,
    pub(super) intake: Arc<Intake>,
    pub(super) alerts: Alerts,
    from_sources: mpsc::Receiver<FromSource>,
    pub(super) attendants: Attendants,
    pub(super) delivery: Option<Delivery>,
    // Background reads.
    pub(super) reader: Reader,
    reads: mpsc::Receiver<Read>,
    pub(super) answers_in: mpsc::Sender<Answer>,
    answers: mpsc::Receiver<Answer>,
    pub(super) is_asking: bool,
    // Output.
    pub(super) open: Open,
    queue: mpsc::Sender<Job>,
    written: mpsc::Receiver<(Job, Wrote)>,
    sealed: u64,
    pub(super) done: u64,
    last_sealed: Instant,
}

/// The remaining fields of [`LaneParams`].
struct Rest {
    stopping: CancellationToken,
    flushes: Arc<AtomicU64>,
    beat: Arc<AtomicU64>,
    number: u16,
    lanes: u16,
}

impl Lane {
    pub(super) fn new(start: Start) -> Lane {
        let Start { base, spool, writer, session, settings, suspects, from_sources, number, lanes, .. } =
            start;
        let (out, reads) = mpsc::channel(4);
        let reader = Reader { base: base.clone(), out, session: session.clone() };
        let (wrote, written) = mpsc::channel(4);
        let (answers_in, answers) = mpsc::channel(1);
        let part = if number == 0 { "batch 1" } else { "batch 2" };
        let queue = writer::start(
            base.clone(),
            (spool.clone(), start.intake.crashes.clone()),
            part,
            wrote,
            session.clone(),
        );
        let now = Instant::now();
        let now_s = base.link.cluster_now_ms().div_euclid(1000);
        let offset_s = elpis_store::local_offset_s(&settings, now_s);
        let ctx = Context { now: now_s, local_offset_s: offset_s, mute: false, settings: &settings };
        let alerts = Alerts::new(start.alerting, &ctx);
        Lane {
            start: Rest { stopping: start.stopping, flushes: start.flushes, beat: start.beat, number, lanes },
            base,
            writer,
            session,
            settings,
            offset_s,
            map: Arc::default(),
            revision: 0,
            shards: Shards::default(),
            roster: Roster::default(),
            names: HashMap::new(),
            orphans: HashMap::new(),
            changed: BTreeMap::new(),
            drains: Vec::new(),
            rounds: Rounds::default(),
            next_tick: now,
            spooled: Spooled::new(spool.clone(), start.intake.crashes.clone()),
            spool,
            shards_came: false,
            reports: Reports::default(),
            known: Known::default(),
            lacking: Lacking::default(),
            suspects,
            intake: start.intake,
            alerts,
            from_sources,
            attendants: Attendants::default(),
            delivery: None,
            reader,
            reads,
            answers_in,
            answers,
            is_asking: false,
            open: Open::default(),
            queue,
            written,
            sealed: 0,
            done: 0,
            last_sealed: now,
        }
    }

    /// Starts polling for operator changes after sequence number `seq`.
    pub(super) fn follow(&self, seq: u64) {
        self.reader.follow(seq, self.alerts.revision());
    }

    pub(super) async fn run(mut self) -> Turn {
        match self.work().await {
            Ok(ended) => Turn::End(ended),
            Err(Stop::Again) => Turn::Again,
        }
    }

    async fn work(&mut self) -> Result<crate::Ended, Stop> {
        let mut maps = self.base.link.map();
        maps.mark_changed();
        loop {
            self.start.beat.fetch_add(1, Ordering::Relaxed);
            let until = self.next_at();
            let reports = self.reports.waiting.len() + self.lacking.reports();
            let is_free = self.delivery.is_none() && reports < BATCH;
            let takes_more = is_free && self.open.has_room() && !self.is_stopping();
            tokio::select! {
                changed = maps.changed() => {
                    changed.map_err(|_| Stop::Again)?;
                    self.map = maps.borrow_and_update().clone();
                    self.obey()?;
                }
                Some((job, wrote)) = self.written.recv() => self.take_written(job, wrote)?,
                Some(read) = self.reads.recv() => self.take_read(read),
                Some(answer) = self.answers.recv() => self.take_answer(answer)?,
                read = self.spooled.back() => {
                    self.reports.waiting.extend(read.map_err(|Broken| Stop::Again)?);
                }
                Some(said) = self.from_sources.recv(), if takes_more => self.hear(said),
                () = tokio::time::sleep_until(until) => {}
            }
            self.tick();
            self.hand_over();
            self.take_reports().await?;
            self.make_lacking();
            self.ask_for_late();
            self.take_delivery();
            self.evaluate_alerts();
            self.hand_over();
            self.read_files();
            self.resume_deferred();
            self.finish_drains()?;
            if self.is_stopping() && self.spooled.next_at().is_some() && self.is_idle() {
                return Ok(crate::Ended::Stopped);
            }
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.start.stopping.is_cancelled()
    }

    /// Handles the result of writing a batch.
    fn take_written(&mut self, job: Job, wrote: Wrote) -> Result<(), Stop> {
        let Job { sealed, ticket } = job;
        let own = sealed.batch.flush.iter().flat_map(|flush| &flush.executions);
        let checks = own
            .chain(sealed.batch.runs_elsewhere.values().flatten())
            .map(|(module, slot)| key_of_check(*module, *slot));
        match wrote {
            Wrote::Done => {}
            Wrote::Fenced | Wrote::Stale => return Err(Stop::Again),
            Wrote::Refused(why) => {
                let keys: Vec<_> = sealed.batch.reports.iter().copied().chain(checks).collect();
                self.suspects.refused(&keys, &why);
                return Err(Stop::Again);
            }
        }
        self.done += 1;
        if ticket.stored {
            self.base.link.progress().stored(self.base.link.cluster_now_ms(), ticket.revision);
        }
        if !self.suspects.is_empty() {
            let keys: Vec<_> = sealed.batch.reports.iter().copied().chain(checks).collect();
            self.suspects.stands(&keys);
        }
        self.known.stands(&sealed.batch.reports, &sealed.batch.repeats);
        self.spooled.finished(ticket.finish.iter().map(Finish::place));
        ticket.receipts.into_iter().for_each(Receipt::stands);
        Ok(())
    }

    fn is_idle(&self) -> bool {
        self.sealed == self.done && self.open.is_empty()
    }

    /// Returns the number of batches that cover all input processed so far.
    pub(super) fn batches_so_far(&self) -> u64 {
        self.sealed + u64::from(!self.open.is_empty())
    }

    fn next_at(&self) -> Instant {
        let now = Instant::now();
        let mut until = (now + ROUND).min(self.next_tick);
        if self.may_read()
            && let Some(at) = self.spooled.next_at()
        {
            until = until.min(at);
        }
        if self.sealed == self.done && !self.open.is_empty() && !self.is_growing() {
            until = until.min(self.open.due_at(self.last_sealed));
        }
        until = until.min(self.next_turn_at(now).unwrap_or(until));
        if self.has_alerts_to_evaluate() {
            until = now;
        }
        // Do not sleep if queued work can proceed without an external event.
        let waits = self.delivery.is_some() || !self.reports.waiting.is_empty();
        if waits && self.open.is_empty() && !self.is_asking {
            until = now;
        }
        until
    }

    fn may_read(&self) -> bool {
        let open = self.base.link.gate().session_if_valid() == Some(self.writer.session);
        open && self.reports.waiting.is_empty()
            && self.drains.is_empty()
            && !self.open.is_full()
            && !self.lacking.is_full()
            && !self.reports.is_full()
            && !self.is_stopping()
    }

    /// Returns whether the open batch should wait for the reports that are being read.
    fn is_growing(&self) -> bool {
        self.open.is_light() && self.spooled.has_more && self.may_read()
    }

    fn read_files(&mut self) {
        if self.may_read() {
            self.spooled.read(self.open.to_read(), self.reports.deferred.paused_shards());
        }
    }

    /// Passes the open batch to the writer if the writer is idle and the batch is due.
    fn hand_over(&mut self) {
        if self.sealed != self.done || self.open.is_empty() || self.is_growing() {
            return;
        }
        let now = Instant::now();
        let hurries = !self.drains.is_empty() || self.is_stopping();
        if now < self.open.due_at(self.last_sealed) && !hurries {
            return;
        }
        let Ok(permit) = self.queue.try_reserve() else { return };
        let Open { pack, finish, receipts, .. } = std::mem::take(&mut self.open);
        let now_s = self.base.link.cluster_now_ms().div_euclid(1000);
        let number = self.start.flushes.fetch_add(1, Ordering::Relaxed) + 1;
        let (stored, roster) = (!pack.is_empty(), &self.roster);
        let seen = |agent| roster.get(agent).map(|held| &held.seen);
        let sealed = pack.seal(self.writer.clone(), number, now_s, seen);
        (self.sealed, self.last_sealed) = (self.sealed + 1, now);
        permit.send(Job { sealed, ticket: Ticket { finish, receipts, revision: self.revision, stored } });
    }

    /// Loads, drains and releases shards to match the map. Losing a shard without a handover invalidates all
    /// in-memory state, none of which may be written any more.
    fn obey(&mut self) -> Result<(), Stop> {
        let (number, lanes) = (self.start.number, self.start.lanes);
        let mine = |shards: Vec<(u16, u64)>| -> Vec<(u16, u64)> {
            shards.into_iter().filter(|(shard, _)| shard % lanes == number).collect()
        };
        let owned = mine(self.base.link.owned(&self.map));
        let orders = self.shards.obey(&owned, &mine(self.base.link.releasing(&self.map)));
        if !orders.forget.is_empty() {
            tracing::warn!(shards = orders.forget.len(), "shards were lost without a handover");
            return Err(Stop::Again);
        }
        if !orders.ack.is_empty() {
            self.base.link.released(&orders.ack);
        }
        if !orders.drain.is_empty() {
            self.attendants.leave(&orders.drain);
            let abandon_at = Instant::now() + ABANDON;
            self.drains.push(Drain { shards: orders.drain, abandon_at, batches: None });
        }
        if !orders.load.is_empty() {
            tracing::info!(shards = orders.load.len(), revision = self.map.revision, "taking over shards");
            self.reader.shards(self.map.clone(), orders.load);
        }
        self.note_revision();
        Ok(())
    }

    fn note_revision(&mut self) {
        if !self.shards.is_loading() {
            self.revision = self.map.revision;
        }
    }

    /// Returns whether check results for this shard are still accepted.
    pub(super) fn takes(&self, shard: u16) -> bool {
        let drains =
            || self.drains.iter().any(|drain| drain.batches.is_none() && drain.shards.contains(&shard));
        self.shards.is_held(shard) || drains()
    }

    fn finish_drains(&mut self) -> Result<(), Stop> {
        if self.drains.is_empty() {
            return Ok(());
        }
        let (now, so_far, mut given) = (Instant::now(), self.batches_so_far(), Vec::new());
        for drain in &mut self.drains {
            if drain.batches.is_none()
                && (now >= drain.abandon_at || !self.attendants.are_finishing(&drain.shards))
            {
                drain.batches = Some(so_far);
            }
        }
        // Wait until the scanner is idle: it must drop these shards before they can be assigned here again.
        let Some(scanner) = self.spooled.scanner() else { return Ok(()) };
        for drain in &mut self.drains {
            if drain.batches.is_some_and(|batches| self.done >= batches) {
                given.append(&mut drain.shards);
            }
        }
        if given.is_empty() {
            return Ok(());
        }
        self.drains.retain(|drain| !drain.shards.is_empty());
        for &shard in &given {
            scanner.remove(shard);
            for agent in self.roster.shard_agents(shard) {
                if let Some(held) = self.roster.get(*agent) {
                    self.names.remove(held.agent.name.trim_end());
                }
            }
            self.roster.remove_shard(shard);
        }
        let acks: Vec<(u16, u64)> = given.iter().filter_map(|shard| self.shards.drained(*shard)).collect();
        if !acks.is_empty() {
            tracing::info!(shards = acks.len(), "shards released");
            self.base.link.released(&acks);
        }
        self.obey()
    }

    fn tick(&mut self) {
        let now = Instant::now();
        // Add newly loaded shards to the scanner as soon as it is idle.
        if let (true, Some(scanner)) = (self.shards_came, self.spooled.scanner()) {
            self.shards_came = false;
            for (shard, epoch) in self.shards.held() {
                scanner.keep(shard, epoch);
            }
        }
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        self.reports.deferred.expire(now);
        self.summarize_rejections();
        let now_s = self.base.link.cluster_now_ms().div_euclid(1000);
        self.offset_s = elpis_store::local_offset_s(&self.settings, now_s);
        self.alerts.tick(&Context {
            now: now_s,
            local_offset_s: self.offset_s,
            mute: false,
            settings: &self.settings,
        });
        let has_lease = self.base.link.gate().session_if_valid() == Some(self.writer.session);
        if !has_lease || !self.open.has_room() || self.base.health.is_away() {
            // Pause unknown detection, because recent data may still be waiting in the spool or at its
            // source.
            self.rounds.blind(now_s);
        } else if !self.is_stopping() {
            self.detect_unknown(now_s);
        }
    }

    fn detect_unknown(&mut self, now: i64) {
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let (shards, attendants, pack) = (&self.shards, &self.attendants, &mut self.open.pack);
        // Missing data means nothing for a check that no source runs, or that is currently running.
        let since = |shard, module: &Module| match module.is_check() {
            true => attendants.since(shard).filter(|_| !attendants.is_under_way(module.id)),
            false => Some(0),
        };
        let write = |agent: &Agent, module: &Module, outcome| pack.add(agent, module, outcome);
        let findings = self.rounds.look(&mut self.roster, |shard| shards.is_held(shard), since, &ctx, write);
        self.alerts.take_findings(&mut self.roster, findings, (&ctx, self.base.link.cluster_now_ms()), pack);
    }

    fn take_read(&mut self, read: Read) {
        match read {
            Read::Shards { shards, agents } => {
                self.shards_came = true;
                let taken: BTreeSet<u16> = shards
                    .into_iter()
                    .filter(|(shard, epoch)| self.shards.loaded(*shard, *epoch))
                    .map(|(shard, _)| shard)
                    .collect();
                for agent in agents {
                    if taken.contains(&agent.agent.shard().number()) {
                        self.put_agent(agent);
                    }
                }
                let again: Vec<AgentId> =
                    taken.iter().filter_map(|shard| self.changed.remove(shard)).flatten().collect();
                if !again.is_empty() {
                    self.reader.agents(again);
                }
                self.note_revision();
                let taken: Vec<u16> = taken.into_iter().collect();
                self.attendants.judges(&taken);
                self.feed(&taken);
            }
            Read::Agents { asked, agents } => {
                let there: BTreeSet<AgentId> = agents.iter().map(|agent| agent.agent.id).collect();
                for agent in agents {
                    if self.shards.is_held(agent.agent.shard().number()) {
                        self.take_agent(agent);
                    }
                }
                for gone in asked.into_iter().filter(|id| !there.contains(id)) {
                    self.forget_agent(gone);
                }
            }
            Read::Changed(agents) => {
                let (held, other): (Vec<_>, Vec<_>) =
                    agents.into_iter().partition(|(shard, _)| self.shards.is_held(*shard));
                for (shard, agent) in other {
                    if self.shards.is_loading_shard(shard) {
                        self.changed.entry(shard).or_default().insert(agent);
                    }
                }
                if !held.is_empty() {
                    self.reader.agents(held.into_iter().map(|(_, agent)| agent).collect());
                }
            }
            Read::Settings(settings) => self.take_settings(*settings),
            Read::Alerting(alerting) => self.take_alerting(*alerting),
            Read::Cascade(cascade) => {
                self.alerts.set_cascade(cascade, self.base.link.cluster_now_ms().div_euclid(1000));
            }
            Read::Aggregates(results) => self.take_aggregates(results),
            Read::Compounds(compounds) => self.take_compounds(&compounds),
        }
    }

    pub(super) fn forget_agent(&mut self, agent: AgentId) {
        let Some(held) = self.roster.get(agent) else { return };
        self.names.remove(held.agent.name.trim_end());
        let none = elpis_source_api::AgentChecks { checks: Vec::new(), ..checks_of(held) };
        self.attendants.feed_agent(&none);
        self.roster.remove(agent);
    }

    /// Caches the current version of an agent and sends its checks to the subscribed sources.
    pub(super) fn take_agent(&mut self, loaded: LoadedAgent) {
        let id = loaded.agent.id;
        let had_checks = self.roster.get(id).is_some_and(|held| !checks_of(held).checks.is_empty());
        self.put_agent(loaded);
        let Some(held) = self.roster.get(id) else { return };
        let checks = checks_of(held);
        if had_checks || !checks.checks.is_empty() {
            self.attendants.feed_agent(&checks);
        }
    }

    fn put_agent(&mut self, loaded: LoadedAgent) {
        let (id, now_ms) = (loaded.agent.id, self.base.link.cluster_now_ms());
        // The database treats names that differ only in trailing spaces as equal.
        self.names.insert(loaded.agent.name.trim_end().to_owned(), id);
        let now = now_ms.div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        self.alerts.load_agent(&mut self.roster, loaded, (&ctx, now_ms), &mut self.open.pack);
    }
}
