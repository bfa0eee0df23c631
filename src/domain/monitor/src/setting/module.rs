//! Module settings.

use super::{FieldType, Setting, check_length, format_bool, parse_bool, parse_line, parse_u32};
use crate::check::CHECK_TYPES;
use crate::time::{Unit, parse_duration_in};
use crate::{FlipFlop, Module, Threshold};
use std::collections::HashSet;
use std::sync::LazyLock;

/// Maximum interval in seconds: one month.
const MAX_INTERVAL_S: u32 = 31 * 86_400;
/// Maximum number of consecutive samples that a status change can require.
const MAX_CONSECUTIVE_SAMPLES: u32 = 1000;

fn always(_: &Module) -> bool {
    true
}

fn can_be_renamed(module: &Module) -> bool {
    !module.is_reported()
}

fn is_number(module: &Module) -> bool {
    !module.is_text()
}

/// Returns the settings of modules and of all check types, in the order in which they are applied and displayed.
pub fn module_settings() -> &'static [Setting<Module>] {
    static ALL: LazyLock<Vec<Setting<Module>>> = LazyLock::new(|| {
        let mut names = HashSet::new();
        let all = COMMON.iter().chain(CHECK_TYPES.iter().flat_map(|one| one.settings.iter().copied()));
        all.filter(|setting| names.insert(setting.name)).map(|setting| Setting { ..*setting }).collect()
    });
    &ALL
}

