//! Tests of the index with real, untidy and hostile MIB files.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use elpis_mib::{MAX_FILE_BYTES, MibIndex, module_names};
use std::process::Command;

/// Net-SNMP's MIB files and `snmptranslate`, which `scripts/setup` unpacks.
const TOOLS: &str = "../../../target/tools/mibs/usr";

const SMI: &str = "ACME-SMI DEFINITIONS ::= BEGIN
IMPORTS enterprises FROM RFC1155-SMI TEXTUAL-CONVENTION FROM SNMPv2-TC;
acme OBJECT IDENTIFIER ::= { enterprises 32473 }
products OBJECT IDENTIFIER ::= { acme 1 }
Health ::= TEXTUAL-CONVENTION STATUS current DESCRIPTION \"END\" SYNTAX INTEGER { failed(-1), good(1) }
END
";

const FAN: &str = "-- A \"comment -- with dashes -----
ACME-FAN-MIB DEFINITIONS ::= BEGIN
IMPORTS OBJECT-TYPE, NOTIFICATION-TYPE FROM SNMPv2-SMI TruthValue FROM SNMPv2-TC
    ifEntry, ifIndex FROM IF-MIB products, Health FROM ACME-SMI;
fanHealth OBJECT-TYPE SYNTAX Health MAX-ACCESS read-only STATUS current
    DESCRIPTION \"Fails above
        70 °C -- or ::= so.\" DEFVAL { good } ::= { products 1 }
fan_on OBJECT-TYPE SYNTAX TruthValue ::= { products fans(2) 1 }
-- old OBJECT IDENTIFIER ::= { products 8 }
-- still used -- legacy OBJECT IDENTIFIER ::= { ifEntry 99 }
fanFailed NOTIFICATION-TYPE OBJECTS { fanHealth, ifIndex } STATUS current ::= { products 0 1 }
fanStopped TRAP-TYPE ENTERPRISE products VARIABLES { fanHealth } DESCRIPTION \"Stopped.\" ::= 7
END
";

fn build(texts: &[&str]) -> MibIndex {
    let file = |(number, text): (u32, &&str)| (format!("{number}.mib"), text.as_bytes().to_vec());
    MibIndex::build(&(0..).zip(texts).map(file).collect::<Vec<_>>())
}

fn module(name: &str, body: &str) -> String {
    format!("{name} DEFINITIONS ::= BEGIN\n{body}\nEND\n")
}

fn real_files() -> Vec<(String, Vec<u8>)> {
    let entries = std::fs::read_dir(format!("{TOOLS}/share/snmp/mibs")).expect("run scripts/setup");
    let read = |entry: std::fs::DirEntry| {
        (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())
    };
    entries.map(Result::unwrap).map(read).collect()
}

fn assert_fan_names(index: &MibIndex) {
    assert_eq!(index.name_of("1.3.6.1.4.1.32473.1.1.0").unwrap(), "ACME-FAN-MIB::fanHealth.0");
    assert_eq!(index.description_of("1.3.6.1.4.1.32473.1.1.0").unwrap(), "Fails above 70 °C -- or ::= so.");
    assert_eq!(index.enum_label("1.3.6.1.4.1.32473.1.1.0", -1), Some("failed"));
    assert_eq!(index.enum_label("1.3.6.1.4.1.32473.1.2.1.0", 2), Some("false"));
    assert_eq!(index.resolve("fanFailed").unwrap(), "1.3.6.1.4.1.32473.1.0.1");
    assert_eq!(index.resolve("ACME-FAN-MIB::fanStopped").unwrap(), "1.3.6.1.4.1.32473.1.0.7");
    assert_eq!(index.resolve("legacy").unwrap(), "1.3.6.1.2.1.2.2.1.99");
    assert!(index.resolve("old").is_err());
}

