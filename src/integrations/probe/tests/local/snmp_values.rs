//! Compares the results for irregular SNMP values with those of Net-SNMP's `snmpget`.

use crate::snmptrap::net_snmp;
use elpis_monitor::check::definition;
use elpis_probe::{Limits, Outcome, Prober};
use elpis_test_devices::{Recording, SnmpAgent};
use std::sync::Arc;

const OID: &str = "1.3.6.1.4.1.32473.1.0";
const MALFORMED: &str = "malformed";

/// Values in the format of a recording, and what both programs make of them.
const SAME: &[(&str, &str)] = &[
    ("2|-2147483648", "-2147483648"),
    ("2|4026531841", "4026531841"),
    ("2x|0000000000000006", "6"),
    ("2x|fffffffffffffffb", "-5"),
    ("65x|ffffffff", "4294967295"),
    ("65|4294967301", "5"),
    ("66|4294962296", "4294962296"),
    ("66x|00ffffffffffffffff", "4294967295"),
    ("67|4294967301", "5"),
    ("70|18446744073709551615", "18446744073709551615"),
    ("70x|ffffffffffffffff", "18446744073709551615"),
    ("71x|2a", "42"),
    ("68x|9f76050100000000", "4294967296"),
    ("68x|9f7b0900ffffffffffffffff", "18446744073709551615"),
    ("68x|9f7a01fb", "-5"),
    ("68x|9f78043f820000", "1.015625"),
    ("68x|9f7908bff0400000000000", "-1.015625"),
    ("6|1.3.4294967295", "1.3.4294967295"),
    ("64|0.0.0.0", "0.0.0.0"),
    ("4|", ""),
    ("4|887W", "887W"),
    ("4x|10", "10"),
    ("4x|0000", "00 00"),
    ("4x|005056414243", "00 50 56 41 42 43"),
    ("4x|6c9ced4f7b53", "6C 9C ED 4F 7B 53"),
    ("4x|b827eb414243", "B8 27 EB 41 42 43"),
    ("4x|c0a86465", "C0 A8 64 65"),
    ("4x|40000000", "40 00 00 00"),
    ("4x|fffffffffffffff0", "FF FF FF FF FF FF FF F0"),
    ("4x|07ea0c1f11050000", "07 EA 0C 1F 11 05 00 00"),
    ("4x|b1bed2d4ccabcdf8", "B1 BE D2 D4 CC AB CD F8"),
];

/// The differences that `docs/reference/snmp.md` lists: the OID, the value, our result, and that of `snmpget`.
const DIFFERENT: &[(&str, &str, &str, &str)] = &[
    (OID, "4|Küche", "Küche", "4B C3 BC 63 68 65"),
    (OID, "4x|4bfc636865", "Küche", "4B FC 63 68 65"),
    (OID, "4x|9346616e942096203580", "“Fan” – 5€", "93 46 61 6E 94 20 96 20 35 80"),
    (OID, "4x|657468300000", "eth0", "65 74 68 30 00 00"),
    (OID, "4x|4c61736572004a6574", "Laser Jet", "4C 61 73 65 72 00 4A 65 74"),
    (OID, "4|\"up\"", "up", "\\\"up\\\""),
    ("1.3.6.1.2.1.2.2.1.6.1", "4|PkKl%0", "50 6B 4B 6C 25 30", "PkKl%0"),
    ("1.3.6.1.2.1.25.3.5.1.2.1", "4x|40", "40", "@"),
    ("1.3.6.1.4.1.2021.13.16.2.1.3.1", "66|4294962296", "-5000", "4294962296"),
    (OID, "2|4294966297", "-999", "4294966297"),
    (OID, "2|10000000000", "10000000000", "1410065408"),
    (OID, "66|10000000000", "10000000000", "1410065408"),
    (OID, "6x|", "0.0", "0"),
    (OID, "70x|", MALFORMED, "0"),
    (OID, "2x|", MALFORMED, "Timeout"),
    (OID, "64x|0a00000100000000", MALFORMED, "Timeout"),
];

fn serve(records: &str) -> SnmpAgent {
    SnmpAgent::start("public", Recording::parse(records))
}

