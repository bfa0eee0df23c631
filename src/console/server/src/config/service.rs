//! Assembles an export from the features' sections, and validates and applies a document.

use super::prune::{self, Declarations, Pruning};
use super::{EXPORT, permissions};
use elpis_api::common::{Changes, ChangesWithNotice};
use elpis_api::config::{ConfigExport, DOCUMENT_VERSION, Document, ExportQuery};
use elpis_console_collection::checks::former_names;
use elpis_console_core::auth::Caller;
use elpis_console_core::auth::batches::Batches;
use elpis_console_core::config::export::too_large;
use elpis_console_core::config::{Exporter, Object, Plan, sections};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{MAX_BODY_BYTES, changed_object, list_changes};
use elpis_store::{ApplySteps, AuditChange, Command, ConfigStep, StoreError, UpdateOwner};
use serde_json::{Value, json};
use std::collections::HashSet;

/// The sections of an export that is limited to some agents.
const AGENT_SECTIONS: [&str; 2] = ["groups", "agents"];
/// The keys of a document that are not sections.
const HEADER_KEYS: [&str; 6] = ["version", "omitted", "dry_run", "owner", "prune", "delete_history"];
/// Maximum number of objects that a dry run lists, so that the CLI can still read the response.
const MAX_PREVIEW_OBJECTS: usize = 20_000;

/// Returns the keys of all sections, in order.
pub(crate) fn section_keys() -> Vec<&'static str> {
    sections(&crate::features::FEATURES).iter().map(|section| section.key).collect()
}

/// Formats an exported configuration as YAML.
///
/// # Errors
/// If the YAML library fails.
pub fn to_yaml(document: &Value) -> Result<String, String> {
    elpis_console_core::config::yaml::write(document, &section_keys())
}

fn ensure_known<'a>(mut keys: impl Iterator<Item = &'a str>) -> Result<(), ApiError> {
    let known = section_keys();
    keys.find(|key| !known.contains(key)).map_or(Ok(()), |key| {
        Err(ApiError::bad_request(format!("unknown section {key:?}; the sections are {}", known.join(", "))))
    })
}

/// Fails for a caller who sees only some groups, because a file describes the whole cluster.
pub(super) fn require_all_groups(caller: &Caller) -> Result<(), ApiError> {
    if caller.may_in_all_groups(&EXPORT) { Ok(()) } else { Err(StoreError::needs_all_groups().into()) }
}

pub(crate) async fn export(caller: &Caller, query: ExportQuery) -> Result<Value, ApiError> {
    require_all_groups(caller)?;
    let mut selected: Vec<&str> = match (&query.section, &query.agent_pattern) {
        (Some(list), _) => list.split(',').map(str::trim).collect(),
        (None, Some(_)) => AGENT_SECTIONS.to_vec(),
        (None, None) => section_keys(),
    };
    ensure_known(selected.iter().copied())?;
    let (mut exporter, mut values) = (Exporter::new(caller, query.agent_pattern.clone())?, Object::new());
    for key in selected.clone() {
        match permissions::require_export(caller.access(), key) {
            Ok(()) => {}
            Err(error) if query.section.is_some() => return Err(error),
            Err(_) => {
                selected.retain(|other| *other != key);
                exporter.omit(&["section", key], "you do not have the permission to view it");
            }
        }
    }
    for section in sections(caller.app().features) {
        let value =
            if selected.contains(&section.key) { (section.export)(&mut exporter).await? } else { continue };
        // Released clients expect these two lists even if they are empty.
        if AGENT_SECTIONS.contains(&section.key) || ![Value::Null, json!([]), json!({})].contains(&value) {
            values.insert(section.key.to_owned(), value);
        }
    }
    fit_to_limit(exporter.finish(values))
}

/// Returns a document that is small enough to be applied again, if necessary without its images.
fn fit_to_limit(mut export: ConfigExport) -> Result<Value, ApiError> {
    let serialize =
        |export: &ConfigExport| Some(json!(export)).filter(|all| all.to_string().len() <= MAX_BODY_BYTES);
    if let Some(document) = serialize(&export) {
        return Ok(document);
    }
    elpis_console_reporting::maps::omit_backgrounds(&mut export);
    elpis_console_reporting::status_pages::omit_logos(&mut export);
    serialize(&export).ok_or_else(too_large)
}

/// Validates a whole document, and applies it unless it asks for a dry run.
pub(crate) async fn apply(caller: &Caller, document: Object) -> Result<ChangesWithNotice, ApiError> {
    Ok(Box::pin(apply_with_records(caller, document)).await?.0)
}

