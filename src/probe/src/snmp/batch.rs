//! Decides which OIDs of a device are requested together, and interprets the response for each of them.
//! Performs no I/O.
//!
//! A failed multi-OID request must never fail a check. OIDs that it did not return are retried in smaller
//! requests, and finally one by one.

use super::{Got, value};
use async_snmp::{ErrorStatus, Oid, VarBind};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The OIDs of one request, as indexes into the batch.
pub(super) type Request = Vec<usize>;

/// The outcome of one request.
#[derive(Debug)]
pub(super) enum Answer {
    Values(Vec<VarBind>),
    /// An error status, and the 1-based index of the OID that caused it, or 0 if no OID is named.
    Refused(ErrorStatus, usize),
    /// The device did not respond, or the request could not be sent, for the given reason.
    Nothing(String),
}

/// The results and follow-up actions that a response produces.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Next {
    pub(super) got: Vec<(usize, Got)>,
    /// Follow-up requests to send immediately.
    pub(super) requests: Vec<Request>,
    /// The maximum number of OIDs per request that the device accepts, if the response revealed a limit.
    pub(super) capacity: Option<usize>,
}

#[derive(Debug)]
struct Object {
    oid: Oid,
    /// Whether the OID was requested on its own, in which case that response is authoritative.
    alone: bool,
    /// The reason why there is no value yet.
    why: String,
}

/// The OIDs of a batch that have no result yet.
#[derive(Debug, Default)]
pub(super) struct Group {
    open: BTreeMap<usize, Object>,
    impatient: bool,
}

impl Group {
    pub(super) fn add(&mut self, number: usize, oid: Oid) {
        self.open.insert(number, Object { oid, alone: false, why: String::new() });
    }

    pub(super) fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// Starts a new attempt. Returns requests for all pending OIDs, with at most `capacity` OIDs each.
    pub(super) fn begin(&mut self, capacity: usize) -> Vec<Request> {
        self.impatient = false;
        self.open.values_mut().for_each(|object| object.alone = false);
        let open: Request = self.open.keys().copied().collect();
        self.requests(open.chunks(capacity.max(1)).map(<[usize]>::to_vec))
    }

    /// Returns single-OID requests for the pending OIDs. Called when the device is slow to respond, because
    /// it may be ignoring multi-OID requests. Late responses to those requests are still accepted.
    pub(super) fn hurry(&mut self) -> Vec<Request> {
        self.impatient = true;
        let open: Request = self.open.keys().copied().collect();
        self.requests(open.into_iter().map(|number| vec![number]))
    }

    pub(super) fn oids(&self, request: &[usize]) -> Vec<Oid> {
        request.iter().filter_map(|number| Some(self.open.get(number)?.oid.clone())).collect()
    }

    pub(super) fn answered(&mut self, peer: SocketAddr, request: &[usize], answer: Answer) -> Next {
        let is_late = self.impatient && !matches!(answer, Answer::Nothing(_));
        let mut next = match request {
            [number] => {
                Next { got: self.one(peer, *number, answer).into_iter().collect(), ..Next::default() }
            }
            _ => self.many(peer, request, answer),
        };
        if is_late {
            let half = request.len().div_ceil(2);
            next.capacity = Some(next.capacity.map_or(half, |capacity| capacity.min(half)));
        }
        for (number, _) in &next.got {
            self.open.remove(number);
        }
        next
    }

    /// Returns the OIDs that have no value after the last attempt, each with the reason.
    pub(super) fn rest(self) -> impl Iterator<Item = (usize, String)> {
        self.open.into_iter().map(|(number, object)| (number, object.why))
    }

    /// Builds requests from `candidates`, omitting OIDs that already have a result or were already requested
    /// individually.
    fn requests(&mut self, wanted: impl Iterator<Item = Request>) -> Vec<Request> {
        let mut requests = Vec::new();
        for mut request in wanted {
            request.retain(|number| self.open.get(number).is_some_and(|object| !object.alone));
            if let [number] = request[..]
                && let Some(object) = self.open.get_mut(&number)
            {
                object.alone = true;
            }
            if !request.is_empty() {
                requests.push(request);
            }
        }
        requests
    }

