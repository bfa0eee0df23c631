//! Tests of the configuration parser through its public interface.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod expressions;
mod globals;
mod limits;
mod modules;
mod remote;
mod windows;

use elpis_agent_config::{Config, Module, Severity};

fn parse(text: &str) -> Config {
    elpis_agent_config::parse(text, &mut |_| Err("no such file".to_owned()))
}

#[track_caller]
fn clean(text: &str) -> Config {
    let config = parse(text);
    assert_eq!(config.diagnostics, [], "{text}");
    config
}

/// Parses a file that must have exactly the given problem.
#[track_caller]
fn with_problem(text: &str, severity: Severity, line: usize, fragment: &str) -> Config {
    let config = parse(text);
    let [found] = &config.diagnostics[..] else { panic!("{text}: {:?}", config.diagnostics) };
    assert_eq!((found.severity, found.line), (severity, line), "{text}: {found}");
    assert!(found.message.contains(fragment), "{text}: {found}");
    config
}

/// A block for the module `m`, with `lines` starting at line 3.
fn block(lines: &str) -> String {
    format!("module_begin\nmodule_name m\n{lines}\nmodule_end\n")
}

#[track_caller]
fn module(lines: &str) -> Module {
    clean(&block(lines)).modules.remove(0)
}
