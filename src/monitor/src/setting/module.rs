//! Module and check settings.

use super::{FieldType, Setting, check_length, format_bool, parse_bool, parse_line, parse_u32};
use crate::time::{Unit, parse_duration_in};
use crate::{Check, FlipFlop, Module, Threshold};

/// Maximum interval in seconds: one month.
const MAX_INTERVAL_S: u32 = 31 * 86_400;
/// Maximum number of consecutive samples that a status change can require.
const MAX_CONSECUTIVE_SAMPLES: u32 = 1000;

fn always(_: &Module) -> bool {
    true
}

fn is_check(module: &Module) -> bool {
    module.is_check()
}

fn is_ping(module: &Module) -> bool {
    module.is_check() && module.module_type.name().contains("icmp")
}

fn is_snmp(module: &Module) -> bool {
    module.is_check() && module.module_type.name().contains("snmp")
}

fn is_number(module: &Module) -> bool {
    !module.is_text()
}

/// Returns whether the module is a TCP or UDP check.
fn is_tcp_or_udp(module: &Module) -> bool {
    module.is_check() && !is_ping(module) && !is_snmp(module)
}

fn check_of(module: &Module) -> Check {
    module.check.clone().unwrap_or_default()
}

fn set_check(module: &mut Module, set: impl FnOnce(&mut Check)) {
    if let Some(check) = &mut module.check {
        set(check);
    }
}

/// The module settings, in the order in which they are applied and displayed.
pub static MODULE_SETTINGS: &[Setting<Module>] = &[
    Setting {
        name: "name",
        label: "Name",
        help: "Unique within the agent. Only checks can be renamed; other modules get their names from the \
            agent's reports",
        field_type: FieldType::Text,
        applies_to: is_check,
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
        help: "Values that cause a warning: 80.. (80 or more), ..10 (below 10), 10..20 (at least 10 and \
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
    Setting {
        name: "target",
        label: "Target",
        help: "Host name or IP address to check; auto = the agent's address",
        field_type: FieldType::Text,
        applies_to: is_check,
        get: |m| check_of(m).target,
        set: |m, input| {
            let target = parse_line(input, 255)?;
            let invalid = |c: char| !(c.is_alphanumeric() || ".-_:%".contains(c));
            if let Some(invalid) = target.chars().find(|c| invalid(*c)) {
                return Err(format!("{input:?} is not a host name or IP address: it contains {invalid:?}"));
            }
            set_check(m, |check| check.target = target);
            Ok(())
        },
    },
    Setting {
        name: "port",
        label: "Port",
        help: "Port on the target; for SNMP, 0 = the default port",
        field_type: FieldType::Number,
        applies_to: |m| is_tcp_or_udp(m) || is_snmp(m),
        get: |m| check_of(m).port.to_string(),
        set: |m, input| {
            let port = parse_u32(input, u32::from(is_tcp_or_udp(m)), 65_535)?;
            set_check(m, |check| check.port = u16::try_from(port).unwrap_or(0));
            Ok(())
        },
    },
    Setting {
        name: "send",
        label: "Send",
        help: "Text to send; ^M is a line break, and | separates exchanges",
        field_type: FieldType::Sensitive,
        applies_to: is_tcp_or_udp,
        get: |m| check_of(m).send,
        set: |m, input| {
            let text = parse_line(input, 16_000)?;
            set_check(m, |check| check.send = text);
            Ok(())
        },
    },
    Setting {
        name: "expect",
        label: "Expect",
        help: "Regular expression that the response must contain; empty = any response",
        field_type: FieldType::Text,
        applies_to: is_tcp_or_udp,
        get: |m| check_of(m).expect,
        set: |m, input| {
            let text = parse_line(input, 16_000)?;
            if let Some(why) = crate::Pattern::from(text.clone()).compile_error() {
                return Err(why.to_owned());
            }
            set_check(m, |check| check.expect = text);
            Ok(())
        },
    },
    Setting {
        name: "snmp_version",
        label: "SNMP version",
        help: "SNMP version that the device supports",
        field_type: FieldType::Choice(&["1", "2c"]),
        applies_to: is_snmp,
        get: |m| if check_of(m).send.trim().starts_with('2') { "2c" } else { "1" }.to_owned(),
        set: |m, input| {
            let version = match input.trim() {
                "1" => "1",
                "2" | "2c" => "2c",
                _ => return Err(format!("{input:?} is not a supported SNMP version; use 1 or 2c")),
            };
            set_check(m, |check| check.send = version.to_owned());
            Ok(())
        },
    },
    Setting {
        name: "oid",
        label: "OID",
        help: "Numeric OID, such as 1.3.6.1.2.1.1.3.0",
        field_type: FieldType::Text,
        applies_to: is_snmp,
        get: |m| check_of(m).oid,
        set: |m, input| {
            let oid = input.trim().trim_start_matches('.');
            let number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
            if !oid.contains('.') || !oid.split('.').all(number) || oid.len() > 255 {
                return Err(format!("{input:?} is not a numeric OID such as 1.3.6.1.2.1.1.3.0"));
            }
            let oid = oid.to_owned();
            set_check(m, |check| check.oid = oid);
            Ok(())
        },
    },
    Setting {
        name: "community",
        label: "Community",
        help: "SNMP community",
        field_type: FieldType::Secret,
        applies_to: is_snmp,
        get: |m| check_of(m).community,
        set: |m, input| {
            let text = parse_line(input, 255)?;
            set_check(m, |check| check.community = text);
            Ok(())
        },
    },
    Setting {
        name: "timeout",
        label: "Timeout",
        help: "Timeout for each attempt, in seconds or as a duration such as 2m; 0 = the default",
        field_type: FieldType::Duration,
        applies_to: is_check,
        get: |m| check_of(m).timeout_s.to_string(),
        set: |m, input| {
            let seconds = parse_duration_in(input, Unit::Seconds, 0..=600)?;
            set_check(m, |check| check.timeout_s = seconds);
            Ok(())
        },
    },
    Setting {
        name: "packets",
        label: "Packets",
        help: "Echo requests per ping. The target is down if all are lost; 0 = the default",
        field_type: FieldType::Number,
        applies_to: is_ping,
        get: |m| check_of(m).retries.to_string(),
        set: |m, input| {
            let packets = parse_u32(input, 0, 20)?;
            set_check(m, |check| check.retries = packets);
            Ok(())
        },
    },
    Setting {
        name: "tries",
        label: "Attempts",
        help: "Total number of attempts, including retries, before the check fails; 0 = the default",
        field_type: FieldType::Number,
        applies_to: |m| is_check(m) && !is_ping(m),
        get: |m| check_of(m).retries.to_string(),
        set: |m, input| {
            let tries = parse_u32(input, 0, 11)?;
            set_check(m, |check| check.retries = tries);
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
