//! Decides whether a module is shown as delayed: Elpis has fallen behind, so the module's status may be out of date
//! (docs/reference/overload.md). This is derived when a module is read, because storing it would add to the load.

use crate::{Module, ModuleState, Status};

/// Seconds by which a check may be overdue without a known cause, which covers storing its result.
const CHECK_GRACE_S: i64 = 5;

/// Which of a node's queues have fallen behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlogs {
    /// Checks are due faster than they are run.
    pub checks: bool,
    /// Reports are waiting in the spool.
    pub reports: bool,
}

/// Returns whether a module's last sample is more than two intervals old because Elpis has not run its check or stored
/// its report. `interval_s` is its effective interval.
pub fn is_delayed(
    module: &Module,
    state: &ModuleState,
    interval_s: u32,
    backlogs: Backlogs,
    now: i64,
) -> bool {
    if module.disabled
        || module.is_derived
        || module.is_push()
        || matches!(state.status, Status::Unknown | Status::NotInit)
    {
        return false;
    }
    let overdue_s = |time: i64| now - time - 2 * i64::from(interval_s.max(state.current_interval));
    match module.is_check() {
        true if backlogs.checks => overdue_s(state.last_slot) > 0,
        // A check with a remark is probably waiting for its target, which is not a delay in Elpis.
        true => {
            state.last_slot > 0 && state.last_error.is_empty() && overdue_s(state.last_slot) > CHECK_GRACE_S
        }
        false => backlogs.reports && module.is_synchronous() && overdue_s(state.timestamp) > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, Check, ModuleType};

    #[test]
    fn a_module_is_delayed_only_if_it_is_overdue_because_of_elpis() {
        let reported = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        let check = Module { check: Some(Check::default()), ..reported.clone() };
        let disabled = Module { disabled: true, ..check.clone() };
        let normal = ModuleState {
            status: Status::Normal,
            timestamp: 1000,
            last_slot: 1000,
            ..ModuleState::default()
        };
        let hanging = ModuleState { last_error: "timed out".into(), ..normal.clone() };
        let unknown = ModuleState { status: Status::Unknown, ..normal.clone() };
        let (none, both) = (Backlogs::default(), Backlogs { checks: true, reports: true });
        for (case, (module, state, backlogs, now, expected)) in [
            (&check, &normal, both, 1020, false),
            (&check, &normal, both, 1021, true),
            (&check, &normal, none, 1025, false),
            (&check, &normal, none, 1026, true),
            (&check, &hanging, none, 1100, false),
            (&check, &hanging, both, 1100, true),
            (&disabled, &normal, both, 1100, false),
            (&reported, &normal, none, 1100, false),
            (&reported, &normal, both, 1020, false),
            (&reported, &normal, both, 1021, true),
            (&reported, &unknown, both, 1100, false),
        ]
        .into_iter()
        .enumerate()
        {
            assert_eq!(is_delayed(module, state, 10, backlogs, now), expected, "case {case}");
        }
    }
}
