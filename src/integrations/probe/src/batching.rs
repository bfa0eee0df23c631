//! Groups checks that a single request can serve into batches. Performs no I/O.

use crate::snmp;
use elpis_monitor::check::snmp::{V3_PARAMETERS, version};
use elpis_monitor::{Check, ModuleType};
use std::collections::HashMap;

/// A request to run the check of a module of type `kind` against `target`.
#[derive(Clone, Copy, Debug)]
pub struct ProbeRequest<'a> {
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
struct BatchKey<'a> {
    target: &'a str,
    port: u16,
    version: &'static str,
    community: &'a str,
    v3_settings: [&'a str; V3_PARAMETERS.len()],
    /// Checks that follow a row may have to wait for a walk of this column, which must not delay the others.
    name_column: Option<&'a str>,
    timeout_s: u32,
    retries: u32,
}

impl<'a> BatchKey<'a> {
    fn for_request(ProbeRequest { check, kind, target }: ProbeRequest<'a>) -> Option<BatchKey<'a>> {
        Some(BatchKey {
            target: target.trim(),
            port: snmp::port(check),
            version: is_snmp(kind).then(|| version(check))?,
            community: &check.community,
            v3_settings: V3_PARAMETERS.map(|name| check.parameter(name)),
            name_column: snmp::followed_column(check),
            timeout_s: check.timeout_s,
            retries: check.retries,
        })
    }
}

pub(crate) fn is_snmp(kind: ModuleType) -> bool {
    kind.check_type().is_some_and(|check_type| check_type.name == snmp::TYPE_NAME)
}

/// Groups checks that are due at the same time into batches for
/// [`Prober::run_batch`](crate::Prober::run_batch). Order is preserved. A check that cannot share a request
/// gets its own batch.
pub fn batch_requests<T>(due: Vec<T>, to_request: impl Fn(&T) -> ProbeRequest<'_>) -> Vec<Vec<T>> {
    // The number of OIDs in each batch.
    let mut sizes: Vec<usize> = Vec::with_capacity(due.len());
    let mut open_batches: HashMap<BatchKey<'_>, usize> = HashMap::new();
    let batch_indexes: Vec<usize> = due
        .iter()
        .map(|item| {
            let request = to_request(item);
            let (key, size) = (BatchKey::for_request(request), snmp::oid_count(request.check));
            if let Some(index) = key.as_ref().and_then(|key| open_batches.get(key))
                && sizes[*index] + size <= snmp::MAX_OIDS_PER_REQUEST
            {
                sizes[*index] += size;
                return *index;
            }
            sizes.push(size);
            if let Some(key) = key {
                open_batches.insert(key, sizes.len() - 1);
            }
            sizes.len() - 1
        })
        .collect();
    drop(open_batches);
    let mut batches: Vec<Vec<T>> = sizes.into_iter().map(Vec::with_capacity).collect();
    for (item, index) in due.into_iter().zip(batch_indexes) {
        batches[index].push(item);
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    type Due = (usize, Check, &'static str, &'static str);

    fn batches(due: Vec<Due>) -> Vec<Vec<usize>> {
        fn to_request((_, check, kind, target): &Due) -> ProbeRequest<'_> {
            ProbeRequest { check, kind: ModuleType::from_name(kind).unwrap(), target }
        }
        let numbers = |batch: Vec<Due>| batch.into_iter().map(|due| due.0).collect();
        batch_requests(due, to_request).into_iter().map(numbers).collect()
    }

    fn snmp(number: usize, change: impl FnOnce(&mut Check)) -> Due {
        let mut check =
            Check { oid: format!("1.3.6.{number}"), community: "public".into(), ..Check::default() };
        change(&mut check);
        (number, check, "remote_snmp", "10.0.0.1")
    }

    #[test]
    fn batches_only_checks_that_differ_in_oid() {
        let v3 = |check: &mut Check, password: &str| {
            check.send = "3".into();
            check.set_parameter("priv_password", password.into());
        };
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
            snmp(10, |check| v3(check, "password-1")),
            snmp(11, |check| v3(check, "password-2")),
            snmp(12, |check| v3(check, "password-1")),
        ];
        let expected = [&[0, 2, 9][..], &[1], &[3], &[4, 5], &[6], &[7], &[8], &[10, 12], &[11]];
        assert_eq!(batches(due), expected);
        let pings = (0..3).map(|number| (number, Check::default(), "remote_icmp_proc", "10.0.0.1"));
        assert_eq!(batches(pings.collect()), [[0], [1], [2]]);
    }

    #[test]
    fn batch_size_is_limited_to_one_request() {
        let sizes: Vec<usize> =
            batches((0..40).map(|n| snmp(n, |_| {})).collect()).iter().map(Vec::len).collect();
        assert_eq!(sizes, [16, 16, 8]);
        // The name of a row is verified in the same request.
        let follow = |check: &mut Check| check.set_parameter("row", "eth0".into());
        assert_eq!(batches((0..9).map(|n| snmp(n, follow)).collect())[1], [8]);
    }
}
