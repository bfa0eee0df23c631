//! Tests for the start of the status history, and for the record of monitoring outages.

use elpis_monitor::{Event, EventType, ModuleId, Severity, Status};
use elpis_store::testdb::TestDb;
use elpis_store::*;

#[tokio::test]
async fn history_begins_at_the_migration_and_outages_are_recorded() {
    let db = TestDb::row_layout().await.unwrap();
    for sql in [
        "INSERT INTO tagent (id_agent, name, alias, shard) VALUES (1, 'a', 'a', 0)",
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES (1, 1, 0, 'old'), (2, 1, 1, 'new')",
        "INSERT INTO tmodule_state (id_agent_module, id_agent, status, last_status_change) VALUES (1, 1, 1, 5), (2, 1, 4, 0)",
        "DELETE FROM _sqlx_migrations WHERE version>=35",
    ] {
        db.execute(sql).await.unwrap();
    }
    let before = jiff::Timestamp::now().as_second();
    migrate(&db.endpoint()).await.unwrap();

    let (store, job) = (db.store().await.unwrap(), Writer::for_job(SELF_MONITORING_JOB, 1));
    store.acquire_job(&job, "Reports", "n1").await.unwrap();
    let event = Event {
        agent: Default::default(),
        module: Default::default(),
        group: Default::default(),
        event_type: EventType::ConfigurationChange,
        severity: Severity::Critical,
        text: "Monitoring outage".into(),
        utimestamp: 200,
        validated: false,
        validates_earlier: false,
        data: String::new(),
        status: Status::Unknown,
    };
    let state = SelfMonitoringState::default();
    store.record_self_monitoring(&job, &state, Some(&(100..200, event)), &[]).await.unwrap();

    let modules = store.modules(&ModuleFilter::default()).await.unwrap();
    let data = store.availability_data(&modules, &(0..before + 3600), 1).await.unwrap();
    assert_eq!(
        data.monitoring_outages.iter().map(|range| (range.start, range.end)).collect::<Vec<_>>(),
        [(100, 200)]
    );
    let changes = &data.histories[&ModuleId(1)].changes;
    assert!(
        data.histories.len() == 1 && matches!(changes[..], [(at, Status::Critical)] if at >= before),
        "{data:?}"
    );
    let error = store.availability_data(&modules, &(0..before + 3600), 0).await.unwrap_err();
    assert!(error.to_string().contains("select fewer modules"), "{error}");

    // The purge adds a change that a data server has not recorded, once.
    db.execute(&format!("UPDATE tmodule_state SET status=0, last_status_change={before}+600")).await.unwrap();
    assert_eq!(store.count_unrecorded_statuses(before + 600).await.unwrap(), 2);
    assert_eq!(store.count_unrecorded_statuses(before + 601).await.unwrap(), 0);
    for at in [before - 8 * 86_400, before] {
        store.mark_contacts_recorded(&job, at).await.unwrap();
    }
    for _ in 0..2 {
        store.purge(&job, before + 900).await.unwrap();
    }
    assert_eq!(store.count_unrecorded_statuses(0).await.unwrap(), 0);
    let marked =
        db.rows("SELECT utimestamp, id_agent, report_minutes FROM tagent_access_hour").await.unwrap();
    assert_eq!(marked, [format!("{}|0|{}", before / 3600 * 3600, 1_u64 << (before % 3600 / 60))]);
    let added = format!(
        "SELECT id_agent_module, status FROM tstatus_change WHERE utimestamp>={before}+600 ORDER BY 1"
    );
    assert_eq!(db.rows(&added).await.unwrap(), ["1|0", "2|0"]);
}
