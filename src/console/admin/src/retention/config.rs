//! The `retention` section of configuration files, which includes downsampling.

use super::service::MAX_DAYS;
use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::setting::FieldType;
use elpis_monitor::time::{Unit, parse_duration_in};
use elpis_store::{Retention, ScopedStore, SetCompaction, SetRetention};
use serde_json::Value;

const KEYS: [schema::Key; 6] = [
    ("samples", FieldType::Duration, "Retention of numeric samples, in days; 0 = forever"),
    ("texts", FieldType::Duration, "Retention of text samples, in days; 0 = forever"),
    ("events", FieldType::Duration, "Retention of events, in days; 0 = forever"),
    ("statuses", FieldType::Duration, "Retention of the status history, in days; 0 = forever"),
    (
        "compact_after",
        FieldType::Duration,
        "Age after which numeric samples are downsampled, in days; 0 = never",
    ),
    ("compact_step", FieldType::Duration, "Downsampling interval, in hours"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "retention",
    help: "Data retention and downsampling",
    position: 80,
    permissions: (ViewSystem, ManageCluster),
    schema: || schema::object(KEYS),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_retention(plan, value)),
}];

/// Returns the stored values in the order of [`KEYS`].
async fn load(store: &ScopedStore) -> Result<[u32; 6], ApiError> {
    let (retention, compaction) = tokio::try_join!(store.retention(), store.compaction())?;
    let Retention { samples, texts, events, statuses } = retention;
    Ok([samples, texts, events, statuses, compaction.days, compaction.step_h.max(1)])
}

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let values = load(&exporter.store).await?;
    Ok(KEYS.iter().map(|key| key.0).zip(values).collect())
}

async fn plan_retention(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = load(&plan.store).await?;
    let (texts, mut values) = (Plan::texts(Plan::object(value)?, &KEYS.map(|key| key.0))?, stored);
    for ((name, ..), value) in KEYS.into_iter().zip(&mut values) {
        let Some(text) = texts.get(name).filter(|text| **text != value.to_string()) else { continue };
        let (unit, range) =
            if name == "compact_step" { (Unit::Hours, 1..=24) } else { (Unit::Days, 0..=MAX_DAYS) };
        match parse_duration_in(text, unit, range) {
            Ok(parsed) => *value = parsed,
            Err(why) => plan.errors.push(format!("retention: {name}: {why}")),
        }
    }
    let [samples, texts, events, statuses, days, step_h] = values;
    if values[..4] != stored[..4] {
        plan.step("retention", SetRetention(Retention { samples, texts, events, statuses }));
    }
    if values[4..] != stored[4..] {
        plan.step("retention", SetCompaction { days, step_h });
    }
    Ok(())
}
