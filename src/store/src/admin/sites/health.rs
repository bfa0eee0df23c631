//! How well a site works. Performs no I/O.

use super::{Poller, SiteRow};

/// A console renews the status of a connected poller every few seconds.
const MAX_STATUS_AGE_S: i64 = 10;
/// Results that wait for longer than this many seconds are a replay, during which alerts wait too.
const MAX_DELAY_S: u32 = 10;
/// Results that are later than this many seconds no longer show the present.
const OUTDATED_AFTER_S: u32 = 300;
/// Due checks that wait for longer than this many seconds are a problem.
const MAX_LAG_S: u32 = 60;

/// The state of a site. Each text says what is wrong and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteHealth {
    /// No poller has enrolled.
    Waiting,
    /// All pollers are connected and keep up.
    Connected,
    /// A poller is connected, but one is missing, falls behind, lacks a route or has discarded results.
    Degraded(String),
    /// No poller is connected.
    Lost(String),
}

impl Poller {
    /// Returns whether it is connected at the cluster time `now`.
    pub fn is_connected(&self, now: i64) -> bool {
        (now - self.last_seen).abs() <= MAX_STATUS_AGE_S
    }

    /// Describes the results that it has recently discarded.
    pub fn loss(&self) -> Option<String> {
        let (name, status) = (&self.name, &self.status);
        match (status.overflowed_results, status.mistimed_results, status.damaged_files) {
            (0, 0, 0) => (status.lost_traps > 0).then(|| {
                format!(
                    "The poller {name} has discarded {count} traps, because they arrived too fast or could not be buffered; find the device that floods it",
                    count = status.lost_traps
                )
            }),
            (0, 0, _) => Some(format!(
                "The poller {name} has lost results in a damaged buffer file; check its disk and power"
            )),
            (0, count, _) => Some(format!(
                "The poller {name} has discarded {count} results because its clock was wrong after a reboot; check its real-time clock"
            )),
            (count, ..) => Some(format!(
                "The poller {name} has discarded {count} results because its buffer was full; raise --buffer-size, or free disk space"
            )),
        }
    }

    /// Describes a poller that cannot reach targets which another reaches.
    pub fn describe_unreachable_targets(name: &str) -> String {
        format!(
            "The poller {name} cannot reach some targets, so others run those checks; repair its routes, firewall rules or DNS"
        )
    }

    /// Describes what is wrong with it.
    pub fn problem(&self, now: i64) -> Option<String> {
        let name = &self.name;
        if !self.is_connected(now) {
            return Some(format!(
                "The poller {name} is not connected; start it, or revoke it if it is no longer used"
            ));
        }
        self.loss().or_else(|| match () {
            () if self.status.delay_s > MAX_DELAY_S => {
                Some(format!("The results of the poller {name} arrive late; check the link to its site"))
            }
            () if self.status.lag_s > MAX_LAG_S => Some(format!(
                "The poller {name} cannot keep up with its checks; add another, or lengthen their intervals"
            )),
            () if !self.status.trap_error.is_empty() => {
                Some(format!("The traps of the poller {name} cannot be stored: {}", self.status.trap_error))
            }
            () if self.has_unreachable_targets => Some(Poller::describe_unreachable_targets(name)),
            () => None,
        })
    }
}

impl SiteRow {
    /// Returns whether the results of some of the site's checks are so late that their statuses mean nothing.
    pub fn is_outdated(&self, now: i64) -> bool {
        self.pollers.iter().any(|one| {
            one.is_connected(now) && one.status.checks > 0 && one.status.delay_s > OUTDATED_AFTER_S
        })
    }

    /// Returns the site's health at the cluster time `now`.
    pub fn health(&self, now: i64) -> SiteHealth {
        if self.pollers.is_empty() {
            return SiteHealth::Waiting;
        }
        if !self.pollers.iter().any(|poller| poller.is_connected(now)) {
            let text =
                "No poller is connected, so the site's hosts are unreachable; check its link and its pollers";
            return SiteHealth::Lost(text.to_owned());
        }
        let loss = self.pollers.iter().filter(|poller| poller.is_connected(now)).find_map(Poller::loss);
        let problem = loss.or_else(|| self.pollers.iter().find_map(|poller| poller.problem(now)));
        problem.or_else(|| self.warning.clone()).map_or(SiteHealth::Connected, SiteHealth::Degraded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sites::PollerStatus;

    #[test]
    fn only_a_site_whose_pollers_are_all_well_is_connected() {
        let poller = |last_seen, status| Poller { last_seen, status, ..Poller::default() };
        let health = |pollers: &[&Poller]| {
            let pollers = pollers.iter().copied().cloned().collect();
            format!("{:?}", SiteRow { pollers, ..SiteRow::default() }.health(1_000))
        };
        let [well, gone, ahead] = [995, 900, 9_000].map(|at| poller(at, PollerStatus::default()));
        let full = poller(995, PollerStatus { overflowed_results: 7, ..PollerStatus::default() });
        let late = poller(995, PollerStatus { delay_s: 11, ..PollerStatus::default() });
        for (pollers, expected) in [
            (&[][..], "Waiting"),
            (&[&well], "Connected"),
            (&[&gone, &ahead], "Lost"),
            (&[&well, &gone], "is not connected; start"),
            (&[&gone, &full], "discarded 7 results"),
            (&[&late], "arrive late"),
            (&[&poller(995, PollerStatus { lost_traps: 3, ..PollerStatus::default() })], "discarded 3 traps"),
        ] {
            assert!(health(pollers).contains(expected), "{}", health(pollers));
        }
        for (last_seen, checks, delay_s, expected) in
            [(995, 1, 301, true), (995, 0, 301, false), (995, 1, 300, false), (900, 1, 301, false)]
        {
            let pollers = vec![
                well.clone(),
                poller(last_seen, PollerStatus { checks, delay_s, ..PollerStatus::default() }),
            ];
            assert_eq!(SiteRow { pollers, ..SiteRow::default() }.is_outdated(1_000), expected);
        }
    }
}
