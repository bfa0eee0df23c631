//! The condition on which an alert rule fires.

mod describe;
mod parse;

use super::{Aggregate, AggregateValue, PeriodStart};
use crate::{MissingData, Pattern, Status, parse_number};
use serde::{Deserialize, Serialize};

/// The condition of a rule (`talert_templates.type`).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
#[allow(missing_docs)] // each variant describes its fields
pub enum Condition {
    /// The value is greater than `limit`.
    Max { limit: f64 },
    /// The value is less than `limit`.
    Min { limit: f64 },
    /// The value is greater than or equal to `limit`.
    GreaterOrEqual { limit: f64 },
    /// The value is less than or equal to `limit`.
    LessOrEqual { limit: f64 },
    /// The value is between `min` and `max` or, if `inside` is false, outside them. A value equal to either
    /// bound matches neither form.
    MaxMin { min: f64, max: f64, inside: bool },
    /// The value equals `value`.
    Equal { value: String },
    /// The value differs from `value`.
    NotEqual { value: String },
    /// The value contains the pattern or, if `matches` is false, does not.
    Regex { pattern: Pattern, matches: bool },
    /// The value differs from the previous one or, if `changes` is false, equals it.
    Onchange { changes: bool },
    /// The module's status is warning.
    Warning,
    /// The module's status is critical.
    Critical,
    /// The module's status is unknown.
    Unknown,
    /// The module's status is warning, critical or unknown.
    NotNormal,
    /// The module's status is warning, and part of its data is missing.
    MissingData,
    /// Matches every sample.
    Always,
    /// Compares an aggregate of the stored samples with `value` or, if `value` is `None`, the current value
    /// with the aggregate.
    Complex { of: Aggregate, since: PeriodStart, is: Comparison, value: Option<f64> },
    /// A stored condition that this version cannot parse. It never matches, and the console reports it.
    Invalid { text: String, reason: String },
}

/// A numeric comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)] // self-explanatory
pub enum Comparison {
    Lower,
    LessOrEqual,
    Equal,
    GreaterOrEqual,
    Greater,
}

/// The input that a condition is evaluated against.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample<'a> {
    /// The normalised value.
    pub value: &'a str,
    /// The previous value; `None` for the first sample.
    pub previous: Option<&'a str>,
    /// The module's accepted status.
    pub status: Status,
    /// Why the module lacks data, if that is known.
    pub missing_data: Option<MissingData>,
    /// The aggregate that a [`Condition::Complex`] requests; `None` if no sample is stored.
    pub aggregate: Option<f64>,
}

impl Condition {
    /// Returns whether the sample meets the condition.
    pub fn is_met(&self, sample: &Sample<'_>) -> bool {
        let number = || parse_number(sample.value);
        match self {
            Condition::Max { limit } => number().is_some_and(|value| value > *limit),
            Condition::Min { limit } => number().is_some_and(|value| value < *limit),
            Condition::GreaterOrEqual { limit } => number().is_some_and(|value| value >= *limit),
            Condition::LessOrEqual { limit } => number().is_some_and(|value| value <= *limit),
            Condition::MaxMin { min, max, inside: true } => {
                number().is_some_and(|value| *min < value && value < *max)
            }
            Condition::MaxMin { min, max, inside: false } => {
                number().is_some_and(|value| value < *min || *max < value)
            }
            Condition::Equal { value } => values_equal(sample.value, value),
            Condition::NotEqual { value } => !values_equal(sample.value, value),
            Condition::Regex { pattern, matches } => match pattern.find(sample.value) {
                Ok(found) => found == Some(*matches),
                // An invalid pattern never fires. A search that exceeds its step limit fires, so that an
                // operator notices.
                Err(_) => pattern.compile_error().is_none(),
            },
            Condition::Onchange { changes } => {
                sample.previous.is_none_or(|before| !values_equal(sample.value, before)) == *changes
            }
            Condition::Warning => sample.status == Status::Warning,
            Condition::Critical => sample.status == Status::Critical,
            Condition::Unknown => sample.status == Status::Unknown,
            Condition::NotNormal => sample.status != Status::Normal,
            Condition::MissingData => {
                sample.status == Status::Warning
                    && sample.missing_data.and_then(MissingData::problem_status) == Some(Status::Warning)
            }
            Condition::Always => true,
            Condition::Complex { is, value, .. } => {
                let pair = match value {
                    Some(limit) => sample.aggregate.map(|aggregate| (aggregate, *limit)),
                    None => number().zip(sample.aggregate),
                };
                pair.is_some_and(|(left, right)| is.compare(left, right))
            }
            Condition::Invalid { .. } => false,
        }
    }

