//! Version ordering. Performs no I/O.

/// Returns whether `candidate` is a newer version than `other`. Components are compared numerically, so 0.10
/// is newer than 0.9. A suffix after `~` marks a pre-release, which is older than the version without it.
#[must_use]
pub fn is_newer(candidate: &str, other: &str) -> bool {
    let numbers = |text: &str| -> Vec<u64> {
        let parts = text.split(|c: char| !c.is_ascii_digit());
        parts.filter(|part| !part.is_empty()).map(|part| part.parse().unwrap_or(u64::MAX)).collect()
    };
    let sort_key = |text: &str| {
        let (release, pre_release) =
            text.split_once('~').map_or((text, None), |(first, rest)| (first, Some(rest)));
        (numbers(release), pre_release.is_none(), pre_release.map(numbers))
    };
    sort_key(candidate) > sort_key(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_versions_numerically() {
        for (candidate, other, newer) in [
            ("0.2.0", "0.1.0", true),
            ("0.10.0", "0.9.9", true),
            ("0.1.0", "0.1.0", false),
            ("0.1.0", "0.2.0", false),
            ("1.0", "0.9.9", true),
            ("0.1.0-7", "0.1.0", true),
            ("0.2.0", "0.2.0~rc1", true),
            ("0.2.0~rc1", "0.2.0", false),
            ("0.2.0~rc2", "0.2.0~rc1", true),
            ("0.2.0~rc1", "0.1.9", true),
        ] {
            assert_eq!(is_newer(candidate, other), newer, "{candidate} {other}");
        }
    }
}
