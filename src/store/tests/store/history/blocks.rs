//! Tests for the history database's switch to blocks, and for archiving between different layouts.

use super::*;

const TABLES: &str = "SELECT table_name FROM information_schema.tables WHERE table_schema=DATABASE()";

async fn count_rows(db: &TestDb, from: &str) -> u64 {
    db.rows(&format!("SELECT COUNT(*) FROM {from}")).await.unwrap()[0].parse().unwrap()
}

async fn has_released_schema(db: &TestDb) -> bool {
    sorted(db.rows(TABLES).await.unwrap())
        == ["_sqlx_migrations", "tagent_data", "tagent_data_string", "tconfig", "tevent"]
        && count_rows(db, "_sqlx_migrations").await == 2
}

async fn upgraded_world() -> World {
    let world = world_on(TestDb::row_layout().await.unwrap()).await;
    world.add_modules().await;
    world
}

#[tokio::test]
async fn switches_after_the_main_database_and_converts_every_sample() {
    let world = upgraded_world().await;
    let awkward = format!(
        "INSERT INTO tagent_data SELECT 70, {CUTOFF} - seq * seq * 7, seq % 3, \
         (RAND(1) - 0.5) * POW(10, CAST(seq AS SIGNED) - 300) FROM seq_1_to_600"
    );
    world.main.execute(&awkward).await.unwrap();
    let before = world.all_samples().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert!(has_released_schema(&world.archive).await, "a rollback must remain possible");
    let (archived, graphs) = (world.archive.rows(SELECT_SAMPLES).await.unwrap(), read_all(&world.main).await);

    // Between two passes, a run without time converts one batch.
    let now = NOW + 2 * DAY + 3600;
    world.main.switch_to_blocks().await.unwrap();
    let first = world.store.archive_history(&world.job, now, Duration::ZERO).await.unwrap().unwrap();
    assert!(first.has_more && first.converted > 0, "{first:?}");
    assert_eq!(count_rows(&world.archive, "tsample_row").await, 600);
    assert_eq!(world.archive.rows(SELECT_SAMPLES).await.unwrap(), archived);
    assert!(read_all(&world.main).await == graphs);

    // A backup pauses the conversion.
    for (seconds, converted) in [(600, 0), (-1, 600)] {
        let pause = format!(
            "UPDATE tconfig SET value=UNIX_TIMESTAMP()+{seconds} WHERE token='conversion_paused_until'"
        );
        world.archive.execute(&pause).await.unwrap();
        let stats = world.run(now).await.unwrap();
        assert_eq!((stats.converted, stats.has_more), (converted, converted == 0));
    }
    assert_eq!(world.archive.rows(SELECT_SAMPLES).await.unwrap(), archived);
    assert!(world.run(now).await.unwrap().is_idle);
    let catalog = |kind: &str, condition: &str| {
        format!("information_schema.{kind} WHERE table_schema=DATABASE() AND {condition}")
    };
    assert_eq!(count_rows(&world.archive, &catalog("partitions", "table_name='tsample_row'")).await, 1);
    assert_eq!(
        count_rows(&world.archive, &catalog("views", "view_definition LIKE '%tsample_row%'")).await,
        0
    );
    let columns = catalog("columns", "table_name IN ('tsample_log', 'tsample_block', 'tsample_lock')");
    let columns = format!(
        "SELECT CONCAT_WS(' ', table_name, column_name, column_type, column_key) FROM {columns} ORDER BY 1"
    );
    assert_eq!(world.archive.rows(&columns).await.unwrap(), world.main.rows(&columns).await.unwrap());

    // The main database's rows are not converted yet.
    assert!(world.run(NOW + 4 * DAY).await.unwrap().deleted > 0);
    assert_eq!(world.all_samples().await, before);

    // Restoring a backup from before the update takes the main database back to rows.
    let restored = World { archive: world.archive, settings: world.settings, ..upgraded_world().await };
    restored.save_settings().await;
    assert!(restored.run(NOW + 6 * DAY).await.unwrap().copied > 0);
    assert!(restored.run(NOW + 8 * DAY).await.unwrap().deleted > 900);
    assert_eq!(restored.all_samples().await, before);
}

