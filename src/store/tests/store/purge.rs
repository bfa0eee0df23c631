//! Tests for the expiry of samples, manual purges and on-demand housekeeping.

use elpis_monitor::{AgentId, GroupId, ModuleId, ModuleType, Value};
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::time::Duration;

const DAY: i64 = 86_400;
const NOW: i64 = 1_795_000_000;
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Creates agents 1 and 2 in groups 10 and 11. Each has a numeric module (1, 3), a text module (2, 4), 3,000
/// numeric samples, 20 text samples and 4 events.
async fn setup() -> (TestDb, Store, Writer, Writer) {
    fill(TestDb::fresh().await.unwrap()).await
}

async fn fill(db: TestDb) -> (TestDb, Store, Writer, Writer) {
    for sql in [
        "INSERT INTO tagent (id_agent, name, alias, shard, id_group) VALUES (1, 'a', 'a', 0, 10), (2, 'b', 'b', 0, 11)".to_owned(),
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name, id_type_module) VALUES \
         (1, 1, 0, 'n', 1), (2, 1, 1, 't', 3), (3, 2, 0, 'n', 7), (4, 2, 1, 't', 3)"
            .to_owned(),
        format!("INSERT INTO tsample_row SELECT m.seq, {NOW} - s.seq * 864, 0, 1 FROM seq_1_to_3_step_2 m JOIN seq_1_to_3000 s"),
        format!("INSERT INTO tagent_data_string SELECT m.seq, {NOW} - s.seq * 86400, 0, 'x' FROM seq_2_to_4_step_2 m JOIN seq_1_to_20 s"),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, id_group, utimestamp, event_type, event) \
             SELECT a.seq, IF(s.seq=1, 0, a.seq * 2 - 1), 10, {NOW} - s.seq * 86400 * 3, 'x', 'x' FROM seq_1_to_2 a JOIN seq_1_to_4 s"
        ),
    ] {
        db.execute(&sql).await.unwrap();
    }
    let store = db.store().await.unwrap();
    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&console).await.unwrap();
    let job = Writer::for_job("purge", 1);
    store.acquire_job(&job, "Deletes", "n1").await.unwrap();
    // Disable automatic retention.
    let retention = Retention { samples: 0, texts: 0, events: 0, statuses: 0 };
    store.run_command(&console, &SetRetention(retention), NOW).await.unwrap();
    store.compact_samples(&job, NOW, TIME_LIMIT).await.unwrap();
    (db, store, console, job)
}

/// Returns the number of numeric samples, text samples and events of each agent.
async fn remaining_rows(db: &TestDb) -> Vec<String> {
    let count_sql = |table: &str, agent: i32| {
        format!(
            "(SELECT COUNT(*) FROM {table} d JOIN tagent_module m USING (id_agent_module) WHERE m.id_agent={agent})"
        )
    };
    let row = |agent| {
        let [numbers, texts] = ["tagent_data", "tagent_data_string"].map(|table| count_sql(table, agent));
        format!("SELECT {numbers}, {texts}, (SELECT COUNT(*) FROM tevent WHERE id_agent={agent})")
    };
    db.rows(&format!("{} UNION ALL {}", row(1), row(2))).await.unwrap()
}

fn purge_command(scope: PurgeSelection, counted: PurgeCount) -> RequestPurge {
    RequestPurge { selection: scope, description: "agent a".into(), days: 10, counts: counted }
}

#[tokio::test]
async fn a_table_that_cannot_be_purged_holds_up_no_other() {
    let (db, store, console, job) = setup().await;
    let retention = Retention { samples: 0, texts: 7, events: 7, statuses: 0 };
    store.run_command(&console, &SetRetention(retention), NOW).await.unwrap();
    let trigger = "CREATE TRIGGER damaged BEFORE DELETE ON tagent_data_string FOR EACH ROW \
        SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT='damaged page'";
    db.execute(trigger).await.unwrap();
    let error = store.purge(&job, NOW).await.unwrap_err().to_string();
    assert!(error.contains("damaged page"), "{error}");
    assert_eq!(remaining_rows(&db).await, ["3000|20|2", "3000|20|2"]);
}

