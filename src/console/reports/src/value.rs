//! PURE: Explains why a module has no value yet.

use elpis_monitor::{Module, ModuleState, Status, ValueKind};

/// Returns the time of a counter's first sample, if the module has no value only because it needs a second one.
pub fn first_counter_sample(module: &Module, state: &ModuleState) -> Option<i64> {
    let is_counter = matches!(module.module_type.kind(), ValueKind::Rate | ValueKind::Difference);
    let is_waiting = is_counter && state.status == Status::NotInit && state.data.is_empty();
    state.increment.filter(|_| is_waiting).map(|(_, at)| at)
}
