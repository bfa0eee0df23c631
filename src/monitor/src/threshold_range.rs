//! Parses and formats threshold ranges: `90..`, `..10`, `10..20`, `!10..20`, `none` (docs/monitoring.md).

use crate::{End, Threshold, limit};

const OFF: &str = "none";

impl Threshold {
    /// Parses a threshold for a module with this unit. If `is_text` is set, the module has text values and
    /// the threshold is a pattern.
    ///
    /// # Errors
    /// If the input is invalid or ambiguous. The message suggests valid syntax.
    pub fn typed(typed: &str, unit: &str, is_text: bool) -> Result<Threshold, String> {
        let text = typed.trim();
        if text.is_empty() || text.eq_ignore_ascii_case(OFF) {
            return Ok(Threshold::default());
        }
        if is_text {
            return pattern(text);
        }
        let (inverse, bare) = match text.strip_prefix('!') {
            Some(rest) => (true, rest.trim()),
            None => (false, text),
        };
        if let Some(change) = relative(bare).filter(|_| !inverse) {
            return change;
        }
        let number = |typed: &str, end| limit(typed, end, unit);
        let typed_range = if let Some((low, high)) = bare.split_once("..") {
            match (low.trim(), high.trim()) {
                ("", "") => return Err(format!("{typed:?} has no bound; use 90.. or ..10")),
                (low, "") => Threshold::from(number(low, End::Lower)?),
                ("", high) => Threshold::below(number(high, End::Upper)?),
                (low, high) => Threshold::between(number(low, End::Lower)?, number(high, End::Upper)?)?,
            }
        } else if let Some(low) = bare.strip_prefix(">=").or_else(|| bare.strip_prefix('≥')) {
            Threshold::from(number(low, End::Lower)?)
        } else if let Some(high) = bare.strip_prefix('<').filter(|rest| !rest.starts_with('=')) {
            Threshold::below(number(high, End::Upper)?)
        } else {
            return Err(what_instead(typed, bare, unit));
        };
        Ok(Threshold { inverse: typed_range.inverse != inverse, ..typed_range })
    }

    /// Returns a threshold for values of at least `min`.
    fn from(min: f64) -> Threshold {
        Threshold { min, max: if min > 0.0 { 0.0 } else { min - 1.0 }, ..Threshold::default() }
    }

    /// Returns a threshold for values below `max`.
    fn below(max: f64) -> Threshold {
        Threshold { inverse: true, ..Threshold::from(max) }
    }

    fn between(min: f64, max: f64) -> Result<Threshold, String> {
        if min < max {
            return Ok(Threshold { min, max, ..Threshold::default() });
        }
        Err(format!("the upper bound {max} is not above the lower bound {min}; put the lower number first"))
    }

    /// Formats the threshold in the syntax that [`Threshold::parse`] accepts.
    pub fn shown(&self) -> String {
        let pattern = self.text.as_str();
        let not = if self.inverse { "!" } else { "" };
        if !pattern.is_empty() {
            let plain = !pattern.starts_with(['!', '/']) && !pattern.eq_ignore_ascii_case(OFF);
            let plain = plain && pattern.trim() == pattern;
            return if plain { format!("{not}{pattern}") } else { format!("{not}/{pattern}/") };
        }
        if self.percentage {
            let part = |sign: char, n: f64| if n == 0.0 { String::new() } else { format!("{sign}{n}%") };
            let both = part('-', self.min) + &part('+', self.max);
            return if both.is_empty() { OFF.to_owned() } else { both };
        }
        match (self.min, self.max) {
            (min, max) if min == max => OFF.to_owned(),
            (min, max) if max > min => format!("{not}{min}..{max}"),
            (min, _) if self.inverse => format!("..{min}"),
            (min, _) => format!("{min}.."),
        }
    }

    /// Describes the threshold as a phrase that follows "critical" or "warning"; empty = off.
    /// `AlertPayload::threshold_bounds` looks for "contains" and "at once" in this text.
    pub fn in_words(&self, unit: &str) -> String {
        let pattern = self.text.as_str();
        if !pattern.is_empty() {
            let verb = if self.inverse { "unless it contains" } else { "if it contains" };
            return format!("{verb} {pattern}");
        }
        let number = |n: f64| if unit.is_empty() { n.to_string() } else { format!("{n}\u{a0}{unit}") };
        if self.percentage {
            let part =
                |word: &str, n: f64| (n != 0.0).then(|| format!("when it {word} by {n}\u{a0}% at once"));
            let parts: Vec<String> =
                [part("falls", self.min), part("rises", self.max)].into_iter().flatten().collect();
            return parts.join(" or ");
        }
        match (self.min, self.max) {
            (min, max) if min == max => String::new(),
            (min, max) if max > min && self.inverse => {
                format!("at < {} or ≥ {}", number(min), number(max))
            }
            (min, max) if max > min => format!("at ≥ {} and < {}", number(min), number(max)),
            (min, _) if self.inverse => format!("below {}", number(min)),
            (min, _) => format!("at ≥ {}", number(min)),
        }
    }

