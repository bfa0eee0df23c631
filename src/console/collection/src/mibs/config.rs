//! The `mibs` section of configuration files.

use super::cache::run_blocking;
use super::service::{self, Upload};
use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Exporter, Plan, Section, schema, take_text};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::MAX_BODY_BYTES;
use elpis_mib::{MibIndex, decode_text};
use elpis_monitor::setting::FieldType;
use elpis_store::mibs::SaveMibFiles;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Leaves most of a configuration file to the other sections.
const MAX_EXPORT_BYTES: usize = MAX_BODY_BYTES / 4;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "mibs",
    help: "MIB files, whose names the checks may use",
    position: 27,
    permissions: (View, EditChecks),
    schema: || schema::named_list([schema::NAME, ("content", FieldType::Text, "The text of the file")]),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_files(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let (mut items, mut remaining) = (Vec::new(), MAX_EXPORT_BYTES);
    for (name, content) in exporter.store.mib_files().await? {
        if content.len() <= remaining {
            remaining -= content.len();
            items.push(json!({ "name": name, "content": decode_text(&content) }));
        } else {
            let why = "it does not fit into the file; copy it with `elpis mib download` and `elpis mib add`";
            exporter.omit(&["MIB file", &name], why);
        }
    }
    Ok(items.into())
}

/// Returns the files whose text differs from the stored one, and if there are any, the index after storing them.
fn merge(stored: Vec<Upload>, mut files: Vec<Upload>) -> Option<(Vec<Upload>, MibIndex)> {
    let mut all: BTreeMap<String, Vec<u8>> = stored.into_iter().collect();
    files.retain(|(name, content)| all.get(name).is_none_or(|old| decode_text(old) != decode_text(content)));
    if files.is_empty() {
        return None;
    }
    all.extend(files.iter().cloned());
    Some((files, MibIndex::build(&Vec::from_iter(all))))
}

async fn plan_files(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let mut files = Vec::new();
    for (number, mut object) in (1..).zip(Plan::items(value)?) {
        match (take_text(&mut object, "name"), take_text(&mut object, "content")) {
            (Some(name), _) if files.iter().any(|(other, _)| *other == name) => {
                plan.errors.push(format!("mibs: {name} appears twice in the file"));
            }
            (Some(name), Some(content)) if object.is_empty() => files.push((name, content.into_bytes())),
            _ => plan
                .errors
                .push(format!("mibs: item {number} needs the keys name and content, and no others")),
        }
    }
    let (files, errors) = service::validate(files).await?;
    plan.errors.extend(errors.iter().map(|error| format!("mibs: {error}")));
    let stored = plan.store.mib_files().await?;
    if let Some((changed, index)) = run_blocking(move || merge(stored, files)).await? {
        plan.step("mibs", SaveMibFiles(changed));
        plan.mib_index = Some(Arc::new(index));
    }
    Ok(())
}
