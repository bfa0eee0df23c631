//! What alerts make of each sample: who is to be told, and what holds it back.

use super::lane::Lane;
use crate::base::FirstAlerts;
use crate::pack::Pack;
use crate::roster::{Covered, Held, HeldAgent};
use elpis_monitor::alert::{
    Above, Acknowledged, Counters, Heard, News, Rule, Scope, Step, Turn, Watch, held_back_by,
};
use elpis_monitor::{
    Agent, AgentId, Context, Event, EventType, Module, ModuleId, Outcome, Severity, Status, interval_of,
};
use elpis_store::{Alerting, LoadedAlerts, Message, MessageKind, Watched};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::num::NonZeroU64;

/// Alerts of one agent.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentAlerts {
    /// By module and rule; what was always well is not there.
    watches: BTreeMap<Watched, Watch>,
    /// Modules whose problem somebody has.
    acknowledged: BTreeMap<ModuleId, Acknowledged>,
    /// When acknowledgements were made that are over: they may come once more from the database.
    over: BTreeMap<ModuleId, i64>,
    /// Alerts of which was said that they are held back.
    held: BTreeSet<Watched>,
}

impl AgentAlerts {
    pub(crate) fn new(loaded: LoadedAlerts) -> AgentAlerts {
        let acknowledged = loaded.acknowledged.into_iter().collect();
        let watches = loaded.watches.into_iter().filter(|(_, watch)| !watch.is_idle()).collect();
        AgentAlerts { watches, acknowledged, ..AgentAlerts::default() }
    }

    /// What was held goes on: memory is ahead of the database. Only operators acknowledge, and hand back.
    pub(crate) fn go_on(&mut self, before: AgentAlerts, is_there: impl Fn(ModuleId) -> bool) {
        (self.watches, self.over, self.held) = (before.watches, before.over, before.held);
        self.watches.retain(|(module, _), _| is_there(*module));
        let over = &self.over;
        self.acknowledged.retain(|module, one| over.get(module).is_none_or(|at| one.at > *at));
        for module in before.acknowledged.keys().filter(|module| !self.acknowledged.contains_key(module)) {
            watches_of(&mut self.watches, *module).for_each(|(_, watch)| watch.tell_anew());
        }
    }
}

fn watches_of(
    watches: &mut BTreeMap<Watched, Watch>,
    module: ModuleId,
) -> impl Iterator<Item = (&Watched, &mut Watch)> {
    watches.range_mut((module, 0)..=(module, u32::MAX))
}

/// What was broken is kept for so long, and so many times at most.
const PAST_S: i64 = 3_600;
const PAST: usize = 4;

/// Rules, and what holds alerts back now.
#[derive(Debug, Default)]
pub(super) struct Alerts {
    alerting: Alerting,
    /// Places of all rules.
    all: Vec<u32>,
    above: HashMap<AgentId, Above>,
    /// What held alerts back until these times, Unix seconds: what stands below is heard a little later than its parent.
    past: Vec<(i64, HashMap<AgentId, Above>)>,
    down: Vec<(Scope, String)>,
}

/// How a module was heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    /// By a value that was accepted.
    Value,
    /// By its silence.
    Silence,
}

impl Sign {
    /// Whether alerts look at what came.
    pub(super) fn of(outcome: &Outcome) -> Option<Sign> {
        let fell_silent = matches!(outcome.changed, Some((_, Status::Unknown)));
        match outcome.duplicate || outcome.late {
            true => None,
            false if outcome.refused.is_none() => Some(Sign::Value),
            false => fell_silent.then_some(Sign::Silence),
        }
    }
}

impl Alerts {
    pub(super) fn new((alerting, above): FirstAlerts) -> Alerts {
        let mut alerts = Alerts { above, ..Alerts::default() };
        alerts.take(alerting);
        alerts
    }

    pub(super) fn revision(&self) -> u64 {
        self.alerting.revision
    }

    pub(super) fn take(&mut self, alerting: Alerting) {
        let Alerting { revision, rules, downtimes, .. } = &alerting;
        tracing::info!(revision, rules = rules.len(), downtimes = downtimes.len(), "alert rules taken over");
        self.all = (0u32..).zip(&alerting.rules).map(|(place, _)| place).collect();
        self.alerting = alerting;
    }