    /// Returns the error, if any, that prevents evaluating the condition for this value.
    pub fn error_for(&self, value: &str) -> Option<String> {
        if let Condition::Regex { pattern, .. } = self { pattern.find(value).err() } else { None }
    }

    /// Returns whether the condition tests the module's status rather than its value.
    pub fn tests_status(&self) -> bool {
        matches!(
            self,
            Condition::Warning
                | Condition::Critical
                | Condition::Unknown
                | Condition::NotNormal
                | Condition::MissingData
        )
    }

    /// Returns whether the condition can be met by a module that sends no data.
    pub fn fires_without_data(&self) -> bool {
        matches!(self, Condition::Unknown | Condition::NotNormal)
    }

    /// Returns whether the condition can only be evaluated when a sample arrives.
    pub(super) fn is_per_sample(&self) -> bool {
        matches!(self, Condition::Onchange { .. } | Condition::Always)
    }

    pub(super) fn is_aggregate(&self) -> bool {
        matches!(self, Condition::Complex { .. })
    }

    /// Returns whether lost samples could have met the condition, although the others do not.
    pub(super) fn depends_on_loss(&self, aggregate: AggregateValue) -> bool {
        use Comparison::{Greater, GreaterOrEqual, LessOrEqual, Lower};
        let is_decided = match self {
            // The current value is what is tested, and the remaining samples serve as its baseline.
            Condition::Complex { value: None, .. } => true,
            Condition::Complex { of, is, .. } => matches!(
                (of, is),
                (Aggregate::Min, Greater | GreaterOrEqual) | (Aggregate::Max, Lower | LessOrEqual)
            ),
            _ => return false,
        };
        aggregate.has_loss && !(is_decided && aggregate.value.is_some())
    }
}

impl Comparison {
    fn compare(self, left: f64, right: f64) -> bool {
        match self {
            Comparison::Lower => left < right,
            Comparison::LessOrEqual => left <= right,
            Comparison::Equal => (left - right).abs() < f64::EPSILON,
            Comparison::GreaterOrEqual => left >= right,
            Comparison::Greater => left > right,
        }
    }
}

/// Compares two values numerically if both are numbers, and as text otherwise.
fn values_equal(left: &str, right: &str) -> bool {
    match (parse_number(left), parse_number(right)) {
        (Some(left), Some(right)) => (left - right).abs() < f64::EPSILON,
        _ => left == right,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_samples_matter_only_if_they_could_meet_the_condition() {
        for (text, expected) in [
            ("sum of today above 10", true),
            ("avg of today below 10", true),
            ("max of today above 10", true),
            ("min of today below 10", true),
            ("max of today below 10", false),
            ("min of today above 10", false),
            ("above avg of last 7 d", false),
        ] {
            let condition = Condition::parse(text).unwrap();
            let depends = |value, has_loss| condition.depends_on_loss(AggregateValue { value, has_loss });
            assert_eq!(depends(Some(10.0), true), expected, "{text}");
            assert!(depends(None, true) && !depends(Some(10.0), false), "{text}");
        }
    }

    #[test]
    fn evaluates_parsed_conditions() {
        for (condition, value, aggregate, is_met) in [
            ("above 90", "90", None, false),
            (">= 90", "90", None, true),
            ("<= 10", "10", None, true),
            ("<= 10", "10.1", None, false),
            ("within 10..20", "10", None, false),
            ("outside 10..20", "10", None, false),
            ("sum of today above 10", "1", Some(11.0), true),
            ("sum of today above 10", "99", Some(9.0), false),
            ("below avg of last 7 d", "3", Some(4.0), true),
            ("max of this week below 10", "3", None, false),
        ] {
            let sample =
                Sample { value, previous: None, status: Status::Normal, missing_data: None, aggregate };
            assert_eq!(Condition::parse(condition).unwrap().is_met(&sample), is_met, "{condition} {value}");
        }
    }
}
