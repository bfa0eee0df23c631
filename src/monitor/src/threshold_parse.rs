//! Parses threshold bounds as users write them: `90`, `90%`, `> 90`, `23,5` (docs/monitoring.md,
//! "Thresholds").

use crate::parse_number;

/// One of the two bounds of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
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
pub fn limit(typed: &str, end: End, unit: &str) -> Result<f64, String> {
    let text = typed.trim();
    let bare = text.trim_start_matches(['<', '>', '=', '≤', '≥']);
    let sign = &text[..text.len() - bare.len()];
    let fits = match end {
        End::Lower => !sign.contains(['<', '≤']),
        End::Upper => !sign.contains(['>', '≥']),
    };
    if !fits {
        let side = if end == End::Lower { "lower" } else { "upper" };
        return Err(format!("{typed:?} is not valid as the {side} bound of a range; enter only the number"));
    }
    let bare = bare.trim();
    let unit = unit.trim();
    let number = [Some(bare), bare.strip_suffix('%'), bare.strip_suffix(unit).filter(|_| !unit.is_empty())]
        .into_iter()
        .flatten()
        .find_map(|text| parse_number(text.trim_end_matches(['\u{a0}', '\u{202f}'])));
    number.ok_or_else(|| format!("{typed:?} is not a number; enter only the number, such as 90 or 23.5"))
}

/// Returns whether version 0.1.0 could parse this bound. It stored unparsable bounds as 0.
pub fn was_read_before(typed: &str) -> bool {
    typed.trim().replacen(',', ".", 1).parse::<f64>().is_ok_and(f64::is_finite)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_typed_or_refused_in_words() {
        for (typed, end, unit, number) in [
            ("90", End::Lower, "", Some(90.0)),
            (" 90 % ", End::Lower, "", Some(90.0)),
            ("90%", End::Upper, "", Some(90.0)),
            ("> 90", End::Lower, "", Some(90.0)),
            (">=23,5", End::Lower, "", Some(23.5)),
            ("<= 10", End::Upper, "", Some(10.0)),
            ("90 GB", End::Lower, "GB", Some(90.0)),
            ("-5", End::Lower, "", Some(-5.0)),
            ("< 10", End::Lower, "", None),
            ("90 GB", End::Lower, "MB", None),
            ("80:90", End::Lower, "", None),
            ("high", End::Lower, "", None),
            ("", End::Lower, "", None),
        ] {
            let read = limit(typed, end, unit);
            assert_eq!(read.as_ref().ok().copied(), number, "{typed:?}: {read:?}");
            assert!(read.is_ok() || read.unwrap_err().contains(&format!("{typed:?}")));
        }
        assert!(was_read_before("23,5") && !was_read_before("90%"));
    }
}
