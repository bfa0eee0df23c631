//! Tests that the output of a notification command reveals no secrets.

use crate::fake::{query_number, wait_until};
use crate::{Pager, start_worker};
use elpis_store::{NotificationLogQuery, PutChannel, TestChannels};
use elpis_worker::jobs;

/// Runs on one thread, so that the log of this worker alone is captured.
#[tokio::test]
async fn arguments_are_not_stored_and_output_is_not_logged() {
    let pager = Pager::new();
    std::fs::write(pager.0.path().join("page"), "#!/bin/sh\necho \"refused: $* and own-key\"\nexit 64\n")
        .unwrap();
    let world = start_worker(jobs::all(Some(pager.runner()))).await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let _capture = tracing::subscriber::set_default(
        tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish(),
    );
    let values = [("to".to_owned(), "command: page --token hush-1234".to_owned())].into();
    world.execute(&PutChannel { name: "Pager".into(), values }).await.unwrap();
    world.execute(&TestChannels { channel: String::new(), now_ms: 1 }).await.unwrap();
    let failed = "SELECT COUNT(*) FROM tmessage WHERE state='failed'";
    wait_until("the command has failed", async || query_number(&world.db, failed).await == 1).await;

    let query =
        NotificationLogQuery { limit: 9, with_command_output: true, ..NotificationLogQuery::default() };
    let (rows, _) = world.store.notification_log(&query).await.unwrap();
    assert_eq!(rows[0].result, "page: exit code 64; output: refused: --token … and own-key");
    assert_eq!(world.message().await.result, "page: exit code 64");
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(log.contains("page: exit code 64") && !log.contains("hush") && !log.contains("own-key"), "{log}");

    // Self-monitoring turns undelivered notifications into a module's value and events.
    world.db.execute("UPDATE tmessage SET kind='fired', state='held'").await.unwrap();
    let undelivered = world.store.undelivered_counts(0).await.unwrap();
    assert_eq!(undelivered[0].reason, "page: exit code 64");
}
