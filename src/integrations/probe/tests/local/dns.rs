//! Tests DNS checks against dnsmasq, and against scripted servers for the faults that it cannot produce.

use super::prober;
use elpis_monitor::check::definition;
use elpis_probe::{Limits, Outcome, ProbeResult, Prober};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use tokio::net::UdpSocket;

const TOOLS: &str = "../../../target/tools/dnsmasq";
const RECORDS: &[&str] = &[
    "--local=/test/",
    "--host-record=shop.test,192.0.2.7,2001:db8::7",
    "--host-record=pair.test,192.0.2.21",
    "--host-record=pair.test,192.0.2.20",
    "--cname=www.test,shop.test",
    "--mx-host=shop.test,mail.test,10",
    "--srv-host=_sip._tcp.test,sip.test,5060,1,2",
    "--txt-record=shop.test,v=spf1 ,-all",
    "--caa-record=shop.test,0,issue,ca.test",
    "--dns-rr=zone.test,2,026e73047465737400",
    "--dns-rr=zone.test,6,026e7300016100000000010000000200000003000000040000003c",
];

/// A dnsmasq that has no upstream servers.
struct Dnsmasq {
    child: Child,
    address: SocketAddr,
}

impl Dnsmasq {
    fn start() -> Dnsmasq {
        let mut log = String::new();
        // Another process may take the port before dnsmasq binds it.
        for _ in 0..5 {
            let address = elpis_test_devices::free_address();
            let arch = std::env::consts::ARCH;
            let child = Command::new(format!("{TOOLS}/usr/sbin/dnsmasq"))
                .env(
                    "LD_LIBRARY_PATH",
                    format!("{TOOLS}/usr/lib/{arch}-linux-gnu:{TOOLS}/lib/{arch}-linux-gnu"),
                )
                .args([
                    "-k",
                    "-C",
                    "/dev/null",
                    "-a",
                    "127.0.0.1",
                    "-z",
                    "-R",
                    "-h",
                    "--pid-file",
                    "--log-facility=-",
                ])
                .arg(format!("--port={}", address.port()))
                .args(RECORDS)
                .args((0..8).map(|n| format!("--txt-record=large.test,{n}{}", "x".repeat(240))))
                .stderr(Stdio::piped())
                .spawn()
                .unwrap_or_else(|error| panic!("cannot start dnsmasq: {error}; run scripts/setup"));
            let mut server = Dnsmasq { child, address };
            for line in BufReader::new(server.child.stderr.as_mut().unwrap()).lines() {
                log = line.unwrap();
                if log.contains("started") {
                    break;
                }
            }
            if log.contains("started") {
                return server;
            }
        }
        panic!("dnsmasq did not start: {log}");
    }
}

impl Drop for Dnsmasq {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Starts a server that sends the datagrams that `respond` returns for each query.
async fn start_scripted(respond: fn(&[u8]) -> Vec<Vec<u8>>) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
            for response in respond(&buffer[..length]) {
                socket.send_to(&response, peer).await.unwrap();
            }
        }
    });
    address
}

/// Returns a response without records, with this response code.
fn response(query: &[u8], code: u8) -> Vec<u8> {
    [&query[..2], &[0x81, 0x80 | code], &query[4..]].concat()
}

async fn run_with(prober: &Prober, server: SocketAddr, text: &str) -> ProbeResult {
    let module = definition::parse(&format!("{text} server {server}"), None, 0).unwrap();
    module.validate_check().unwrap();
    let check = module.check.unwrap();
    prober.run(&check, module.module_type, &check.target).await
}

async fn value(server: SocketAddr, text: &str) -> String {
    match run_with(&prober(), server, text).await {
        ProbeResult { outcome: Outcome::Data(value), note, .. } if note.is_empty() => value,
        result => panic!("{text}: {result:?}"),
    }
}

/// Asserts that the boolean check is 0 and that the others have no value, all for this reason.
async fn assert_fails(server: SocketAddr, arguments: &str, part: &str) {
    let result = run_with(&prober(), server, &format!("dns {arguments}")).await;
    assert!(
        result.outcome == Outcome::Data("0".to_owned()) && result.note.contains(part),
        "{arguments}: {result:?}"
    );
    for keyword in ["dns-time", "dns-text"] {
        let other = run_with(&prober(), server, &format!("{keyword} {arguments}")).await;
        assert_eq!(other.outcome, Outcome::Error(result.note.clone()));
    }
}

