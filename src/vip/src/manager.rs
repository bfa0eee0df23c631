//! The state machine that decides when a virtual IP is probed, assigned, announced and released. Pure. Times
//! are in milliseconds of any one clock.

use crate::arp::Mac;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Times of the ARP probes before an address is assigned, in milliseconds. The address is free if there is no
/// reply within `PROBE_WINDOW_MS`.
const ASK_MS: [i64; 2] = [0, 60];
const QUIET_MS: i64 = 120;
/// Interval between rounds of probes while another machine replies, in milliseconds.
const AGAIN_MS: i64 = 250;
/// Time after which a conflict is reported to the operator, in milliseconds. It is longer than a dead
/// holder's kernel keeps replying.
const FOREIGN_MS: i64 = 5_000;
/// Interval at which an assigned address is refreshed, in milliseconds. Otherwise the kernel removes it after
/// [`crate::netlink::LIFETIME_S`].
const PROLONG_MS: i64 = 500;
/// Times of the announcements after an address is assigned, in milliseconds. They then repeat every 30 s, to
/// repair ARP caches that a previous holder has overwritten.
const ANNOUNCE_MS: [i64; 13] =
    [0, 50, 200, 500, 1_000, 2_000, 3_000, 4_000, 5_000, 6_000, 7_000, 8_000, 10_000];
const ANNOUNCE_LATER_MS: i64 = 30_000;
/// Minimum interval between defenses against another machine's claim, in milliseconds. Two machines that
/// replied immediately would never stop.
const DEFEND_MS: i64 = 2_000;
/// Delay before a failed action is retried, in milliseconds.
const FAILED_MS: i64 = 1_000;

/// An action for the caller to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// Send an ARP probe for the address.
    Ask(Ipv4Addr),
    /// Add the address to the interface, or refresh its lifetime. Confirm success with
    /// [`VipManager::confirm_assigned`].
    Hold(Ipv4Addr),
    /// Send gratuitous ARP for the address.
    Announce(Ipv4Addr),
    LetGo(Ipv4Addr),
    /// Report a warning to the operator.
    Say(String),
}

#[derive(Clone, Debug)]
enum Stand {
    /// The address is being probed. It is assigned only if no machine replies.
    Asks {
        since: i64,
        asked: usize,
        answers: Option<Mac>,
        first: i64,
        said: bool,
    },
    /// The assignment was requested from the kernel and is not confirmed yet.
    Takes,
    Holds {
        since: i64,
        prolonged: i64,
        announced: usize,
        last: i64,
        rival: Option<i64>,
    },
    /// Probing or assigning failed.
    Failed {
        since: i64,
    },
}

/// The state of this node's virtual IPs.
#[derive(Debug, Default)]
pub(crate) struct Keeper {
    now: i64,
    stands: BTreeMap<Ipv4Addr, Stand>,
    /// The last error of each address, kept until the address is assigned.
    failures: BTreeMap<Ipv4Addr, String>,
}

impl Keeper {
    /// Returns whether no address is held or desired.
    pub(crate) fn rests(&self) -> bool {
        self.stands.is_empty()
    }

    /// Advances to `now` and returns the actions to execute. `desired` are the addresses that this node must
    /// hold, which is none without a lease. `claims` are the ARP claims of other machines.
    pub(crate) fn step(
        &mut self,
        now: i64,
        wanted: &BTreeSet<Ipv4Addr>,
        heard: &[(Ipv4Addr, Mac)],
    ) -> Vec<Act> {
        self.now = now;
        let mut acts = Vec::new();
        self.stands.retain(|address, stand| {
            let stays = wanted.contains(address);
            // Release even after a failure, because the kernel may still hold the address.
            if !stays && !matches!(stand, Stand::Asks { .. }) {
                acts.push(Act::LetGo(*address));
            }
            stays
        });
        self.failures.retain(|address, _| wanted.contains(address));
        for address in wanted {
            let stand = self.stands.entry(*address).or_insert(asks(now, now, false));
            let claimed = heard.iter().find(|(of, _)| of == address).map(|(_, mac)| *mac);
            stand.step(now, *address, claimed, &mut acts);
        }
        acts
    }

