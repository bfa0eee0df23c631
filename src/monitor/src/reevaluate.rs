//! Applies changed thresholds immediately by re-evaluating a module's last value.

use crate::event::state_event;
use crate::flip_flop::reset_counters;
use crate::process::finish;
use crate::threshold::judge;
use crate::{Agent, Context, Module, ModuleState, Outcome, Status};

/// Re-evaluates a module whose settings changed from `before` to `module`. Returns `None` if nothing changes
/// until the next sample.
pub fn rejudge(
    agent: &Agent,
    before: &Module,
    module: &Module,
    state: &ModuleState,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    let same = before.warning == module.warning && before.critical == module.critical;
    let is_over = agent.disabled || module.disabled || state.timestamp == 0;
    if same || is_over {
        return None;
    }
    let number = if module.is_text() { None } else { Some(state.data.parse::<f64>().ok()?) };
    // A percentage threshold needs two samples, so it is treated as off until the next sample arrives.
    let was_relative = before.warning.percentage || before.critical.percentage;
    let raw_before = judge(before, &state.data, number, None, "").unwrap_or(Status::Unknown);
    if !was_relative && raw_before != state.last_known_status {
        // The status did not come from the thresholds: it was set by the report or by warning escalation.
        return None;
    }
    let mut next = state.clone();
    let raw = match judge(module, &state.data, number, None, "") {
        Ok(raw) => {
            if raw_before == Status::Unknown {
                next.last_error.clear();
            }
            raw
        }
        Err(why) => {
            next.last_error = why;
            Status::Unknown
        }
    };
    if raw == state.last_known_status && next.last_error == state.last_error {
        // The raw status is unchanged, so a pending flip-flop change still needs its consecutive samples.
        return None;
    }
    let is_silent = state.status == Status::Unknown && state.known_status != Status::Unknown;
    (next.known_status, next.last_known_status) = (raw, raw);
    let mut events = Vec::new();
    if !is_silent {
        (next.status, next.last_status) = (raw, raw);
        if state.status != raw {
            events.extend(state_event(agent, module, state.status, raw, true, &state.data, ctx));
        }
    }
    (next.status_changes, next.warning_count) = (0, 0);
    reset_counters(&mut next);
    Some(finish(state, next, None, false, events, ctx.now))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, ModuleType, Settings, Threshold};

    fn module(critical: &str) -> Module {
        let mut module = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        module.critical = Threshold::typed(critical, "", false).unwrap();
        module
    }

    fn judged(before: &str, after: &str, state: &ModuleState) -> Option<Outcome> {
        let settings = Settings::default();
        let ctx = Context { now: 1000, local_offset_s: 0, mute: false, settings: &settings };
        rejudge(&Agent::default(), &module(before), &module(after), state, &ctx)
    }

    fn state(data: &str, status: Status) -> ModuleState {
        ModuleState {
            data: data.into(),
            status,
            known_status: status,
            last_status: status,
            last_known_status: status,
            timestamp: 900,
            utimestamp: 900,
            ..ModuleState::default()
        }
    }

    #[test]
    fn the_last_value_is_judged_by_the_new_limits_at_once() {
        let normal = state("95.00000", Status::Normal);
        let outcome = judged("none", "90..", &normal).unwrap();
        assert_eq!(
            (outcome.state.status, outcome.changed),
            (Status::Critical, Some((Status::Normal, Status::Critical)))
        );
        assert!(outcome.state_row_changed && outcome.row.is_none() && outcome.events.len() == 1);
        let back = judged("90..", "96..", &outcome.state).unwrap();
        assert_eq!((back.state.status, back.state.last_status_change), (Status::Normal, 1000));
        assert!(judged("90..", "90..", &normal).is_none());
        assert!(judged("none", "+30%", &normal).is_none());
        assert_eq!(judged("+30%", "90..", &normal).unwrap().state.status, Status::Critical);
        let critical = state("95.00000", Status::Critical);
        assert_eq!(judged("90..", "+30%", &critical).unwrap().state.status, Status::Normal);
        // One of several required critical samples has arrived. New thresholds that give the same raw status
        // do not confirm it.
        let waits = ModuleState { last_known_status: Status::Critical, ..normal.clone() };
        assert!(judged("90..", "91..", &waits).is_none());
        assert!(judged("none", "90..", &ModuleState::default()).is_none());
    }

    #[test]
    fn what_its_file_said_of_a_value_stands_and_a_silent_module_stays_unknown() {
        let given = state("1.00000", Status::Critical);
        assert!(judged("none", "90..", &given).is_none());
        let silent = ModuleState {
            status: Status::Unknown,
            last_status: Status::Unknown,
            ..state("95", Status::Normal)
        };
        let outcome = judged("none", "90..", &silent).unwrap();
        assert_eq!((outcome.state.status, outcome.state.known_status), (Status::Unknown, Status::Critical));
        assert!(outcome.events.is_empty() && outcome.changed.is_none());
    }
}