    /// Rules that look at a module.
    fn covering(&self, agent: &Agent, module: &str) -> Covered {
        let covers = |rule: &Rule| !rule.disabled && rule.scope.covers(agent, module);
        let rules = (0u32..).zip(&self.alerting.rules).filter(|(_, rule)| covers(rule));
        // Before the first change there are no rules.
        let revision = NonZeroU64::new(self.alerting.revision);
        Covered { revision, rules: rules.map(|(place, _)| place).collect() }
    }

    pub(super) fn take_cascade(&mut self, above: HashMap<AgentId, Above>, now: i64) {
        let is_broken = |above: Option<&Above>| above.is_some_and(|above| !above.fired.is_empty());
        let was = std::mem::replace(&mut self.above, above);
        self.past.retain(|(until, _)| until + PAST_S > now);
        if was.iter().any(|(agent, old)| is_broken(Some(old)) && !is_broken(self.above.get(agent))) {
            self.past.truncate(PAST - 1);
            self.past.insert(0, (now, was));
        }
    }

    /// Which downtimes are on.
    pub(super) fn tick(&mut self, now: i64, offset_s: i64) {
        let on = self.alerting.downtimes.iter().filter(|one| one.until(now, offset_s).is_some());
        self.down = on.map(|one| (one.scope.clone(), one.name.clone())).collect();
    }

    /// Why nobody is told of this module; `None` = people are.
    fn held_back(&self, agent: &Agent, module: &Module, now: i64) -> Option<String> {
        if let Some((_, name)) = self.down.iter().find(|(scope, _)| scope.covers(agent, &module.name)) {
            let name = if name.is_empty() { String::new() } else { format!(" ({name})") };
            return Some(format!("a planned downtime{name}"));
        }
        let heard_s = i64::from(interval_of(agent, module));
        let past = self.past.iter().filter(|(until, _)| now <= until + heard_s).map(|(_, above)| above);
        let mut all = std::iter::once(&self.above).chain(past).filter(|above| !above.is_empty());
        let by = all.find_map(|above| held_back_by(agent.id, |agent| above.get(&agent).cloned()))?;
        Some(format!("agent id:{by} above it is broken, too"))
    }