/// Like [`apply`], and returns whether the records of the file's owner change, which are not among the changed objects.
pub(super) async fn apply_with_records(
    caller: &Caller,
    document: Object,
) -> Result<(ChangesWithNotice, bool), ApiError> {
    let (plan, pruning) = Box::pin(build_plan(caller, document)).await?;
    let has_records = !pruning.steps.is_empty();
    Ok((Box::pin(run_plan(caller, plan, pruning)).await?, has_records))
}

async fn run_plan(
    caller: &Caller,
    mut plan: Plan,
    mut pruning: Pruning,
) -> Result<ChangesWithNotice, ApiError> {
    let mut transactions = into_transactions(&mut plan)?;
    // Deletions depend on all that precedes them, so they can be tried only in the file's single transaction.
    if let ([only], 0 | 1) = (&mut transactions[..], pruning.steps.len()) {
        only.append(&mut pruning.steps);
        pruning.preview.clear();
    }
    let (mut changes, mut undo) = (Vec::new(), None);
    if plan.dry_run || transactions.len() > 1 {
        for steps in &transactions {
            let tried = caller.dry_run(&ApplySteps(steps)).await?;
            add_new(&mut changes, tried.affected);
            // Otherwise, selectors would miss the agents of the earlier transactions.
            if transactions.len() == 1 {
                plan.notices.extend(tried.output);
            }
        }
    }
    let join = |notices: Vec<String>| Some(notices.join("\n")).filter(|notice| !notice.is_empty());
    if plan.dry_run {
        changes.extend(pruning.preview);
        changes.extend(plan.follow_ups.into_iter().flat_map(|follow_up| follow_up.preview));
        let changed = changes.len();
        let objects = changes.into_iter().take(MAX_PREVIEW_OBJECTS).map(changed_object).collect();
        return Ok(ChangesWithNotice {
            changes: Changes { changed, objects, undo },
            notice: join(plan.notices),
        });
    }
    changes.clear();
    transactions.extend(pruning.steps.into_iter().map(|step| vec![step]));
    let mut batches = Batches::new(transactions.len(), 1);
    while let Some(batch) = batches.pending() {
        let result = batches.execute(caller, &ApplySteps(&transactions[batch.start])).await;
        let Some(result) = result.map_err(|error| partly_applied(error, &changes))? else { continue };
        undo = (transactions.len() == 1).then_some(result.undo_id());
        add_new(&mut changes, result.affected);
        plan.notices.extend(result.output);
    }
    for follow_up in plan.follow_ups {
        let affected = follow_up.run.await.map_err(|error| partly_applied(error, &changes))?;
        undo = undo.map(|id| id.filter(|_| affected.is_empty()));
        changes.extend(affected);
    }
    Ok(ChangesWithNotice { changes: Changes { undo, ..list_changes(&changes) }, notice: join(plan.notices) })
}

/// Lets each section parse its part of the document. Reports all of their errors at once.
async fn build_plan(caller: &Caller, document: Object) -> Result<(Plan, Pruning), ApiError> {
    let (header, values): (Object, Object) =
        document.into_iter().partition(|(key, _)| HEADER_KEYS.contains(&key.as_str()));
    let header: Document = serde_json::from_value(header.into())
        .map_err(|error| ApiError::bad_request(format!("invalid document: {error}")))?;
    let version = header.version.as_f64().or_else(|| header.version.as_str()?.trim().parse().ok());
    if version != Some(DOCUMENT_VERSION as f64) {
        return Err(ApiError::bad_request(format!(
            "the document has version {}, but only version {DOCUMENT_VERSION} is supported",
            header.version
        )));
    }
    ensure_known(values.keys().map(String::as_str))?;
    for (key, _) in values.iter().filter(|(_, value)| !value.is_null()) {
        permissions::require_apply(caller.access(), key)?;
    }
    let declarations = Declarations::read(&values);
    let mut plan = Plan::new(caller, values, header.dry_run)?;
    for section in sections(caller.app().features) {
        plan.add_section(section.key, section.plan).await?;
        if section.key == "agents" {
            Box::pin(former_names::translate(&mut plan)).await?;
        }
    }
    let mut plan = plan.validated()?;
    let pruning = prune::plan(&mut plan, &header, declarations).await?;
    Ok((plan, pruning))
}