#[tokio::test]
async fn reads_and_matches_every_record_type() {
    let server = Dnsmasq::start();
    for (query, answer, expect) in [
        ("pair.test", "192.0.2.20, 192.0.2.21", "192.0.2.21"),
        ("WWW.test.", "192.0.2.7", "192.0.2.7"),
        ("shop.test type AAAA", "2001:db8::7", "2001:DB8:0::7"),
        ("www.test type CNAME", "shop.test", "Shop.Test."),
        ("shop.test type MX", "10 mail.test", "mail.test"),
        ("shop.test type MX", "10 mail.test", "10 mail.test."),
        ("_sip._tcp.test type SRV", "1 2 5060 sip.test", "sip.test"),
        ("shop.test type TXT", "v=spf1 -all", "V=SPF1"),
        ("shop.test type CAA", "0 issue \"ca.test\"", "ca.test"),
        ("zone.test type NS", "ns.test", "ns.test"),
        ("zone.test type SOA", "ns a 1 2 3 4 60", "ns a 1"),
        ("192.0.2.7", "shop.test", "shop.test"),
        ("2001:db8::7", "shop.test", "shop.test"),
    ] {
        assert_eq!(value(server.address, &format!("dns-text {query}")).await, answer);
        assert_eq!(value(server.address, &format!("dns {query} transport tcp expect '{expect}'")).await, "1");
    }
    assert!(value(server.address, "dns-time shop.test").await.parse::<f64>().unwrap() > 0.0);
}

#[tokio::test]
async fn truncated_answer_is_fetched_over_tcp() {
    let server = Dnsmasq::start();
    assert_eq!(value(server.address, "dns-text large.test type TXT").await.split(", ").count(), 8);
}

#[tokio::test]
async fn negative_and_unexpected_answers_have_precise_reasons() {
    let server = Dnsmasq::start();
    for (arguments, part) in [
        ("missing.test", "missing.test does not exist (NXDOMAIN)"),
        ("pair.test type MX", "pair.test has no MX record"),
        ("other.example", "(REFUSED)"),
        ("pair.test expect 192.0.2.2", "the answer was 192.0.2.20, 192.0.2.21, expected \"192.0.2.2\""),
        ("shop.test type MX expect ail.test", "the answer was 10 mail.test"),
        ("shop.test type MX expect '20 mail.test'", "the answer was 10 mail.test"),
    ] {
        assert_fails(server.address, arguments, part).await;
    }
}

#[tokio::test]
async fn server_faults_have_precise_reasons() {
    assert_fails(start_scripted(|query| vec![response(query, 2)]).await, "a.test", "(SERVFAIL)").await;
    let malformed = start_scripted(|query| vec![response(query, 0)[..14].to_vec()]).await;
    assert_fails(malformed, "a.test", "malformed response").await;
    let silent = start_scripted(|_| Vec::new()).await;
    assert_fails(silent, "a.test timeout 1 tries 1", "over UDP within 1 s").await;
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    assert_fails(closed.local_addr().unwrap(), "a.test transport tcp", "over TCP: Connection refused").await;
}

#[tokio::test]
async fn unrelated_datagrams_are_ignored() {
    let server = start_scripted(|query| {
        let (mut other_id, mut other_name) = (response(query, 3), response(query, 3));
        other_id[0] ^= 1;
        other_name[13] = b'b';
        vec![vec![0], other_id, other_name, response(query, 0)]
    });
    assert_fails(server.await, "a.test", "has no A record").await;
}

#[tokio::test]
async fn query_is_repeated_without_edns() {
    // Byte 11 counts the additional records, of which EDNS is one.
    let server = start_scripted(|query| vec![response(query, if query[11] == 1 { 1 } else { 3 })]).await;
    assert_fails(server, "a.test tries 1", "(NXDOMAIN)").await;
}

#[tokio::test]
async fn nothing_is_sent_without_a_lease() {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let prober = Prober::new(Limits::default(), Arc::new(|| false));
    assert_eq!(
        run_with(&prober, socket.local_addr().unwrap(), "dns a.test").await.outcome,
        Outcome::Cancelled
    );
    assert!(socket.recv(&mut [0; 512]).is_err());
}
