//! Agents and modules of the shards that are held, with the state their next sample needs. Pure.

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
    /// Shared with modules of other agents, so its id, agent and position are 0: see [`Held::module`].
    pub(crate) settings: Arc<Module>,
    pub(crate) state: ModuleState,
    /// What only modules need that agents' files feed.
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

    /// The whole module, for whatever names it in a row or an event. A copy: make one for each value.
    pub(crate) fn module(&self) -> Module {
        Module { id: self.id, agent: self.agent, position: self.position, ..Module::clone(&self.settings) }
    }
}

/// The indexes of the alert rules that apply to a module, and the generation of the rules that they are valid for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Covered {
    pub(crate) generation: Option<NonZeroU64>,
    pub(crate) rules: Box<[u32]>,
}

/// What is known of a module's values in files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fed {
    /// Hash of the settings in the last file.
    pub(crate) settings: u64,
    /// When a refused value was last told as an event, Unix seconds.
    pub(crate) refusal_told: i64,
    pub(crate) silence: Option<Box<Silence>>,
    /// Held while late samples come.
    pub(crate) curve: Option<Box<LateCurve>>,
}

/// A curve is held so long after the last late sample.
pub(crate) const HELD_S: i64 = 600;

/// A curve, and when the last late sample joined it (server clock).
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
    /// Sorted by module id.
    pub(crate) modules: Vec<Held>,
    pub(crate) seen: Seen,
    pub(crate) next_position: u16,
    /// Since when (server clock, Unix seconds) this process looks after it.
    pub(crate) since: i64,
    /// What its files say.
    pub(crate) info: AgentInfo,
    /// What operators say of it.
    pub(crate) own: AgentOwn,
    /// When remarks were told as events, by a hash of what they are about, Unix seconds.
    pub(crate) told: HashMap<u64, i64>,
    /// Clocks of its last files.
    pub(crate) past: Past,
    /// Name of the parent that its last file gave, once that was found.
    pub(crate) parent: String,
    /// When its last file came, server clock.
    pub(crate) heard: i64,
    /// Since when its silence has been told in one event for all modules that go silent, Unix seconds; 0 = it was not.
    pub(crate) silence_told: i64,
    /// The same of the last silence, and when it ended.
    pub(crate) last_silence: (i64, i64),
    /// What alerts have seen.
    pub(crate) alerts: AgentAlerts,
    /// The module that has to be well for the others to be judged.
    pub(crate) safe: Option<ModuleId>,
}

impl HeldAgent {
    fn new(loaded: LoadedAgent, since: i64, interner: &mut Interner) -> HeldAgent {
        let LoadedAgent { agent, modules: read, seen, next_position, info, own, alerts } = loaded;
        // Not collected: that would keep the larger room in which they were read.
        let mut modules = Vec::with_capacity(read.len());
        modules.extend(read.into_iter().map(|(module, state)| Held::new(module, state, interner)));
        modules.sort_unstable_by_key(|held| held.id);
        let last = FileTime { said: agent.last_remote_contact, received: agent.last_contact };
        let last = Some(last).filter(|last| last.said > 0);
        // Another process has told it, if it was told.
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

    /// Its files make agents and modules, and change them.
    pub(crate) fn learns(&self) -> bool {
        self.agent.mode != AgentMode::Normal
            && (!self.agent.disabled || self.agent.mode == AgentMode::AutoDisable)
    }

    /// The module that has to be well for the others to be judged.
    fn find_safe(&mut self) {
        let name = Some(plain_name(&self.own.safe_mode)).filter(|name| !name.is_empty());
        let is_it = |held: &&Held| {
            name.as_ref()
                .is_some_and(|name| !held.settings.disabled && plain_name(&held.settings.name) == *name)
        };
        self.safe = self.modules.iter().find(is_it).map(|held| held.id);
    }

    /// That module, while it is critical: no other one is judged.
    pub(crate) fn stopped_but(&self) -> Option<ModuleId> {
        let safe = self.safe?;
        let held = self.modules.get(self.position(safe)?)?;
        (held.state.status == Status::Critical).then_some(safe)
    }

    /// It sends no files: longer than twice its interval.
    pub(crate) fn is_silent(&self, now: i64) -> bool {
        self.heard + 2 * i64::from(self.agent.interval_s) < now
    }

    /// A file came. After a silence that was told once, one event says so for all modules.
    pub(crate) fn is_heard(&mut self, ctx: &Context<'_>) -> Option<Event> {
        self.heard = ctx.now;
        let told = std::mem::take(&mut self.silence_told);
        if told == 0 {
            return None;
        }
        self.last_silence = (told, ctx.now);
        (!self.agent.quiet && ctx.settings.unknown_events).then(|| heard_agent(&self.agent, ctx))
    }

    /// A module that was normal before the agent's silence and is so again says nothing by itself, as it said nothing then.
    pub(crate) fn says_nothing_new(&self, before: &ModuleState, outcome: &Outcome, now: i64) -> bool {
        let (from, to) = self.last_silence;
        let is_back = now - to <= 2 * i64::from(self.agent.interval_s) && before.last_status_change >= from;
        is_back
            && before.known_status == Status::Normal
            && outcome.changed == Some((Status::Unknown, Status::Normal))
    }
}

/// The interval by which a module becomes unknown, until its next sample, after its interval was changed. The time that it has
/// rightly been silent under a longer interval does not count against the new one.
fn interval_after_change(state: &ModuleState, interval_s: u32, ctx: &Context<'_>) -> u32 {
    let silent_s = u32::try_from(ctx.now - state.utimestamp).unwrap_or(0);
    let extended = interval_s.saturating_add(silent_s.div_ceil(ctx.settings.unknown_interval.max(1)));
    extended.min(state.current_interval).max(interval_s)
}

/// Only people read these: a hundred thousand checks stay small.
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

/// What a fresh reading of an agent's settings changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Renewed {
    /// Modules that are there now, new or old.
    pub(crate) present: Vec<ModuleId>,
    /// Modules that are gone.
    pub(crate) gone: Vec<ModuleId>,
    /// Modules whose limits are others now, as they were.
    pub(crate) limits: Vec<Module>,
}

/// All agents held.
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

    /// All agents, in no order.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &HeldAgent> {
        self.agents.values().map(|held| &**held)
    }

    /// Takes in an agent as read from the database. Settings are replaced; the state of a module that is held already
    /// stays: memory is ahead of the database.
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
            // What is given back to its files is taken from the next one.
            let is_given_back = held.own.kept.iter().any(|one| !fresh.own.kept.contains(one));
            if is_given_back {
                fresh.parent.clear();
            }
            // Nobody listened while it was disabled.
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

    /// Takes in modules that were just made for an agent. `true` = there are checks among them that are not held.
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

    /// Takes other settings of a module that is held.
    pub(crate) fn renew(&mut self, module: Module) {
        let Some(agent) = self.agents.get_mut(&module.agent) else { return };
        if let Some(held) = agent.position(module.id).and_then(|at| agent.modules.get_mut(at)) {
            held.settings = self.interner.intern(module);
        }
    }

    /// Forgets an agent; gives back its modules.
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

    /// Forgets a shard.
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

    /// An agent with one module, which is set like that of every other one.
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
