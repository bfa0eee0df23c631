//! Converts the raw text of a reading to a value (docs/reference/monitoring.md, "Values", "Counters").

use crate::counter::{Point, PolledCounter, Step};
use crate::{Module, ModuleState, Reading, ValueKind};
pub use elpis_text::number::parse as parse_number;
use elpis_text::{number::with_unit, unit};

/// The smallest positive number with five decimals.
const SMALLEST_ROUNDED: f64 = 1e-5;

/// A value that is ready for evaluation, or the reason why there is none.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Normalized {
    /// The text for the state row, and its numeric value (`None` for text types).
    Value { text: String, number: Option<f64>, base: Option<(f64, i64)> },
    /// No value. A counter's base may still change, and a counter reset proves that the source is `alive`.
    Discarded { reason: String, base: Option<(f64, i64)>, alive: bool },
}

/// Formats a number with five decimals, as stored in the state row.
pub fn format_five_decimals(number: f64) -> String {
    round_to_five_decimals(number).0
}

/// Rounds a number to five decimals, and returns it as text and as a number.
fn round_to_five_decimals(number: f64) -> (String, f64) {
    round_fast(number).unwrap_or_else(|| round_general(number))
}

fn round_general(number: f64) -> (String, f64) {
    let text = format!("{number:.5}");
    let text = if text == "-0.00000" { "0.00000".to_owned() } else { text };
    let number = text.parse().unwrap_or(number);
    (text, number)
}