    /// Records that the kernel has assigned or refreshed the address.
    pub(crate) fn held(&mut self, address: Ipv4Addr) {
        let now = self.now;
        self.failures.remove(&address);
        match self.stands.get_mut(&address) {
            Some(Stand::Holds { prolonged, .. }) => *prolonged = now,
            Some(stand) => {
                *stand = Stand::Holds { since: now, prolonged: now, announced: 0, last: now, rival: None };
            }
            None => {}
        }
    }

    /// Records that the address could not be probed or assigned. Returns a message for the operator, unless
    /// the error is a repeat.
    pub(crate) fn failed(&mut self, address: Ipv4Addr, why: &str) -> Option<String> {
        let now = self.now;
        *self.stands.get_mut(&address)? = Stand::Failed { since: now };
        let before = self.failures.insert(address, why.to_owned());
        (before.as_deref() != Some(why))
            .then(|| format!("cannot assign virtual IP {address} to this node: {why}"))
    }

    /// Returns the first local error that keeps this node from holding an address, or an empty string if
    /// there is none.
    pub(crate) fn trouble(&self) -> String {
        let first = self.failures.first_key_value();
        first.map_or_else(String::new, |(address, why)| format!("{address}: {why}"))
    }
}

fn asks(now: i64, first: i64, said: bool) -> Stand {
    Stand::Asks { since: now, asked: 0, answers: None, first, said }
}

impl Stand {
    fn step(&mut self, now: i64, address: Ipv4Addr, claimed: Option<Mac>, acts: &mut Vec<Act>) {
        match self {
            Stand::Asks { since, asked, answers, first, said } => {
                *answers = claimed.or(*answers);
                let passed = now - *since;
                if let Some(mac) = *answers {
                    if now - *first >= FOREIGN_MS && !*said {
                        *said = true;
                        acts.push(Act::Say(format!(
                            "virtual IP {address} is in use by a machine outside this cluster ({}); it \
                             will not be assigned until that machine releases it",
                            text(mac)
                        )));
                    }
                    if passed >= AGAIN_MS {
                        *self = asks(now, *first, *said);
                        self.step(now, address, None, acts);
                    }
                    return;
                }
                if ASK_MS.get(*asked).is_some_and(|after| passed >= *after) {
                    *asked += 1;
                    acts.push(Act::Ask(address));
                }
                if passed >= QUIET_MS && *asked == ASK_MS.len() {
                    *self = Stand::Takes;
                    acts.push(Act::Hold(address));
                }
            }
            Stand::Takes => acts.push(Act::Hold(address)),
            Stand::Holds { since, prolonged, announced, last, rival } => {
                if now - *prolonged >= PROLONG_MS {
                    acts.push(Act::Hold(address));
                }
                let due = match ANNOUNCE_MS.get(*announced) {
                    Some(after) => now - *since >= *after,
                    None => now - *last >= ANNOUNCE_LATER_MS,
                };
                let defends = claimed.is_some() && now - *last >= DEFEND_MS;
                if due || defends {
                    (*announced, *last) = (*announced + 1, now);
                    acts.push(Act::Announce(address));
                }
                if let Some(mac) = claimed
                    && rival.is_none_or(|told| now - told >= ANNOUNCE_LATER_MS)
                {
                    *rival = Some(now);
                    acts.push(Act::Say(format!(
                        "virtual IP {address} is assigned to this node, but another machine ({}) also \
                         claims it",
                        text(mac)
                    )));
                }
            }
            Stand::Failed { since } => {
                if now - *since >= FAILED_MS {
                    // Probe again, because another machine may have taken the address by now.
                    *self = asks(now, now, false);
                    self.step(now, address, None, acts);
                }
            }
        }
    }
}

