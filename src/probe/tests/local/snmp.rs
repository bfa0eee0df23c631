//! Tests SNMP checks against a fake loopback device that imitates the quirks of real devices.

use crate::kind;
use async_snmp::message::CommunityMessage;
use async_snmp::pdu::{ErrorIndex, OutboundErrorStatus};
use async_snmp::{DecodeConfig, Oid, ResponsePdu, Value, VarBind, Version};
use elpis_monitor::Check;
use elpis_probe::{Limits, Outcome, ProbeResult, Prober, Question, together};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;

/// A request that the device received.
#[derive(Clone, Debug)]
struct Asked {
    /// Number of earlier requests.
    before: usize,
    version: Version,
    community: String,
    oids: Vec<Oid>,
}

impl Asked {
    /// Returns the response of a well-behaved device. Each OID's value is its last arc, and OIDs whose last
    /// arc exceeds 1,000 do not exist.
    fn answer(&self) -> Option<Answer> {
        let exists = |oid: &Oid| oid.arcs().last().is_some_and(|last| *last <= 1_000);
        if let Some(at) = self.oids.iter().position(|oid| !exists(oid))
            && self.version == Version::V1
        {
            return Some(Answer::Error(OutboundErrorStatus::NoSuchName, at + 1));
        }
        let value = |oid: &Oid| match exists(oid) {
            true => Value::Gauge32(*oid.arcs().last().unwrap()),
            false => Value::NoSuchInstance,
        };
        Some(Answer::Values(self.oids.iter().map(|oid| VarBind::new(oid.clone(), value(oid))).collect()))
    }

    fn too_big(&self) -> Option<Answer> {
        Some(Answer::Error(OutboundErrorStatus::TooBig, 0))
    }
}

enum Answer {
    Values(Vec<VarBind>),
    Error(OutboundErrorStatus, usize),
}

struct Device {
    port: u16,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl Device {
    async fn start(behave: fn(&Asked) -> Option<Answer>) -> Device {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let log = asked.clone();
        tokio::spawn(async move {
            let mut buffer = [0; 1500];
            while let Ok((size, from)) = socket.recv_from(&mut buffer).await {
                let question = buffer[..size].to_vec().into();
                let message = CommunityMessage::decode(question, DecodeConfig::default()).unwrap().value;
                let (version, community, pdu) = message.into_parts();
                let pdu = pdu.standard().unwrap().clone();
                let oids: Vec<Oid> = pdu.varbinds().iter().map(|binding| binding.oid.clone()).collect();
                let asked = {
                    let mut log = log.lock().unwrap();
                    let name = String::from_utf8(community.as_bytes().to_vec()).unwrap();
                    let asked = Asked { before: log.len(), version, community: name, oids };
                    log.push(asked.clone());
                    asked
                };
                let id = pdu.request_id();
                let answer = match behave(&asked) {
                    Some(Answer::Values(values)) => ResponsePdu::success(version, id, values),
                    Some(Answer::Error(OutboundErrorStatus::TooBig, _)) => {
                        ResponsePdu::too_big(version, id, Vec::new())
                    }
                    Some(Answer::Error(status, at)) => {
                        let at = ErrorIndex::new(u32::try_from(at).unwrap(), asked.oids.len()).unwrap();
                        ResponsePdu::new(version, id, status, Some(at), pdu.into_varbinds())
                    }
                    None => continue,
                };
                let message = match version {
                    Version::V1 => CommunityMessage::v1(&community, answer.unwrap()),
                    _ => CommunityMessage::v2c(&community, answer.unwrap()),
                };
                socket.send_to(&message.unwrap().encode().unwrap(), from).await.unwrap();
            }
        });
        Device { port, asked }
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
    fn sizes(&self) -> Vec<usize> {
        self.asked.lock().unwrap().drain(..).map(|asked| asked.oids.len()).collect()
    }
}

fn prober(timeout: Duration) -> Prober {
    Prober::new(Limits { snmp_timeout: timeout, ..Limits::default() }, Arc::new(|| true))
}

/// Runs checks that are due at the same time, and returns their results in the same order.
async fn run(prober: &Prober, kind_name: &str, checks: &[Check]) -> Vec<ProbeResult> {
    let question = |check| Question { check, kind: kind(kind_name), target: "127.0.0.1" };
    let results = Mutex::new(BTreeMap::new());
    let groups = together(checks.iter().enumerate().collect(), |(_, check)| question(check));
    futures_util::future::join_all(groups.into_iter().map(async |group| {
        let questions: Vec<_> = group.iter().map(|(_, check)| question(check)).collect();
        let give = |at: usize, result| {
            assert!(
                results.lock().unwrap().insert(group[at].0, result).is_none(),
                "a check produced more than one result"
            );
        };
        prober.run_together(&questions, give).await;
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

const LONG: Duration = Duration::from_secs(20);

#[tokio::test]
async fn thirty_checks_of_one_device_are_two_requests() {
    let device = Device::start(Asked::answer).await;
    let results = run(&prober(LONG), "remote_snmp", &checks(&device, 0..30)).await;
    assert_eq!(outcomes(&results), values(0..30));
    assert_eq!(device.sizes(), [16, 14]);
}

#[tokio::test]
async fn a_device_that_finds_a_request_too_big_is_asked_for_less_from_then_on() {
    let device =
        Device::start(|asked| if asked.oids.len() > 4 { asked.too_big() } else { asked.answer() }).await;
    let (prober, checks) = (prober(LONG), checks(&device, 0..16));
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..16));
    assert_eq!(device.sizes(), [16, 8, 8, 4, 4, 4, 4]);
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..16));
    assert_eq!(device.sizes(), [4, 4, 4, 4]);
}

#[tokio::test]
async fn a_missing_object_concerns_its_own_check_in_both_versions() {
    let device = Device::start(Asked::answer).await;
    for (version, requests) in [("1", 3), ("2c", 1)] {
        let mut checks = checks(&device, [1, 2, 1_001, 4]);
        checks.iter_mut().for_each(|check| check.send = version.into());
        let results = outcomes(&run(&prober(LONG), "remote_snmp", &checks).await);
        assert_eq!((&results[..2], &results[3..]), (&values([1, 2])[..], &values([4])[..]));
        let words = format!("OID 1.3.6.1.2.1.2.2.1.10.1001 does not exist on 127.0.0.1:{}", device.port);
        assert_eq!(results[2], Outcome::Error(words));
        assert_eq!(device.sizes().len(), requests, "version {version}");
    }
}

#[tokio::test]
async fn an_object_that_the_device_cannot_read_does_not_spoil_its_neighbours() {
    let broken = |asked: &Asked| match asked.oids.iter().position(|oid| oid.arcs().last() == Some(&3)) {
        Some(at) => Some(Answer::Error(OutboundErrorStatus::GenErr, at + 1)),
        None => asked.answer(),
    };
    let device = Device::start(broken).await;
    let results = outcomes(&run(&prober(LONG), "remote_snmp", &checks(&device, 0..5)).await);
    assert_eq!([&results[..3], &results[4..]].concat(), values([0, 1, 2, 4]));
    assert!(matches!(&results[3], Outcome::Error(why) if why.contains("genErr")), "{:?}", results[3]);
}

#[tokio::test]
async fn a_lost_packet_costs_no_check_its_only_try() {
    let device = Device::start(|asked| if asked.before == 0 { None } else { asked.answer() }).await;
    let mut checks = checks(&device, 0..10);
    checks.iter_mut().for_each(|check| (check.retries, check.timeout_s) = (1, 8));
    let begin = Instant::now();
    assert_eq!(outcomes(&run(&prober(LONG), "remote_snmp", &checks).await), values(0..10));
    assert!(begin.elapsed() < Duration::from_secs(8), "must finish within the timeout of one attempt");
}

#[tokio::test]
async fn a_device_that_ignores_common_requests_is_asked_singly_from_then_on() {
    let device = Device::start(|asked| if asked.oids.len() > 1 { None } else { asked.answer() }).await;
    let (prober, checks) = (prober(Duration::from_secs(4)), checks(&device, 0..5));
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..5));
    assert_eq!(device.sizes(), [5, 1, 1, 1, 1, 1]);
    assert_eq!(outcomes(&run(&prober, "remote_snmp", &checks).await), values(0..5));
    assert_eq!(device.sizes(), [1; 5]);
}

