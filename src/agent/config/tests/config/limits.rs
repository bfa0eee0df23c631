use elpis_agent_config::Severity::Error;

use crate::{block, parse, with_problem};

#[test]
fn sizes_and_counts_are_bounded() {
    with_problem(&format!("description {}", "x".repeat(70_000)), Error, 1, "64 KiB");
    with_problem(&"debug 0\n".repeat(100_005), Error, 100_001, "exceeds");
    with_problem(
        &block(&format!("module_regexp f\nmodule_pattern {}", "x".repeat(2000))),
        Error,
        4,
        "1024 bytes",
    );
    let expanding =
        format!("{}macro_a_ {}", block(&format!("module_exec {}", "_a_".repeat(999))), "x".repeat(999));
    with_problem(&expanding, Error, 3, "macro expansion");
    let plugins: String = (0..2005).map(|number| format!("module_plugin p{number}\n")).collect();
    assert_eq!(with_problem(&plugins, Error, 2001, "limit").modules.len(), 2000);
}

#[test]
fn many_warnings_do_not_hide_an_error() {
    let config = parse(&format!("{}interval x", "broker_agent b\n".repeat(300)));
    assert_eq!(config.diagnostics.len(), 201);
    assert!(config.has_errors());
    assert!(config.diagnostics[200].message.contains("100 more"));
}

#[test]
fn odd_values_do_not_panic() {
    let tokens = "server_ip server_opts interval temporal_max_size agent_mode custom_field1_name macro macroé é \
                  file_collection include module_name module_type module_plugin module_tcpcheck module_crontab \
                  module_condition module_intensive_condition module_absoluteinterval module_save module_macroé";
    let pieces = [
        "", "é", "-", "-é", "-x", "\\", "\"", "[", "]", ":", "(", ",", ")", "=~", ">", "0", "1e999", "d",
        " ", "\0", "\u{a0}",
    ];
    for token in tokens.split_whitespace() {
        for first in pieces {
            for second in pieces {
                let line = format!("{token} {first}{second}");
                let config =
                    parse(&format!("{token}{first}{second}\n{}", block(&format!("module_exec é\n{line}"))));
                assert!(config.diagnostics.iter().all(|found| (1..=6).contains(&found.line)), "{line}");
            }
        }
    }
}

#[test]
fn work_is_bounded() {
    let classes = r"[\S]".repeat(200);
    crate::clean(&block(&format!("module_regexp f\nmodule_pattern {classes}")));
    crate::clean(&block("module_regexp f\nmodule_pattern (?i)error[\\s\\S]+[a-z\\w]"));
    for lines in [
        format!("module_regexp f\nmodule_pattern (?i){classes}"),
        format!("module_exec e\nmodule_condition =~ (?i:{classes}) echo ("),
        format!("module_exec e\nmodule_intensive_condition =~ a (?i){classes}"),
    ] {
        with_problem(&block(&lines), Error, 4, "ignore case");
    }
    // The local macro expands to text that a global one removes, so the result is small.
    let globals: String = (0..99).map(|number| format!("macro{number} x\n")).collect();
    let lines = format!("{}module_macro@ {}", "module_condition @\n".repeat(200), "_".repeat(60_000));
    with_problem(&format!("{}macro__\n{globals}", block(&lines)), Error, 19, "take too long");
}
