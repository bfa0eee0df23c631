//! Tests the offers for recordings of real devices; see `tests/snmp/README.md`.

use super::*;
use elpis_monitor::check::definition;
use std::path::Path;

const RECORDINGS: &str = "tests/snmp";

/// Returns the walk of a recording, whose lines are `OID|TYPE|VALUE`.
fn load(path: &Path) -> SnmpWalk {
    let (mut walk, roots) = (SnmpWalk::default(), roots());
    for line in String::from_utf8_lossy(&std::fs::read(path).unwrap()).lines() {
        let [oid, kind, value] = line.splitn(3, '|').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let (root, index) =
            roots.iter().find_map(|root| Some((root, oid.strip_prefix(root)?.strip_prefix('.')?))).unwrap();
        let byte = |at: usize| u8::from_str_radix(&value[at..at + 2], 16).unwrap();
        let bytes = if kind == "4x" {
            (0..value.len()).step_by(2).map(byte).collect()
        } else {
            value.as_bytes().to_vec()
        };
        let text = String::from_utf8_lossy(&bytes).trim_end_matches('\0').trim().to_owned();
        let index = index.split('.').map(|arc| arc.parse().unwrap()).collect();
        walk.columns.entry(root.clone()).or_default().insert(index, text);
    }
    walk
}

fn summarize(offer: &Offer) -> String {
    let settings: Vec<String> =
        offer.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let mark = if offer.is_recommended { "[x]" } else { "[ ]" };
    format!(
        "{mark} {} | {} | {} | {} | {}\n",
        offer.name,
        offer.value,
        offer.description,
        offer.module_type,
        settings.join(" ")
    )
}

#[test]
fn recordings_offer_the_expected_valid_checks() {
    let template = definition::parse("snmp device 1.3.6", None, 0).unwrap();
    let files = std::fs::read_dir(RECORDINGS).unwrap().map(|entry| entry.unwrap().path());
    let recordings: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|end| end == "snmprec")).collect();
    assert!(!recordings.is_empty());
    for path in recordings {
        let offers = offer_checks(&load(&path));
        for offer in &offers {
            let module = offer.to_module(&template).unwrap_or_else(|why| panic!("{offer:?}: {why}"));
            definition::check_name(&module.name).unwrap();
        }
        let (actual, expected) =
            (offers.iter().map(summarize).collect::<String>(), path.with_extension("offers"));
        if std::env::var_os("ELPIS_UPDATE_DOCS").is_some() {
            std::fs::write(&expected, &actual).unwrap();
        }
        assert_eq!(actual, std::fs::read_to_string(expected).unwrap(), "{}", path.display());
    }
}

#[test]
fn images_and_tiny_disks_are_not_recommended_and_an_overflowed_size_is_not_offered() {
    let mut walk = SnmpWalk::default();
    for (index, name, size) in
        [(1, "/var", "9"), (2, "/dev/md0.uzip, mounted on: /", "9"), (3, "/ifs", "1"), (4, "/key", "9")]
    {
        for (column, value) in [
            (2, "1.3.6.1.2.1.25.2.1.4"),
            (3, name),
            (4, if index == 4 { "512" } else { "1048576" }),
            (5, size),
            (6, "9"),
        ] {
            let column = walk.columns.entry(format!("1.3.6.1.2.1.25.2.3.1.{column}")).or_default();
            column.insert(vec![index], value.to_owned());
        }
    }
    let recommended: Vec<bool> = offer_checks(&walk).iter().map(|offer| offer.is_recommended).collect();
    assert_eq!(recommended, [true, false, false]);
}

#[test]
fn rows_without_a_usable_name_are_read_by_index_and_names_stay_unique() {
    let mut walk = SnmpWalk::default();
    for (index, name) in (1..).zip(["port", "port", "${credential:a}", "Uplink", "uplink"]) {
        for (column, value) in [("1.3.6.1.2.1.2.2.1.2", name), ("1.3.6.1.2.1.2.2.1.8", "1")] {
            walk.columns.entry(column.to_owned()).or_default().insert(vec![index], value.to_owned());
        }
    }
    let offers = offer_checks(&walk);
    let rows: Vec<String> = offers.iter().map(|offer| offer.setting("row")).collect();
    assert_eq!(rows, ["", "", "", "Uplink", "uplink"]);
    assert_eq!(
        (offers[1].name.as_str(), offers[1].setting("oid").as_str()),
        ("port #2 status", "1.3.6.1.2.1.2.2.1.8.2")
    );
    assert_eq!(offers.iter().map(|offer| normalize_name(&offer.name)).collect::<HashSet<_>>().len(), 5);
}