#[tokio::test]
async fn communities_are_not_mixed() {
    // Each community may read only its own half of the OIDs.
    let guarded = |asked: &Asked| {
        let own = if asked.community == "secret" { 10..20 } else { 0..10 };
        let reads = |oid: &Oid| own.contains(oid.arcs().last().unwrap());
        asked.oids.iter().all(reads).then(|| asked.answer()).flatten()
    };
    let device = Device::start(guarded).await;
    let mut checks = checks(&device, [0, 10, 1, 11, 2, 12]);
    checks.iter_mut().skip(1).step_by(2).for_each(|check| check.community = "secret".into());
    let results = run(&prober(LONG), "remote_snmp", &checks).await;
    assert_eq!(outcomes(&results), values([0, 10, 1, 11, 2, 12]));
    assert_eq!(device.sizes(), [3, 3]);
}

#[tokio::test]
async fn each_check_of_a_silent_device_has_its_own_reason() {
    let device = Device::start(|_| None).await;
    let (prober, mut checks) = (prober(Duration::from_millis(300)), checks(&device, 0..3));
    checks[1].oid = "ifInOctets".into();
    let results = outcomes(&run(&prober, "remote_snmp", &checks).await);
    for (number, words) in [
        (0, "no value for 1.3.6.1.2.1.2.2.1.10.0 from 127.0.0.1:"),
        (1, "\"ifInOctets\" is not a numeric SNMP OID"),
        (2, "no response within 0.3 s"),
    ] {
        assert!(matches!(&results[number], Outcome::Error(why) if why.contains(words)), "{results:?}");
    }
    let sizes = device.sizes();
    assert!(sizes[0] == 2 && sizes.len() > 2 && sizes[1..].iter().all(|size| *size == 1), "{sizes:?}");
    assert_eq!(outcomes(&run(&prober, "remote_snmp_proc", &checks[..1]).await), values([0]));
}

#[tokio::test]
async fn nothing_is_repeated_once_the_gate_is_closed() {
    let device = Device::start(|asked| asked.too_big()).await;
    let packets = AtomicUsize::new(0);
    let once = Prober::new(Limits::default(), Arc::new(move || packets.fetch_add(1, Ordering::SeqCst) == 0));
    let results = run(&once, "remote_snmp", &checks(&device, 0..4)).await;
    assert_eq!(outcomes(&results), [const { Outcome::Withdrawn }; 4]);
    assert_eq!(device.sizes(), [4]);
}

#[tokio::test]
async fn a_single_check_reads_numbers_and_texts_in_all_versions() {
    let text = |asked: &Asked| {
        let text = Value::OctetString(b"\"ab\"".to_vec().into());
        Some(Answer::Values(vec![VarBind::new(asked.oids[0].clone(), text)]))
    };
    let (number, text) = (Device::start(Asked::answer).await, Device::start(text).await);
    let prober = prober(LONG);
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