/// The settings that do not depend on a check type.
static COMMON: &[Setting<Module>] = &[
    Setting {
        name: "name",
        label: "Name",
        help: "Unique within the agent. Only checks and derived modules can be renamed; other modules get their \
            names from the agent's reports",
        field_type: FieldType::Text,
        applies_to: can_be_renamed,
        get: |m| m.name.clone(),
        set: |m, input| match parse_line(input, 600)? {
            name if name.is_empty() => Err("the name must not be empty".to_owned()),
            name => {
                m.name = name;
                Ok(())
            }
        },
    },
    Setting {
        name: "description",
        label: "Description",
        help: "Free-text description",
        field_type: FieldType::Multiline,
        applies_to: always,
        get: |m| m.description.clone(),
        set: |m, input| {
            m.description = check_length(input.trim(), 16_000)?;
            Ok(())
        },
    },
    Setting {
        name: "module_group",
        label: "Module group",
        help: "Any name that groups related modules on the agent's page, such as Storage; empty = none",
        field_type: FieldType::Text,
        applies_to: always,
        get: |m| m.group_name().to_owned(),
        set: |m, input| {
            m.set_group_name(&parse_line(input, 100)?);
            Ok(())
        },
    },
    Setting {
        name: "tags",
        label: "Tags",
        help: "Words such as env:prod, customer-a, separated by commas or spaces. To keep the existing tags, list only changes: \
               +env:prod, -env:test. Only such a change removes an alert: tag",
        field_type: FieldType::Text,
        applies_to: always,
        get: |m| m.tags().assigned.as_str().to_owned(),
        set: |m, input| {
            m.assign_tags(&m.tags().assigned.edited_keeping_alerts(input)?);
            Ok(())
        },
    },
    Setting {
        name: "unit",
        label: "Unit",
        help: "Unit displayed after each value, such as % or ms",
        field_type: FieldType::Text,
        applies_to: is_number,
        get: |m| m.unit.clone(),
        set: |m, input| {
            m.unit = parse_line(input, 100)?;
            Ok(())
        },
    },
    Setting {
        name: "interval",
        label: "Interval",
        help: "Time between samples, in seconds or as a duration such as 5m or 1h; 0 = the agent's interval",
        field_type: FieldType::Duration,
        applies_to: always,
        get: |m| m.interval_s.to_string(),
        set: |m, input| {
            m.interval_s = parse_duration_in(input, Unit::Seconds, 0..=MAX_INTERVAL_S)?;
            Ok(())
        },
    },
    Setting {
        name: "warning",
        label: "Warning threshold",
        help: "Values that cause a warning: 80.. (80 or more), >80, ..10 (below 10), 10..20 (at least 10 and \
            below 20), !10..20 (outside that range) or none. For text modules, a regular expression",
        field_type: FieldType::Range,
        applies_to: always,
        get: |m| m.warning.format(),
        set: |m, input| {
            m.warning = Threshold::parse(input, &m.unit, m.is_text())?;
            Ok(())
        },
    },
    Setting {
        name: "critical",
        label: "Critical threshold",
        help: "Values that are critical, in the same format as the warning threshold. Evaluated first",
        field_type: FieldType::Range,
        applies_to: always,
        get: |m| m.critical.format(),
        set: |m, input| {
            m.critical = Threshold::parse(input, &m.unit, m.is_text())?;
            Ok(())
        },
    },
    Setting {
        name: "values_in_a_row",
        label: "Consecutive samples",
        help: "Number of consecutive samples required for a status change (flip-flop). Use three numbers to \
            set normal, warning and critical separately: 1,2,3",
        field_type: FieldType::Text,
        applies_to: always,
        get: |m| format_consecutive_samples(&m.flip_flop),
        set: |m, input| set_consecutive_samples(&mut m.flip_flop, input),
    },
    Setting {
        name: "accept",
        label: "Valid range",
        help: "Values outside this range, such as 0..100, are rejected; none = accept all values",
        field_type: FieldType::Range,
        applies_to: is_number,
        get: |m| match (m.min, m.max) {
            (min, max) if min == max => "none".to_owned(),
            (min, 0) if min > 0 => format!("{min}.."),
            (0, max) if max < 0 => format!("..{max}"),
            (min, max) => format!("{min}..{max}"),
        },
        set: set_valid_range,
    },
    Setting {
        name: "multiply_by",
        label: "Multiplier",
        help: "Multiply each value by this number before it is evaluated and stored (post-process)",
        field_type: FieldType::Text,
        applies_to: is_number,
        get: |m| if m.post_process == 0.0 { "1".to_owned() } else { m.post_process.to_string() },
        set: |m, input| {
            let number = crate::parse_number(input).filter(|n| *n != 0.0);
            let number = number.ok_or_else(|| format!("{input:?} is not a non-zero number"))?;
            // 0 and 1 are equivalent, so leave a stored 0 unchanged.
            if !(number == 1.0 && m.post_process == 0.0) {
                m.post_process = number;
            }
            Ok(())
        },
    },
    Setting {
        name: "disabled",
        label: "Disabled",
        help: "A disabled module accepts no samples and does not affect the agent's status",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |m| format_bool(m.disabled),
        set: |m, input| {
            m.disabled = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "quiet",
        label: "Quiet",
        help: "Mute the module's events and alerts. Its status is still shown",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |m| format_bool(m.quiet),
        set: |m, input| {
            m.quiet = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "ignore_unknown",
        label: "Ignore missing data",
        help: "The module keeps its last status when no data arrives, instead of becoming unknown",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |m| format_bool(m.ignore_unknown),
        set: |m, input| {
            m.ignore_unknown = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "history",
        label: "Store history",
        help: "Store samples for graphs; no = store only the current state",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |m| format_bool(m.history_data),
        set: |m, input| {
            m.history_data = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "custom_id",
        label: "Custom ID",
        help: "An identifier for use by external systems",
        field_type: FieldType::Text,
        applies_to: always,
        get: |m| m.custom_id.clone(),
        set: |m, input| {
            m.custom_id = parse_line(input, 255)?;
            Ok(())
        },
    },
];

/// Formats the required consecutive samples. The stored limits count repetitions, so each is one less.
fn format_consecutive_samples(ff: &FlipFlop) -> String {
    if ff.each {
        return format!("{},{},{}", ff.normal + 1, ff.warning + 1, ff.critical + 1);
    }
    (ff.limit + 1).to_string()
}

fn set_consecutive_samples(ff: &mut FlipFlop, input: &str) -> Result<(), String> {
    let numbers: Vec<u32> = input
        .split(',')
        .map(|one| parse_u32(one, 1, MAX_CONSECUTIVE_SAMPLES).map(|n| n - 1))
        .collect::<Result<_, _>>()?;
    match numbers[..] {
        [limit] => (ff.limit, ff.each) = (limit, false),
        [normal, warning, critical] => {
            (ff.each, ff.normal, ff.warning, ff.critical) = (true, normal, warning, critical);
        }
        _ => return Err(format!("{input:?} must be one number, or three numbers: normal,warning,critical")),
    }
    Ok(())
}

fn set_valid_range(module: &mut Module, input: &str) -> Result<(), String> {
    let range = Threshold::parse(input, &module.unit, false)?;
    let is_integer = |n: f64| n.fract() == 0.0 && n.abs() < 9e15;
    if range.percentage || !(is_integer(range.min) && is_integer(range.max)) {
        return Err(format!("{input:?} is not a range of whole numbers, such as 0..100"));
    }
    let (min, max) = (range.min as i64, range.max as i64);
    let is_open = max < min;
    (module.min, module.max) = match (is_open, range.inverse) {
        (false, false) => (min, max),
        // The columns store an open end as 0, so the other bound must be a positive minimum or a negative
        // maximum.
        (true, false) if min > 0 => (min, 0),
        (true, true) if min < 0 => (0, min),
        _ => return Err(format!("{input:?} is not supported; specify both bounds, such as 0..100")),
    };
    Ok(())
}
