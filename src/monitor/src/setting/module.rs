//! Module and check settings.

use super::{Setting, Typed, flag, line, long, whole, yes_no};
use crate::time::{Unit, parse_duration_in};
use crate::{Check, FlipFlop, Module, Threshold};

/// Maximum interval in seconds: one month.
const LONGEST_S: u32 = 31 * 86_400;
/// Maximum number of consecutive samples that a status change can require.
const MOST_IN_A_ROW: u32 = 1000;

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
fn talks(module: &Module) -> bool {
    module.is_check() && !is_ping(module) && !is_snmp(module)
}

fn of(module: &Module) -> Check {
    module.check.clone().unwrap_or_default()
}

fn set_check(module: &mut Module, set: impl FnOnce(&mut Check)) {
    if let Some(check) = &mut module.check {
        set(check);
    }
}

/// The module settings, in the order in which they are applied and displayed.
pub static MODULE: &[Setting<Module>] = &[
    Setting {
        name: "name",
        label: "Name",
        help: "Unique within the agent. Only checks can be renamed; other modules get their names from the \
         agent's reports",
        typed: Typed::Text,
        has: is_check,
        get: |m| m.name.clone(),
        set: |m, typed| match line(typed, 600)? {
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
        typed: Typed::Lines,
        has: always,
        get: |m| m.description.clone(),
        set: |m, typed| {
            m.description = long(typed.trim(), 16_000)?;
            Ok(())
        },
    },
    Setting {
        name: "unit",
        label: "Unit",
        help: "Unit displayed after each value, such as % or ms",
        typed: Typed::Text,
        has: is_number,
        get: |m| m.unit.clone(),
        set: |m, typed| {
            m.unit = line(typed, 100)?;
            Ok(())
        },
    },
    Setting {
        name: "interval",
        label: "Interval",
        help: "Time between samples, in seconds or as a duration such as 5m or 1h; 0 = the agent's interval",
        typed: Typed::Duration,
        has: always,
        get: |m| m.interval_s.to_string(),
        set: |m, typed| {
            m.interval_s = parse_duration_in(typed, Unit::Seconds, 0..=LONGEST_S)?;
            Ok(())
        },
    },
    Setting {
        name: "warning",
        label: "Warning threshold",
        help: "Values that cause a warning: 80.. (80 or more), ..10 (below 10), 10..20 (at least 10 and \
         below 20), !10..20 (outside that range) or none. For text modules, a regular expression",
        typed: Typed::Range,
        has: always,
        get: |m| m.warning.shown(),
        set: |m, typed| {
            m.warning = Threshold::typed(typed, &m.unit, m.is_text())?;
            Ok(())
        },
    },
    Setting {
        name: "critical",
        label: "Critical threshold",
        help: "Values that are critical, in the same format as the warning threshold. Evaluated first",
        typed: Typed::Range,
        has: always,
        get: |m| m.critical.shown(),
        set: |m, typed| {
            m.critical = Threshold::typed(typed, &m.unit, m.is_text())?;
            Ok(())
        },
    },
    Setting {
        name: "values_in_a_row",
        label: "Consecutive samples",
        help: "Number of consecutive samples required for a status change (flip-flop). Use three numbers to \
         set normal, warning and critical separately: 1,2,3",
        typed: Typed::Text,
        has: always,
        get: |m| in_a_row(&m.flip_flop),
        set: |m, typed| set_in_a_row(&mut m.flip_flop, typed),
    },
    Setting {
        name: "accept",
        label: "Valid range",
        help: "Values outside this range, such as 0..100, are rejected; none = accept all values",
        typed: Typed::Range,
        has: is_number,
        get: |m| match (m.min, m.max) {
            (min, max) if min == max => "none".to_owned(),
            (min, 0) if min > 0 => format!("{min}.."),
            (0, max) if max < 0 => format!("..{max}"),
            (min, max) => format!("{min}..{max}"),
        },
        set: set_accept,
    },
    Setting {
        name: "multiply_by",
        label: "Multiplier",
        help: "Multiply each value by this number before it is evaluated and stored (post-process)",
        typed: Typed::Text,
        has: is_number,
        get: |m| if m.post_process == 0.0 { "1".to_owned() } else { m.post_process.to_string() },
        set: |m, typed| {
            let number = crate::parse_number(typed).filter(|n| *n != 0.0);
            let number = number.ok_or_else(|| format!("{typed:?} is not a non-zero number"))?;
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
        typed: Typed::Flag,
        has: always,
        get: |m| yes_no(m.disabled),
        set: |m, typed| {
            m.disabled = flag(typed)?;
            Ok(())
        },
    },
    Setting {
        name: "quiet",
        label: "Quiet",
        help: "Mute the module's events and alerts. Its status is still shown",
        typed: Typed::Flag,
        has: always,
        get: |m| yes_no(m.quiet),
        set: |m, typed| {
            m.quiet = flag(typed)?;
            Ok(())
        },
    },
    Setting {
        name: "ignore_unknown",
        label: "Ignore missing data",
        help: "The module keeps its last status when no data arrives, instead of becoming unknown",
        typed: Typed::Flag,
        has: always,
        get: |m| yes_no(m.ignore_unknown),
        set: |m, typed| {
            m.ignore_unknown = flag(typed)?;
            Ok(())
        },
    },
    Setting {
        name: "history",
        label: "Store history",
        help: "Store samples for graphs; no = store only the current state",
        typed: Typed::Flag,
        has: always,
        get: |m| yes_no(m.history_data),
        set: |m, typed| {
            m.history_data = flag(typed)?;
            Ok(())
        },
    },
    Setting {
        name: "custom_id",
        label: "Custom ID",
        help: "An identifier for use by external systems",
        typed: Typed::Text,
        has: always,
        get: |m| m.custom_id.clone(),
        set: |m, typed| {
            m.custom_id = line(typed, 255)?;
            Ok(())
        },
    },
    Setting {
        name: "target",
        label: "Target",
        help: "Host name or IP address to check; auto = the agent's address",
        typed: Typed::Text,
        has: is_check,
        get: |m| of(m).target,
        set: |m, typed| {
            let target = line(typed, 255)?;
            let odd = |c: char| !(c.is_alphanumeric() || ".-_:%".contains(c));
            if let Some(odd) = target.chars().find(|c| odd(*c)) {
                return Err(format!("{typed:?} is not a host name or IP address: it contains {odd:?}"));
            }
            set_check(m, |check| check.target = target);
            Ok(())
        },
    },
    Setting {
        name: "port",
        label: "Port",
        help: "Port on the target; for SNMP, 0 = the default port",
        typed: Typed::Number,
        has: |m| talks(m) || is_snmp(m),
        get: |m| of(m).port.to_string(),
        set: |m, typed| {
            let port = whole(typed, u32::from(talks(m)), 65_535)?;
            set_check(m, |check| check.port = u16::try_from(port).unwrap_or(0));
            Ok(())
        },
    },
    Setting {
        name: "send",
        label: "Send",
        help: "Text to send; ^M is a line break, and | separates exchanges",
        typed: Typed::Text,
        has: talks,
        get: |m| of(m).send,
        set: |m, typed| {
            let text = line(typed, 16_000)?;
            set_check(m, |check| check.send = text);
            Ok(())
        },
    },
    Setting {
        name: "expect",
        label: "Expect",
        help: "Regular expression that the response must contain; empty = any response",
        typed: Typed::Text,
        has: talks,
        get: |m| of(m).expect,
        set: |m, typed| {
            let text = line(typed, 16_000)?;
            if let Some(why) = crate::Pattern::from(text.clone()).problem() {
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
        typed: Typed::Choice(&["1", "2c"]),
        has: is_snmp,
        get: |m| if of(m).send.trim().starts_with('2') { "2c" } else { "1" }.to_owned(),
        set: |m, typed| {
            let version = match typed.trim() {
                "1" => "1",
                "2" | "2c" => "2c",
                _ => return Err(format!("{typed:?} is not a supported SNMP version; use 1 or 2c")),
            };
            set_check(m, |check| check.send = version.to_owned());
            Ok(())
        },
    },
    Setting {
        name: "oid",
        label: "OID",
        help: "Numeric OID, such as 1.3.6.1.2.1.1.3.0",
        typed: Typed::Text,
        has: is_snmp,
        get: |m| of(m).oid,
        set: |m, typed| {
            let oid = typed.trim().trim_start_matches('.');
            let number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
            if !oid.contains('.') || !oid.split('.').all(number) || oid.len() > 255 {
                return Err(format!("{typed:?} is not a numeric OID such as 1.3.6.1.2.1.1.3.0"));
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
        typed: Typed::Secret,
        has: is_snmp,
        get: |m| of(m).community,
        set: |m, typed| {
            let text = line(typed, 255)?;
            set_check(m, |check| check.community = text);
            Ok(())
        },
    },
    Setting {
        name: "timeout",
        label: "Timeout",
        help: "Timeout for each attempt, in seconds or as a duration such as 2m; 0 = the default",
        typed: Typed::Duration,
        has: is_check,
        get: |m| of(m).timeout_s.to_string(),
        set: |m, typed| {
            let seconds = parse_duration_in(typed, Unit::Seconds, 0..=600)?;
            set_check(m, |check| check.timeout_s = seconds);
            Ok(())
        },
    },
    Setting {
        name: "packets",
        label: "Packets",
        help: "Echo requests per ping. The target is down if all are lost; 0 = the default",
        typed: Typed::Number,
        has: is_ping,
        get: |m| of(m).retries.to_string(),
        set: |m, typed| {
            let packets = whole(typed, 0, 20)?;
            set_check(m, |check| check.retries = packets);
            Ok(())
        },
    },
    Setting {
        name: "tries",
        label: "Attempts",
        help: "Total number of attempts, including retries, before the check fails; 0 = the default",
        typed: Typed::Number,
        has: |m| is_check(m) && !is_ping(m),
        get: |m| of(m).retries.to_string(),
        set: |m, typed| {
            let tries = whole(typed, 0, 11)?;
            set_check(m, |check| check.retries = tries);
            Ok(())
        },
    },
];

/// Formats the required consecutive samples. The stored limits count repetitions, so each is one less.
fn in_a_row(ff: &FlipFlop) -> String {
    if ff.each {
        return format!("{},{},{}", ff.normal + 1, ff.warning + 1, ff.critical + 1);
    }
    (ff.limit + 1).to_string()
}

fn set_in_a_row(ff: &mut FlipFlop, typed: &str) -> Result<(), String> {
    let numbers: Vec<u32> =
        typed.split(',').map(|one| whole(one, 1, MOST_IN_A_ROW).map(|n| n - 1)).collect::<Result<_, _>>()?;
    match numbers[..] {
        [limit] => (ff.limit, ff.each) = (limit, false),
        [normal, warning, critical] => {
            (ff.each, ff.normal, ff.warning, ff.critical) = (true, normal, warning, critical);
        }
        _ => return Err(format!("{typed:?} must be one number, or three numbers: normal,warning,critical")),
    }
    Ok(())
}

fn set_accept(module: &mut Module, typed: &str) -> Result<(), String> {
    let range = Threshold::typed(typed, &module.unit, false)?;
    let whole = |n: f64| n.fract() == 0.0 && n.abs() < 9e15;
    if range.percentage || !(whole(range.min) && whole(range.max)) {
        return Err(format!("{typed:?} is not a range of whole numbers, such as 0..100"));
    }
    let (min, max) = (range.min as i64, range.max as i64);
    let is_open = max < min;
    (module.min, module.max) = match (is_open, range.inverse) {
        (false, false) => (min, max),
        // The columns store an open end as 0, so the other bound must be a positive minimum or a negative
        // maximum.
        (true, false) if min > 0 => (min, 0),
        (true, true) if min < 0 => (0, min),
        _ => return Err(format!("{typed:?} is not supported; specify both bounds, such as 0..100")),
    };
    Ok(())
}
