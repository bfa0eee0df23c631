//! Tests SNMP checks against a fake loopback device that imitates the quirks of real devices.

use crate::kind;
use async_snmp::message::CommunityMessage;
use async_snmp::pdu::{ErrorIndex, OutboundErrorStatus};
use async_snmp::{DecodeConfig, Oid, ResponsePdu, Value, VarBind, Version};
use elpis_monitor::Check;
use elpis_probe::{Limits, Outcome, ProbeRequest, ProbeResult, Prober, batch_requests};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;

/// A request that the device received.
#[derive(Clone, Debug)]
struct ReceivedRequest {
    /// Number of earlier requests.
    sequence: usize,
    version: Version,
    community: String,
    oids: Vec<Oid>,
}

impl ReceivedRequest {
    /// Returns the response of a well-behaved device. Each OID's value is its last arc, and OIDs whose last
    /// arc exceeds 1,000 do not exist.
    fn response(&self) -> Option<Response> {
        let exists = |oid: &Oid| oid.arcs().last().is_some_and(|last| *last <= 1_000);
        if let Some(index) = self.oids.iter().position(|oid| !exists(oid))
            && self.version == Version::V1
        {
            return Some(Response::Error(OutboundErrorStatus::NoSuchName, index + 1));
        }
        let value = |oid: &Oid| match exists(oid) {
            true => Value::Gauge32(*oid.arcs().last().unwrap()),
            false => Value::NoSuchInstance,
        };
        Some(Response::Values(self.oids.iter().map(|oid| VarBind::new(oid.clone(), value(oid))).collect()))
    }

    fn too_big(&self) -> Option<Response> {
        Some(Response::Error(OutboundErrorStatus::TooBig, 0))
    }
}

enum Response {
    Values(Vec<VarBind>),
    Error(OutboundErrorStatus, usize),
}

struct Device {
    port: u16,
    received: Arc<Mutex<Vec<ReceivedRequest>>>,
}

impl Device {
    async fn start(handler: fn(&ReceivedRequest) -> Option<Response>) -> Device {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        let received = Arc::new(Mutex::new(Vec::new()));
        let log = received.clone();
        tokio::spawn(async move {
            let mut buffer = [0; 1500];
            while let Ok((size, from)) = socket.recv_from(&mut buffer).await {
                let datagram = buffer[..size].to_vec().into();
                let message = CommunityMessage::decode(datagram, DecodeConfig::default()).unwrap().value;
                let (version, community, pdu) = message.into_parts();
                let pdu = pdu.standard().unwrap().clone();
                let oids: Vec<Oid> = pdu.varbinds().iter().map(|binding| binding.oid.clone()).collect();
                let received = {
                    let mut log = log.lock().unwrap();
                    let name = String::from_utf8(community.as_bytes().to_vec()).unwrap();
                    let received = ReceivedRequest { sequence: log.len(), version, community: name, oids };
                    log.push(received.clone());
                    received
                };
                let id = pdu.request_id();
                let response = match handler(&received) {
                    Some(Response::Values(values)) => ResponsePdu::success(version, id, values),
                    Some(Response::Error(OutboundErrorStatus::TooBig, _)) => {
                        ResponsePdu::too_big(version, id, Vec::new())
                    }
                    Some(Response::Error(status, index)) => {
                        let index =
                            ErrorIndex::new(u32::try_from(index).unwrap(), received.oids.len()).unwrap();
                        ResponsePdu::new(version, id, status, Some(index), pdu.into_varbinds())
                    }
                    None => continue,
                };
                let message = match version {
                    Version::V1 => CommunityMessage::v1(&community, response.unwrap()),
                    _ => CommunityMessage::v2c(&community, response.unwrap()),
                };
                socket.send_to(&message.unwrap().encode().unwrap(), from).await.unwrap();
            }
        });
        Device { port, received }
    }

    fn check(&self, object: usize) -> Check {
        Check {
            port: self.port,
            send: "2c".into(),
            community: "public".into(),
            oid: format!(".1.3.6.1.2.1.2.2.1.10.{object}"),
            ..Check::default()
        }
    }

    /// Returns the number of OIDs in each request received since the last call.
    fn take_request_sizes(&self) -> Vec<usize> {
        self.received.lock().unwrap().drain(..).map(|received| received.oids.len()).collect()
    }
}