fn text(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 50);
    const OTHER: Mac = [2, 0, 0, 0, 0, 9];

    /// Steps from `from` to `to` in 10 ms increments and returns the actions with their times. Every
    /// assignment succeeds.
    fn go(keeper: &mut Keeper, from: i64, to: i64, wanted: bool, claimed: bool) -> Vec<(i64, Act)> {
        let wanted: BTreeSet<Ipv4Addr> = wanted.then_some(ADDRESS).into_iter().collect();
        let heard: Vec<(Ipv4Addr, Mac)> = claimed.then_some((ADDRESS, OTHER)).into_iter().collect();
        let mut all = Vec::new();
        for now in (from..to).step_by(10) {
            for act in keeper.step(now, &wanted, &heard) {
                if act == Act::Hold(ADDRESS) {
                    keeper.held(ADDRESS);
                }
                all.push((now, act));
            }
        }
        all
    }

    fn times(acts: &[(i64, Act)], wanted: &Act) -> Vec<i64> {
        acts.iter().filter(|(_, act)| act == wanted).map(|(at, _)| *at).collect()
    }

    #[test]
    fn asked_for_held_prolonged_announced_and_let_go() {
        let mut keeper = Keeper::default();
        assert!(keeper.rests());
        let acts = go(&mut keeper, 0, 2_000, true, false);
        assert_eq!(times(&acts, &Act::Ask(ADDRESS)), [0, 60]);
        assert_eq!(times(&acts, &Act::Hold(ADDRESS)), [120, 620, 1120, 1620]);
        assert_eq!(times(&acts, &Act::Announce(ADDRESS)), [130, 170, 320, 620, 1120]);
        let later = go(&mut keeper, 2_000, 75_000, true, false);
        assert_eq!(times(&later, &Act::Announce(ADDRESS)).len(), 10, "announcements then repeat every 30 s");
        assert_eq!(go(&mut keeper, 75_000, 75_010, false, false), [(75_000, Act::LetGo(ADDRESS))]);
        assert!(keeper.rests());
    }

    #[test]
    fn nothing_is_taken_while_somebody_answers() {
        let mut keeper = Keeper::default();
        let acts = go(&mut keeper, 0, 2_000, true, true);
        assert!(times(&acts, &Act::Hold(ADDRESS)).is_empty(), "{acts:?}");
        assert!(acts.iter().all(|(_, act)| *act == Act::Ask(ADDRESS)), "{acts:?}");
        // The previous holder's kernel has released the address.
        let acts = go(&mut keeper, 2_000, 3_000, true, false);
        let taken = times(&acts, &Act::Hold(ADDRESS))[0];
        assert!(taken <= 2_000 + AGAIN_MS + QUIET_MS + 10, "{taken}");
        // A foreign machine never releases it, which is reported once.
        let mut keeper = Keeper::default();
        let acts = go(&mut keeper, 0, 60_000, true, true);
        let said = acts.iter().filter(|(_, act)| matches!(act, Act::Say(_))).count();
        assert_eq!((said, times(&acts, &Act::Hold(ADDRESS)).len()), (1, 0));
    }

    #[test]
    fn a_rival_is_answered_and_told_of_now_and_then() {
        let mut keeper = Keeper::default();
        go(&mut keeper, 0, 20_000, true, false);
        let acts = go(&mut keeper, 20_000, 25_000, true, true);
        assert_eq!(times(&acts, &Act::Announce(ADDRESS)).len(), 3);
        assert_eq!(acts.iter().filter(|(_, act)| matches!(act, Act::Say(_))).count(), 1);
    }

    #[test]
    fn what_fails_is_said_once_and_asked_for_again() {
        let mut keeper = Keeper::default();
        let wanted = [ADDRESS].into();
        keeper.step(0, &wanted, &[]);
        assert!(keeper.failed(ADDRESS, "no network").is_some_and(|text| text.contains("no network")));
        assert_eq!(keeper.trouble(), "10.0.0.50: no network");
        assert!(keeper.step(500, &wanted, &[]).is_empty());
        assert_eq!(keeper.step(1_000, &wanted, &[]), [Act::Ask(ADDRESS)]);
        assert_eq!(keeper.failed(ADDRESS, "no network"), None);
        let acts = go(&mut keeper, 2_000, 2_200, true, false);
        assert_eq!(times(&acts, &Act::Hold(ADDRESS)), [2_120], "{acts:?}");
        assert_eq!(keeper.trouble(), "");
        // An address whose refresh failed may still be assigned, so it is released anyway.
        keeper.failed(ADDRESS, "no answer");
        assert_eq!(keeper.step(2_300, &BTreeSet::new(), &[]), [Act::LetGo(ADDRESS)]);
    }
}
