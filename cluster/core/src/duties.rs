//! What a node can do for shards, as it tells the master: own them, which is to judge, and run their checks.

use serde::{Deserialize, Serialize};

/// Both duties. Who tells them knows the entries of [`crate::state::roles`], too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Duties {
    /// It was started without a data server: it owns shards only where nobody else can.
    pub no_judge: bool,
    /// Why it cannot own shards now; empty = nothing is wrong.
    pub cannot_judge: String,
    /// Why it cannot run checks now; empty = it can.
    pub cannot_probe: String,
    /// [`elpis_node_api::LEVEL`] of its program.
    pub level: u16,
}

/// Longest reason that is kept, in characters.
const MAX_WORDS: usize = 200;

impl Duties {
    /// What a node of an older program tells: whoever owned shards ran their checks, so one reason was for both.
    #[must_use]
    pub fn of_older(unfit: &str) -> Duties {
        Duties { cannot_judge: unfit.to_owned(), cannot_probe: unfit.to_owned(), ..Duties::default() }
    }

    /// Both in one reason, as masters of an older program read them.
    #[must_use]
    pub fn unfit(&self) -> String {
        let reasons = [&self.cannot_judge, &self.cannot_probe];
        match reasons.into_iter().find(|why| !why.is_empty()) {
            Some(why) => why.clone(),
            None if self.no_judge => "no data-server runs here".to_owned(),
            None => String::new(),
        }
    }

    /// With reasons of bounded length.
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
        assert_eq!(of(true, "", ""), "no data-server runs here");
        assert_eq!(Duties::of_older(""), Duties::default());
        assert_eq!(Duties::of_older("disk").unfit(), "disk");
    }
}
