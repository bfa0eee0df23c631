//! Tests that retention and downsampling leave data untouched if it was waiting to be archived when archiving
//! stopped.

use super::{DAY, NOW, TIME_LIMIT, World, world};
use elpis_store::*;

const SELECT_COUNTS: &str = "SELECT (SELECT COUNT(*) FROM tagent_data), (SELECT COUNT(*) FROM tagent_data_string), \
    (SELECT COUNT(*) FROM tevent)";

/// Enables archiving for numeric samples, text samples and events, with a backlog of each in the main
/// database.
async fn setup_backlog() -> (World, Writer) {
    let mut world = world().await;
    for sql in [
        "ALTER TABLE tsample_block PARTITION BY RANGE (day) (PARTITION p202610 VALUES LESS THAN (1793491200), \
         PARTITION p202611 VALUES LESS THAN (1796083200), PARTITION pmax VALUES LESS THAN MAXVALUE)"
            .to_owned(),
        format!("INSERT INTO tagent_data_string SELECT 5, {NOW} - seq * {DAY}, 0, 'x' FROM seq_1_to_100"),
        format!(
            "INSERT INTO tevent (utimestamp, event_type, event) SELECT {NOW} - seq * {DAY}, 'system', 'x' FROM seq_1_to_100"
        ),
    ] {
        world.main.execute(&sql).await.unwrap();
    }
    (world.settings.text_days, world.settings.event_days) = (10, 10);
    world.save_settings().await;
    let job = Writer::for_job("purge", 1);
    world.store.acquire_job(&job, "Deletes", "n1").await.unwrap();
    world.store.run_command(&job, &SetCompaction { days: 30, step_h: 1 }, NOW).await.unwrap();
    (world, job)
}

/// Runs downsampling and the purge 90 days later. Returns the row counts and the purge's hold notice.
async fn run_housekeeping(world: &World, job: &Writer) -> (Vec<String>, Option<String>) {
    world.store.compact(job, NOW + 90 * DAY, TIME_LIMIT).await.unwrap();
    let purged = world.store.purge(job, NOW + 90 * DAY).await.unwrap();
    (world.main.rows(SELECT_COUNTS).await.unwrap(), purged.hold_notice)
}

#[tokio::test]
async fn stopping_archiving_holds_the_backlog_until_it_is_released() {
    let (mut world, job) = setup_backlog().await;
    let before = world.main.rows(SELECT_COUNTS).await.unwrap();
    let on = world.settings.clone();
    let stops = [
        HistorySettings { text_days: 0, event_days: 0, ..on.clone() },
        HistorySettings { enabled: false, ..on },
        HistorySettings::default(),
    ];
    for stopped in stops {
        world.settings = stopped;
        world.save_settings().await;
        let newer = format!("INSERT INTO tagent_data_string VALUES (5, {}, 0, 'after the stop')", NOW + DAY);
        world.main.execute(&newer).await.unwrap();
        let (after, notice) = run_housekeeping(&world, &job).await;
        assert_eq!(after, before, "the backlog should be kept, and newer data should expire");
        assert!(notice.unwrap().contains("elpis history release-hold"));
    }
    world.store.run_command(&job, &ReleaseRetentionHold, NOW).await.unwrap();
    assert_eq!(run_housekeeping(&world, &job).await, (vec!["0|0|0".to_owned()], None));
}

#[tokio::test]
async fn a_restored_database_deletes_nothing_that_would_be_archived() {
    let (world, job) = setup_backlog().await;
    let before = world.main.rows(SELECT_COUNTS).await.unwrap();
    let restored =
        "REPLACE INTO tconfig (token, value) VALUES ('history_db_enabled', '0'), ('history_db_paused', '1')";
    world.main.execute(restored).await.unwrap();
    let (after, notice) = run_housekeeping(&world, &job).await;
    assert_eq!(after, before);
    assert!(notice.unwrap().contains("elpis history set --take-over"));
    assert!(world.run(NOW).await.unwrap_err().to_string().contains("Archiving is paused"));

    world.save_settings().await;
    assert!(world.run(NOW).await.unwrap().copied > 0);
    assert_eq!(world.store.history_settings().await.unwrap().hold_notice(), None);
}