#[test]
fn standard_names_are_built_in() {
    let index = MibIndex::builtin();
    for (name, oid) in [
        ("SNMPv2-MIB::sysUpTime.0", "1.3.6.1.2.1.1.3.0"),
        ("IF-MIB::ifHCInOctets.3", "1.3.6.1.2.1.31.1.1.1.6.3"),
        ("IF-MIB::linkDown", "1.3.6.1.6.3.1.1.5.3"),
        ("HOST-RESOURCES-MIB::hrStorageUsed.1", "1.3.6.1.2.1.25.2.3.1.6.1"),
        ("ENTITY-SENSOR-MIB::entPhySensorValue.7", "1.3.6.1.2.1.99.1.1.1.4.7"),
        ("SNMPv2-SMI::enterprises.9.1", "1.3.6.1.4.1.9.1"),
    ] {
        assert_eq!(
            (index.resolve(name).unwrap().as_str(), index.name_of(oid).unwrap().as_str()),
            (oid, name)
        );
    }
    for spelling in ["RFC1213-MIB::ifDescr.3", " .1.3.6.1.2.1.2.2.1.2.3 ", "iso.3.6.1.2.1.2.2.1.2.3"] {
        assert_eq!(index.resolve(spelling).unwrap(), "1.3.6.1.2.1.2.2.1.2.3");
    }
    assert_eq!(index.enum_label("1.3.6.1.2.1.2.2.1.8.3", 2), Some("down"));
    assert_eq!(index.enum_label("1.3.6.1.2.1.2.2.1.3.3", 6), Some("ethernetCsmacd"));
    assert_eq!(
        [index.name_of("1.2.840.10006.300.43"), index.name_of(""), index.name_of("x")],
        [None, None, None]
    );
    for (name, expected) in [
        ("sysuptime.0", "did you mean SNMPv2-MIB::sysUpTime?"),
        ("OTHER-MIB::ifDescr", "did you mean IF-MIB::ifDescr?"),
        ("fanHealth.0", "upload the MIB file"),
        ("ifDescr.eth0", "is not an OID"),
        ("ifDescr.4294967296", "is not an OID"),
        ("", "is not an OID"),
    ] {
        assert!(index.resolve(name).unwrap_err().contains(expected), "{name}");
    }
}

#[test]
fn real_files_give_the_same_oids_as_snmptranslate() {
    let index = MibIndex::build(&real_files());
    assert!(index.files().iter().all(|file| file.problems.is_empty()), "{:#?}", index.files());
    assert_eq!(index.enum_label("1.3.6.1.4.1.2021.10.1.100.1", 1), Some("error"));
    // Debian omits the standard modules, and snmptranslate needs their root.
    let directory = tempfile::tempdir().unwrap();
    let root = module("SNMPv2-SMI", "enterprises OBJECT IDENTIFIER ::= { iso 3 6 1 4 1 }");
    std::fs::write(directory.path().join("SNMPv2-SMI"), root).unwrap();
    let output = Command::new(format!("{TOOLS}/bin/snmptranslate"))
        .args(["-Tz", "-m", "ALL", "-M", &format!("{}:{TOOLS}/share/snmp/mibs", directory.path().display())])
        .env("LD_LIBRARY_PATH", format!("{TOOLS}/lib/{}-linux-gnu", std::env::consts::ARCH))
        .env("SNMP_PERSISTENT_DIR", directory.path())
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap().replace('"', "");
    let expected: Vec<_> =
        text.lines().filter(|line| !line.contains('#')).filter_map(|line| line.split_once('\t')).collect();
    assert!(expected.len() > 400, "{}", String::from_utf8_lossy(&output.stderr));
    for (name, oid) in expected {
        let qualified = index.name_of(oid.trim()).unwrap();
        assert!(qualified.ends_with(&format!("::{name}")), "{qualified} is not {name}");
        assert_eq!(index.resolve(&qualified).unwrap(), oid.trim());
    }
}

