//! Runs templates against real servers.

use super::{CheckResult, assert_value, run, run_with, template};
use elpis_templates::Template;
use elpis_test_devices::{Daemon, Sshd};
use std::ops::RangeInclusive;
use std::time::UNIX_EPOCH;

pub(super) const PING: &str = "Ping";
pub(super) const SSH: &str = "SSH server";

const UP: RangeInclusive<f64> = 1.0..=1.0;
const DOWN: RangeInclusive<f64> = 0.0..=0.0;
const SECONDS: RangeInclusive<f64> = 0.0..=30.0;
const MILLISECONDS: RangeInclusive<f64> = 0.001..=10_000.0;

/// Returns the days until the certificate of a [`Daemon`] expires.
fn days_left() -> RangeInclusive<f64> {
    let days = (4_102_444_800.0 - UNIX_EPOCH.elapsed().unwrap().as_secs_f64()) / 86_400.0;
    days - 1.0..=days + 1.0
}

/// Asserts the values of all checks, in the template's order.
#[track_caller]
fn assert_values(results: &[CheckResult], ranges: &[RangeInclusive<f64>]) {
    assert_eq!(results.len(), ranges.len());
    for (result, range) in results.iter().zip(ranges) {
        assert_value(results, &result.module.name, range.clone());
    }
}

#[tokio::test]
async fn the_ping_template_reaches_this_host() {
    assert_values(&run(template(PING), 1, "").await, &[UP, MILLISECONDS]);
}

#[tokio::test]
async fn the_ssh_template_recognizes_openssh() {
    let server = Sshd::start();
    assert_values(&run(template(SSH), server.port(), "").await, &[UP]);
}

pub(super) async fn net_snmp(template: &Template) {
    let server = Daemon::snmpd("rocommunity everything 127.0.0.1");
    let (results, empty_tables) = run_with(template, server.port, "public", &[]).await;
    assert_values(&results, &[0.0..=0.01]);
    assert_eq!(empty_tables, ["Processors and memory", "Load average", "Storage", "Interfaces"]);

    // The loopback interface is the only one that every machine has.
    let variables = [("interface_types", "24"), ("ignore_interfaces", "^none$")];
    let (results, empty_tables) = run_with(template, server.port, "everything", &variables).await;
    assert_eq!(empty_tables, [""; 0]);
    for (name, range) in [
        ("Memory available", 0.1..=100.0),
        ("Physical memory used", 0.1..=100.0),
        ("Load average (5 min)", 0.0..=10_000.0),
        ("lo status", UP),
        ("lo traffic in", 0.0..=0.0),
    ] {
        assert_value(&results, name, range);
    }
}

pub(super) async fn web_site(template: &Template) {
    let server = Daemon::web_server(
        "ssl",
        "location / { return 302 /shop; } location /shop { return 200 'Add to cart'; }",
    );
    let site = format!("127.0.0.1:{}", server.port);
    for (text, availability) in [("to cart", UP), ("Sold out", DOWN)] {
        let variables = [("site", site.as_str()), ("text", text), ("ca", server.certificate.as_str())];
        let (results, _) = run_with(template, server.port, "", &variables).await;
        assert_values(&results, &[availability, SECONDS, days_left()]);
    }
    let (untrusted, _) = run_with(template, server.port, "", &[("site", site.as_str())]).await;
    assert_value(&untrusted, "Web site", DOWN);
}

pub(super) async fn http(template: &Template) {
    let server = Daemon::web_server("", "return 301 /;");
    assert_values(&run(template, server.port, "").await, &[UP, SECONDS]);
}

pub(super) async fn https(template: &Template) {
    let server = Daemon::web_server("ssl", "return 403;");
    assert_values(&run(template, server.port, "").await, &[UP, SECONDS, days_left()]);
}

pub(super) async fn smtp(template: &Template) {
    let server = Daemon::mail_server("", "protocol smtp; starttls on;");
    assert_values(&run(template, server.port, "").await, &[UP, days_left()]);
}

pub(super) async fn imap(template: &Template) {
    let server = Daemon::mail_server("ssl", "protocol imap;");
    assert_values(&run(template, server.port, "").await, &[UP, days_left()]);
}

pub(super) async fn dns(template: &Template) {
    // The server responds to `localhost` with REFUSED, NXDOMAIN and an address.
    for line in ["", "local=/localhost/", "host-record=localhost,127.0.0.1"] {
        let server = Daemon::dnsmasq(&format!("host-record=shop.test,192.0.2.7\n{line}"));
        assert_values(&run(template, server.port, "").await, &[UP, MILLISECONDS, UP]);
        for (query, expected) in [("shop.test", UP), ("other.test", DOWN)] {
            let (results, _) = run_with(template, server.port, "", &[("query", query)]).await;
            assert_value(&results, "DNS", expected);
        }
    }
}
