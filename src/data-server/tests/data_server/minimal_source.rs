//! A minimal source. It reads a file in which each line has an agent, a module and a value.

use elpis_source_api::{Judge, Named};
use std::path::Path;

/// Delivers all values and returns once they are committed.
pub(crate) async fn run(mut judge: Judge, file: &Path, now: i64) {
    for line in std::fs::read_to_string(file).unwrap().lines() {
        let [agent, module, value] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        judge.report(
            agent,
            now,
            vec![Named { module: module.into(), value: value.into(), ..Named::default() }],
        );
    }
    while judge.backlog() > 0 {
        judge.hear().await;
    }
}