    /// Looks at a module that was heard. `before`: its last value; `None` = it had none.
    pub(super) fn look(
        &self,
        held: &mut HeldAgent,
        (at, module): (usize, &Module),
        sign: Sign,
        before: Option<&str>,
        (ctx, now_ms): (&Context<'_>, i64),
        pack: &mut Pack,
    ) {
        let HeldAgent { agent, modules, alerts, .. } = held;
        let Some(one) = modules.get_mut(at) else { return };
        if one.covered.revision != NonZeroU64::new(self.alerting.revision) {
            one.covered = self.covering(agent, &module.name);
        }
        let state = &one.state;
        if sign == Sign::Value && state.status == Status::NotInit {
            // The first reading of a counter is no value yet.
            return;
        }
        let acknowledged = alerts.acknowledged.get(&module.id).copied();
        if let Some(over) = acknowledged.filter(|one| !one.stands(state.status, ctx.now)) {
            alerts.acknowledged.remove(&module.id);
            alerts.over.insert(module.id, over.at);
            pack.alerts.over.insert(module.id, over.at);
            if state.status != Status::Normal {
                // It got worse, or the time is over: it is everybody's again.
                for (key, watch) in watches_of(&mut alerts.watches, module.id) {
                    watch.tell_anew();
                    pack.alerts.watches.insert(*key, (agent.id, *watch));
                }
            }
        }
        let is_muted = agent.quiet || module.quiet || self.alerting.muted.contains(&agent.group);
        if is_muted || ctx.mute {
            return;
        }
        // One that covers it no more may still have an end to tell.
        let is_watched = watches_of(&mut alerts.watches, module.id).next().is_some();
        let places = if is_watched { &self.all[..] } else { &one.covered.rules };
        let heard = Heard { agent, module, state, before, is_silence: sign == Sign::Silence, acknowledged };
        for place in places {
            let Some(rule) = self.alerting.rules.get(*place as usize).filter(|rule| !rule.disabled) else {
                continue;
            };
            let key = (module.id, rule.id);
            let watch = alerts.watches.get(&key).copied().unwrap_or_default();
            let Some(turn) = rule.look(&watch, &heard, ctx) else { continue };
            let begins = matches!(turn.step, Step::Fired | Step::Counted);
            if begins && !one.covered.rules.contains(place) {
                continue;
            }
            // Bad values count meanwhile, so that what is still wrong afterwards is told at once.
            let is_told = !matches!(turn.step, Step::Counted | Step::Cleared);
            let held = if is_told { self.held_back(agent, module, ctx.now) } else { None };
            if let Some(why) = held {
                if turn.step == Step::Fired && alerts.held.insert(key) {
                    pack.event(told_nobody(&heard, rule, &why, ctx.now));
                }
                let counters = match turn.step {
                    // Its end is told afterwards. If it comes back before that, it is a new one.
                    Step::Recovered { .. } => Counters { matches: 0, ..watch.counters },
                    // It fires with the next value that nothing holds back.
                    _ => Counters { fired: watch.counters.fired, ..turn.watch.counters },
                };
                let next = Watch { counters, begin: turn.watch.begin, ..watch };
                // Once: what stands below an agent has to know that it is broken.
                let is_news = match turn.step {
                    Step::Recovered { .. } => watch.counters.matches > 0,
                    _ => watch.counters.matches <= rule.template.limits.min_alerts,
                };
                if is_news {
                    pack.alerts.watches.insert(key, (agent.id, next));
                }
                alerts.watches.insert(key, next);
                continue;
            }
            alerts.held.remove(&key);
            if turn.counts(&rule.template.limits) {
                pack.alerts.watches.insert(key, (agent.id, turn.watch));
            }
            // The name of a trouble that ended in this second must not be given again.
            match turn.watch.is_idle() && turn.watch.begin < ctx.now {
                true => drop(alerts.watches.remove(&key)),
                false => drop(alerts.watches.insert(key, turn.watch)),
            }
            pack.alerts.messages.extend(messages(rule, &heard, &turn, now_ms));
            turn.event.into_iter().for_each(|event| pack.event(event));
        }
    }
}

fn messages(rule: &Rule, heard: &Heard<'_>, turn: &Turn, now_ms: i64) -> Vec<Message> {
    let message = |told: &elpis_monitor::alert::Told| Message {
        module: heard.module.id,
        agent: heard.agent.id,
        rule: rule.id,
        way: told.way,
        kind: if told.is_end { MessageKind::Recovered } else { MessageKind::Fired },
        reference: turn.watch.begin,
        fired: turn.watch.firings,
        queued_ms: now_ms,
        gather_s: rule.gather_s,
        after_s: told.after_s,
        news: News::of(rule, heard, turn.fired, told.is_end),
    };
    turn.told.iter().map(message).collect()
}

fn told_nobody(heard: &Heard<'_>, rule: &Rule, why: &str, now: i64) -> Event {
    let Heard { agent, module, state, .. } = heard;
    Event {
        agent: agent.id,
        module: module.id,
        group: agent.group,
        event_type: EventType::AlertHeld,
        severity: Severity::Informational,
        text: format!("Alert ({}) of ({}) was held back: {why}", rule.template.name, module.name),
        utimestamp: now,
        validated: false,
        validates_earlier: false,
        data: state.data.clone(),
        status: state.status,
    }
}

/// An outcome becomes the module's state, and alerts look at it; `None` = nobody does.
pub(super) fn settle(
    alerts: Option<&Alerts>,
    agent: &mut HeldAgent,
    (at, module): (usize, &Module),
    outcome: Outcome,
    (ctx, now_ms): (&Context<'_>, i64),
    pack: &mut Pack,
) {
    let Some(held) = agent.modules.get_mut(at) else { return };
    let sign = Sign::of(&outcome);
    let after = pack.add(&agent.agent, module, outcome);
    let before = std::mem::replace(&mut held.state, after);
    agent.seen.record(module, &held.state);
    if let Some((sign, alerts)) = sign.zip(alerts) {
        let value = (before.utimestamp > 0).then_some(before.data.as_str());
        alerts.look(agent, (at, module), sign, value, (ctx, now_ms), pack);
    }
}

impl Lane {
    /// Modules that are silent.
    pub(super) fn look_at_silent(&mut self, silent: Vec<(AgentId, ModuleId)>, now: i64) {
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let now_ms = self.base.link.cluster_now_ms();
        for (agent, module) in silent {
            let Some(held) = self.roster.get_mut(agent) else { continue };
            let Some(at) = held.position(module) else { continue };
            let Some(module) = held.modules.get(at).map(Held::module) else { continue };
            self.alerts.look(held, (at, &module), Sign::Silence, None, (&ctx, now_ms), &mut self.open.pack);
        }
    }
}