#[tokio::test]
async fn a_purge_does_not_wait_for_a_batch_that_ends_a_problem() {
    let (db, store, _, job) = setup().await;
    // Expiry locks the oldest resolved record, so the batch's must not be the only one.
    let records = format!(
        "INSERT INTO tproblem_record (id_agent, id_agent_module, began, ended, opened_at, cause_at, status) \
         SELECT 1, 1, seq, IF(seq=100, 0, {NOW}), seq, seq, 1 FROM seq_1_to_100"
    );
    db.execute(&records).await.unwrap();
    let mut batch = db.connection().await.unwrap();
    sqlx::raw_sql("BEGIN; UPDATE tproblem_record SET ended=4000000000 WHERE id_agent=1 AND id_agent_module=1 AND began=100").execute(&mut batch).await.unwrap();
    assert_eq!(store.purge(&job, NOW).await.unwrap().rows["tproblem_record"], 0);
}

#[tokio::test]
async fn manual_purge_deletes_exactly_the_counted_rows() {
    let (db, store, console, job) = setup().await;
    assert_eq!(remaining_rows(&db).await, ["3000|20|4", "3000|20|4"]);
    let scope = |agent: Option<u32>, group: Option<u32>, name: Option<&str>| {
        let kind = name.map(|name| ModuleType::from_name(name).unwrap());
        PurgeSelection::new(agent.map(AgentId), group.map(GroupId), kind, 10, NOW).unwrap()
    };
    let count = async |scope: PurgeSelection| {
        let PurgeCount { numbers, texts, events, .. } = store.count_purge(&scope).await.unwrap();
        (numbers, texts, events)
    };
    assert_eq!(count(scope(Some(1), None, None)).await, (2000, 10, 1));
    assert_eq!(count(scope(None, Some(11), None)).await, (2000, 10, 1));
    assert_eq!(count(scope(None, None, Some("generic_data_string"))).await, (0, 20, 0));
    assert_eq!(count(scope(Some(1), Some(11), None)).await, (0, 0, 0), "both filters must match");
    for (agent, days) in [(None, 10), (Some(AgentId(1)), 0), (Some(AgentId(1)), 36_501)] {
        assert!(matches!(PurgeSelection::new(agent, None, None, days, NOW), Err(StoreError::Invalid(_))));
    }

    let first = scope(Some(1), None, None);
    let counted = store.count_purge(&first).await.unwrap();
    store.run_command(&console, &purge_command(first, counted), NOW).await.unwrap();
    assert!(store.job(&job).await.unwrap().requested_at > 0, "a purge run should be requested immediately");
    assert_eq!(
        remaining_rows(&db).await,
        ["3000|20|4", "3000|20|4"],
        "nothing should be deleted until the job runs"
    );
    let summary = db.rows("SELECT summary FROM taudit ORDER BY id_audit DESC LIMIT 1").await.unwrap();
    assert_eq!(
        summary,
        ["data older than 10 days of agent a deleted: 2000 numeric samples, 10 text samples, 1 events"]
    );

    let purged = store.purge(&job, NOW).await.unwrap();
    assert_eq!((purged.rows["tagent_data"], purged.has_more), (2000, false));
    assert_eq!(remaining_rows(&db).await, ["1000|10|3", "3000|20|4"]);

    // A manual purge runs only once: samples that arrive later for the same period are kept.
    db.execute(&format!("INSERT INTO tsample_row VALUES (1, {NOW} - 20 * {DAY}, 0, 1)")).await.unwrap();
    store
        .run_command(
            &console,
            &purge_command(scope(None, None, Some("remote_icmp")), PurgeCount::default()),
            NOW,
        )
        .await
        .unwrap();
    store.purge(&job, NOW).await.unwrap();
    assert_eq!(remaining_rows(&db).await, ["1001|10|3", "1000|20|3"]);
}

#[tokio::test]
async fn a_flapping_module_keeps_its_latest_notifications() {
    let (db, store, _, job) = setup().await;
    let rows = (1..=600).flat_map(|begin| {
        let state = if begin == 7 { "queued" } else { "sent" };
        let row = |module, channel| {
            format!("({module}, 1, {channel}, 'fired', {begin}, '{state}', {NOW}000, 0, '')")
        };
        [row(1, 1), row(1, 2 + begin % 2), row(0, 1)]
    });
    let columns = "id_agent_module, id_alert_template, id_alert_action, kind, reference, state, queued_ms, due_ms, news";
    db.execute(&format!("INSERT INTO tmessage ({columns}) VALUES {}", Vec::from_iter(rows).join(",")))
        .await
        .unwrap();
    store.purge(&job, NOW).await.unwrap();
    let kept = "SELECT id_agent_module, id_alert_action, COUNT(*), MAX(reference) FROM tmessage GROUP BY 1, 2 ORDER BY 1, 2";
    assert_eq!(db.rows(kept).await.unwrap(), ["0|1|600|600", "1|1|501|600", "1|2|300|600", "1|3|300|599"]);
}

