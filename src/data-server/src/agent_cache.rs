//! In-memory cache of the agents and modules of the active shards, with the state needed to evaluate their
//! next sample. No I/O.

use crate::interner::Interner;
use elpis_monitor::alert::AgentAlerts;
use elpis_monitor::{
    Agent, AgentId, AgentInfo, AgentMode, AgentOwn, Context, Curve, Event, FileTime, Module, ModuleId,
    ModuleState, Outcome, Past, Silence, Status, heard_agent, interval_of, plain_name,
};
use elpis_store::{LoadedAgent, Seen};
use foldhash::{HashMap, HashMapExt as _};
use std::num::NonZeroU64;
use std::sync::Arc;

/// A module and its state.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) id: ModuleId,
    agent: AgentId,
    position: u16,
    /// The settings, shared with modules of other agents. Their id, agent and position are therefore 0: see
    /// [`CachedModule::to_module`].
    pub(crate) settings: Arc<Module>,
    pub(crate) state: ModuleState,
    /// State that only report-fed modules need.
    pub(crate) fed: Fed,
    pub(crate) covered: Covered,
}

impl Held {
    fn new(mut module: Module, state: ModuleState, interner: &mut Interner) -> Held {
        if module.is_check() {
            forget_texts(&mut module);
        }
        let Module { id, agent, position, .. } = module;
        let settings = interner.intern(module);
        Held { id, agent, position, settings, state, fed: Fed::default(), covered: Covered::default() }
    }

    /// Returns the complete module, for code that identifies it in a row or an event. This is a copy, so make
    /// only one per value.
    pub(crate) fn module(&self) -> Module {
        Module { id: self.id, agent: self.agent, position: self.position, ..Module::clone(&self.settings) }
    }
}

/// The indexes of the alert rules that apply to a module, and the rule generation for which they are valid.
#[derive(Clone, Debug, Default)]
pub(crate) struct Covered {
    pub(crate) generation: Option<NonZeroU64>,
    pub(crate) rules: Box<[u32]>,
}

/// The state of a module that receives its values from reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fed {
    /// Hash of the module's settings in the last report.
    pub(crate) settings: u64,
    /// Time of the last event about a rejected value, in Unix seconds.
    pub(crate) refusal_told: i64,
    pub(crate) silence: Option<Box<Silence>>,
    /// The stored series, cached while late samples keep arriving.
    pub(crate) curve: Option<Box<LateCurve>>,
}

/// How long a series stays cached after the last late sample, in seconds.
pub(crate) const HELD_S: i64 = 600;

/// A cached series, and the time at which the last late sample was merged into it (cluster time, Unix
/// seconds).
#[derive(Clone, Debug)]
pub(crate) struct LateCurve {
    pub(crate) curve: Curve,
    pub(crate) joined: i64,
}

/// An agent and its modules.
#[derive(Clone, Debug)]
pub(crate) struct HeldAgent {
    pub(crate) agent: Agent,
    pub(crate) shard: u16,
    /// The modules, sorted by id.
    pub(crate) modules: Vec<Held>,
    pub(crate) seen: Seen,
    pub(crate) next_position: u16,
    /// The time since which this process has been monitoring the agent (cluster time, Unix seconds).
    pub(crate) since: i64,
    /// Additional information from the agent's reports.
    pub(crate) info: AgentInfo,
    /// The settings that operators have overridden.
    pub(crate) own: AgentOwn,
    /// The time of the event for each remark, in Unix seconds, by a hash of the remark's subject.
    pub(crate) told: HashMap<u64, i64>,
    /// The timestamps of the agent's last reports, for detecting clock skew.
    pub(crate) past: Past,
    /// The parent name from the last report, once that parent has been found.
    pub(crate) parent: String,
    /// Time of the last report (cluster time, Unix seconds).
    pub(crate) heard: i64,
    /// Time of the single "no data" event that covers all of the agent's modules, in Unix seconds. 0 if there
    /// is none for the current gap.
    pub(crate) silence_told: i64,
    /// The time of the "no data" event for the previous gap, and the time at which that gap ended.
    pub(crate) last_silence: (i64, i64),
    /// The state of the agent's alerts.
    pub(crate) alerts: AgentAlerts,
    /// The safe-mode module. While it is critical, the agent's other modules are not evaluated.
    pub(crate) safe: Option<ModuleId>,
}