    fn one(&mut self, peer: SocketAddr, number: usize, answer: Answer) -> Option<(usize, Got)> {
        let Object { oid, why, .. } = self.open.get_mut(&number)?;
        let got = match answer {
            Answer::Values(values) => match &values[..] {
                [only] if only.oid == *oid => got(peer, only),
                _ => Got::Missing(format!("{peer} responded with an OID other than {oid}")),
            },
            Answer::Refused(ErrorStatus::NoSuchName, _) => missing(peer, oid),
            Answer::Refused(status, _) => {
                *why = format!("no value for {oid} from {peer}: the device returned the error {status}");
                return None;
            }
            Answer::Nothing(reason) => {
                *why = format!("no value for {oid} from {peer}: {reason}");
                return None;
            }
        };
        Some((number, got))
    }

    fn many(&mut self, peer: SocketAddr, request: &[usize], answer: Answer) -> Next {
        let alone = |numbers: &[usize]| numbers.iter().map(|number| vec![*number]).collect::<Vec<_>>();
        let (wanted, capacity) = match answer {
            Answer::Values(values) => return self.values(peer, request, &values),
            Answer::Refused(ErrorStatus::TooBig, _) => {
                let (left, right) = request.split_at(request.len().div_ceil(2));
                (vec![left.to_vec(), right.to_vec()], Some(left.len()))
            }
            Answer::Refused(_, at) if (1..=request.len()).contains(&at) => {
                // Retry the OID named in the error too, because some devices report the wrong index.
                let mut others = request.to_vec();
                let named = others.remove(at - 1);
                (vec![vec![named], others], None)
            }
            Answer::Refused(..) => (alone(request), Some(1)),
            Answer::Nothing(reason) => {
                for number in request {
                    self.one(peer, *number, Answer::Nothing(reason.clone()));
                }
                return Next::default();
            }
        };
        Next { requests: self.requests(wanted.into_iter()), capacity, ..Next::default() }
    }

    fn values(&mut self, peer: SocketAddr, request: &[usize], values: &[VarBind]) -> Next {
        let (mut found, mut lacking) = (Vec::new(), Vec::new());
        for (at, number) in request.iter().enumerate() {
            let Some(Object { oid, .. }) = self.open.get(number) else { continue };
            let in_order = values.get(at).filter(|value| value.oid == *oid);
            match in_order.or_else(|| values.iter().find(|value| value.oid == *oid)) {
                Some(value) => found.push((*number, got(peer, value))),
                None => lacking.push(vec![*number]),
            }
        }
        let capacity = (!lacking.is_empty()).then_some(found.len().max(1));
        Next { got: found, requests: self.requests(lacking.into_iter()), capacity }
    }
}

fn got(peer: SocketAddr, binding: &VarBind) -> Got {
    value::plain(&binding.value, &binding.oid).map_or_else(|| missing(peer, &binding.oid), Got::Value)
}

