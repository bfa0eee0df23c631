//! Fuzzes regular expressions. The first line is the pattern, and the rest is the text to search.
#![no_main]

use elpis_monitor::Pattern;
use elpis_regex::{Budget, Regex};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let input = String::from_utf8_lossy(bytes);
    let (pattern, text) = input.split_once('\n').unwrap_or((&input, ""));
    Budget::default().run(|| {
        let _ = Pattern::from(pattern.to_owned()).find(text);
        let _ = Pattern::case_insensitive(pattern.to_owned()).find(text);
        let _ = Regex::for_first_group(pattern).and_then(|regex| regex.find(text));
        if let Ok(literal) = Regex::new(&elpis_regex::escape(pattern), false) {
            assert_ne!(literal.is_match(pattern), Ok(false));
        }
    });
});