/// Returns the value or the error of a check whose community is a stored credential.
async fn poll(agent: &SnmpAgent, keyword: &str, rest: &str) -> Result<String, String> {
    let module = definition::parse(&format!("{keyword} {} {rest}", agent.address), None, 0).unwrap();
    let mut check = module.check.unwrap();
    check.community = format!("\0s{}\0", hex::encode("public"));
    match Prober::new(Limits::default(), Arc::new(|| true))
        .run(&check, module.module_type, "127.0.0.1")
        .await
        .outcome
    {
        Outcome::Data(value) => Ok(value),
        Outcome::Error(why) => Err(why),
        other => panic!("{other:?}"),
    }
}

/// Returns the value that `snmpget` prints, or `Timeout`.
fn snmpget(agent: &SnmpAgent, oid: &str, retries: u32) -> String {
    let state = tempfile::tempdir().unwrap();
    let arguments = format!("-v2c -c public -Oqvtn -t 0.2 -r {retries} {} {oid}", agent.address);
    let output = net_snmp("snmpget", &arguments, state.path()).env("LC_ALL", "C").output().unwrap();
    if String::from_utf8_lossy(&output.stderr).contains("Timeout") {
        return "Timeout".to_owned();
    }
    assert!(output.status.success(), "{output:?}");
    let text = str::from_utf8(&output.stdout).unwrap().trim().trim_start_matches('.');
    text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text).trim().to_owned()
}

#[tokio::test]
async fn values_agree_with_snmpget_or_differ_as_documented() {
    let same = SAME.iter().map(|(value, result)| (OID, *value, *result, *result));
    for (oid, value, ours, theirs) in same.chain(DIFFERENT.iter().copied()) {
        let agent = serve(&format!("{oid}|{value}"));
        match poll(&agent, "snmp-text", oid).await {
            Ok(text) => assert_eq!(text, ours, "{value}"),
            Err(why) => assert!(ours == MALFORMED && why.contains(MALFORMED), "{value}: {why}"),
        }
        assert_eq!(snmpget(&agent, oid, if theirs == "Timeout" { 0 } else { 50 }), theirs, "{value}");
    }
}

#[tokio::test]
async fn values_are_converted_to_the_type_of_the_check_without_disclosing_the_community() {
    for (keyword, value, expected) in [
        ("snmp", "4|887W", Ok("887W")),
        ("snmp", "4|\"23,5\"", Ok("23,5")),
        ("snmp", "4x|2d3520b0430000", Ok("-5")),
        ("snmp", "4x|10", Ok("16")),
        ("snmp", "4x|10ab", Err("not numeric")),
        ("snmp", "4|3 of 4", Err("not numeric")),
        ("snmp", "68x|9f78047fc00000", Err("not numeric")),
        ("snmp", "128x|00", Err("does not exist")),
        ("snmp-bool", "2|1", Ok("1")),
        ("snmp-bool", "2|2", Ok("0")),
        ("snmp-bool", "2x|", Err(MALFORMED)),
        ("snmp-text", "4|public-web", Ok("public-web")),
        ("snmp-text", "4|public", Ok("[redacted]")),
        ("snmp", "4|denied for public", Err("denied for [redacted]")),
    ] {
        match (poll(&serve(&format!("{OID}|{value}")), keyword, OID).await, expected) {
            (Ok(actual), Ok(expected)) => assert_eq!(actual, expected, "{value}"),
            (Err(why), Err(part)) => assert!(why.contains(part), "{value}: {why}"),
            (actual, _) => panic!("{value}: {actual:?}"),
        }
    }
}

#[tokio::test]
async fn a_row_is_found_by_its_name_in_latin_1_or_hexadecimal() {
    for (bytes, name) in [("46616e20962031", "46 61 6E 20 96 20 31"), ("d2d4ccabcdf800", "ÒÔÌ«Íø")] {
        let agent = serve(&format!("1.3.9.1.7|4x|{bytes}\n1.3.9.2.7|2|42"));
        let rest = format!("1.3.9.2 row \"{name}\" row_column 1.3.9.1");
        assert_eq!(poll(&agent, "snmp", &rest).await.unwrap(), "42", "{name}");
    }
}
