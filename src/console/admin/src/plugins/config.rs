//! The `plugins` section of configuration files. It contains small scripts, and refers to other files by their hash.

use super::service;
use axum::http::StatusCode;
use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Exporter, Object, Plan, Section, schema, take_text};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, apply_changes};
use elpis_store::plugins::{PLUGIN_SETTINGS, Plugin, PluginFile, Program, SavePlugin};
use elpis_store::{SaveMode, SettingsUpdate};
use serde_json::Value;

/// Maximum size of an exported script, and of all of them, in bytes.
const MAX_SCRIPT_BYTES: u32 = 128 << 10;
const MAX_TOTAL_SCRIPT_BYTES: u32 = 1 << 20;

const FILE_KEYS: [schema::Key; 2] = [
    ("script", FieldType::Multiline, "The text of the script, starting with #!"),
    ("sha256", FieldType::Text, "Instead of script: the hash of the file that the plugin must already have"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "plugins",
    help: "Uploaded plugins that checks run",
    position: 28,
    // Each change checks its own permission too, so that an administrator can apply an export.
    permissions: (View, EditChecks),
    schema: || schema::named_list(schema::keys(PLUGIN_SETTINGS).chain(FILE_KEYS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_plugins(plan, value)),
}];

/// Returns the hashes of the files that are small enough to export.
fn small_files<'a>(files: impl Iterator<Item = &'a PluginFile>) -> Vec<&'a str> {
    let (mut hashes, mut total) = (Vec::new(), 0);
    for file in files.filter(|file| file.size <= MAX_SCRIPT_BYTES) {
        if total + file.size <= MAX_TOTAL_SCRIPT_BYTES {
            total += file.size;
            hashes.push(file.sha256.as_str());
        }
    }
    hashes
}

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let rows = exporter.store.plugins().await?;
    let uploaded: Vec<(&Plugin, &PluginFile)> =
        rows.iter().filter_map(|row| Some((&row.plugin, row.plugin.file.as_ref()?))).collect();
    let may_read = service::may_manage(&exporter.caller);
    let hashes = small_files(uploaded.iter().map(|(_, file)| *file).filter(|_| may_read));
    let contents = exporter.store.plugin_contents(&hashes).await?;
    let mut items = Vec::new();
    for (plugin, file) in uploaded {
        let path = ["plugin", plugin.name.as_str()];
        let mut item = exporter.settings(&path, PLUGIN_SETTINGS, plugin, &Plugin::default());
        item.insert("name".to_owned(), plugin.name.as_str().into());
        let script = contents.get(&file.sha256).and_then(|content| std::str::from_utf8(content).ok());
        if let Some(script) = script.filter(|script| !script.contains('\0')) {
            item.insert("script".to_owned(), script.into());
        } else {
            item.insert("sha256".to_owned(), file.sha256.as_str().into());
            let why = if may_read {
                "it is large or not UTF-8 text"
            } else {
                "you do not have the permission to read it"
            };
            exporter.omit(&path, &format!("the file, because {why}; upload it with `elpis plugin add`"));
        }
        items.push(Value::Object(item));
    }
    Ok(items.into())
}

/// Removes the keys that describe the file, and returns the new file if there is one.
fn take_program(object: &mut Object, stored: Option<&PluginFile>) -> Result<Option<Program>, ApiError> {
    let program = match object.remove("script") {
        None => None,
        Some(Value::String(text)) => Some(
            Program::parse(text.into_bytes())
                .map_err(|why| ApiError::bad_request(format!("script: {why}")))?,
        ),
        Some(_) => return Err(ApiError::bad_request("script: expected the text of the script")),
    };
    let actual = program.as_ref().map(Program::sha256).or(stored.map(|file| file.sha256.as_str()));
    let problem = match (actual, take_text(object, "sha256")) {
        (None, _) => {
            "it has not been uploaded; run `elpis plugin add` first, or add the key script".to_owned()
        }
        (Some(actual), Some(expected)) if !actual.eq_ignore_ascii_case(&expected) => {
            format!("sha256: the plugin's file has the hash {actual}; replace the file, or correct this key")
        }
        _ => return Ok(program),
    };
    Err(ApiError::bad_request(problem))
}

fn is_unchanged(stored: &Plugin, program: Option<&Program>, values: &SettingValues) -> bool {
    let mut changed = stored.clone();
    let stored_hash = stored.file.as_ref().map(|file| file.sha256.as_str());
    program.is_none_or(|program| Some(program.sha256()) == stored_hash)
        && apply_changes(PLUGIN_SETTINGS, &mut changed, values).is_ok()
        && changed == *stored
}

async fn plan_plugins(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let rows = plan.store.plugins().await?;
    for (name, mut object) in Plan::named_items(value)? {
        let subject = format!("plugin {name}");
        let stored = rows.iter().map(|row| &row.plugin).find(|plugin| plugin.name == name);
        let file = stored.and_then(|plugin| plugin.file.as_ref());
        let Some(program) = plan.check(&subject, take_program(&mut object, file)) else { continue };
        let values = plan.values(&subject, PLUGIN_SETTINGS, None, object);
        if !service::may_manage(&plan.caller) {
            if stored.is_some_and(|plugin| is_unchanged(plugin, program.as_ref(), &values)) {
                continue;
            }
            let text = format!(
                "Permission denied: changing {subject} requires the permission upload-plugins. Leave it out, or ask \
                 an administrator to grant it"
            );
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
        plan.notices
            .extend(program.iter().flat_map(service::notices).map(|notice| format!("{subject}: {notice}")));
        let update = SettingsUpdate::new(name, values);
        let uploader = plan.caller.name().to_owned();
        plan.inventory.plugins.push(SavePlugin { update, program, uploader, mode: SaveMode::AddOrChange });
    }
    Ok(())
}