#[tokio::test]
async fn housekeeping_runs_do_not_overlap() {
    let (db, store, console, purge) = setup().await;
    let run = async |compaction, force| {
        store
            .run_command(&console, &RunHousekeeping { compaction, force }, NOW)
            .await
            .map_err(|error| error.to_string())
    };
    let no_worker = run(true, false).await.unwrap_err();
    assert!(no_worker.contains("no worker has registered it yet"), "{no_worker}");
    assert_eq!(
        store.job(&purge).await.unwrap().requested_at,
        0,
        "a rejected request must not trigger any job"
    );
    let compaction = Writer::for_job(COMPACTION_JOB, 1);
    store.acquire_job(&compaction, "Thins out", "n1").await.unwrap();
    assert_eq!(run(true, false).await.unwrap(), HOUSEKEEPING_JOBS);
    for _ in 0..2 {
        let busy = run(true, false).await.unwrap_err();
        assert!(busy.contains("already in progress"), "{busy}");
        store.begin_job(&purge, NOW).await.unwrap();
    }
    assert_eq!(run(false, true).await.unwrap(), ["purge"]);
    assert!(
        store.job(&purge).await.unwrap().requested_at > 0,
        "another run should be queued after the current one"
    );
    for job in [&purge, &compaction] {
        store.begin_job(job, NOW).await.unwrap();
        store.end_job(job, 5, &Ok("done".into())).await.unwrap();
    }
    assert_eq!(run(false, false).await.unwrap(), ["purge"]);
    drop(db);
}

#[tokio::test]
async fn purge_covers_every_range_of_module_ids() {
    let (db, store, _, job) = setup().await;
    // Modules have the even IDs from 100 to 24,098, so the second range starts at 20,092. Odd IDs are deleted modules.
    let ids = "JSON_TABLE('[99, 20090, 20091, 20092, 20093, 4000000001]', '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v";
    let rows: Vec<String> = (50..12_050).map(|n| format!("({}, 1, 0, 'm{n}')", 2 * n)).collect();
    for sql in [
        format!(
            "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES {}",
            rows.join(",")
        ),
        format!(
            "INSERT INTO tmodule_state (id_agent_module, id_agent, status, last_status_change) SELECT id, 1, 1, 20 FROM {ids}"
        ),
        format!("INSERT INTO tstatus_change SELECT id, 10, 0 FROM {ids}"),
    ] {
        db.execute(&sql).await.unwrap();
    }
    store.purge(&job, NOW).await.unwrap();
    assert_eq!(
        db.rows("SELECT id_agent_module FROM tmodule_state ORDER BY 1").await.unwrap(),
        ["20090", "20092"]
    );
    let history = db.rows("SELECT id_agent_module, status FROM tstatus_change ORDER BY 1, 2").await.unwrap();
    assert_eq!(history, ["20090|0", "20090|1", "20092|0", "20092|1"]);
}

/// Appends samples to the log.
async fn append(store: &Store, w: &Writer, number: u64, samples: &[(u32, i64)]) {
    let mut batch = Batch::new(w.clone());
    batch.flush = Some(Flush { number, executions: Vec::new(), now: NOW });
    let row = |&(id, utimestamp): &(u32, i64)| Row {
        module: ModuleId(id),
        utimestamp,
        n: 1,
        value: Value::Number(2.0),
    };
    batch.rows.extend(samples.iter().map(row));
    store.commit(&batch).await.unwrap();
}

/// Purges with this retention, and returns the number of samples that did not go with a partition.
async fn expire(store: &Store, job: &Writer, days: u32) -> u64 {
    store
        .run_command(job, &SetRetention(Retention { samples: days, ..Retention::default() }), NOW)
        .await
        .unwrap();
    let purged = store.purge(job, NOW).await.unwrap();
    assert!(!purged.has_more);
    purged.rows.get("tagent_data").copied().unwrap_or(0)
}