#[test]
fn files_are_read_however_they_were_saved() {
    let text = format!("{FAN}\n{SMI}\x1a");
    let utf16 =
        |text: &str, convert: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(convert).collect::<Vec<u8>>();
    let marked = format!("\u{feff}{text}");
    for content in [
        text.clone().into_bytes(),
        marked.clone().into_bytes(),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        text.replace("    ", "\u{a0}\t").into_bytes(),
        text.chars().map(|character| character as u8).collect(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(&text, u16::to_le_bytes),
        utf16(&text, u16::to_be_bytes),
    ] {
        let index = MibIndex::build(&[("acme.mib".to_owned(), content)]);
        assert_fan_names(&index);
        let file = &index.files()[0];
        assert_eq!(
            (file.modules.join(" ").as_str(), file.objects, file.notifications),
            ("ACME-FAN-MIB ACME-SMI", 2, 2)
        );
        assert!(file.problems.is_empty() && file.missing_imports.is_empty(), "{file:?}");
    }
}

#[test]
fn a_missing_import_is_reported_and_not_taken_from_another_vendor() {
    let other = module("OTHER-SMI", "products OBJECT IDENTIFIER ::= { enterprises 1 }");
    let index = build(&[FAN, &other]);
    assert_eq!(index.files()[0].missing_imports, ["ACME-SMI"]);
    assert!(index.files()[0].problems[0].contains("fanHealth"));
    assert!(index.resolve("fanHealth").is_err() && index.resolve("legacy").is_ok());
    let index = build(&[FAN, &other, SMI]);
    assert_fan_names(&index);
    assert!(index.resolve("products").unwrap_err().contains("OTHER-SMI::products, ACME-SMI::products"));
}

#[test]
fn an_import_from_a_renamed_standard_module_uses_its_successor() {
    let body = "IMPORTS mib-2 FROM RFC-1213 rmon FROM RFC1271-MIB;
        dns OBJECT IDENTIFIER ::= { mib-2 32 } tokenRing OBJECT IDENTIFIER ::= { rmon 10 }";
    let (old, rmon) =
        (module("OLD-MIB", body), module("RMON-MIB", "rmon OBJECT IDENTIFIER ::= { mib-2 16 }"));
    assert_eq!(build(&[&old]).files()[0].missing_imports, ["RFC1271-MIB"]);
    let index = build(&[&old, &rmon]);
    assert_eq!(
        ["dns", "tokenRing"].map(|name| index.resolve(name).unwrap()),
        ["1.3.6.1.2.1.32", "1.3.6.1.2.1.16.10"]
    );
    assert!(index.files()[0].missing_imports.is_empty());
}

#[test]
fn an_upload_adds_to_standard_names_but_does_not_change_them() {
    let body = "sysUpTime OBJECT IDENTIFIER ::= { enterprises 1 } clock OBJECT IDENTIFIER ::= { system 3 }
        ifDescr OBJECT-TYPE SYNTAX DisplayString DESCRIPTION \"Text.\" ::= { ifEntry 2 }";
    let index = build(&[&module("RFC1213-MIB", body)]);
    assert_eq!(index.resolve("sysUpTime.0").unwrap(), "1.3.6.1.2.1.1.3.0");
    assert_eq!(index.name_of("1.3.6.1.2.1.1.3.0").unwrap(), "SNMPv2-MIB::sysUpTime.0");
    assert_eq!(index.name_of("1.3.6.1.2.1.2.2.1.2.3").unwrap(), "IF-MIB::ifDescr.3");
    assert_eq!(index.description_of("1.3.6.1.2.1.2.2.1.2.3"), Some("Text."));
}

#[test]
fn bad_files_are_reported_and_do_not_affect_the_others() {
    let chain: String =
        (0..20_000).map(|n| format!("n{n} OBJECT IDENTIFIER ::= {{ n{} 1 }}\n", n + 1)).collect();
    let bad = [
        (module("A", "a OBJECT IDENTIFIER ::= { b 1 } b OBJECT IDENTIFIER ::= { a 1 }"), "circular"),
        (module("B", "IMPORTS x, T FROM C; b OBJECT-TYPE SYNTAX T ::= { x 1 }"), "circular"),
        (
            module(
                "C",
                "IMPORTS x, T FROM B; U ::= U c OBJECT-TYPE SYNTAX U ::= { iso 9 } d OBJECT-TYPE ::= { x 1 }",
            ),
            "(d)",
        ),
        (module("D", &(chain + "n20000 OBJECT IDENTIFIER ::= { iso 8 }")), "nested too deeply"),
        (
            module(
                "E",
                &format!("e OBJECT-TYPE SYNTAX {} ::= {{{{", "SEQUENCE OF CHOICE { (".repeat(50_000)),
            ),
            "line 2",
        ),
        (module("F", "\nf OBJECT IDENTIFIER ::= { iso 4294967296 }"), "line 3"),
        (module("G", "g OBJECT-TYPE DESCRIPTION \"open ::= { iso 7 }"), "has no END"),
        (SMI.replace("32473", "1"), "also defines it"),
        ("<!DOCTYPE html>".to_owned() + SMI, "web page"),
        ("PK\x03\x04".to_owned(), "archive"),
        (String::new(), "not a MIB file"),
        ("{".repeat(1_000_001), "words and symbols"),
        (" ".repeat(MAX_FILE_BYTES + 1), "larger than"),
    ];
    let texts: Vec<&str> = [FAN, SMI].into_iter().chain(bad.iter().map(|(text, _)| text.as_str())).collect();
    let index = build(&texts);
    assert_fan_names(&index);
    for (file, (_, expected)) in index.files()[2..].iter().zip(&bad) {
        assert!(file.problems.concat().contains(expected), "{expected}: {file:?}");
    }
}

#[test]
fn truncated_files_are_refused_and_damaged_ones_cause_no_panic() {
    let mut damaged = Vec::new();
    for (at, _) in FAN.trim_end().char_indices() {
        assert!(module_names(&FAN.as_bytes()[..at]).is_err(), "{at}");
        let mut content = FAN.replace("ACME-FAN-MIB", &format!("FAN-{at:08}")).into_bytes();
        content.remove(at);
        damaged.push((at.to_string(), content));
    }
    damaged.push(("smi".to_owned(), SMI.into()));
    assert_eq!(
        MibIndex::build(&damaged).resolve("FAN-00000005::fanHealth").unwrap(),
        "1.3.6.1.4.1.32473.1.1"
    );
}