    /// Returns whether a pattern or a range is set.
    pub fn is_on(&self) -> bool {
        !self.text.as_str().is_empty() || self.min != self.max
    }
}

fn pattern(text: &str) -> Result<Threshold, String> {
    let (inverse, bare) = match text.strip_prefix('!') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let inner =
        bare.strip_prefix('/').and_then(|rest| rest.strip_suffix('/')).filter(|inner| !inner.is_empty());
    let threshold =
        Threshold { text: inner.unwrap_or(bare).to_owned().into(), inverse, ..Threshold::default() };
    match threshold.text.problem() {
        Some(why) => Err(why.to_owned()),
        None => Ok(threshold),
    }
}

/// Parses `-20%`, `+30%` or `-20%+30%`: a change relative to the previous value. Returns `None` if the text
/// has another form.
fn relative(text: &str) -> Option<Result<Threshold, String>> {
    if !text.starts_with(['+', '-']) || !text.ends_with('%') || text.contains("..") {
        return None;
    }
    let mut threshold = Threshold { percentage: true, ..Threshold::default() };
    for part in text.split_inclusive('%') {
        let part = part.trim_start_matches([',', ' ']);
        let number = part.get(1..).and_then(|rest| crate::parse_number(rest.trim_end_matches('%')));
        let (Some(number), Some(sign)) = (number.filter(|n| *n > 0.0), part.chars().next()) else {
            let why = format!(
                "{text:?} is not a valid percentage change; use +30% for an increase, -20% for a decrease, \
             or -20%+30%"
            );
            return Some(Err(why));
        };
        *(if sign == '-' { &mut threshold.min } else { &mut threshold.max }) = number;
    }
    Some(Ok(threshold))
}

fn what_instead(typed: &str, bare: &str, unit: &str) -> String {
    if bare.contains(':') {
        return format!(
            "{typed:?} contains a colon, but monitoring plugin ranges have the opposite meaning and \
             are not supported; use 90.. for 90 or more, or ..10 for below 10"
        );
    }
    let number = bare.trim_start_matches(['>', '<', '=']);
    match limit(number, End::Lower, unit) {
        Ok(n) => {
            format!("{typed:?} is ambiguous; use {n}.. for {n} or more, or ..{n} for below {n}")
        }
        Err(_) => format!(
            "{typed:?} is not a valid range; use 90.. (90 or more), ..10 (below 10), 10..20, !10..20 \
             or none"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_mean_what_they_say_and_are_shown_as_typed() {
        for (typed, shown, words) in [
            ("90..", "90..", "at ≥ 90\u{a0}%"),
            ("90%..", "90..", "at ≥ 90\u{a0}%"),
            (">= 90", "90..", "at ≥ 90\u{a0}%"),
            ("0..", "0..", "at ≥ 0\u{a0}%"),
            ("-5..", "-5..", "at ≥ -5\u{a0}%"),
            ("..10", "..10", "below 10\u{a0}%"),
            ("< 10,5", "..10.5", "below 10.5\u{a0}%"),
            ("10..20", "10..20", "at ≥ 10\u{a0}% and < 20\u{a0}%"),
            ("!10 .. 20", "!10..20", "at < 10\u{a0}% or ≥ 20\u{a0}%"),
            ("!90..", "..90", "below 90\u{a0}%"),
            ("!..10", "10..", "at ≥ 10\u{a0}%"),
            ("None", "none", ""),
            ("", "none", ""),
            ("+30%", "+30%", "when it rises by 30\u{a0}% at once"),
            (
                "-20%+30%",
                "-20%+30%",
                "when it falls by 20\u{a0}% at once or when it rises by 30\u{a0}% at once",
            ),
        ] {
            let threshold = Threshold::typed(typed, "%", false).unwrap();
            assert_eq!(
                (threshold.shown().as_str(), threshold.in_words("%").as_str()),
                (shown, words),
                "{typed}"
            );
            assert_eq!(Threshold::typed(&threshold.shown(), "%", false).unwrap(), threshold, "{typed}");
        }
    }

    #[test]
    fn what_is_no_range_says_what_to_write() {
        for (typed, part) in [
            ("90", "90.. for 90 or more"),
            ("> 90", "90.. for 90 or more"),
            ("90:", "colon"),
            ("20..10", "put the lower number first"),
            ("..", "no bound"),
            ("high", "is not a valid range"),
            ("9O..", "not a number"),
            ("+x%", "is not a valid percentage change"),
        ] {
            let why = Threshold::typed(typed, "", false).unwrap_err();
            assert!(why.contains(part), "{typed}: {why}");
        }
    }

    #[test]
    fn a_text_module_has_patterns() {
        for typed in ["ERROR", "!^OK", "/!x/", "/none/", "//var//", "5..", "a b"] {
            let threshold = Threshold::typed(typed, "", true).unwrap();
            assert_eq!(threshold.shown(), typed);
        }
        assert!(!Threshold::typed("none", "", true).unwrap().is_on());
        assert!(Threshold::typed("(", "", true).unwrap_err().contains("is invalid"));
    }
}
