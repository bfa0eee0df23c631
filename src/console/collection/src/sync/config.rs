//! The `sync_remotes` section of configuration files.

use super::service;
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::{SYNC_SETTINGS, SaveSyncRemote, SyncRemote, SyncRemoteRow, find_sync_remote};
use serde_json::Value;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "sync_remotes",
    help: "Collection points from which reports are fetched",
    position: 65,
    schema: || schema::named_list(schema::keys(SYNC_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_remotes(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let rows = exporter.store.sync_remotes().await?;
    let item = |SyncRemoteRow { remote, .. }: &SyncRemoteRow| {
        let settings =
            exporter.settings(&["sync", &remote.name], SYNC_SETTINGS, remote, &SyncRemote::default());
        Value::Object(
            std::iter::once(("name".to_owned(), remote.name.clone().into())).chain(settings).collect(),
        )
    };
    Ok(rows.iter().map(item).collect())
}

async fn plan_remotes(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let rows = plan.store.sync_remotes().await?;
    for (name, object) in Plan::named_items(value)? {
        let (subject, stored) =
            (format!("sync remote {name}"), find_sync_remote(&rows, &name).ok().map(|row| &row.remote));
        let (object, error_count) =
            (object.into_iter().map(service::without_prefix).collect(), plan.errors.len());
        let command = SaveSyncRemote::new(
            &name,
            plan.changed_values(&subject, SYNC_SETTINGS, stored, object),
            stored.is_none(),
        );
        if plan.errors.len() == error_count
            && plan.check(&subject, service::validate(&command, &rows)).is_some()
        {
            plan.step(&subject, command);
        }
    }
    Ok(())
}
