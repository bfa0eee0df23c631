//! Conditions on a value, as used by `module_condition`, `module_precondition` and `module_intensive_condition`.

use std::str::FromStr;

use crate::Pattern;

/// A numeric comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Equal,
    NotEqual,
}

/// Longer operators precede their prefixes.
const OPERATORS: [(&str, Comparison); 7] = [
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
    ("=", Comparison::Equal),
];

/// A test of a module's value or of a command's output.
#[derive(Debug, Clone, PartialEq)]
pub enum Condition {
    Compare(Comparison, f64),
    /// Strictly between the two bounds.
    Between(f64, f64),
    Matches(Pattern),
}

/// A condition and the shell command that follows it.
#[derive(Debug, Clone, PartialEq)]
pub struct ConditionalCommand {
    pub condition: Condition,
    pub command: String,
}

impl Condition {
    /// Whether `value`, without surrounding whitespace, satisfies the condition. Numeric conditions use the number
    /// that the value starts with (`93%` is 93), and are false if there is none.
    pub fn matches(&self, value: &str) -> bool {
        let value = value.trim();
        match self {
            Self::Matches(pattern) => pattern.is_match(value),
            Self::Between(low, high) => {
                leading_number(value).is_some_and(|value| *low < value && value < *high)
            }
            Self::Compare(comparison, operand) => {
                leading_number(value).is_some_and(|value| match comparison {
                    Comparison::Less => value < *operand,
                    Comparison::LessOrEqual => value <= *operand,
                    Comparison::Greater => value > *operand,
                    Comparison::GreaterOrEqual => value >= *operand,
                    Comparison::Equal => value == *operand,
                    Comparison::NotEqual => value != *operand,
                })
            }
        }
    }

    /// Parses the condition at the start of `text`, and returns it with the remaining text.
    fn parse_prefix(text: &str) -> Result<(Self, &str), String> {
        let text = text.trim();
        if let Some(rest) = text.strip_prefix("=~") {
            let (pattern, rest) = split_word(rest);
            if pattern.is_empty() {
                return Err("expected a regular expression after `=~`".to_owned());
            }
            return Ok((Self::Matches(pattern.parse()?), rest));
        }
        if let Some(rest) = text.strip_prefix('(') {
            let syntax = "expected a range such as `(1, 5)`";
            let (range, rest) = rest.split_once(')').ok_or(syntax)?;
            let (low, high) = range.split_once(',').ok_or(syntax)?;
            let (low, high) = (finite(low.trim()).ok_or(syntax)?, finite(high.trim()).ok_or(syntax)?);
            if low >= high {
                return Err("the range is empty; put the lower bound first".to_owned());
            }
            return Ok((Self::Between(low, high), rest.trim_start()));
        }
        for (operator, comparison) in OPERATORS {
            if let Some(rest) = text.strip_prefix(operator) {
                let (operand, rest) = split_word(rest);
                let operand = finite(operand).ok_or_else(|| {
                    format!("expected a number after `{operator}`; use `=~` to compare text")
                })?;
                return Ok((Self::Compare(comparison, operand), rest));
            }
        }
        Err("expected <, <=, >, >=, = or != and a number, `=~ REGEX`, or `(MIN, MAX)`".to_owned())
    }
}

impl FromStr for Condition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // With no command to follow, a regular expression can contain spaces.
        if let Some(pattern) = text.trim().strip_prefix("=~").filter(|pattern| !pattern.is_empty()) {
            return Ok(Self::Matches(pattern.trim_start().parse()?));
        }
        match Self::parse_prefix(text)? {
            (condition, "") => Ok(condition),
            _ => Err("unexpected text after the condition; remove it".to_owned()),
        }
    }
}

impl FromStr for ConditionalCommand {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match Condition::parse_prefix(text)? {
            (_, "") => Err("expected a command after the condition".to_owned()),
            (condition, command) => Ok(Self { condition, command: command.to_owned() }),
        }
    }
}

fn split_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(char::is_whitespace).map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

fn finite(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// The longest prefix that is a number. A comma is a decimal separator, as it is for the server.
fn leading_number(text: &str) -> Option<f64> {
    let candidate: String = text
        .chars()
        .take(64)
        .take_while(|c| c.is_ascii_digit() || "+-.,eE".contains(*c))
        .map(|c| if c == ',' { '.' } else { c })
        .collect();
    (1..=candidate.len()).rev().find_map(|end| finite(&candidate[..end]))
}
