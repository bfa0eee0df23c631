//! Applies changed thresholds immediately by re-evaluating a module's last value.

use crate::event::status_change_event;
use crate::flip_flop::reset_counters;
use crate::process::build_outcome;
use crate::threshold::evaluate;
use crate::{Agent, Context, Module, ModuleState, Outcome, Status};

/// Re-evaluates a module whose settings changed from `before` to `module`. Returns `None` if nothing changes
/// until the next sample.
pub fn reevaluate_thresholds(
    agent: &Agent,
    before: &Module,
    module: &Module,
    state: &ModuleState,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    let same = before.warning == module.warning && before.critical == module.critical;
    let is_inactive = agent.disabled || module.disabled || state.timestamp == 0;
    if same || is_inactive {
        return None;
    }
    let number = if module.is_text() { None } else { Some(state.data.parse::<f64>().ok()?) };
    // A percentage threshold needs two samples, so it is treated as off until the next sample arrives.
    let was_relative = before.warning.percentage || before.critical.percentage;
    let raw_before = evaluate(before, &state.data, number, None, "").unwrap_or(Status::Unknown);
    if !was_relative && raw_before != state.last_known_status {
        // The status did not come from the thresholds: it was set by the report or by warning escalation.
        return None;
    }
    let mut next = state.clone();
    let raw = match evaluate(module, &state.data, number, None, "") {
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
    let has_no_data = state.status == Status::Unknown && state.known_status != Status::Unknown;
    (next.known_status, next.last_known_status) = (raw, raw);
    let mut events = Vec::new();
    if !has_no_data {
        (next.status, next.last_status) = (raw, raw);
        if state.status != raw {
            events.extend(status_change_event(agent, module, state.status, raw, true, &state.data, ctx));
        }
    }
    (next.status_changes, next.warning_count) = (0, 0);
    reset_counters(&mut next);
    Some(build_outcome(state, next, None, false, events, ctx.now))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, GlobalSettings, ModuleType, Threshold};

    fn module(critical: &str) -> Module {
        let mut module = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        module.critical = Threshold::parse(critical, "", false).unwrap();
        module
    }

    fn reevaluate_with(before: &str, after: &str, state: &ModuleState) -> Option<Outcome> {
        let settings = GlobalSettings::default();
        let ctx = Context { now: 1000, local_offset_s: 0, mute: false, settings: &settings };
        reevaluate_thresholds(&Agent::default(), &module(before), &module(after), state, &ctx)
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
    fn applies_new_thresholds_to_last_value_immediately() {
        let normal = state("95.00000", Status::Normal);
        let outcome = reevaluate_with("none", "90..", &normal).unwrap();
        assert_eq!(
            (outcome.state.status, outcome.status_change),
            (Status::Critical, Some((Status::Normal, Status::Critical)))
        );
        assert!(outcome.state_row_changed && outcome.row.is_none() && outcome.events.len() == 1);
        let back = reevaluate_with("90..", "96..", &outcome.state).unwrap();
        assert_eq!((back.state.status, back.state.last_status_change), (Status::Normal, 1000));
        assert!(reevaluate_with("90..", "90..", &normal).is_none());
        assert!(reevaluate_with("none", "+30%", &normal).is_none());
        assert_eq!(reevaluate_with("+30%", "90..", &normal).unwrap().state.status, Status::Critical);
        let critical = state("95.00000", Status::Critical);
        assert_eq!(reevaluate_with("90..", "+30%", &critical).unwrap().state.status, Status::Normal);
        // One of several required critical samples has arrived. New thresholds that give the same raw status
        // do not confirm it.
        let pending = ModuleState { last_known_status: Status::Critical, ..normal.clone() };
        assert!(reevaluate_with("90..", "91..", &pending).is_none());
        assert!(reevaluate_with("none", "90..", &ModuleState::default()).is_none());
    }

    #[test]
    fn preserves_reported_status_and_unknown_status() {
        let given = state("1.00000", Status::Critical);
        assert!(reevaluate_with("none", "90..", &given).is_none());
        let no_data = ModuleState {
            status: Status::Unknown,
            last_status: Status::Unknown,
            ..state("95", Status::Normal)
        };
        let outcome = reevaluate_with("none", "90..", &no_data).unwrap();
        assert_eq!((outcome.state.status, outcome.state.known_status), (Status::Unknown, Status::Critical));
        assert!(outcome.events.is_empty() && outcome.status_change.is_none());
    }
}