fn missing(peer: SocketAddr, oid: &Oid) -> Got {
    Got::Missing(format!("OID {oid} does not exist on {peer}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_snmp::Value;

    fn peer() -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], 161))
    }

    fn oid(number: usize) -> Oid {
        Oid::new([1, 3, 6, 1, u32::try_from(number).unwrap()])
    }

    fn group(objects: usize) -> Group {
        let mut group = Group::default();
        (0..objects).for_each(|number| group.add(number, oid(number)));
        group
    }

    /// Returns a response in which each OID's value is ten times its index.
    fn values(request: &[usize]) -> Answer {
        let value = |number: &usize| VarBind::new(oid(*number), Value::Integer(*number as i32 * 10));
        Answer::Values(request.iter().map(value).collect())
    }

    fn got(numbers: &[usize]) -> Vec<(usize, Got)> {
        numbers.iter().map(|number| (*number, Got::Value((number * 10).to_string()))).collect()
    }

    #[test]
    fn requests_have_no_more_objects_than_the_device_takes() {
        let mut group = group(5);
        assert_eq!(group.begin(2), [vec![0, 1], vec![2, 3], vec![4]]);
        assert_eq!(group.answered(peer(), &[2, 3], values(&[2, 3])).got, got(&[2, 3]));
        assert_eq!(group.begin(16), [vec![0, 1, 4]]);
    }

    #[test]
    fn values_are_found_by_name_and_a_missing_object_concerns_one_check() {
        let mut group = group(3);
        group.begin(16);
        let answer = vec![
            VarBind::new(oid(2), Value::Integer(20)),
            VarBind::new(oid(0), Value::Integer(0)),
            VarBind::new(oid(1), Value::NoSuchInstance),
        ];
        let next = group.answered(peer(), &[0, 1, 2], Answer::Values(answer));
        let missing = (1, Got::Missing("OID 1.3.6.1.1 does not exist on 10.0.0.1:161".into()));
        assert_eq!(next.got, [got(&[0]), vec![missing], got(&[2])].concat());
        assert!(group.is_done() && next.requests.is_empty() && next.capacity.is_none());
    }

    #[test]
    fn what_an_answer_lacks_is_asked_for_alone() {
        let mut group = group(4);
        group.begin(16);
        let next = group.answered(peer(), &[0, 1, 2, 3], values(&[0, 1]));
        assert_eq!((next.got, next.requests), (got(&[0, 1]), vec![vec![2], vec![3]]));
        assert_eq!(next.capacity, Some(2));
    }

    #[test]
    fn too_big_means_halves_down_to_one() {
        let mut group = group(5);
        group.begin(16);
        let too_big = || Answer::Refused(ErrorStatus::TooBig, 0);
        let next = group.answered(peer(), &[0, 1, 2, 3, 4], too_big());
        assert_eq!((next.requests, next.capacity), (vec![vec![0, 1, 2], vec![3, 4]], Some(3)));
        let next = group.answered(peer(), &[3, 4], too_big());
        assert_eq!((next.requests, next.capacity), (vec![vec![3], vec![4]], Some(1)));
        assert_eq!(group.answered(peer(), &[3], too_big()), Next::default());
        assert!(group.rest().any(|(number, why)| number == 3 && why.contains("tooBig")));
    }

    #[test]
    fn an_error_that_names_an_object_leaves_the_others_together() {
        let mut group = group(4);
        group.begin(16);
        let no_such = |at| Answer::Refused(ErrorStatus::NoSuchName, at);
        let next = group.answered(peer(), &[0, 1, 2, 3], no_such(2));
        assert_eq!((next.requests, next.capacity), (vec![vec![1], vec![0, 2, 3]], None));
        let next = group.answered(peer(), &[1], no_such(1));
        assert!(matches!(&next.got[..], [(1, Got::Missing(_))]));
        // The error names no OID, so any of them could be the cause.
        let next = group.answered(peer(), &[0, 2, 3], Answer::Refused(ErrorStatus::GenErr, 0));
        assert_eq!((next.requests, next.capacity), (vec![vec![0], vec![2], vec![3]], Some(1)));
    }

    #[test]
    fn a_silent_device_is_asked_for_each_object_and_the_first_answer_counts() {
        let mut group = group(3);
        group.begin(16);
        assert_eq!(group.hurry(), [vec![0], vec![1], vec![2]]);
        let next = group.answered(peer(), &[1], values(&[1]));
        assert_eq!((next.got, next.capacity), (got(&[1]), Some(1)));
        let late = group.answered(peer(), &[0, 1, 2], values(&[0, 1, 2]));
        assert_eq!((late.got, late.capacity), (got(&[0, 2]), Some(2)));
        assert_eq!(group.answered(peer(), &[2], values(&[2])).got, []);
    }

    #[test]
    fn a_late_refusal_repeats_nothing() {
        let mut group = group(2);
        group.begin(16);
        group.hurry();
        assert!(group.answered(peer(), &[0, 1], Answer::Refused(ErrorStatus::TooBig, 0)).requests.is_empty());
        group.answered(peer(), &[0, 1], Answer::Nothing("silence".into()));
        assert!(group.rest().all(|(_, why)| why.ends_with("from 10.0.0.1:161: silence")));
    }
}