#[tokio::test]
async fn backfilled_and_logged_samples_expire_with_their_month() {
    let (db, store, console, job) = setup().await;
    assert_eq!(expire(&store, &job, 100).await, 0);
    append(&store, &console, 1, &[(1, NOW - 900 * DAY), (1, NOW - 90 * DAY)]).await;
    store.compact_samples(&job, NOW, TIME_LIMIT).await.unwrap();
    // The second sample is older than the retention, but its month has not expired.
    append(&store, &console, 2, &[(3, NOW - 800 * DAY), (3, NOW - 101 * DAY), (3, NOW)]).await;
    assert_eq!(expire(&store, &job, 100).await, 2);
    assert_eq!(expire(&store, &job, 45).await, 1, "a backfilled block must have its own partition");
    assert_eq!(db.rows("SELECT COUNT(*) FROM tagent_data").await.unwrap(), ["6001"]);

    db.execute("UPDATE tagent_module SET delete_pending=1 WHERE id_agent_module=3").await.unwrap();
    assert_eq!(expire(&store, &job, 45).await, 3001);
    let left = "SELECT (SELECT COUNT(*) FROM tsample_log), MAX(id_agent_module) FROM tsample_block";
    assert_eq!(db.rows(left).await.unwrap(), ["0|1"]);
}

#[tokio::test]
async fn conversion_keeps_the_months_and_frees_the_row_table_once() {
    let (db, store, _, job) = fill(TestDb::row_layout().await.unwrap()).await;
    let months = "ALTER TABLE tagent_data PARTITION BY RANGE (utimestamp) (PARTITION p202610 VALUES LESS THAN (1793491200), \
        PARTITION p202611 VALUES LESS THAN (1796083200), PARTITION pmax VALUES LESS THAN MAXVALUE)";
    db.execute(months).await.unwrap();
    db.switch_to_blocks().await.unwrap();
    let convert = async || store.compact_samples(&job, NOW, TIME_LIMIT).await.unwrap().converted;
    assert_eq!(convert().await, 6000);
    let files = "SELECT partition_name, data_length+data_free<100000 FROM information_schema.partitions \
        WHERE table_schema=DATABASE() AND table_name='tsample_row'";
    assert_eq!(db.rows(files).await.unwrap(), ["pmax|1"]);
    let october = "SELECT CAST(SUM(sample_count) AS SIGNED) FROM tsample_block PARTITION (p202610)";
    assert_eq!(db.rows(october).await.unwrap(), ["2508"]);

    // Rows can return, for example with a restore.
    db.execute(&format!("INSERT INTO tsample_row SELECT 1, {NOW} + seq, 0, 1 FROM seq_1_to_30000"))
        .await
        .unwrap();
    assert_eq!(convert().await, 30_000);
    assert_eq!(db.rows(files).await.unwrap(), ["pmax|1"]);
    let alterations = async || db.rows("SHOW GLOBAL STATUS LIKE 'Com_alter_table'").await.unwrap();
    let before = alterations().await;
    assert_eq!((convert().await, alterations().await), (0, before));

    assert_eq!(expire(&store, &job, 10).await, 0);
    assert_eq!(db.rows("SELECT COUNT(*) FROM tagent_data").await.unwrap(), [(36_000 - 2508).to_string()]);
}

#[tokio::test]
async fn samples_are_purged_during_the_rollback_window() {
    let (db, store, _, job) = fill(TestDb::row_layout().await.unwrap()).await;
    db.execute("UPDATE tagent_module SET delete_pending=1 WHERE id_agent_module=3").await.unwrap();
    assert_eq!(expire(&store, &job, 45).await, 3000);
    assert!(
        store.purge(&job, jiff::Timestamp::now().as_second().max(NOW) + 90 * DAY).await.unwrap().months > 0
    );
    assert_eq!(db.rows("SELECT COUNT(*) FROM tagent_data").await.unwrap(), ["0"]);
}

#[tokio::test]
async fn only_series_that_retired_a_month_ago_are_deleted() {
    let [retired, removed, unmet] =
        elpis_monitor::check::metrics::ENDED.map(elpis_monitor::MissingData::label);
    let (db, store, _, job) = setup().await;
    db.execute("UPDATE tagent_module SET id_type_module=82 WHERE id_agent_module<4").await.unwrap();
    for (module, agent, days, remark) in
        [(1, 1, 31, unmet), (2, 1, 29, removed), (3, 2, 31, "Not measured"), (4, 2, 31, retired)]
    {
        let since = NOW - days * DAY;
        let state = format!(
            "INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, last_status_change, last_error) \
             VALUES ({module}, {agent}, '', 4, {since}, '{remark}')"
        );
        db.execute(&state).await.unwrap();
    }
    store.purge(&job, NOW).await.unwrap();
    let remaining = "SELECT id_agent_module FROM tagent_module WHERE delete_pending=0 ORDER BY 1";
    assert_eq!(db.rows(remaining).await.unwrap(), ["2", "3", "4"]);
    store.purge(&job, NOW + 2 * DAY).await.unwrap();
    assert_eq!(db.rows(remaining).await.unwrap(), ["3", "4"]);
}
