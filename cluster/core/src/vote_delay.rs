//! Delays voting after a restart, because a restarted voter has forgotten which leader it promised not to
//! depose.
//!
//! Performs no I/O. Times are milliseconds on a single clock of this machine. openraft keeps that promise
//! (its leader lease) only in memory. For the longest election timeout after startup, a voter therefore
//! responds to no vote or pre-vote request and does not campaign. A sole voter has made no promise, so it is
//! exempt.

use crate::mutants;

/// The period after startup during which a voter takes no part in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteDelay {
    until_ms: i64,
}

impl VoteDelay {
    /// Creates the delay for a voter that starts now.
    #[must_use]
    pub fn new(now_ms: i64, election_max_ms: u64) -> VoteDelay {
        VoteDelay { until_ms: now_ms.saturating_add(i64::try_from(election_max_ms).unwrap_or(i64::MAX / 2)) }
    }

    /// Returns whether the voter must ignore vote and pre-vote requests.
    #[must_use]
    pub fn blocks_votes(&self, now_ms: i64, is_sole_voter: bool) -> bool {
        now_ms < self.until_ms && !is_sole_voter && !mutants::on("vote-after-restart")
    }

    /// Returns the milliseconds until the voter may campaign.
    #[must_use]
    pub fn campaign_delay_ms(&self, now_ms: i64, is_sole_voter: bool) -> u64 {
        if is_sole_voter || mutants::on("restarted-voter-stands") {
            return 0;
        }
        u64::try_from(self.until_ms - now_ms).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_votes_for_one_election_timeout() {
        let delay = VoteDelay::new(1000, 600);
        assert!(
            delay.blocks_votes(1599, false)
                && !delay.blocks_votes(1600, false)
                && !delay.blocks_votes(1000, true)
        );
        assert_eq!((delay.campaign_delay_ms(1100, false), delay.campaign_delay_ms(1100, true)), (500, 0));
        assert_eq!(delay.campaign_delay_ms(1700, false), 0);
    }
}
