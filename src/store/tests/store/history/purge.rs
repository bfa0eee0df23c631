//! Tests for data that is deleted although a history database is in use.

use super::*;

const OLD: i64 = NOW - 40 * DAY;

async fn modules_with_rows(db: &TestDb, table: &str) -> String {
    db.rows(&format!("SELECT DISTINCT id_agent_module FROM {table} ORDER BY 1")).await.unwrap().join(" ")
}

#[tokio::test]
async fn only_requested_purges_reach_the_history_database() {
    let mut world = world_on(TestDb::fresh().await.unwrap()).await;
    // Module 17 was deleted long ago. Module 30 has never existed in this cluster.
    for sql in [
        "INSERT INTO tagent (id_agent, name, alias, shard) VALUES (1, 'a', 'a', 0), (2, 'b', 'b', 0)"
            .to_owned(),
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) \
         SELECT seq * 3, IF(seq=1, 1, 2), seq, seq FROM seq_1_to_9"
            .to_owned(),
        format!(
            "INSERT INTO tsample_row SELECT 27, {OLD} - 2000 + seq DIV 2, 1 + seq % 2, 1 FROM seq_1_to_2500"
        ),
        format!(
            "INSERT INTO tagent_data_string SELECT m.seq, {NOW} - d.seq * 20 * {DAY}, 0, 'x' FROM seq_24_to_27_step_3 m JOIN seq_0_to_1 d"
        ),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, id_group, utimestamp, event_type, event) VALUES (1, 3, 0, {OLD}, 'x', 'x'), (1, 0, 0, {OLD}, 'x', 'x'), (2, 6, 0, {OLD}, 'x', 'x')"
        ),
    ] {
        world.main.execute(&sql).await.unwrap();
    }
    world.settings = HistorySettings { text_days: 10, event_days: 10, batch_size: 1000, ..world.settings };
    world.save_settings().await;
    world.compact().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    world.main.execute("UPDATE tagent_module SET delete_pending=1 WHERE id_agent_module=27").await.unwrap();

    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    let job = Writer::for_job("purge", 1);
    world.store.acquire_job(&job, "Deletes", "n1").await.unwrap();
    let selection = PurgeSelection::new(Some(AgentId(1)), None, None, 10, NOW).unwrap();
    let main_only = world.store.count_purge(&selection).await.unwrap();
    assert!(main_only.archived == 0 && main_only.notice().unwrap().contains("--include-archived"));
    let selection = selection.with_archived();
    let counts = world.store.count_purge(&selection).await.unwrap();
    let archived = world.count(&world.archive, "id_agent_module=3").await.unsigned_abs();
    assert!(archived > 80 && counts.archived == archived + 2 && counts.notice().is_none(), "{counts:?}");
    let by_type =
        PurgeSelection::new(Some(AgentId(1)), None, Some(ModuleType::GENERIC_DATA), 10, NOW).unwrap();
    assert_eq!(world.store.count_purge(&by_type.with_archived()).await.unwrap().archived, archived + 1);
    let request = RequestPurge { selection, description: "agent a".into(), days: 10, counts };
    world.store.run_command(&console, &request, NOW).await.unwrap();

    // While another cluster owns the history database, only the main database is purged.
    claim_history(&world.settings, "other", true).await.unwrap();
    let before = world.count(&world.archive, "TRUE").await;
    assert!(world.store.count_purge(&selection).await.unwrap().notice().is_some());
    let purged = world.store.purge(&job, NOW).await.unwrap();
    assert_eq!(world.store.purge_postponement().await.unwrap(), purged.history_problem);
    assert!(purged.history_problem.unwrap().contains("belongs to another cluster"));
    assert_eq!(world.count(&world.archive, "TRUE").await, before);
    assert_eq!(modules_with_rows(&world.main, "tsample_block").await, "3 6 9 12 15 18 21 24 30");
    assert_eq!(modules_with_rows(&world.main, "tagent_data_string").await, "24");

    // A later request must not displace the part of the first one that is still waiting.
    let selection = PurgeSelection::new(Some(AgentId(2)), None, None, 1000, NOW).unwrap();
    world.store.run_command(&console, &RequestPurge { selection, ..request }, NOW).await.unwrap();
    claim_history(&world.settings, "", true).await.unwrap();
    let purged = world.store.purge(&job, NOW).await.unwrap();
    assert_eq!(world.store.purge_postponement().await.unwrap(), None);
    let deleted_samples = (before - world.count(&world.archive, "TRUE").await).unsigned_abs();
    assert_eq!(
        (purged.history_problem, purged.has_more, purged.archived_rows),
        (None, false, deleted_samples + 2)
    );
    assert_eq!(modules_with_rows(&world.archive, "tagent_data").await, "6 9 12 15 17 18 21 24 27 30");
    assert_eq!(modules_with_rows(&world.archive, "tagent_data_string").await, "24 27");
    assert_eq!(modules_with_rows(&world.archive, "tevent").await, "6");
    let (reader, window) =
        (world.main.store().await.unwrap(), Window::new((NOW - 60 * DAY, NOW), NOW, 150).unwrap());
    let history = reader.sample_reader().module_history(&module(3), window).await.unwrap();
    assert!(history.unknown.is_empty() && history.graph.points()[0].from >= NOW - 10 * DAY, "{history:?}");
}

#[tokio::test]
async fn expired_rows_are_not_counted_as_archived() {
    let mut world = world().await;
    world.settings = HistorySettings { text_days: 10, event_days: 10, batch_size: 1000, ..world.settings };
    world.save_settings().await;
    let retention = HistoryRetention { numeric_days: 0, text_days: 60, event_days: 60 };
    set_history_retention(&world.settings, retention).await.unwrap();
    for sql in [
        format!("INSERT INTO tagent_data_string SELECT 5, {NOW} - seq * {DAY} + 1, 0, 'x' FROM seq_1_to_100"),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, id_group, utimestamp, event_type, event) VALUES (1, 5, 0, {NOW} - 99 * {DAY}, 'x', 'x')"
        ),
    ] {
        world.main.execute(&sql).await.unwrap();
    }
    let stats = world.run(NOW).await.unwrap();
    assert_eq!((stats.expired, stats.deleted, stats.events_deleted), (41, 0, 0));
    let texts = world.progress().await.texts;
    assert_eq!((texts.rows, texts.expired, texts.deleted), (50, 40, 0));
}