fn prober(timeout: Duration) -> Prober {
    Prober::new(Limits { snmp_timeout: timeout, ..Limits::default() }, Arc::new(|| true))
}

/// Runs checks that are due at the same time, and returns their results in the same order.
async fn run(prober: &Prober, kind_name: &str, checks: &[Check]) -> Vec<ProbeResult> {
    let to_request = |check| ProbeRequest { check, kind: kind(kind_name), target: "127.0.0.1" };
    let results = Mutex::new(BTreeMap::new());
    let batches = batch_requests(checks.iter().enumerate().collect(), |(_, check)| to_request(check));
    futures_util::future::join_all(batches.into_iter().map(async |batch| {
        let requests: Vec<_> = batch.iter().map(|(_, check)| to_request(check)).collect();
        let on_result = |index: usize, result| {
            assert!(
                results.lock().unwrap().insert(batch[index].0, result).is_none(),
                "a check produced more than one result"
            );
        };
        prober.run_batch(&requests, on_result).await;
    }))
    .await;
    let results = results.into_inner().unwrap();
    assert_eq!(results.len(), checks.len(), "every check must have a result");
    results.into_values().collect()
}

fn values(numbers: impl IntoIterator<Item = usize>) -> Vec<Outcome> {
    numbers.into_iter().map(|number| Outcome::Data(number.to_string())).collect()
}

fn outcomes(results: &[ProbeResult]) -> Vec<Outcome> {
    results.iter().map(|result| result.outcome.clone()).collect()
}

fn checks(device: &Device, numbers: impl IntoIterator<Item = usize>) -> Vec<Check> {
    numbers.into_iter().map(|number| device.check(number)).collect()
}

const LONG_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test]
async fn batches_thirty_checks_into_two_requests() {
    let device = Device::start(ReceivedRequest::response).await;
    let results = run(&prober(LONG_TIMEOUT), "remote_snmp", &checks(&device, 0..30)).await;
    assert_eq!(outcomes(&results), values(0..30));
    assert_eq!(device.take_request_sizes(), [16, 14]);
}

#[tokio::test]
async fn remembers_smaller_capacity_after_too_big() {
    let device =
        Device::start(
            |received| if received.oids.len() > 4 { received.too_big() } else { received.response() },
        )
        .await;
    let (prober, checks) = (prober(LONG_TIMEOUT), checks(&device, 0..16));
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..16));
    assert_eq!(device.take_request_sizes(), [16, 8, 8, 4, 4, 4, 4]);
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..16));
    assert_eq!(device.take_request_sizes(), [4, 4, 4, 4]);
}

#[tokio::test]
async fn missing_oid_fails_only_its_check_in_both_versions() {
    let device = Device::start(ReceivedRequest::response).await;
    let instance_hint = "; it must end with .0, or with the index of an existing table row";
    for (version, requests, hint) in [("1", 3, ""), ("2c", 1, instance_hint)] {
        let mut checks = checks(&device, [1, 2, 1_001, 4]);
        checks.iter_mut().for_each(|check| check.send = version.into());
        let results = outcomes(&run(&prober(LONG_TIMEOUT), "remote_snmp", &checks).await);
        assert_eq!((&results[..2], &results[3..]), (&values([1, 2])[..], &values([4])[..]));
        let message = format!("OID 1.3.6.1.2.1.2.2.1.10.1001 does not exist on 127.0.0.1:{}", device.port);
        assert_eq!(results[2], Outcome::Error(message + hint));
        assert_eq!(device.take_request_sizes().len(), requests, "version {version}");
    }
}

#[tokio::test]
async fn unreadable_oid_does_not_fail_other_checks() {
    let broken =
        |received: &ReceivedRequest| match received.oids.iter().position(|oid| oid.arcs().last() == Some(&3))
        {
            Some(index) => Some(Response::Error(OutboundErrorStatus::GenErr, index + 1)),
            None => received.response(),
        };
    let device = Device::start(broken).await;
    let results = outcomes(&run(&prober(LONG_TIMEOUT), "remote_snmp", &checks(&device, 0..5)).await);
    assert_eq!([&results[..3], &results[4..]].concat(), values([0, 1, 2, 4]));
    assert!(matches!(&results[3], Outcome::Error(why) if why.contains("genErr")), "{:?}", results[3]);
}

