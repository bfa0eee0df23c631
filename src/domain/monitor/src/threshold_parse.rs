//! Parses threshold bounds as users write them: `90`, `90%`, `> 90`, `23,5` (docs/reference/monitoring.md,
//! "Thresholds").

use crate::parse_number;

/// One of the two bounds of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeBound {
    /// The lower bound: `min_warning`, `min_critical`.
    Lower,
    /// The upper bound: `max_warning`, `max_critical`.
    Upper,
}

/// Parses a threshold bound. A comparison operator must fit the bound. The number may be followed by `%` or
/// the module's unit.
///
/// # Errors
/// If the input is not a number, or its operator contradicts the bound.
pub fn parse_threshold_bound(input: &str, bound: RangeBound, unit: &str) -> Result<f64, String> {
    let text = input.trim();
    let bare = text.trim_start_matches(['<', '>', '=', '≤', '≥']);
    let operator = &text[..text.len() - bare.len()];
    let operator_fits = match bound {
        RangeBound::Lower => !operator.contains(['<', '≤']),
        RangeBound::Upper => !operator.contains(['>', '≥']),
    };
    if !operator_fits {
        return Err(match bound {
            RangeBound::Lower => {
                format!("{input:?} is not valid as the lower bound of a range; enter only the number")
            }
            RangeBound::Upper => {
                format!("{input:?} is not valid as the upper bound of a range; enter only the number")
            }
        });
    }
    let bare = bare.trim();
    let unit = unit.trim();
    let number = [Some(bare), bare.strip_suffix('%'), bare.strip_suffix(unit).filter(|_| !unit.is_empty())]
        .into_iter()
        .flatten()
        .find_map(|text| parse_number(text.trim_end_matches(['\u{a0}', '\u{202f}'])));
    number.ok_or_else(|| format!("{input:?} is not a number; enter only the number, such as 90 or 23.5"))
}

/// Returns whether version 0.1.0 could parse this bound. It stored unparsable bounds as 0.
pub fn is_legacy_parsable(input: &str) -> bool {
    input.trim().replacen(',', ".", 1).parse::<f64>().is_ok_and(f64::is_finite)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_bounds_or_rejects_with_reason() {
        for (input, bound, unit, number) in [
            ("90", RangeBound::Lower, "", Some(90.0)),
            (" 90 % ", RangeBound::Lower, "", Some(90.0)),
            ("90%", RangeBound::Upper, "", Some(90.0)),
            ("> 90", RangeBound::Lower, "", Some(90.0)),
            (">=23,5", RangeBound::Lower, "", Some(23.5)),
            ("<= 10", RangeBound::Upper, "", Some(10.0)),
            ("90 GB", RangeBound::Lower, "GB", Some(90.0)),
            ("-5", RangeBound::Lower, "", Some(-5.0)),
            ("< 10", RangeBound::Lower, "", None),
            ("90 GB", RangeBound::Lower, "MB", None),
            ("80:90", RangeBound::Lower, "", None),
            ("high", RangeBound::Lower, "", None),
            ("", RangeBound::Lower, "", None),
        ] {
            let parsed = parse_threshold_bound(input, bound, unit);
            assert_eq!(parsed.as_ref().ok().copied(), number, "{input:?}: {parsed:?}");
            assert!(parsed.is_ok() || parsed.unwrap_err().contains(&format!("{input:?}")));
        }
        assert!(is_legacy_parsable("23,5") && !is_legacy_parsable("90%"));
    }
}
