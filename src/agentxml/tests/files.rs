//! Checks that each sample file is parsed or rejected as expected.
#![allow(clippy::unwrap_used, clippy::expect_used)]

use elpis_agentxml::{AgentReport, Limits, XmlError, decode, parse};
use proptest::prelude::*;
use rstest::rstest;

/// Name prefixes of the sample files that must be rejected. These include all files with a document type
/// declaration.
const REJECTED_PREFIXES: &[&str] = &["17-", "19-", "25-", "26-", "27-", "28-", "29-", "30-", "37-", "42-"];

fn read(bytes: &[u8]) -> Result<AgentReport, XmlError> {
    let limits = Limits::default();
    parse(&decode(bytes, &limits)?, &limits)
}

fn parse_sample(prefix: &str) -> Result<AgentReport, XmlError> {
    let (_, bytes) = files().into_iter().find(|(name, _)| name.starts_with(prefix)).unwrap();
    read(&bytes)
}

fn files() -> Vec<(String, Vec<u8>)> {
    let entries = std::fs::read_dir("tests/cases").unwrap().map(Result::unwrap);
    let named = entries.map(|e| (e.file_name().into_string().unwrap(), e.path()));
    named
        .filter(|(name, _)| name.ends_with(".data"))
        .map(|(name, path)| (name, std::fs::read(path).unwrap()))
        .collect()
}

#[test]
fn parses_or_rejects_each_sample_file() {
    let files = files();
    assert!(files.len() > 40);
    let mut mismatches = Vec::new();
    for (name, bytes) in &files {
        let result = read(bytes);
        let expect_error = REJECTED_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        if result.is_err() != expect_error {
            mismatches.push(format!("{name}: {result:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}

#[rstest]
#[case("29-")]
#[case("30-")]
fn rejects_doctype(#[case] prefix: &str) {
    assert!(matches!(parse_sample(prefix), Err(XmlError::Doctype { .. })));
}

#[rstest]
#[case("17-", "nbsp")]
#[case("25-", "KLINGON")]
#[case("26-", "line")]
fn error_message_names_cause(#[case] prefix: &str, #[case] word: &str) {
    let error = parse_sample(prefix).unwrap_err().to_string();
    assert!(error.contains(word), "{error}");
}

#[test]
fn parses_modules_written_as_attributes() {
    let report = parse_sample("40-").unwrap();
    let names: Vec<_> = report.modules.iter().map(|m| (m.name.as_str(), m.items[0].value.as_str())).collect();
    assert_eq!(names, [("viaattr", "1"), ("second", "2")]);
}

#[test]
fn data_lists_preserve_order_and_timestamps() {
    let report = parse_sample("05-").unwrap();
    assert_eq!(report.agent_name(), Ok("s05"));
    let items: Vec<_> =
        report.modules[0].items.iter().map(|i| (i.value.as_str(), i.timestamp.as_deref())).collect();
    assert_eq!(items, [("1", Some("2026/11/20 09:00:00")), ("2", Some("2026/11/20 09:01:00")), ("3", None)]);
}

#[test]
fn joins_text_around_comments_and_resolves_entities() {
    assert_eq!(parse_sample("61-").unwrap().modules[0].items[0].value, "12");
    let report = parse_sample("16-").unwrap();
    assert!(report.modules[0].name.contains("& b <c>"), "{report:?}");
}

#[test]
fn enforces_depth_and_size_limits() {
    let deep = format!("{}{}", "<a>".repeat(20), "</a>".repeat(20));
    assert!(matches!(read(deep.as_bytes()), Err(XmlError::Limit { what: "nested elements", .. })));
    assert!(matches!(read(&vec![b' '; (2 << 20) + 1]), Err(XmlError::TooLarge { .. })));
    let many = format!("<a>{}</a>", "<module><name>x</name></module>".repeat(5001));
    assert!(matches!(read(many.as_bytes()), Err(XmlError::Limit { what: "modules", .. })));
}

proptest! {
    #[test]
    fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = read(&bytes);
    }

    #[test]
    fn corrupted_files_never_panic(index in 0usize..40, cut in 0usize..2000, replacement in any::<u8>()) {
        let (_, mut bytes) = files().swap_remove(index);
        if !bytes.is_empty() {
            let at = cut % bytes.len();
            bytes[at] = replacement;
            let _ = read(&bytes);
            bytes.truncate(at);
            let _ = read(&bytes);
        }
    }
}