impl HeldAgent {
    fn new(loaded: LoadedAgent, since: i64, interner: &mut Interner) -> HeldAgent {
        let LoadedAgent { agent, modules: read, seen, next_position, info, own, alerts } = loaded;
        // Avoid `collect`, which would reuse the larger allocation of the loaded modules.
        let mut modules = Vec::with_capacity(read.len());
        modules.extend(read.into_iter().map(|(module, state)| Held::new(module, state, interner)));
        modules.sort_unstable_by_key(|held| held.id);
        let last = FileTime { said: agent.last_remote_contact, received: agent.last_contact };
        let last = Some(last).filter(|last| last.said > 0);
        // If modules have gone unknown since the agent stopped reporting, the previous owner has already
        // raised the "no data" event.
        let silent_from = agent.last_contact + 2 * i64::from(agent.interval_s);
        let was_told = |held: &Held| {
            held.state.status == Status::Unknown && held.state.last_status_change >= silent_from
        };
        let silence_told = if silent_from < since && modules.iter().any(was_told) { silent_from } else { 0 };
        let mut held = HeldAgent {
            heard: agent.last_contact,
            shard: agent.shard().number(),
            agent,
            modules,
            seen,
            next_position,
            since,
            info,
            own,
            told: HashMap::new(),
            past: Past { last, current: last },
            parent: String::new(),
            silence_told,
            last_silence: (0, 0),
            alerts: AgentAlerts::new(alerts, since),
            safe: None,
        };
        held.find_safe();
        held
    }

    pub(crate) fn position(&self, module: ModuleId) -> Option<usize> {
        self.modules.binary_search_by_key(&module, |held| held.id).ok()
    }

    /// Returns whether the agent's reports may create modules and change settings.
    pub(crate) fn learns(&self) -> bool {
        self.agent.mode != AgentMode::Normal
            && (!self.agent.disabled || self.agent.mode == AgentMode::AutoDisable)
    }

    /// Resolves the configured name of the safe-mode module to its id.
    fn find_safe(&mut self) {
        let name = Some(plain_name(&self.own.safe_mode)).filter(|name| !name.is_empty());
        let is_it = |held: &&Held| {
            name.as_ref()
                .is_some_and(|name| !held.settings.disabled && plain_name(&held.settings.name) == *name)
        };
        self.safe = self.modules.iter().find(is_it).map(|held| held.id);
    }

    /// Returns the safe-mode module if it is critical, in which case no other module is evaluated.
    pub(crate) fn stopped_but(&self) -> Option<ModuleId> {
        let safe = self.safe?;
        let held = self.modules.get(self.position(safe)?)?;
        (held.state.status == Status::Critical).then_some(safe)
    }

    /// Returns whether the agent has sent no report for more than twice its interval.
    pub(crate) fn is_silent(&self, now: i64) -> bool {
        self.heard + 2 * i64::from(self.agent.interval_s) < now
    }

    /// Records the arrival of a report. After a gap that raised a "no data" event, returns one recovery event
    /// for all modules.
    pub(crate) fn is_heard(&mut self, ctx: &Context<'_>) -> Option<Event> {
        self.heard = ctx.now;
        let told = std::mem::take(&mut self.silence_told);
        if told == 0 {
            return None;
        }
        self.last_silence = (told, ctx.now);
        (!self.agent.quiet && ctx.settings.unknown_events).then(|| heard_agent(&self.agent, ctx))
    }

    /// Returns whether a module merely returns to normal after a gap in the agent's data. It then raises no
    /// event of its own, just as it raised none when the gap began.
    pub(crate) fn says_nothing_new(&self, before: &ModuleState, outcome: &Outcome, now: i64) -> bool {
        let (from, to) = self.last_silence;
        let is_back = now - to <= 2 * i64::from(self.agent.interval_s) && before.last_status_change >= from;
        is_back
            && before.known_status == Status::Normal
            && outcome.changed == Some((Status::Unknown, Status::Normal))
    }
}

