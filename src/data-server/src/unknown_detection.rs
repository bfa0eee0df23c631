//! Scans the agents incrementally for modules that have had no data for too long.

use crate::agent_cache::{HELD_S, HeldAgent, Roster};
use elpis_monitor::{
    Agent, AgentId, Context, Event, EventType, Module, ModuleId, ModuleState, Outcome, auto_disable,
    detect_unknown, interval_of, silent_agent,
};

/// Number of ticks over which a full scan is spread.
const ROUND: usize = 10;

/// The results of unknown detection that affect alerts.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Modules whose status has changed because samples are missing.
    pub(crate) changed: Vec<(AgentId, ModuleId)>,
    /// The events for agents in `auto-disable` mode that must be disabled now.
    pub(crate) auto_disabled: Vec<Event>,
}

/// The progress of the current scan.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    waiting: Vec<AgentId>,
    a_look: usize,
    /// The last time at which this process could not receive data (cluster time, Unix seconds).
    blind_until: i64,
}

impl Rounds {
    /// Records that the process cannot receive data now. Missing data is ignored until a full interval has
    /// passed again.
    pub(crate) fn blind(&mut self, now: i64) {
        self.blind_until = now;
    }

    /// Scans the next group of agents in active shards. `write` records an outcome and returns the module's
    /// new state. `monitored_since` returns since when a module of the given shard has been monitored, or
    /// `None` if missing data must be ignored.
    pub(crate) fn look(
        &mut self,
        roster: &mut Roster,
        is_held: impl Fn(u16) -> bool,
        measured: impl Fn(u16, &Module) -> Option<i64>,
        ctx: &Context<'_>,
        mut write: impl FnMut(&Agent, &Module, Outcome) -> ModuleState,
    ) -> Findings {
        let mut findings = Findings::default();
        if self.waiting.is_empty() {
            self.waiting = roster.agents().map(|held| held.agent.id).collect();
            self.a_look = self.waiting.len() / ROUND + 1;
        }
        for _ in 0..self.a_look {
            let Some(id) = self.waiting.pop() else { break };
            let Some(held) = roster.get_mut(id) else { continue };
            if !is_held(held.shard) {
                continue;
            }
            let stopped = held.stopped_but();
            let since = held.since.max(self.blind_until);
            let mut found = Vec::new();
            for (at, module) in held.modules.iter_mut().enumerate() {
                if module.fed.curve.as_ref().is_some_and(|late| late.joined + HELD_S < ctx.now) {
                    module.fed.curve = None;
                }
                // After a takeover, each module gets one interval to report.
                let heard_s = i64::from(interval_of(&held.agent, &module.settings));
                let whole = module.module();
                let measured = measured(held.shard, &whole);
                let is_stopped = stopped.is_some_and(|safe| safe != module.id);
                if is_stopped || measured.is_none_or(|measured| measured.max(since) + heard_s >= ctx.now) {
                    continue;
                }
                if let Some(outcome) = detect_unknown(&held.agent, &whole, &module.state, ctx) {
                    found.push((at, outcome));
                }
            }
            tell_once(held, &mut found, ctx);
            for (at, outcome) in found {
                let Some(module) = held.modules.get_mut(at) else { continue };
                module.state = write(&held.agent, &module.module(), outcome);
                findings.changed.push((id, module.id));
            }
            // After a takeover, the agent's report may still be waiting in the spool.
            if since + i64::from(held.agent.interval_s) < ctx.now {
                let modules = held.modules.iter().map(|one| (&*one.settings, one.state.status));
                findings.auto_disabled.extend(auto_disable(&held.agent, modules, ctx.now));
            }
        }
        findings
    }
}

