//! PURE: Formats values with their units for pages. The API keeps the plain form of [`Module::format_value`].

use crate::labels::format_span;
use elpis_monitor::format::format_number;
use elpis_monitor::{Module, ModuleState, Status, ValueKind};

/// The unit symbols to which an SI prefix can be attached.
const PREFIXABLE_UNITS: [&str; 13] =
    ["bit", "bit/s", "bits/s", "b/s", "bps", "pps", "B", "B/s", "Hz", "W", "Wh", "V", "VA"];
const HOUR_S: f64 = 3600.0;
/// Longer times are shown as plain numbers.
const MAX_SPAN_S: f64 = 1e10;

/// Formats a number with its unit, such as `14.49 kbit/s` or `14.49k errors/s`.
pub fn format_with_unit(number: f64, unit: &str) -> String {
    let text = format_number(number);
    match text.strip_suffix(['k', 'M', 'G', 'T']) {
        _ if unit.is_empty() => text.clone(),
        Some(digits) if PREFIXABLE_UNITS.contains(&unit) => {
            format!("{digits}\u{a0}{}{unit}", &text[digits.len()..])
        }
        _ => format!("{text}\u{a0}{unit}"),
    }
}

/// Like [`format_with_unit`], but shows a time that is hard to read in its own unit as a span, such as `9 h 37 min`.
pub fn format_quantity(number: f64, unit: &str) -> String {
    let unit_s = match unit {
        "ms" if number >= 10_000.0 => return format_quantity(number / 1000.0, "s"),
        "s" | "sec" | "seconds" => 1.0,
        "min" | "minutes" => 60.0,
        "h" | "hours" => HOUR_S,
        "d" | "days" => 24.0 * HOUR_S,
        _ => return format_with_unit(number, unit),
    };
    let seconds = (number * unit_s).round();
    let is_hard_to_read = if unit_s < HOUR_S { seconds >= HOUR_S } else { number.fract() != 0.0 };
    if is_hard_to_read && (1.0..MAX_SPAN_S).contains(&seconds) {
        format_span(seconds as i64).replace(' ', "\u{a0}")
    } else {
        format_with_unit(number, unit)
    }
}

/// Converts `plain`, the result of [`Module::format_value`] for `data`, to the form for pages.
pub fn reformat_value(data: &str, plain: &str) -> String {
    match (data.parse::<f64>(), plain.split_once('\u{a0}')) {
        (Ok(number), Some((digits, unit))) if digits == format_number(number) => {
            format_quantity(number, unit)
        }
        _ => plain.to_owned(),
    }
}

/// Formats a value of a module with its unit. `data` is the value as stored in the module's state.
pub fn format_value(module: &Module, data: &str) -> String {
    reformat_value(data, &module.format_value(data))
}

/// Returns the time of a counter's first sample, if the module has no value only because it needs a second one.
pub fn first_counter_sample(module: &Module, state: &ModuleState) -> Option<i64> {
    let is_counter = matches!(module.module_type.kind(), ValueKind::Rate | ValueKind::Difference);
    let is_waiting = is_counter && state.status == Status::NotInit && state.data.is_empty();
    state.increment.filter(|_| is_waiting).map(|(_, at)| at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::{AgentId, ModuleType};

    fn module(module_type: &str, unit: &str) -> Module {
        let module_type = ModuleType::from_name(module_type).unwrap();
        Module { unit: unit.to_owned(), ..Module::with_defaults(AgentId(1), "m", module_type) }
    }

    #[test]
    fn attaches_prefixes_to_symbols_and_shows_times_as_spans() {
        for (data, unit, expected) in [
            ("14490", "bit/s", "14.49 kbit/s"),
            ("-3200000000", "W", "-3.2 GW"),
            ("950", "bit/s", "950 bit/s"),
            ("14490", "errors/s", "14.49k errors/s"),
            ("14490", "MB", "14.49k MB"),
            ("14490", "", "14.49k"),
            ("0.4011", "days", "9 h 37 min"),
            ("57", "days", "57 days"),
            ("-1.5", "days", "-1.5 days"),
            ("75.5", "s", "75.5 s"),
            ("90000", "s", "1 d 1 h"),
            ("14490", "ms", "14.49 s"),
            ("", "days", "–"),
        ] {
            assert_eq!(format_value(&module("generic_data", unit), data).replace('\u{a0}', " "), expected);
        }
        assert_eq!(format_value(&module("generic_data_string", "B"), "14490"), "14490\u{a0}B");
    }
}