/// Returns the interval that unknown detection uses from an interval change until the module's next sample.
/// Time legitimately spent without data under a longer interval does not count against the new one.
fn interval_after_change(state: &ModuleState, interval_s: u32, ctx: &Context<'_>) -> u32 {
    let silent_s = u32::try_from(ctx.now - state.utimestamp).unwrap_or(0);
    let extended = interval_s.saturating_add(silent_s.div_ceil(ctx.settings.unknown_interval.max(1)));
    extended.min(state.current_interval).max(interval_s)
}

/// Clears the texts that are only displayed to users, to limit memory use with 100,000 checks.
fn forget_texts(module: &mut Module) {
    for text in [
        &mut module.description,
        &mut module.extended_info,
        &mut module.custom_id,
        &mut module.critical_instructions,
        &mut module.warning_instructions,
        &mut module.unknown_instructions,
    ] {
        *text = String::new();
    }
}

/// The changes found when an agent was reloaded.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Renewed {
    /// All modules that now exist, new or old.
    pub(crate) present: Vec<ModuleId>,
    /// Modules that were deleted.
    pub(crate) gone: Vec<ModuleId>,
    /// The previous versions of the modules whose thresholds have changed.
    pub(crate) limits: Vec<Module>,
}

/// The cache of all agents in a lane's shards.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    agents: HashMap<AgentId, Box<HeldAgent>>,
    by_module: HashMap<ModuleId, AgentId>,
    by_shard: HashMap<u16, Vec<AgentId>>,
    interner: Interner,
}

impl Roster {
    pub(crate) fn get(&self, agent: AgentId) -> Option<&HeldAgent> {
        self.agents.get(&agent).map(|held| &**held)
    }

    pub(crate) fn get_mut(&mut self, agent: AgentId) -> Option<&mut HeldAgent> {
        self.agents.get_mut(&agent).map(|held| &mut **held)
    }

    pub(crate) fn agent_of(&self, module: ModuleId) -> Option<AgentId> {
        self.by_module.get(&module).copied()
    }

    pub(crate) fn shard_agents(&self, shard: u16) -> &[AgentId] {
        self.by_shard.get(&shard).map_or(&[], |agents| agents)
    }

