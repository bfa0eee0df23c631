//! Delays voting after a restart, because a restarted voter has forgotten which leader it promised not to
//! depose.
//!
//! Pure. Times are milliseconds on a single clock of this machine. openraft keeps that promise (its leader
//! lease) only in memory. For the longest election timeout after startup, a voter therefore responds to no
//! vote or pre-vote request and does not campaign. A sole voter has made no promise, so it is exempt.

use crate::mutants;

/// The period after startup during which a voter takes no part in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quiet {
    until_ms: i64,
}

impl Quiet {
    /// Creates the delay for a voter that starts now.
    #[must_use]
    pub fn new(now_ms: i64, election_max_ms: u64) -> Quiet {
        Quiet { until_ms: now_ms.saturating_add(i64::try_from(election_max_ms).unwrap_or(i64::MAX / 2)) }
    }

    /// Returns whether the voter must ignore vote and pre-vote requests.
    #[must_use]
    pub fn silent(&self, now_ms: i64, sole: bool) -> bool {
        now_ms < self.until_ms && !sole && !mutants::on("vote-after-restart")
    }

    /// Returns the milliseconds until the voter may campaign.
    #[must_use]
    pub fn stands_in_ms(&self, now_ms: i64, sole: bool) -> u64 {
        if sole || mutants::on("restarted-voter-stands") {
            return 0;
        }
        u64::try_from(self.until_ms - now_ms).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_keeps_still_for_one_election_time() {
        let quiet = Quiet::new(1000, 600);
        assert!(quiet.silent(1599, false) && !quiet.silent(1600, false) && !quiet.silent(1000, true));
        assert_eq!((quiet.stands_in_ms(1100, false), quiet.stands_in_ms(1100, true)), (500, 0));
        assert_eq!(quiet.stands_in_ms(1700, false), 0);
    }
}