/// Replaces the unknown events of report-fed modules with a single event if the whole agent has stopped
/// reporting, even if the modules time out at different times.
fn tell_once(held: &mut HeldAgent, found: &mut [(usize, Outcome)], ctx: &Context<'_>) {
    let is_fed = |at: usize| held.modules.get(at).is_some_and(|held| !held.settings.is_check());
    let mut found: Vec<_> = found.iter_mut().filter(|(at, _)| is_fed(*at)).collect();
    let is_unknown = |event: &Event| event.event_type == EventType::GoingUnknown;
    if !held.is_silent(ctx.now) || !found.iter().any(|(_, outcome)| outcome.events.iter().any(is_unknown)) {
        return;
    }
    let names: Vec<&str> =
        found.iter().filter_map(|(at, _)| Some(held.modules.get(*at)?.settings.name.as_str())).collect();
    let event = silent_agent(&held.agent, &names, ctx);
    found.iter_mut().for_each(|(_, outcome)| outcome.events.retain(|event| !is_unknown(event)));
    if held.silence_told == 0
        && let Some((_, outcome)) = found.first_mut()
    {
        held.silence_told = ctx.now;
        outcome.events.push(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::{AgentInfo, AgentOwn, ModuleType, Reading, Settings, Status, process};
    use elpis_store::{LoadedAgent, Seen};

    #[test]
    fn a_silent_agent_is_told_once_and_so_is_its_return() {
        let agent = Agent {
            id: AgentId(1),
            alias: "web".into(),
            interval_s: 60,
            last_contact: 1000,
            ..Agent::default()
        };
        let module = |n: u32| {
            let mut module = Module::with_defaults(agent.id, &format!("m{n}"), ModuleType::GENERIC_DATA);
            (module.id, module.position) = (ModuleId(n), 0);
            // One module has its own interval and becomes unknown later.
            module.interval_s = if n == 3 { 300 } else { 0 };
            let state = ModuleState {
                data: "1.00000".into(),
                utimestamp: 1000,
                timestamp: 1000,
                ..ModuleState::default()
            };
            let normal = Status::Normal;
            let state =
                ModuleState { status: normal, known_status: normal, last_known_status: normal, ..state };
            (module, state)
        };
        let modules = (1..=3).map(module).collect();
        let (info, own) = (AgentInfo::default(), AgentOwn::default());
        let mut roster = Roster::default();
        let (seen, alerts) = (Seen::default(), Default::default());
        let (settings, mut rounds, mut said) = (Settings::default(), Rounds::default(), Vec::new());
        let start = Context { now: 0, local_offset_s: 0, mute: false, settings: &settings };
        roster.put(LoadedAgent { agent, modules, seen, next_position: 3, info, own, alerts }, &start);
        for now in [1100, 1121, 1200, 1601, 1700] {
            let ctx = Context { now, local_offset_s: 0, mute: false, settings: &settings };
            rounds.look(
                &mut roster,
                |_| true,
                |_, _| Some(0),
                &ctx,
                |_, _, outcome| {
                    said.extend(outcome.events.iter().map(|event| (now, event.text.clone())));
                    outcome.state
                },
            );
        }
        assert_eq!(said, [(1121, "No data from agent 'web': 2 modules are unknown (m1, m2)".to_owned())]);
        let held = roster.get_mut(AgentId(1)).unwrap();
        assert!(held.modules.iter().all(|held| held.state.status == Status::Unknown));

        let ctx = Context { now: 2000, local_offset_s: 0, mute: false, settings: &settings };
        assert_eq!(held.is_heard(&ctx).unwrap().text, "Agent 'web' is reporting again");
        assert!(held.is_heard(&ctx).is_none());
        let reading = Reading { time: 2000, raw: "1".into(), given_status: None };
        let before = held.modules[0].state.clone();
        let back = process(&held.agent, &held.modules[0].module(), &before, &reading, &ctx);
        let was_worse = ModuleState { known_status: Status::Critical, ..before.clone() };
        let told_itself = ModuleState { last_status_change: 1100, ..before.clone() };
        assert!(held.says_nothing_new(&before, &back, 2000));
        assert!(!held.says_nothing_new(&was_worse, &back, 2000));
        assert!(!held.says_nothing_new(&told_itself, &back, 2000));
    }
}
