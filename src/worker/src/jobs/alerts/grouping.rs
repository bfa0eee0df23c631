//! Groups outbox rows into notifications. Pure.

use elpis_monitor::channel::Target;
use elpis_store::{Outgoing, Way};
use std::collections::{BTreeMap, HashSet};

/// Returns the groups to send now, by channel; each group becomes one notification. `waiting` must be in
/// insertion order and may include rows that are not due yet.
pub(super) fn letters(waiting: Vec<Outgoing>, ways: &[Way], now_ms: i64) -> Vec<(u32, Vec<Vec<Outgoing>>)> {
    let mut by_way: BTreeMap<u32, Vec<Outgoing>> = BTreeMap::new();
    for message in waiting {
        by_way.entry(message.by).or_default().push(message);
    }
    let of_way = |(way, waiting): (u32, Vec<Outgoing>)| {
        let is_single = ways.iter().find(|one| one.id == way).is_some_and(keeps_problems);
        (way, of_way(waiting, is_single, now_ms))
    };
    by_way.into_iter().map(of_way).filter(|(_, letters)| !letters.is_empty()).collect()
}

/// Returns whether the channel needs a separate notification for each problem: a service that opens and
/// closes incidents, or a command whose arguments describe one problem.
pub(super) fn keeps_problems(way: &Way) -> bool {
    Target::parse(&way.to, &way.service).is_ok_and(|target| target.is_per_problem())
}

fn of_way(waiting: Vec<Outgoing>, is_single: bool, now_ms: i64) -> Vec<Vec<Outgoing>> {
    let joins = |message: &Outgoing| message.gather && message.letter == 0 && !is_single;
    // As soon as one groupable row is due, all the others are sent with it.
    let is_time = waiting.iter().any(|message| joins(message) && message.due_ms <= now_ms);
    let (mut together, mut letters) = (Vec::new(), BTreeMap::<u64, Vec<Outgoing>>::new());
    for message in waiting {
        if joins(&message) {
            together.push(message);
        } else if message.due_ms <= now_ms || (is_single && message.letter == 0) {
            // Rows that were sent together stay in the same notification on a retry.
            let letter = if message.letter == 0 { message.id } else { message.letter };
            letters.entry(letter).or_default().push(message);
        }
    }
    let mut letters: Vec<Vec<Outgoing>> = letters.into_values().collect();
    letters.extend(Some(together).filter(|_| is_time));
    // Send only the first notification about each problem. A receiver that gets a resolve before its trigger
    // would treat the trigger as a new problem.
    letters.sort_by_key(|letter| letter.first().map(|message| message.id));
    let mut told = HashSet::new();
    letters.retain(|letter| {
        let about: Vec<_> = letter.iter().map(|message| (message.module, message.rule)).collect();
        let is_first = about.iter().all(|one| one.0.0 == 0 || !told.contains(one));
        told.extend(about);
        is_first
    });
    letters
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::ModuleId;

    fn message(id: u64, way: u32, due_ms: i64, gather: bool) -> Outgoing {
        Outgoing { id, way, by: way, due_ms, gather, ..Outgoing::default() }
    }

    fn ids(letters: &[(u32, Vec<Vec<Outgoing>>)]) -> Vec<(u32, Vec<Vec<u64>>)> {
        let letter = |letter: &Vec<Outgoing>| letter.iter().map(|message| message.id).collect();
        letters.iter().map(|(way, letters)| (*way, letters.iter().map(letter).collect())).collect()
    }

    #[test]
    fn two_hundred_modules_of_a_dead_switch_are_one_letter() {
        // The modules fail within half a minute, and the group is sent when the first one is due.
        let fall = |n: u64| message(n, 1, 30_000 + n as i64 * 100, true);
        let waiting: Vec<Outgoing> = (1..=200).map(fall).collect();
        assert_eq!(letters(waiting.clone(), &[], 30_099), []);
        let sent = letters(waiting, &[], 30_100);
        assert_eq!((sent.len(), sent[0].1.len(), sent[0].1[0].len()), (1, 1, 200));
    }

    #[test]
    fn what_waits_for_nothing_goes_alone_and_what_went_together_stays_so() {
        let again = |id| Outgoing { letter: 5, ..message(id, 2, 50, true) };
        let waiting = vec![
            message(1, 1, 100, false),
            message(2, 1, 100, false),
            message(3, 1, 900, true),
            message(4, 2, 900, true),
            again(5),
            again(6),
        ];
        assert_eq!(ids(&letters(waiting, &[], 100)), [(1, vec![vec![1], vec![2]]), (2, vec![vec![5, 6]])]);
    }

    #[test]
    fn services_that_keep_problems_hear_of_each() {
        let way = Way { id: 1, to: "https://events.pagerduty.com/v2/enqueue".into(), ..Way::default() };
        let about = |id, module| Outgoing { module: ModuleId(module), ..message(id, 1, 900, true) };
        // Sent immediately, because there is no group wait. The resolve for module 7 waits until its trigger
        // is delivered.
        let waiting = vec![about(1, 7), about(2, 8), about(3, 7)];
        assert_eq!(ids(&letters(waiting, &[way], 100)), [(1, vec![vec![1], vec![2]])]);
    }
}
