//! Decides when a raw status becomes the accepted status (docs/reference/monitoring.md, "Flip-flop",
//! "Persistent warnings").

use crate::{Module, ModuleState, Status};

/// Escalates a persistent warning to critical, and returns the resulting raw status.
pub(crate) fn escalate(module: &Module, state: &mut ModuleState, raw: Status) -> Status {
    if raw != Status::Warning || module.warning_time == 0 {
        state.warning_count = 0;
        return raw;
    }
    if state.status == Status::Warning {
        state.warning_count += 1;
    }
    if state.warning_count <= module.warning_time {
        return raw;
    }
    state.warning_count = module.warning_time + 1;
    Status::Critical
}

/// Updates the flip-flop counters with a raw status. Returns `true` if it becomes the accepted status.
pub(crate) fn accept(module: &Module, state: &mut ModuleState, raw: Status, time: i64, now: i64) -> bool {
    let ff = &module.flip_flop;
    let limit = match (ff.each, raw) {
        (false, _) => ff.limit,
        (true, Status::Critical) => ff.critical,
        (true, Status::Warning) => ff.warning,
        (true, _) => ff.normal,
    };
    if ff.keep_counters {
        accept_cumulative(module, state, raw, limit)
    } else {
        accept_consecutive(module, state, raw, limit, time.min(now))
    }
}

fn accept_consecutive(module: &Module, state: &mut ModuleState, raw: Status, limit: u32, time: i64) -> bool {
    let ff = &module.flip_flop;
    let same = raw == state.last_known_status;
    state.status_changes = if same { state.status_changes.min(limit) + 1 } else { 0 };
    if ff.timeout_s > 0 && limit != 0 && module.module_type.is_async() {
        let late = time > state.ff_start_utimestamp + i64::from(ff.timeout_s);
        if !same || late {
            state.ff_start_utimestamp = time;
            state.status_changes = 0;
        }
    }
    if ff.interval_s > 0 && state.status_changes < limit {
        state.current_interval = ff.interval_s;
    }
    state.status_changes >= limit && raw != state.known_status
}

fn accept_cumulative(module: &Module, state: &mut ModuleState, raw: Status, limit: u32) -> bool {
    let counter = match raw {
        Status::Critical => &mut state.ff_critical,
        Status::Warning => &mut state.ff_warning,
        _ => &mut state.ff_normal,
    };
    *counter = counter.saturating_add(1);
    let is_exceeded = *counter > limit;
    let change = is_exceeded && raw != state.known_status;
    if is_exceeded && !change && raw == Status::Normal {
        state.ff_normal = 0;
    } else if is_exceeded {
        reset_counters(state);
    }
    let settled = if change { raw } else { state.known_status };
    if module.flip_flop.interval_s > 0 && raw != settled {
        state.current_interval = module.flip_flop.interval_s;
    }
    change
}

pub(crate) fn reset_counters(state: &mut ModuleState) {
    (state.ff_normal, state.ff_warning, state.ff_critical) = (0, 0, 0);
}
