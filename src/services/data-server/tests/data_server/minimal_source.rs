//! A minimal source. It reads a file in which each line has an agent, a module and a value.

use elpis_source_api::{DataServerClient, NamedValue};
use std::path::Path;

/// Delivers all values and returns once they are committed.
pub(crate) async fn run(mut client: DataServerClient, file: &Path, now: i64) {
    for line in std::fs::read_to_string(file).unwrap().lines() {
        let [agent, module, value] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        client.report(
            agent,
            now,
            vec![NamedValue { module: module.into(), value: value.into(), ..NamedValue::default() }],
        );
    }
    while client.backlog() > 0 {
        client.next_event().await;
    }
}