/// Returns one transaction, unless the file has too many modules for that. Each also works on its own, so that all
/// can be tried before the first is committed.
fn into_transactions(plan: &mut Plan) -> Result<Vec<Vec<ConfigStep>>, ApiError> {
    let inventory = std::mem::take(&mut plan.inventory);
    // Duplicates must be found before the batches separate them.
    inventory.check()?;
    let mut steps = std::mem::take(&mut plan.steps);
    steps.append(&mut plan.late_steps);
    let transaction = |inventory, later: Vec<ConfigStep>| -> Vec<ConfigStep> {
        let sites =
            plan.sites.iter().map(|site| ConfigStep::new(&format!("site {}", site.name), site.clone()));
        sites.chain([ConfigStep::new("", inventory)]).chain(later).collect()
    };
    if inventory.fits_one_transaction() {
        return Ok(vec![transaction(inventory, steps)]);
    }
    let mut transactions: Vec<_> =
        inventory.batches().into_iter().map(|batch| transaction(batch, Vec::new())).collect();
    if !steps.is_empty() {
        transactions.push(transaction(inventory.subset(&plan.referenced_modules), steps));
    }
    Ok(transactions)
}

/// Adds the objects that no earlier transaction has listed. Groups and parents recur in several. An owner's records are no object.
fn add_new(all: &mut Vec<AuditChange>, mut changes: Vec<AuditChange>) {
    changes.retain(|one| one.kind != UpdateOwner::AUDIT_KIND);
    let seen: HashSet<_> = all.iter().map(|one| (&one.kind, &one.agent_name, &one.name)).collect();
    changes.retain(|one| !seen.contains(&(&one.kind, &one.agent_name, &one.name)));
    all.append(&mut changes);
}

fn partly_applied(error: ApiError, committed: &[AuditChange]) -> ApiError {
    if committed.is_empty() {
        return error;
    }
    let count = elpis_console_core::ui::count_of(committed.len(), "object");
    let message = format!(
        "{}. The file was applied in part ({count} changed); apply it again once this is fixed",
        error.message
    );
    ApiError { message, invalid: None, ..error }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds the path of each key in a schema that has no keys of its own, and whether it seems to name modules.
    fn add_keys(path: &str, schema: &Value, keys: &mut Vec<(String, bool)>) {
        let count = keys.len();
        let item = schema.get("items").unwrap_or(schema);
        for one in item["anyOf"].as_array().into_iter().flatten().chain([item]) {
            for (key, property) in one["properties"].as_object().into_iter().flatten() {
                add_keys(&format!("{path}.{key}"), property, keys);
            }
        }
        if keys.len() == count {
            let has_syntax = schema["description"].as_str().is_some_and(|text| text.contains("MODULE"));
            keys.push((path.to_owned(), has_syntax || path.ends_with("module") || path.ends_with("modules")));
        }
    }

    #[test]
    fn former_names_are_translated_wherever_a_file_names_a_module() {
        // Templates and policies use the names in the templates, which the update does not change.
        let unaffected = "acme alert_commands audit_stream backups channels credentials custom_fields delivery discovery \
            groups history identity_providers incident_sources menu_links mibs news on_call_overrides pandora_api \
            password_policy plugins policies remote_recording remote_targets report_schedules retention roles settings \
            sign_in sites sql_access sync_remotes templates trap_filters trap_rules trap_settings trap_users users";
        let (translated, mut keys, mut missing) = (former_names::translated_keys(), Vec::new(), Vec::new());
        for section in sections(&crate::features::FEATURES) {
            add_keys(section.key, &(section.schema)(), &mut keys);
            let mut known =
                translated.iter().filter_map(|key| key.split('.').next()).chain(unaffected.split(' '));
            missing.extend((!known.any(|key| key == section.key)).then(|| section.key.to_owned()));
        }
        let unknown = translated.iter().filter(|key| keys.iter().all(|(path, _)| path != *key));
        assert_eq!(Vec::from_iter(unknown), [""; 0]);
        keys.retain(|(path, names_module)| *names_module && path != "policies.removed_modules");
        missing.extend(keys.into_iter().map(|(path, _)| path).filter(|path| !translated.contains(path)));
        assert_eq!(missing, [""; 0], "add these to `PLACES` in former_names.rs, unless they name no module");
    }

    #[test]
    fn a_large_export_omits_backgrounds_before_it_is_refused() {
        let export = |other_bytes: usize| {
            let maps = json!([{ "name": "Rack", "background": "a".repeat(2000) }, { "name": "Plain" }]);
            let document = json!({ "agents": "a".repeat(other_bytes), "maps": maps });
            fit_to_limit(serde_json::from_value(document).unwrap()).ok()
        };
        assert!(export(0).unwrap()["maps"][0]["background"].is_string());
        let reduced = export(MAX_BODY_BYTES - 1000).unwrap();
        assert_eq!(reduced["maps"], json!([{ "name": "Rack" }, { "name": "Plain" }]));
        let note = "map Rack: the background image does not fit in this file; export it with --section maps";
        assert_eq!(reduced["omitted"], json!([note]));
        assert!(export(MAX_BODY_BYTES).is_none());
    }
}
