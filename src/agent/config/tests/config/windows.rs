//! The event log, performance counter and WMI modules.

use crate::{block, module, with_problem};
use elpis_agent_config::{EventFilter, EventType, Severity, Source};

fn filter(lines: &str) -> EventFilter {
    let Source::EventLog(filter) = module(lines).source else { panic!("{lines}") };
    *filter
}

#[test]
fn both_event_tokens_take_all_filters() {
    let expected = EventFilter {
        log: "DNS Server".into(),
        types: vec![EventType::Error, EventType::AuditFailure],
        codes: vec![529, 4625],
        application: Some("TermService".into()),
        pattern: None,
    };
    for token in ["module_logevent", "module_logchannel"] {
        let lines = "module_type log\nmodule_source \"DNS Server\"\nmodule_eventtype Error, Audit Failure\n\
                     module_eventcode 529,4625\nmodule_application TermService\nmodule_pattern";
        assert_eq!(filter(&format!("{token}\n{lines}")), expected);
    }
}

#[test]
fn an_event_pattern_is_a_substring_or_an_expression() {
    for text in ["1 time(s)", r"C:\Program Files", "time(s", "(?i)stopped|FAILED"] {
        let pattern =
            filter(&format!("module_logevent\nmodule_source a\nmodule_pattern {text}")).pattern.unwrap();
        assert!(
            pattern.is_match(r"C:\Program Files\a failed 1 time(s).") && !pattern.is_match("fine"),
            "{text}"
        );
    }
}

#[test]
fn a_counter_is_raw_if_the_server_computes_its_rate() {
    let path = r"\Red(Conexión* 9)\Bytes/s";
    for (lines, is_cooked) in [
        ("", true),
        ("module_cooked 0", false),
        ("module_type generic_data_inc", false),
        ("module_type generic_data_inc\nmodule_cooked 1", true),
    ] {
        let source = module(&format!("module_perfcounter {path}\n{lines}")).source;
        assert_eq!(source, Source::PerfCounter { path: path.into(), is_cooked }, "{lines}");
    }
}

#[test]
fn a_query_keeps_its_inner_quotes() {
    let query = r#"SELECT State FROM Win32_Service WHERE Name="Dhcp""#;
    let source = module(&format!("module_wmiquery {query}\nmodule_wmicolumn State")).source;
    assert_eq!(source, Source::Wmi { query: query.into(), column: "State".into() });
}

#[test]
fn an_incomplete_or_invalid_module_is_skipped() {
    for (lines, fragment) in [
        ("module_logevent", "add `module_source`"),
        ("module_eventtype fatal\nmodule_logevent\nmodule_source a", "expected critical"),
        ("module_eventcode 65536\nmodule_logevent\nmodule_source a", "0 to 65535"),
        ("module_wmiquery SELECT a FROM b", "add `module_wmicolumn`"),
        (r"module_perfcounter \\other\Memory\Pages/sec", "without a computer name"),
        (r"module_perfcounter \Processor(*)\% User Time", "_Total"),
    ] {
        assert_eq!(with_problem(&block(lines), Severity::Error, 3, fragment).modules, []);
    }
}