#[tokio::test]
async fn recovers_from_lost_packet_within_one_attempt() {
    let device =
        Device::start(|received| if received.sequence == 0 { None } else { received.response() }).await;
    let mut checks = checks(&device, 0..10);
    checks.iter_mut().for_each(|check| (check.retries, check.timeout_s) = (1, 8));
    let started = Instant::now();
    assert_eq!(outcomes(&run(&prober(LONG_TIMEOUT), "remote_snmp", &checks).await), values(0..10));
    assert!(started.elapsed() < Duration::from_secs(8), "must finish within the timeout of one attempt");
}

#[tokio::test]
async fn remembers_device_that_ignores_multi_oid_requests() {
    let device =
        Device::start(|received| if received.oids.len() > 1 { None } else { received.response() }).await;
    let (prober, checks) = (prober(Duration::from_secs(4)), checks(&device, 0..5));
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..5));
    assert_eq!(device.take_request_sizes(), [5, 1, 1, 1, 1, 1]);
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..5));
    assert_eq!(device.take_request_sizes(), [1; 5]);
}

#[tokio::test]
async fn communities_are_not_mixed() {
    // Each community may read only its own half of the OIDs.
    let guarded = |received: &ReceivedRequest| {
        let readable = if received.community == "secret" { 10..20 } else { 0..10 };
        let can_read = |oid: &Oid| readable.contains(oid.arcs().last().unwrap());
        received.oids.iter().all(can_read).then(|| received.response()).flatten()
    };
    let device = Device::start(guarded).await;
    let mut checks = checks(&device, [0, 10, 1, 11, 2, 12]);
    checks.iter_mut().skip(1).step_by(2).for_each(|check| check.community = "secret".into());
    let results = run(&prober(LONG_TIMEOUT), "remote_snmp", &checks).await;
    assert_eq!(outcomes(&results), values([0, 10, 1, 11, 2, 12]));
    assert_eq!(device.take_request_sizes(), [3, 3]);
}

#[tokio::test]
async fn reports_separate_error_for_each_check_of_unresponsive_device() {
    let device = Device::start(|_| None).await;
    let (prober, mut checks) = (prober(Duration::from_millis(300)), checks(&device, 0..3));
    checks[1].oid = "ifInOctets".into();
    let results = outcomes(&run(&prober, "remote_snmp", &checks).await);
    for (number, message) in [
        (0, "no value for 1.3.6.1.2.1.2.2.1.10.0 from 127.0.0.1:"),
        (1, "\"ifInOctets\" is not a numeric SNMP OID"),
        (2, "no response within 0.3 s"),
    ] {
        assert!(matches!(&results[number], Outcome::Error(why) if why.contains(message)), "{results:?}");
    }
    let sizes = device.take_request_sizes();
    assert!(sizes[0] == 2 && sizes.len() > 2 && sizes[1..].iter().all(|size| *size == 1), "{sizes:?}");
    assert_eq!(outcomes(&run(&prober, "remote_snmp_proc", &checks[..1]).await), values([0]));
}

#[tokio::test]
async fn does_not_retry_after_lease_expires() {
    let device = Device::start(|received| received.too_big()).await;
    let packets = AtomicUsize::new(0);
    let prober =
        Prober::new(Limits::default(), Arc::new(move || packets.fetch_add(1, Ordering::SeqCst) == 0));
    let results = run(&prober, "remote_snmp", &checks(&device, 0..4)).await;
    assert_eq!(outcomes(&results), [const { Outcome::Cancelled }; 4]);
    assert_eq!(device.take_request_sizes(), [4]);
}

#[tokio::test]
async fn single_check_reads_numbers_and_text_in_all_versions() {
    let text = |received: &ReceivedRequest| {
        let text = Value::OctetString(b"\"ab\"".to_vec().into());
        Some(Response::Values(vec![VarBind::new(received.oids[0].clone(), text)]))
    };
    let (number, text) = (Device::start(ReceivedRequest::response).await, Device::start(text).await);
    let prober = prober(LONG_TIMEOUT);
    for version in ["1", "2c", "2"] {
        let check = Check { send: version.into(), ..number.check(46) };
        assert_eq!(
            prober.run(&check, kind("remote_snmp"), "127.0.0.1").await.outcome,
            Outcome::Data("46".into())
        );
        let check = Check { send: version.into(), ..text.check(1) };
        let result = prober.run(&check, kind("remote_snmp_string"), "127.0.0.1").await;
        assert_eq!(result.outcome, Outcome::Data("ab".into()), "{version}");
    }
}