#[tokio::test]
async fn keeps_rows_until_the_account_may_create_views() {
    let mut world = world().await;
    let name = world.settings.name.clone();
    let grant = format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP ON `{name}`.* TO released@localhost"
    );
    for sql in ["CREATE USER released@localhost IDENTIFIED BY 'right'", &grant] {
        world.archive.execute(sql).await.unwrap();
    }
    (world.settings.user, world.settings.password) = ("released".to_owned(), Secret::new("right"));
    world.save_settings().await;
    // A late sample in the log, with many archived rows between it and the others: module 3 has the value 1.5.
    let at = NOW - 300 * DAY;
    let late = format!("INSERT INTO tsample_log VALUES (0, {at}, 1, x'03000000003FF8000000000000')");
    world.main.execute(&late).await.unwrap();
    let between = format!("INSERT INTO tagent_data SELECT 3, {at} + seq * 3000, 0, seq FROM seq_1_to_2000");
    world.archive.execute(&between).await.unwrap();
    let before = world.all_samples().await;
    let copied = world.run(NOW).await.unwrap().copied;
    assert_eq!(world.run(NOW + 2 * DAY).await.unwrap().deleted, copied);
    assert_eq!(count_rows(&world.main, "tsample_log").await, 0);
    assert!(has_released_schema(&world.archive).await);

    let inspection = inspect_history(&world.settings, TIME_LIMIT).await;
    assert_eq!(inspection.problem, "");
    world.archive.execute(inspection.storage_notice.split_once("administrator: ").unwrap().1).await.unwrap();
    let rows = count_rows(&world.archive, "tagent_data").await;
    assert_eq!(world.run(NOW + 2 * DAY).await.unwrap().converted, rows);
    assert_eq!(inspect_history(&world.settings, TIME_LIMIT).await.storage_notice, "");
    assert_eq!(world.all_samples().await, before);
}

#[tokio::test]
async fn writes_and_deletes_each_block_once() {
    let mut world = world().await;
    world.settings.batch_size = 1100;
    world.save_settings().await;
    let dense = format!(
        "INSERT INTO tsample_row SELECT 4, {CUTOFF} - {DAY} + seq DIV 3 * 90, seq % 3, seq FROM seq_0_to_7000"
    );
    world.main.execute(&dense).await.unwrap();
    world.compact().await;
    let before = world.all_samples().await;
    world.run(NOW - 40 * DAY).await.unwrap();
    for (db, events) in [(&world.main, ["INSERT", "UPDATE"]), (&world.archive, ["UPDATE", "DELETE"])] {
        for event in events {
            // A bulk insert may repeat its last row, which changes nothing.
            let is_change = if event == "UPDATE" { "OLD.sample_count<>NEW.sample_count" } else { "TRUE" };
            let refuse = format!(
                "CREATE TRIGGER no_{event} BEFORE {event} ON tsample_block FOR EACH ROW \
                 IF {is_change} THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT='a block was rewritten'; END IF"
            );
            db.execute(&refuse).await.unwrap();
        }
    }
    for days in [0, 2, 4] {
        world.run(NOW + days * DAY).await.unwrap();
    }
    assert_eq!(world.count(&world.main, "id_agent_module=4").await, 0);
    assert_eq!(world.all_samples().await, before);
}

/// That is the state after a dump has been loaded on another server.
#[tokio::test]
async fn repairs_the_view_of_an_account_that_does_not_exist() {
    let mut world = world().await;
    let grant = format!("GRANT ALL ON `{}`.* TO former@localhost", world.settings.name);
    for sql in ["CREATE USER former@localhost", &grant] {
        world.archive.execute(sql).await.unwrap();
    }
    let user = std::mem::replace(&mut world.settings.user, "former".to_owned());
    world.save_settings().await;
    let before = world.all_samples().await;
    world.run(NOW).await.unwrap();

    world.archive.execute("DROP USER former@localhost").await.unwrap();
    assert!(world.archive.rows(SELECT_SAMPLES).await.is_err());
    world.settings.user = user;
    assert_eq!(inspect_history(&world.settings, TIME_LIMIT).await.problem, "");
    assert_eq!(create_history_schema(&world.settings).await.unwrap(), world.settings.id);
    world.save_settings().await;
    assert!(world.run(NOW + 2 * DAY).await.unwrap().deleted > 0);
    assert_eq!(world.all_samples().await, before);
}
