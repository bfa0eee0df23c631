//! Previews new thresholds against stored samples before they are saved.

use crate::threshold::judge;
use crate::{Agent, Module, Status, Value, five_decimals, interval_of};

/// How often a module would have entered each status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Tried {
    /// Number of times it would have become critical.
    pub critical: u32,
    /// Number of times it would have entered warning.
    pub warning: u32,
}

/// Evaluates stored samples against the module's thresholds. The samples are in ascending order and omit
/// unchanged values. `until` is the end of the last sample's validity, in Unix seconds.
pub fn tried(agent: &Agent, module: &Module, samples: &[(i64, Value)], until: i64) -> Tried {
    let mut runs: Vec<(i64, Status)> = Vec::new();
    let mut before = String::new();
    for (at, value) in samples {
        let (text, number) = match value {
            Value::Number(number) => (five_decimals(*number), Some(*number)),
            Value::Text(text) => (text.clone(), None),
        };
        let status = judge(module, &text, number, None, &before).unwrap_or(Status::Unknown);
        if runs.last().is_none_or(|(_, last)| *last != status) {
            runs.push((*at, status));
        }
        before = text;
    }
    let ends = runs.iter().skip(1).map(|(at, _)| *at).chain([until]);
    let interval_s = i64::from(interval_of(agent, module));
    let mut tried = Tried::default();
    for ((at, status), end) in runs.iter().zip(ends) {
        let ff = &module.flip_flop;
        let more = match (ff.each, status) {
            (false, _) => ff.limit,
            (true, Status::Critical) => ff.critical,
            (true, _) => ff.warning,
        };
        if end - at < i64::from(more) * interval_s {
            continue;
        }
        match status {
            Status::Critical => tried.critical += 1,
            Status::Warning => tried.warning += 1,
            _ => {}
        }
    }
    tried
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, ModuleType, Threshold};

    #[test]
    fn a_state_counts_once_however_many_values_it_has_and_only_when_it_lasts() {
        let agent = Agent { interval_s: 60, ..Agent::default() };
        let mut module = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        module.critical = Threshold::typed("90..", "", false).unwrap();
        module.warning = Threshold::typed("80..", "", false).unwrap();
        let samples: Vec<(i64, Value)> = [50.0, 91.0, 95.0, 85.0, 50.0, 99.0, 50.0, 92.0]
            .into_iter()
            .enumerate()
            .map(|(n, value)| (n as i64 * 60, Value::Number(value)))
            .collect();
        assert_eq!(tried(&agent, &module, &samples, 600), Tried { critical: 3, warning: 1 });
        module.flip_flop.limit = 2;
        assert_eq!(tried(&agent, &module, &samples, 600), Tried { critical: 2, warning: 0 });
    }
}
