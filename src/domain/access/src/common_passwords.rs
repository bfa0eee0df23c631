//! Recognises passwords that a guessing attack tries first.

use std::collections::HashSet;
use std::sync::LazyLock;

/// Words that the list lacks, and that are obvious choices for a monitoring server.
const OBVIOUS_WORDS: [&str; 4] = ["administrator", "elpis", "monitoring", "pandora"];
/// Keyboard rows and alphabets. Neighbouring characters form a run, in either direction.
const SEQUENCES: [&str; 6] =
    ["abcdefghijklmnopqrstuvwxyz", "01234567890", "qwertyuiop", "asdfghjkl", "zxcvbnm", "!@#$%^&*()"];
/// A text of at most this many runs is trivial.
const MAX_RUNS: usize = 3;
/// Adding up to this many digits and symbols to a common word does not make it safe.
const MAX_AFFIX_CHARS: usize = 8;

static COMMON: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    let listed = include_str!("common_passwords.txt").lines().filter(|line| !line.starts_with('#'));
    listed.chain(OBVIOUS_WORDS).collect()
});

/// Returns whether the text consists of a few runs, such as `aaaa` or `4321`, or repeats one part.
pub(crate) fn is_trivial(password: &str) -> bool {
    let text: Vec<char> = password.to_lowercase().chars().collect();
    let continues_run = |pair: &[char]| {
        let (forward, backward): (String, String) = (pair.iter().collect(), pair.iter().rev().collect());
        forward == backward || SEQUENCES.iter().any(|row| row.contains(&forward) || row.contains(&backward))
    };
    let runs = 1 + text.windows(2).filter(|pair| !continues_run(pair)).count();
    let has_period = |period: usize| text.iter().zip(text.iter().skip(period)).all(|(a, b)| a == b);
    runs <= MAX_RUNS || (1..=text.len() / 2).any(has_period)
}

/// Returns whether the password is a common one, apart from case, separators, look-alike characters and a short or
/// trivial prefix or suffix.
pub(crate) fn is_common(password: &str) -> bool {
    let text = password.to_lowercase();
    let stem = text.trim_matches(|c: char| !c.is_alphabetic());
    let affixes = text.replacen(stem, "", 1);
    let has_weak_affixes = affixes.chars().count() <= MAX_AFFIX_CHARS || is_trivial(&affixes);
    let is_listed = |word: &str| {
        let is_doubled = |(first, second): (&str, &str)| first == second && COMMON.contains(first);
        COMMON.contains(word) || word.split_at_checked(word.len() / 2).is_some_and(is_doubled)
    };
    // A 1 can stand for an i or an l.
    let is_variation =
        || is_listed(stem) || ['i', 'l'].into_iter().any(|one| is_listed(&normalize(stem, one)));
    COMMON.contains(text.as_str()) || (has_weak_affixes && is_variation())
}

/// Replaces look-alike characters by letters, and removes all others.
fn normalize(stem: &str, one: char) -> String {
    let letter = |c: char| match c {
        '0' => Some('o'),
        '1' | '!' => Some(one),
        '3' => Some('e'),
        '4' | '@' => Some('a'),
        '5' | '$' => Some('s'),
        '7' => Some('t'),
        _ => c.is_alphabetic().then_some(c),
    };
    stem.chars().filter_map(letter).collect()
}
