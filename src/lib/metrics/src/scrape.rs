//! Applies rules to a response.

use crate::evaluate::{Counters, Evaluator};
use crate::exposition;
use crate::query::Expr;
use crate::rule::{ModuleDefaults, Rule};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// Maximum number of values of one scrape.
pub const MAX_VALUES: usize = 500;
/// Significant digits of a calculated value. Further ones are noise, which would not compress.
const SIGNIFICANT_DIGITS: usize = 6;

/// The value for one module.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Series {
    /// The name, which is unique within the scrape.
    pub name: String,
    /// `None` for a rate that needs a second scrape. NaN or infinite if the value is undefined, as a ratio to zero is.
    pub value: Option<f64>,
    /// The settings for a new module.
    pub defaults: ModuleDefaults,
}

/// Compares the values by their bits, so that a series with NaN equals itself.
impl PartialEq for Series {
    fn eq(&self, other: &Series) -> bool {
        (&self.name, self.value.map(f64::to_bits), &self.defaults)
            == (&other.name, other.value.map(f64::to_bits), &other.defaults)
    }
}

impl Eq for Series {}

/// The result of applying rules to a response.
#[derive(Debug, Default)]
pub struct Scrape {
    /// The values, in the order of the rules.
    pub series: Vec<Series>,
    /// The input for the next scrape's rates.
    pub counters: Counters,
    /// Why values are missing that the response has; empty = none are.
    pub problems: Vec<String>,
}

/// Applies rules to a response that was received at `unix_time`. `previous` has the counters of the last scrape, and the
/// seconds since then. A rule that fails does not affect the others.
///
/// # Errors
/// If the response is not in the format, or exceeds a limit.
pub fn scrape(
    response: &str,
    rules: &[&Rule],
    previous: Option<(&Counters, f64)>,
    unix_time: f64,
) -> Result<Scrape, String> {
    let wanted: HashSet<&str> = rules.iter().flat_map(|rule| rule.metrics()).collect();
    let samples = exposition::parse(response, |name| wanted.contains(name))?;
    let mut evaluator = Evaluator::new(samples, previous, unix_time);
    let (mut result, mut names, mut omitted) = (Scrape::default(), HashSet::new(), 0);
    let mut budget = elpis_regex::Budget::default();
    for rule in rules {
        evaluator.has_rate = false;
        let vector = match budget.run(|| evaluator.evaluate(&rule.expression)) {
            Ok(value) => value.into_vector(),
            Err(why) => {
                result.problems.push(format!("{}: {why}", rule.text));
                continue;
            }
        };
        let mut defaults = rule.defaults.clone();
        if defaults.unit.is_empty() {
            defaults.unit = rule.implied_unit(evaluator.has_rate);
        }
        let is_exact = matches!(rule.expression, Expr::Selector(_)) && !evaluator.has_rate;
        let room = MAX_VALUES - result.series.len();
        omitted += vector.len().saturating_sub(room);
        let (mut own_names, mut repeated) = (HashSet::new(), None);
        for (labels, value) in vector.into_iter().take(room) {
            let name = rule.name_for(&labels);
            // The names of modules ignore case. Of two rules with one name, the later is a fallback.
            if !own_names.insert(name.to_lowercase()) {
                repeated = Some(name);
            } else if names.insert(name.to_lowercase()) {
                let value = value.map(|value| if is_exact { value } else { round(value) });
                result.series.push(Series { name, value, defaults: defaults.clone() });
            }
        }
        result.problems.extend(repeated.map(|name| {
            format!("several series are named {name:?}, and only the first is stored; put their labels into the name")
        }));
    }
    if omitted > 0 {
        result.problems.push(format!(
            "{omitted} series are not stored, because a check has at most {MAX_VALUES}; select fewer, or sum them"
        ));
    }
    Ok(Scrape { counters: evaluator.counters, ..result })
}

/// Rounds to [`SIGNIFICANT_DIGITS`], but keeps all digits before the decimal point.
fn round(value: f64) -> f64 {
    match value.abs() < 1e5 {
        true => format!("{value:.*e}", SIGNIFICANT_DIGITS - 1).parse().unwrap_or(value),
        false => value.round(),
    }
}

#[cfg(test)]
mod tests;
