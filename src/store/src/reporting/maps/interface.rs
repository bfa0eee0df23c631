//! Recognizes the modules of a network interface by the names that SNMP templates and the software agent give them.

/// What a module measures about an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// Whether it is up.
    Status,
    /// The traffic that it receives.
    In,
    /// The traffic that it sends.
    Out,
}

/// The text before and after the interface in a module's name.
const NAMES: [(&str, &str, Measure); 5] = [
    ("", " status", Measure::Status),
    ("", " traffic in", Measure::In),
    ("", " traffic out", Measure::Out),
    ("Network in ", "", Measure::In),
    ("Network out ", "", Measure::Out),
];

/// Returns the interface that a module belongs to, and what it measures.
pub fn of_module(name: &str) -> Option<(&str, Measure)> {
    NAMES
        .into_iter()
        .find_map(|(before, after, measure)| Some((name.strip_prefix(before)?.strip_suffix(after)?, measure)))
}
