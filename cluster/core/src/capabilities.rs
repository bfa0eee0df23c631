//! The capabilities that a node reports to the master: whether it can own shards (evaluate their data) and
//! run their checks.

use serde::{Deserialize, Serialize};

/// A node's capabilities. Reporting them also shows that the node understands the entries of
/// [`crate::state::roles`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Duties {
    /// Whether the node was started without a data server. Such a node owns shards only if no other node can.
    pub no_judge: bool,
    /// The reason why the node cannot own shards now. Empty if it is healthy.
    pub cannot_judge: String,
    /// The reason why the node cannot run checks now. Empty if it can.
    pub cannot_probe: String,
    /// The compatibility level of the node's version.
    pub level: u16,
}

/// The maximum length of a reason, in characters.
const MAX_WORDS: usize = 200;

impl Duties {
    /// Converts the report of a node that runs an older version. In those versions a shard's owner always ran
    /// its checks, so a single reason covered both capabilities.
    #[must_use]
    pub fn of_older(unfit: &str) -> Duties {
        Duties { cannot_judge: unfit.to_owned(), cannot_probe: unfit.to_owned(), ..Duties::default() }
    }

    /// Returns a single reason for both capabilities, as expected by a master that runs an older version.
    #[must_use]
    pub fn unfit(&self) -> String {
        let reasons = [&self.cannot_judge, &self.cannot_probe];
        match reasons.into_iter().find(|why| !why.is_empty()) {
            Some(why) => why.clone(),
            None if self.no_judge => "no data-server is running on this node".to_owned(),
            None => String::new(),
        }
    }

    /// Returns a copy with the reasons truncated to the maximum length.
    #[must_use]
    pub fn bounded(&self) -> Duties {
        let short = |why: &str| why.chars().take(MAX_WORDS).collect();
        Duties {
            no_judge: self.no_judge,
            cannot_judge: short(&self.cannot_judge),
            cannot_probe: short(&self.cannot_probe),
            level: self.level,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_programs_are_told_and_understood() {
        let of = |no_judge, judge: &str, probe: &str| {
            Duties { no_judge, cannot_judge: judge.into(), cannot_probe: probe.into(), level: 0 }.unfit()
        };
        assert_eq!(
            (of(false, "", ""), of(false, "a", "b"), of(true, "", "b")),
            ("".into(), "a".into(), "b".into())
        );
        assert_eq!(of(true, "", ""), "no data-server is running on this node");
        assert_eq!(Duties::of_older(""), Duties::default());
        assert_eq!(Duties::of_older("disk").unfit(), "disk");
    }
}
