//! Groups checks that a single request can serve into batches. Performs no I/O.

use crate::snmp;
use elpis_monitor::{Check, ModuleType};
use std::collections::HashMap;

/// A request to run the check of a module of type `kind` against `target`.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// The check's parameters.
    pub check: &'a Check,
    /// The module type, which selects the protocol and how the response is interpreted.
    pub kind: ModuleType,
    /// Host name or IP address. The caller must already have replaced `auto`.
    pub target: &'a str,
}

/// The parameters that SNMP checks must share to be sent in one request. They include the timeout and
/// retries, which apply to the request as a whole.
#[derive(PartialEq, Eq, Hash)]
struct Common<'a> {
    target: &'a str,
    port: u16,
    version: snmp::Version,
    community: &'a str,
    timeout_s: u32,
    retries: u32,
}

impl<'a> Common<'a> {
    fn of(Question { check, kind, target }: Question<'a>) -> Option<Common<'a>> {
        Some(Common {
            target: target.trim(),
            port: snmp::port(check),
            version: is_snmp(kind).then(|| snmp::version(check))??,
            community: &check.community,
            timeout_s: check.timeout_s,
            retries: check.retries,
        })
    }
}

pub(crate) fn is_snmp(kind: ModuleType) -> bool {
    matches!(kind.id(), 15..=18)
}

/// Groups checks that are due at the same time into batches for
/// [`Prober::run_batch`](crate::Prober::run_batch). Order is preserved. A check that cannot share a request
/// gets its own batch.
pub fn together<T>(due: Vec<T>, question: impl Fn(&T) -> Question<'_>) -> Vec<Vec<T>> {
    let mut sizes: Vec<usize> = Vec::with_capacity(due.len());
    let mut open: HashMap<Common<'_>, usize> = HashMap::new();
    let places: Vec<usize> = due
        .iter()
        .map(|one| {
            let common = Common::of(question(one));
            if let Some(place) = common.as_ref().and_then(|common| open.get(common))
                && sizes[*place] < snmp::MOST
            {
                sizes[*place] += 1;
                return *place;
            }
            sizes.push(1);
            if let Some(common) = common {
                open.insert(common, sizes.len() - 1);
            }
            sizes.len() - 1
        })
        .collect();
    drop(open);
    let mut groups: Vec<Vec<T>> = sizes.into_iter().map(Vec::with_capacity).collect();
    for (one, place) in due.into_iter().zip(places) {
        groups[place].push(one);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    type Due = (usize, Check, &'static str, &'static str);

    fn groups(due: Vec<Due>) -> Vec<Vec<usize>> {
        fn question((_, check, kind, target): &Due) -> Question<'_> {
            Question { check, kind: ModuleType::from_name(kind).unwrap(), target }
        }
        let numbers = |group: Vec<Due>| group.into_iter().map(|due| due.0).collect();
        together(due, question).into_iter().map(numbers).collect()
    }

    fn snmp(number: usize, change: impl FnOnce(&mut Check)) -> Due {
        let mut check =
            Check { oid: format!("1.3.6.{number}"), community: "public".into(), ..Check::default() };
        change(&mut check);
        (number, check, "remote_snmp", "10.0.0.1")
    }

    #[test]
    fn only_checks_that_differ_in_their_object_share_a_request() {
        let due = vec![
            snmp(0, |_| {}),
            snmp(1, |check| check.community = "private".into()),
            snmp(2, |check| check.port = 161),
            snmp(3, |check| check.port = 1161),
            snmp(4, |check| check.send = "2c".into()),
            snmp(5, |check| check.send = "2".into()),
            snmp(6, |check| check.timeout_s = 3),
            snmp(7, |check| check.retries = 1),
            (8, Check::default(), "remote_snmp", "10.0.0.2"),
            (9, Check { send: "1".into(), ..snmp(9, |_| {}).1 }, "remote_snmp_string", "10.0.0.1"),
            snmp(10, |check| check.send = "3".into()),
            snmp(11, |check| check.send = "3".into()),
        ];
        let expected = [&[0, 2, 9][..], &[1], &[3], &[4, 5], &[6], &[7], &[8], &[10], &[11]];
        assert_eq!(groups(due), expected);
        let pings = (0..3).map(|number| (number, Check::default(), "remote_icmp_proc", "10.0.0.1"));
        assert_eq!(groups(pings.collect()), [[0], [1], [2]]);
    }

    #[test]
    fn a_group_is_no_larger_than_a_request() {
        let sizes: Vec<usize> =
            groups((0..40).map(|n| snmp(n, |_| {})).collect()).iter().map(Vec::len).collect();
        assert_eq!(sizes, [16, 16, 8]);
    }
}