    /// Returns all agents, in arbitrary order.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &HeldAgent> {
        self.agents.values().map(|held| &**held)
    }

    /// Inserts an agent that was read from the database. Settings are replaced, but an already cached module
    /// keeps its state, because memory is ahead of the database.
    pub(crate) fn put(&mut self, loaded: LoadedAgent, ctx: &Context<'_>) -> Renewed {
        let since = ctx.now;
        let mut fresh = HeldAgent::new(loaded, since, &mut self.interner);
        let id = fresh.agent.id;
        let mut renewed = Renewed::default();
        if let Some(held) = self.agents.remove(&id) {
            fresh.since = held.since;
            fresh.next_position = fresh.next_position.max(held.next_position);
            (fresh.seen, fresh.heard) = (held.seen, held.heard);
            (fresh.info, fresh.past, fresh.parent, fresh.told) =
                (held.info, held.past, held.parent, held.told);
            (fresh.silence_told, fresh.last_silence) = (held.silence_told, held.last_silence);
            let stored = std::mem::replace(&mut fresh.alerts, held.alerts);
            // A module with a higher id may have been created since the agent was read.
            let ids = &fresh.modules;
            let exists =
                |id| ids.binary_search_by_key(&id, |held| held.id).err().is_none_or(|at| at == ids.len());
            fresh.alerts.merge(stored, exists);
            // If an override was removed, the next report must apply that setting again.
            let is_given_back = held.own.kept.iter().any(|one| !fresh.own.kept.contains(one));
            if is_given_back {
                fresh.parent.clear();
            }
            // No data was accepted while the agent or module was disabled, so re-enabling it restarts the
            // monitoring period.
            let mut is_enabled = held.agent.disabled && !fresh.agent.disabled;
            for old in held.modules {
                let at = fresh.position(old.id);
                let interval_s = at
                    .and_then(|at| fresh.modules.get(at))
                    .map_or(0, |new| interval_of(&fresh.agent, &new.settings));
                match at.and_then(|at| fresh.modules.get_mut(at)) {
                    Some(new) => {
                        is_enabled |= old.settings.disabled && !new.settings.disabled;
                        let (before, after) = (&old.settings, &new.settings);
                        if (&before.warning, &before.critical) != (&after.warning, &after.critical) {
                            renewed.limits.push(old.module());
                        }
                        (new.state, new.fed) = (old.state, old.fed);
                        if interval_s != interval_of(&held.agent, &old.settings)
                            && new.settings.cron.is_empty()
                        {
                            new.state.current_interval = interval_after_change(&new.state, interval_s, ctx);
                        }
                        if is_given_back {
                            new.fed.settings = 0;
                        }
                    }
                    None => {
                        self.by_module.remove(&old.id);
                        renewed.gone.push(old.id);
                    }
                }
            }
            if is_enabled {
                fresh.since = since;
            }
        } else {
            self.by_shard.entry(fresh.shard).or_default().push(id);
        }
        for held in &fresh.modules {
            self.by_module.insert(held.id, id);
            renewed.present.push(held.id);
        }
        self.agents.insert(id, Box::new(fresh));
        renewed
    }

    /// Adds modules that were just created for an agent. Returns `true` if they include checks that are not
    /// cached yet.
    pub(crate) fn add_modules(&mut self, agent: AgentId, made: Vec<Module>) -> bool {
        let Some(held) = self.agents.get_mut(&agent) else { return false };
        let mut are_checks = false;
        held.modules.reserve_exact(made.len());
        for module in made {
            if held.position(module.id).is_some() {
                continue;
            }
            if module.is_check() {
                are_checks = true;
                continue;
            }
            held.next_position = held.next_position.max(module.position.saturating_add(1));
            self.by_module.insert(module.id, agent);
            let state = ModuleState::new(&module);
            let at = held.modules.partition_point(|held| held.id < module.id);
            held.modules.insert(at, Held::new(module, state, &mut self.interner));
        }
        held.find_safe();
        are_checks
    }

    /// Replaces the settings of a cached module.
    pub(crate) fn renew(&mut self, module: Module) {
        let Some(agent) = self.agents.get_mut(&module.agent) else { return };
        if let Some(held) = agent.position(module.id).and_then(|at| agent.modules.get_mut(at)) {
            held.settings = self.interner.intern(module);
        }
    }

    /// Removes an agent and returns the ids of its modules.
    pub(crate) fn remove(&mut self, agent: AgentId) -> Vec<ModuleId> {
        let Some(held) = self.agents.remove(&agent) else { return Vec::new() };
        if let Some(ids) = self.by_shard.get_mut(&held.shard) {
            ids.retain(|id| *id != agent);
        }
        let modules: Vec<ModuleId> = held.modules.iter().map(|held| held.id).collect();
        for module in &modules {
            self.by_module.remove(module);
        }
        modules
    }

    /// Removes all agents of a shard.
    pub(crate) fn remove_shard(&mut self, shard: u16) {
        for agent in self.by_shard.remove(&shard).unwrap_or_default() {
            self.remove(agent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::ModuleType;

    /// Inserts an agent with one module, whose settings are the same for every agent.
    fn put(roster: &mut Roster, number: u16) -> Module {
        let agent = Agent { id: AgentId(number.into()), ..Agent::default() };
        let module = Module::with_defaults(agent.id, "load", ModuleType::GENERIC_DATA);
        let module = Module { id: ModuleId(10 * u32::from(number)), position: number, ..module };
        let modules = vec![(module.clone(), ModuleState::new(&module))];
        let (seen, info, own, alerts) = Default::default();
        let ctx = Context { now: 0, local_offset_s: 0, mute: false, settings: &Default::default() };
        roster.put(LoadedAgent { agent, modules, seen, next_position: 9, info, own, alerts }, &ctx);
        module
    }

    fn held<'a>(roster: &'a Roster, module: &Module) -> &'a Held {
        &roster.get(module.agent).unwrap().modules[0]
    }

    #[test]
    fn modules_that_share_their_settings_change_each_by_itself() {
        let mut roster = Roster::default();
        let (first, second) = (put(&mut roster, 1), put(&mut roster, 2));
        assert!(Arc::ptr_eq(&held(&roster, &first).settings, &held(&roster, &second).settings));
        let changed = Module { interval_s: 600, ..second };
        roster.renew(changed.clone());
        assert_eq!((held(&roster, &first).module(), held(&roster, &changed).module()), (first, changed));
    }
}
