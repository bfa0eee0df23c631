//! Runs real modules, and reads the reports with the server's parser.
#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::expect_used)]

use elpis_agent_collector::{Collector, Context, Cycle, Mode, describe};
use elpis_agent_config::Config;
use elpis_agentxml::{AgentReport, Limits, ReportModule, TimestampParser};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};
use tempfile::TempDir;

fn parse_config(text: &str) -> Config {
    elpis_agent_config::parse(text, &mut |_| Ok(Vec::new()))
}

fn collector(home: &TempDir, text: &str) -> Collector {
    let context = Context {
        name: "o'hara <&>".to_owned(),
        alias: None,
        version: "1.0".to_owned(),
        home: home.path().to_owned(),
        state_dir: Some(home.path().to_owned()),
    };
    Collector::new(&parse_config(&text.replace("@HOME@", home.path().to_str().unwrap())), context)
}

fn block(name: &str, lines: &[&str]) -> String {
    format!("module_begin\nmodule_name {name}\nmodule_{}\nmodule_end\n", lines.join("\nmodule_"))
}

struct Report(AgentReport);

impl Report {
    fn of(cycle: &Cycle) -> Report {
        let text = std::str::from_utf8(cycle.report.as_ref().expect("a report")).unwrap();
        assert!(text.len() <= Limits::default().bytes);
        let report = elpis_agentxml::parse(text, &Limits::default()).unwrap();
        assert_eq!(report.modules.len(), cycle.module_count);
        Report(report)
    }

    fn next(collector: &mut Collector) -> Report {
        Report::of(&collector.run_cycle(Mode::Once))
    }

    fn find(&self, name: &str) -> Option<&ReportModule> {
        self.0.modules.iter().find(|module| module.name == name)
    }

    fn module(&self, name: &str) -> &ReportModule {
        self.find(name).unwrap_or_else(|| panic!("no module {name}; errors: {}", self.errors()))
    }

    fn value(&self, name: &str) -> &str {
        &self.module(name).items[0].value
    }

    fn errors(&self) -> &str {
        let module = self.find("Agent errors").unwrap();
        let text = &module.items[0].value;
        assert_eq!(module.tag("status"), Some(if text == "None" { "NORMAL" } else { "WARNING" }));
        text
    }
}

fn unix_time(text: &str) -> i64 {
    let zone = jiff::tz::TimeZone::fixed(jiff::tz::offset(-7));
    TimestampParser { zone: &zone, offset_h: 3, received: 0 }.parse(text).unwrap()
}

