//! Previews new thresholds against stored samples before they are saved.

use crate::threshold::evaluate;
use crate::{Agent, Module, Status, Value, effective_interval, format_five_decimals};

/// How often a module would have entered each status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ThresholdPreview {
    /// Number of times it would have become critical.
    pub critical: u32,
    /// Number of times it would have entered warning.
    pub warning: u32,
}

/// Evaluates stored samples against the module's thresholds. The samples are in ascending order and omit
/// unchanged values. `until` is the end of the last sample's validity, in Unix seconds.
pub fn preview_counts(
    agent: &Agent,
    module: &Module,
    samples: &[(i64, Value)],
    until: i64,
) -> ThresholdPreview {
    let mut runs: Vec<(i64, Status)> = Vec::new();
    let mut previous = String::new();
    for (at, value) in samples {
        let (text, number) = match value {
            Value::Number(number) => (format_five_decimals(*number), Some(*number)),
            Value::Text(text) => (text.clone(), None),
        };
        let status = evaluate(module, &text, number, None, &previous).unwrap_or(Status::Unknown);
        if runs.last().is_none_or(|(_, last)| *last != status) {
            runs.push((*at, status));
        }
        previous = text;
    }
    let ends = runs.iter().skip(1).map(|(at, _)| *at).chain([until]);
    let interval_s = i64::from(effective_interval(agent, module));
    let mut preview_counts = ThresholdPreview::default();
    for ((at, status), end) in runs.iter().zip(ends) {
        let ff = &module.flip_flop;
        let extra_samples = match (ff.each, status) {
            (false, _) => ff.limit,
            (true, Status::Critical) => ff.critical,
            (true, _) => ff.warning,
        };
        if end - at < i64::from(extra_samples) * interval_s {
            continue;
        }
        match status {
            Status::Critical => preview_counts.critical += 1,
            Status::Warning => preview_counts.warning += 1,
            _ => {}
        }
    }
    preview_counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, ModuleType, Threshold};

    #[test]
    fn counts_each_status_period_once_and_respects_flip_flop() {
        let agent = Agent { interval_s: 60, ..Agent::default() };
        let mut module = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        module.critical = Threshold::parse("90..", "", false).unwrap();
        module.warning = Threshold::parse("80..", "", false).unwrap();
        let samples: Vec<(i64, Value)> = [50.0, 91.0, 95.0, 85.0, 50.0, 99.0, 50.0, 92.0]
            .into_iter()
            .enumerate()
            .map(|(n, value)| (n as i64 * 60, Value::Number(value)))
            .collect();
        assert_eq!(
            preview_counts(&agent, &module, &samples, 600),
            ThresholdPreview { critical: 3, warning: 1 }
        );
        module.flip_flop.limit = 2;
        assert_eq!(
            preview_counts(&agent, &module, &samples, 600),
            ThresholdPreview { critical: 2, warning: 0 }
        );
    }
}