/// Fast path of [`round_to_five_decimals`] for a number that is clearly closer to one of its two five-decimal
/// neighbours, which includes any number sent with at most five decimals. Below 2^48, the scaled product is
/// off by less than 1/32.
fn round_fast(number: f64) -> Option<(String, f64)> {
    const LIMIT: f64 = (1_u64 << 48) as f64;
    let scaled = number * 1e5;
    let rounded = scaled.round();
    if !(scaled.abs() < LIMIT && (scaled - rounded).abs() < 0.25) {
        return None;
    }
    let whole = rounded as i64; // fits: below 2^48
    // Build the digits from right to left: `format!` is too slow for a path that every value takes.
    let (mut text, mut rest) = (Vec::with_capacity(16), whole.unsigned_abs());
    while rest > 0 || text.len() < "0.00000".len() {
        if text.len() == 5 {
            text.push(b'.');
        }
        text.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    text.extend((whole < 0).then_some(b'-'));
    text.reverse();
    // Both operands are exact, so the quotient is rounded exactly as parsing the text would round it.
    Some((String::from_utf8(text).ok()?, whole as f64 / 1e5))
}

/// Formats a number that would otherwise be displayed as zero, with an exponent.
pub(crate) fn format_tiny(number: f64) -> Option<String> {
    (number != 0.0 && number.abs() < SMALLEST_ROUNDED).then(|| format!("{number:.2e}"))
}

fn log_severity(word: &str) -> f64 {
    match word.trim().to_ascii_lowercase().as_str() {
        "debug" => 20.0,
        "info" => 30.0,
        "warn" => 40.0,
        "error" => 50.0,
        "fatal" => 60.0,
        _ => 10.0,
    }
}

fn is_outside_valid_range(module: &Module, value: f64) -> bool {
    let (min, max) = (module.min as f64, module.max as f64);
    match (module.min, module.max) {
        (a, b) if a == b => false,
        (a, b) if b > a => value < min || value > max,
        (_, 0) => value < min,
        (0, _) => value > max,
        _ => false,
    }
}

fn quote_excerpt(raw: &str) -> String {
    let excerpt: String = raw.chars().take(80).collect();
    format!("{excerpt:?}")
}

/// Parses a reading. That of an SNMP check may have a unit, which can change from `1.2 GB` to `600 MB`.
pub(crate) fn read_number(module: &Module, raw: &str) -> Result<f64, String> {
    if let Some(number) = parse_number(raw) {
        return Ok(number);
    }
    let is_snmp = module.module_type.name().starts_with("remote_snmp");
    let Some((number, from)) = with_unit(raw).filter(|_| is_snmp) else {
        if with_unit(raw).is_some_and(|(_, from)| from != module.unit) {
            return Err(format!(
                "{} is not a number in the module's unit; send a plain decimal number. If a plugin has changed its unit, change the module's unit and thresholds",
                quote_excerpt(raw)
            ));
        }
        return Err(format!("{} is not a number; send a plain decimal number", quote_excerpt(raw)));
    };
    // With a multiplier, the module's unit is that of the product.
    let converted = unit::convert(number, from, &module.unit).filter(|_| multiplier(module) == 1.0);
    let is_unscaled = unit::base(from).is_some_and(|base| unit::convert(1.0, from, base) == Some(1.0));
    converted.or(is_unscaled.then_some(number)).ok_or_else(|| {
        format!(
            "the unit of {} may change with the value; set the check's unit, for example to {from}, and use no multiplier",
            quote_excerpt(raw)
        )
    })
}

/// Normalises one reading taken at `time`.
pub(crate) fn normalize_reading(
    module: &Module,
    state: &ModuleState,
    reading: &Reading,
    time: i64,
) -> Normalized {
    let kind = module.module_type.kind();
    let reject = |reason: String| Normalized::Discarded { reason, base: None, alive: false };
    if kind == ValueKind::Text {
        return match reading.raw.is_empty() {
            true => reject("the value is empty; a text module requires non-empty text".to_owned()),
            false => Normalized::Value { text: reading.raw.clone(), number: None, base: None },
        };
    }
    let number = match (kind, read_number(module, &reading.raw)) {
        (_, Ok(number)) => number,
        (ValueKind::Log, Err(_)) => log_severity(&reading.raw),
        (_, Err(reason)) => return reject(reason),
    };
    let (value, base) = match kind {
        ValueKind::Rate | ValueKind::Difference => match increment(kind, state.increment, number, time) {
            Ok(value) => (value, Some((number, time))),
            Err(discarded) => return discarded,
        },
        _ => (number, None),
    };
    normalize_number(module, value, base)
}

/// Normalises the step of a polled counter to its new base.
pub(crate) fn normalize_step(module: &Module, step: Step, base: (f64, i64)) -> Normalized {
    let value = if module.module_type.kind() == ValueKind::Rate { step.rate() } else { step.increase };
    normalize_number(module, value, Some(base))
}

/// Returns a module's polled counter, or `None` if it is no counter or has no base yet.
pub(crate) fn polled_counter(module: &Module, state: &ModuleState) -> Option<Box<PolledCounter>> {
    let seconds = match module.module_type.kind() {
        ValueKind::Rate => 1,
        ValueKind::Difference => state.current_interval.max(1),
        _ => return None,
    };
    let (value, time) = state.increment?;
    state.counter.clone().filter(|counter| counter.base() == (value, time)).or_else(|| {
        let rate = parse_number(&state.data).map(|last| last / multiplier(module) / f64::from(seconds));
        Some(Box::new(PolledCounter::new(Point::new("", value, time), rate)))
    })
}

fn multiplier(module: &Module) -> f64 {
    if module.post_process == 0.0 { 1.0 } else { module.post_process }
}

pub(crate) fn normalize_number(module: &Module, value: f64, base: Option<(f64, i64)>) -> Normalized {
    match post_process(module, value) {
        Ok((text, number)) => Normalized::Value { text, number: Some(number), base },
        Err(reason) => Normalized::Discarded { reason, base, alive: false },
    }
}

/// Applies the multiplier and checks the valid range. Returns the value to evaluate and store, as text and as
/// a number, both with five decimals unless an exporter's value has more.
fn post_process(module: &Module, value: f64) -> Result<(String, f64), String> {
    let value = value * multiplier(module);
    if !value.is_finite() || is_outside_valid_range(module, value) {
        return Err(format!(
            "{value} is outside the module's valid range of {} to {}",
            module.min, module.max
        ));
    }
    let rounded = round_to_five_decimals(value);
    Ok(match module.module_type == crate::ModuleType::SERIES && rounded.1.total_cmp(&(value + 0.0)).is_ne() {
        true if value.abs() < SMALLEST_ROUNDED => (format!("{value:e}"), value),
        true => (value.to_string(), value),
        false => rounded,
    })
}

/// Returns a counter's value at the second of two readings, each given as (reading, time). Returns `None` if
/// the counter was reset or the value is outside the valid range.
pub(crate) fn counter_value_between(module: &Module, first: (f64, i64), second: (f64, i64)) -> Option<f64> {
    let value = increment(module.module_type.kind(), Some(first), second.0, second.1).ok()?;
    post_process(module, value).ok().map(|(_, number)| number)
}

fn increment(kind: ValueKind, base: Option<(f64, i64)>, number: f64, time: i64) -> Result<f64, Normalized> {
    let reject =
        |reason: &str| Err(Normalized::Discarded { reason: reason.to_owned(), base: None, alive: false });
    let Some((previous, at)) = base else {
        let reason = String::new();
        return Err(Normalized::Discarded { reason, base: Some((number, time)), alive: false });
    };
    if time < at {
        return reject("the counter sample is older than the previous one");
    }
    if number < previous && (kind == ValueKind::Difference || time > at) {
        // Reset or wraparound: this step has no value, but the source is still reporting.
        return Err(Normalized::Discarded { reason: String::new(), base: Some((number, time)), alive: true });
    }
    if time == at {
        return reject("two counter samples have the same timestamp");
    }
    let step = number - previous;
    Ok(if kind == ValueKind::Rate { step / (time - at) as f64 } else { step })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_snmp_value_is_converted_to_the_unit_of_its_module() {
        for (type_name, raw, unit, post_process, expected) in [
            ("remote_snmp", "887W", "", 0.0, Some(887.0)),
            ("remote_snmp", "887W", "kW", 0.001, Some(887.0)),
            ("remote_snmp", "1.5 GB", "GB", 0.0, Some(1.5)),
            ("remote_snmp", "512 MB", "GB", 0.0, Some(0.5)),
            ("remote_snmp", "512 MB", "", 0.0, None),
            ("remote_snmp", "512 MB", "GB", 0.001, None),
            ("generic_data", "512 MB", "GB", 0.0, None),
        ] {
            let module_type = crate::ModuleType::from_name(type_name).unwrap();
            let defaults = Module::with_defaults(crate::AgentId(1), "Free", module_type);
            let module = Module { unit: unit.into(), post_process, ..defaults };
            assert_eq!(read_number(&module, raw).ok(), expected, "{raw} in {unit}");
        }
    }

    #[test]
    fn fast_rounding_matches_general_rounding() {
        let mut bits = 0x9E37_79B9_7F4A_7C15_u64;
        let mut fast_count = 0;
        for round in 0..200_000_u64 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // Arbitrary numbers, numbers with few decimals, and rounding ties in the last decimal.
            let number = match round % 4 {
                0 => f64::from_bits(bits),
                1 => (bits >> 40) as f64 / 1e3,
                2 => -((bits >> 30) as f64) / 1e5,
                _ => (bits >> 40) as f64 / 2e5,
            };
            if let Some((text, value)) = round_fast(number) {
                fast_count += 1;
                let general = round_general(number);
                assert_eq!((text, value.to_bits()), (general.0, general.1.to_bits()), "{number:e}");
            }
        }
        assert!(fast_count > 100_000, "{fast_count}");
    }
}