/// Runs scheduled cycles until a report contains the module.
fn report_with(collector: &mut Collector, name: &str) -> Report {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let report = Report::of(&collector.run_cycle(Mode::Scheduled));
        if report.find(name).is_some() {
            return report;
        }
        assert!(Instant::now() < deadline, "{name} never reported; errors: {}", report.errors());
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn runs_the_classic_module_block_every_second_interval() {
    let text = "module_begin\n\nmodule_name disk_root_free\n\nmodule_type generic_data\n\nmodule_interval 2\n\n\
        module_exec df -kh / | tail -1 | awk '{ print 100-$5 }'\n\nmodule_max 100\n\nmodule_min 0\n\n\
        module_description Free disk Percentage of root partition\n\nmodule_end\n";
    let home = TempDir::new().unwrap();
    let mut collector = collector(&home, text);
    let before = jiff::Timestamp::now().as_second();
    let report = Report::next(&mut collector);
    let time = unix_time(report.0.attribute("timestamp").unwrap());
    assert!((before..=jiff::Timestamp::now().as_second()).contains(&time));
    assert!(report.value("disk_root_free").parse::<u8>().unwrap() <= 100);
    let tags = ["module_interval", "min", "max", "description"]
        .map(|tag| report.module("disk_root_free").tag(tag).unwrap());
    assert_eq!(tags, ["2", "0", "100", "Free disk Percentage of root partition"]);
    assert_eq!(report.errors(), "None");
    let keep_alive = Report::of(&collector.run_cycle(Mode::Scheduled));
    assert_eq!(keep_alive.0.modules.len(), 1);
    assert!(Report::next(&mut collector).find("disk_root_free").is_some());
    assert_eq!(describe(&parse_config(text))[0].schedule, "every 10 min; timeout 60 s");
}

#[test]
fn escapes_everything() {
    let home = TempDir::new().unwrap();
    let text = "description it's <a> & \"b\"\ncustom_field1_name a<b\ncustom_field1_value ]]>\n".to_owned()
        + &block("a]]>&b", &["type generic_data_string", r"exec printf 'x]]>\001\377<\n'"]);
    let report = Report::next(&mut collector(&home, &text));
    assert_eq!(report.0.agent_name(), Ok("o'hara <&>"));
    assert_eq!(report.0.attribute("description"), Some("it's <a> & \"b\""));
    assert_eq!(report.0.custom_fields, [("a<b".to_owned(), "]]>".to_owned())]);
    assert_eq!(report.value("a]]>&b"), "x]]>\u{FFFD}ÿ<");
}

#[test]
fn hanging_forking_and_flooding_modules_fail_beside_a_good_one() {
    let home = TempDir::new().unwrap();
    let text = [
        "agent_threads 1\n".to_owned(),
        block("hangs", &["exec sleep 300", "timeout 1"]),
        block("forks", &["exec sleep 300 & sleep 300 & wait", "timeout 1"]),
        block("floods", &["exec yes"]),
        block("missing", &["exec no-such-program-s3cret"]),
        block("silent", &["exec true"]),
        block("broken", &["plugin echo '<module><name>a & b</name></module>'"]),
        block("many", &["plugin yes '<module><name>m</name></module>' | head -5000"]),
        block("good", &["exec echo 7"]),
    ];
    let cycle = collector(&home, &text.concat()).run_cycle(Mode::Once);
    let report = Report::of(&cycle);
    assert_eq!((report.value("good"), cycle.module_count), ("7", 2));
    let failed = ["hangs", "forks", "floods", "missing", "silent", "broken", "many"];
    let named: Vec<_> = report.errors().lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!((named, cycle.failures.len()), (failed.to_vec(), failed.len()));
    assert!(!report.errors().contains("s3cret") && !report.errors().contains("sleep"));
}

#[test]
fn a_slow_module_delays_no_other_runs_once_and_keeps_its_time() {
    let home = TempDir::new().unwrap();
    let wait = "until [ -e @HOME@/go ]; do sleep 0.05; done";
    let list = "<module><name>list</name><datalist><data><value>1</value></data>\
        <data><value>2</value><timestamp>1000000000</timestamp></data></datalist></module>";
    let text = [
        "interval 1\nagent_threads 1\n".to_owned(),
        block("slow", &[&format!("exec echo >> @HOME@/runs; {wait}; wc -l < @HOME@/runs"), "save SLOW"]),
        block("plugin", &[&format!("plugin {wait}; echo '{list}'"), "interval 1000"]),
        block("good", &["exec echo 1"]),
    ];
    let mut collector = collector(&home, &text.concat());
    for _ in 0..3 {
        assert!(report_with(&mut collector, "good").find("slow").is_none());
    }
    let before = jiff::Timestamp::now().as_second();
    fs::write(home.path().join("go"), "").unwrap();
    let report = Report::next(&mut collector);
    assert_eq!(report.value("slow").trim(), "1");
    let time = |name, item: usize| unix_time(report.module(name).items[item].timestamp.as_ref().unwrap());
    assert!(time("slow", 0) >= before && time("list", 0) >= before);
    assert_eq!(time("list", 1), 1_000_000_000);
}

#[test]
fn oversized_results_are_dropped_instead_of_the_report() {
    let home = TempDir::new().unwrap();
    let large = |n| block(&format!("large{n}"), &["type async_string", "exec yes | head -c 250000"]);
    let text = (0..10).map(large).collect::<String>() + &block("good", &["exec echo 1"]);
    let cycle = collector(&home, &text).run_cycle(Mode::Once);
    assert_eq!(Report::of(&cycle).value("good"), "1");
    assert_eq!((cycle.module_count, cycle.failures.len()), (9, 3));
}

#[test]
fn errors_last_until_the_module_succeeds_and_include_the_configuration() {
    let home = TempDir::new().unwrap();
    let mut failing = collector(&home, &block("m", &["exec cat @HOME@/value", "interval 2"]));
    assert!(Report::next(&mut failing).errors().starts_with("m: "));
    fs::write(home.path().join("value"), "1").unwrap();
    let cycle = failing.run_cycle(Mode::Once);
    assert!(cycle.failures.is_empty() && Report::of(&cycle).errors().starts_with("m: "));
    assert_eq!(Report::next(&mut failing).errors(), "None");
    let text = block("m", &["exec echo 1", "crontab never"]) + &block("n", &["exec echo 1"]);
    assert!(Report::next(&mut collector(&home, &text)).errors().starts_with("Configuration: line "));
}

#[test]
fn passes_the_environment_and_applies_conditions() {
    let home = TempDir::new().unwrap();
    let script = home.path().join("plugins/my_plugin");
    fs::create_dir(script.parent().unwrap()).unwrap();
    fs::write(&script, "#!/bin/sh\necho \"$FIRST $PANDORA_AGENT $PANDORA_HOME\"\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let text = [
        block(
            "first",
            &[
                "exec sleep 0.2; echo 50",
                "save FIRST",
                "condition >= 50 touch @HOME@/yes",
                "condition < 50 touch @HOME@/no",
            ],
        ),
        block("second", &["exec echo $((FIRST + 1))", "precondition = 50 echo $FIRST"]),
        block("script", &["type generic_data_string", "exec my_plugin"]),
        block("skipped", &["exec echo 1", "precondition > 0 echo 0; false"]),
    ];
    let report = Report::next(&mut collector(&home, &text.concat()));
    assert_eq!(report.value("second"), "51");
    assert_eq!(report.value("script"), format!("50 o'hara <&> {}", home.path().display()));
    assert!(report.find("skipped").is_none() && report.errors() == "None");
    assert!(home.path().join("yes").exists() && !home.path().join("no").exists());
}

#[test]
fn absolute_intervals_survive_a_restart() {
    let home = TempDir::new().unwrap();
    let text = block("once", &["exec cat @HOME@/value", "absoluteinterval once"])
        + &block("daily", &["exec echo 1", "absoluteinterval 1d"]);
    let mut first = collector(&home, &text);
    assert_eq!(Report::next(&mut first).module("daily").tag("module_interval"), Some("288"));
    fs::write(home.path().join("value"), "1").unwrap();
    assert_eq!(Report::next(&mut first).module("once").module_type, "async_data");
    assert_eq!(first.run_cycle(Mode::Once).module_count, 1);
    assert_eq!(collector(&home, &text).run_cycle(Mode::Once).module_count, 1);
}

#[test]
fn intensive_cycles_report_only_changes() {
    let home = TempDir::new().unwrap();
    let text = "interval 3000\nintensive_interval 300\n".to_owned()
        + &block("m", &["fileexists @HOME@/flag", "intensive_condition = 1"]);
    let mut collector = collector(&home, &text);
    assert_eq!(Report::next(&mut collector).value("m"), "0");
    assert!(collector.run_cycle(Mode::Scheduled).report.is_none());
    fs::write(home.path().join("flag"), "").unwrap();
    assert_eq!(Report::of(&collector.run_cycle(Mode::Scheduled)).value("m"), "1");
}

#[test]
fn nagios_plugins_report_status_text_and_performance_data() {
    let home = TempDir::new().unwrap();
    let text = [
        block("disk", &["nagios echo \"DISK LOW | '/ used'=93%;80;95 io=5c x=U\"; exit 1"]),
        block("down", &["nagios exit 2"]),
        block("unknown", &["nagios echo 'usage: [-4|-6]'; exit 3", "condition = 0 touch @HOME@/restarted"]),
        block("text", &["nagios exit 3", "type generic_data_string"]),
    ];
    let report = Report::next(&mut collector(&home, &text.concat()));
    let statuses = ["disk", "down", "text"].map(|name| report.module(name).tag("status").unwrap());
    assert_eq!(statuses, ["WARNING", "CRITICAL", "WARNING"]);
    assert_eq!((report.value("disk output"), report.value("down output")), ("DISK LOW", "CRITICAL"));
    assert_eq!((report.value("disk: / used"), report.module("disk: / used").tag("unit")), ("93", Some("%")));
    assert_eq!(report.module("disk: / used").tag("convert_unit"), Some("1"));
    assert_eq!(report.module("disk: io").module_type, "generic_data_inc");
    assert!(report.find("disk: x").is_none());
    assert!(report.errors().starts_with("unknown: ") && report.errors().lines().count() == 2);
    assert!(report.find("unknown").is_none() && report.value("unknown output").starts_with("usage"));
    assert!(!home.path().join("restarted").exists());
}

#[test]
fn output_that_the_server_would_reject_is_reported() {
    let home = TempDir::new().unwrap();
    let good = ["0,75", r"  7 \r\n\n", r"\357\273\2775", "1e3"];
    let bad = ["N/A", "93%%", r"1\n2\n", "nan", "1,234.5"];
    let module = |(n, format)| block(&format!("m{n}"), &[&format!("exec printf '{format}'")]);
    let text = good.iter().chain(&bad).enumerate().map(module).collect::<String>()
        + &block("count", &["exec grep -c x /dev/null"]);
    let report = Report::next(&mut collector(&home, &text));
    let named: Vec<_> = report.errors().lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(named, ["m4", "m5", "m6", "m7", "m8", "count"]);
    assert!(report.errors().contains("not a number") && report.errors().contains("|| true"));
    assert_eq!((report.value("m2"), report.value("m5")), ("5", "93%"));
}

#[test]
fn log_modules_report_by_type() {
    let home = TempDir::new().unwrap();
    let log = home.path().join("app.log");
    fs::write(&log, "ERROR old\n").unwrap();
    let module = |name| block(name, &[&format!("type {name}"), "regexp @HOME@/app.log", "pattern ERROR"]);
    let mut collector =
        collector(&home, &["generic_data", "generic_proc", "async_string", "log"].map(module).concat());
    assert_eq!(Report::next(&mut collector).value("generic_data"), "0");
    fs::write(&log, "ERROR old\nERROR a\nfine\nERROR b\n").unwrap();
    let cycle = collector.run_cycle(Mode::Once);
    let report = Report::of(&cycle);
    assert_eq!((report.value("generic_data"), report.value("generic_proc")), ("2", "1"));
    let lines: Vec<_> = report.module("async_string").items.iter().map(|item| &*item.value).collect();
    assert_eq!(lines, ["ERROR a", "ERROR b"]);
    assert!(String::from_utf8(cycle.report.unwrap()).unwrap().contains("RVJST1IgYQpFUlJPUiBiCg=="));
    fs::write(&log, "ERROR old\nERROR a\nfine\nERROR b\n".to_owned() + &"ERROR\n".repeat(20_000)).unwrap();
    let report = Report::next(&mut collector);
    assert_eq!((report.value("generic_data"), report.module("async_string").items.len()), ("20000", 1_000));
    let named: Vec<_> = report.errors().lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(named, ["async_string", "log"]);
}

#[cfg(target_os = "linux")]
#[test]
fn an_empty_configuration_reports_the_default_metrics() {
    let home = TempDir::new().unwrap();
    let report = Report::next(&mut collector(&home, ""));
    assert!(report.0.modules.len() > 4, "{:?}", report.0);
}

#[cfg(target_os = "linux")]
#[test]
fn built_in_sources_have_a_default_unit() {
    let home = TempDir::new().unwrap();
    fs::write(home.path().join("file"), "text").unwrap();
    let cases: [(&str, &[&str], _); 7] = [
        ("memory", &["freememory"], Some("MB")),
        ("percent", &["freepercentmemory"], Some("%")),
        ("size", &["filesize @HOME@/file"], Some("B")),
        ("age", &["fileage @HOME@/file"], Some("s")),
        ("configured", &["filesize @HOME@/file", "unit bytes"], Some("bytes")),
        ("rate", &["filesize @HOME@/file", "type generic_data_inc"], None),
        ("count", &["filecount @HOME@"], None),
    ];
    let text: String = cases.iter().map(|(name, lines, _)| block(name, lines)).collect();
    let report = Report::next(&mut collector(&home, &text));
    for (name, _, unit) in cases {
        assert_eq!(report.module(name).tag("unit"), unit, "{name}");
    }
}

#[test]
fn log_lines_are_read_again_after_a_restart_until_they_are_committed() {
    let home = TempDir::new().unwrap();
    let log = home.path().join("app.log");
    let start = || collector(&home, &block("m", &["regexp @HOME@/app.log"]));
    fs::write(&log, "old\n").unwrap();
    assert_eq!(Report::next(&mut start()).value("m"), "0");
    fs::write(&log, "old\na\nb\n").unwrap();
    assert_eq!(Report::next(&mut start()).value("m"), "2");
    let mut running = start();
    assert_eq!(Report::next(&mut running).value("m"), "2");
    fs::write(&log, "old\na\nb\nc\n").unwrap();

    // A directory in place of the temporary file makes saving fail.
    let state_file = home.path().join(elpis_agent_system::log_reader::state_file_name("m", &log));
    let obstacle = state_file.with_added_extension("tmp");
    fs::create_dir(&obstacle).unwrap();
    let failures = running.commit();
    assert!(
        failures.len() == 1 && failures[0].reason.contains("cannot save the log position"),
        "{failures:?}"
    );
    fs::remove_dir(&obstacle).unwrap();
    assert!(running.commit().is_empty());
    assert_eq!(Report::next(&mut start()).value("m"), "1");
}
