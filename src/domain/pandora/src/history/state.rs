//! A module's latest value and status.

use crate::Row;
use elpis_monitor::{Module, ModuleState, Status, evaluate_thresholds, format_five_decimals};

/// Returns after how many seconds without a value the source makes a module unknown.
pub fn timeout_s(interval_s: u32) -> i64 {
    2 * i64::from(interval_s)
}

/// Translates a row of `tagente_estado`, unless it has no value. `last_sample` is the time of the newest stored sample.
///
/// A counter's base is left out, since its first rate would span the time since the import. So is the time of the last
/// stored sample, which makes Elpis store its first own value even if that is the same.
pub fn state(row: &Row, module: &Module, interval_s: u32, last_sample: i64, now: i64) -> Option<ModuleState> {
    let status = u8::try_from(row.int("estado")).ok().and_then(Status::from_number)?;
    if status == Status::NotInit || row.int("utimestamp") <= 0 {
        return None;
    }
    let data = match row.raw("datos") {
        text if module.is_text() => text.to_owned(),
        text => format_five_decimals(text.trim().parse().ok().filter(|number: &f64| number.is_finite())?),
    };
    let at = row.int("utimestamp").max(last_sample).min(now);
    let current_interval = u32::try_from(row.int("current_interval")).unwrap_or(0).max(interval_s);
    let last_status_change = match row.int("last_status_change") {
        changed if status == Status::Unknown && changed > at => changed.min(now),
        _ if status == Status::Unknown => (at + timeout_s(current_interval)).min(now),
        changed @ 1.. => changed.min(at),
        _ => at,
    };
    // To alert rules, a known status of unknown means a value that cannot be evaluated, and not a missing one.
    let known_status = match status {
        Status::Unknown => {
            let number = data.parse().ok().filter(|_| !module.is_text());
            evaluate_thresholds(module, &data, number, None, &data).unwrap_or(Status::Unknown)
        }
        known => known,
    };
    Some(ModuleState {
        data,
        status,
        known_status,
        last_status: status,
        last_known_status: known_status,
        utimestamp: at,
        timestamp: at,
        current_interval,
        last_status_change,
        last_error: ModuleState::IMPORTED.to_owned(),
        ..ModuleState::default()
    })
}
