//! Loads what else changed on an agent, or among the members of a service, when a problem began.

use super::deviation::{self, LEAD_S, ONSET_S, Profile};
use elpis_access::Permission;
use elpis_api::problems::records::{ModuleDeviation, ModuleText, ProblemStep, RelatedChanges};
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_i18n::{localize, tr};
use elpis_monitor::ModuleId;
use elpis_store::problem_records::ProblemRecord;
use elpis_store::{AuditFilter, ModuleRow, ScopedStore};
use std::time::Duration;

/// The maximum numbers of numeric and of text modules that are read.
const MAX_COMPARED: usize = 1_000;
const MAX_TEXT_MODULES: usize = 50;
/// The maximum number of entries of each type.
const MAX_LISTED: usize = 6;
/// The time after which the record is shown without the comparison.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);
/// The start of the names of the software agent's process lists, and the age in seconds up to which they are shown.
const TOP_PROCESSES: &str = "Top processes";
const MAX_PROCESSES_AGE_S: i64 = 3_600;
/// Operations on these cannot cause a problem, even if they name its agent.
const UNRELATED: [&str; 8] =
    ["problem", "event", "incident", "remote", "status-page", "dashboard", "map", "report"];

/// Returns a service's module, and those of its members at all levels with their agents in their names.
pub(super) async fn service_modules(
    store: &ScopedStore,
    service: ModuleId,
    now: i64,
) -> Result<Vec<ModuleRow>, ApiError> {
    let mut tree = store.service_tree(service, now).await?;
    tree.sort_by_key(|row| !row.is_root_cause);
    let agents = Vec::from_iter(tree.iter().filter_map(|row| row.member.agent));
    let mut outlines = store.availability_outlines(&agents).await?;
    let mut ids = vec![service];
    for row in &tree {
        let of_agent = row.member.agent.and_then(|agent| outlines.remove(&agent)).unwrap_or_default();
        ids.extend(row.member.module.into_iter().chain(of_agent.iter().map(|one| one.id)));
    }
    // Enough to exceed the limit, which the record then mentions.
    ids.truncate(2 * MAX_COMPARED);
    ids.sort_unstable();
    ids.dedup();
    let mut rows = store.modules_by_id(&ids).await?;
    for row in rows.iter_mut().filter(|row| row.module.id != service) {
        row.module.name = tr!("{} on {}", row.module.name, row.agent_alias);
    }
    Ok(rows)
}

pub(super) async fn load(
    caller: &Caller,
    store: &ScopedStore,
    record: &ProblemRecord,
    modules: &[ModuleRow],
    now: i64,
) -> Result<RelatedChanges, ApiError> {
    let (texts, numeric): (Vec<&ModuleRow>, Vec<&ModuleRow>) = modules
        .iter()
        .filter(|row| row.module.id != record.key.module && row.module.history_data && !row.module.is_derived)
        .partition(|row| row.module.is_text());
    let until = record.ended.unwrap_or(now);
    let mut changes = compare(store, &numeric, record.key.began, until).await?;
    changes.texts = text_values(store, record, texts).await?;
    // An audit entry may name objects of any group.
    if caller.access().has_everywhere(Permission::ViewAudit)
        && caller.access().has_everywhere(Permission::View)
    {
        changes.configuration = Some(configuration(store, record, until).await?);
    }
    Ok(changes)
}

async fn compare(
    store: &ScopedStore,
    modules: &[&ModuleRow],
    began: i64,
    until: i64,
) -> Result<RelatedChanges, ApiError> {
    let mut changes = RelatedChanges::default();
    let rows: Vec<ModuleRow> = modules.iter().take(MAX_COMPARED).map(|row| (*row).clone()).collect();
    if rows.is_empty() {
        return Ok(changes);
    }
    if rows.len() < modules.len() {
        changes.warnings.push(tr!("Only the first {MAX_COMPARED} modules were compared."));
    }
    let period = deviation::period(began, until);
    let scan = store.scan_period(&rows, vec![Profile::new(period.clone()); rows.len()], period);
    let Ok(scanned) = tokio::time::timeout(SCAN_TIMEOUT, scan).await else {
        changes
            .warnings
            .push(tr("Reading the samples took too long, so no module was compared. Try again.").to_owned());
        return Ok(changes);
    };
    let (scanned, history_unavailable) = scanned?;
    if history_unavailable {
        changes
            .warnings
            .push(tr("The history database is unreachable, so samples may be missing.").to_owned());
    }
    if scanned.iter().any(|one| one.is_damaged) {
        changes.warnings.push(tr("Some values are missing: their stored samples are damaged.").to_owned());
    }
    if scanned.iter().any(|one| one.is_discarded) {
        changes
            .warnings
            .push(tr("Some values are missing: their stored samples were damaged and discarded.").to_owned());
    }
    let complete = rows.iter().zip(scanned).filter(|(_, one)| !one.truncated);
    let compared: Vec<_> = complete
        .filter_map(|(row, one)| Some((&row.module, one.sink.deviation(&row.module.unit)?)))
        .collect();
    changes.compared = compared.len();
    for (module, one) in deviation::rank(compared).into_iter().take(MAX_LISTED) {
        let [usual, peak] = [one.usual, one.peak].map(|value| module.display_value(&value.to_string()));
        changes.deviations.push(ModuleDeviation {
            id: module.id.0,
            module: module.name.clone(),
            usual: one.usual,
            peak: one.peak,
            summary: tr!("{peak}, usually {usual}"),
        });
    }
    Ok(changes)
}

async fn text_values(
    store: &ScopedStore,
    record: &ProblemRecord,
    mut rows: Vec<&ModuleRow>,
) -> Result<Vec<ModuleText>, ApiError> {
    rows.sort_by_key(|row| !row.module.name.starts_with(TOP_PROCESSES));
    rows.truncate(MAX_TEXT_MODULES);
    let ids: Vec<ModuleId> = rows.iter().map(|row| row.module.id).collect();
    let values = store.texts_at(record.key.agent, &ids, record.key.began).await?;
    let text = |row: &ModuleRow| {
        let (id, at, value) = values.iter().find(|(id, ..)| *id == row.module.id)?;
        let max_age_s = if row.module.name.starts_with(TOP_PROCESSES) { MAX_PROCESSES_AGE_S } else { LEAD_S };
        (*at >= record.key.began - max_age_s).then(|| ModuleText {
            id: id.0,
            module: row.module.name.clone(),
            at: *at,
            value: value.clone(),
        })
    };
    Ok(rows.into_iter().filter_map(text).take(MAX_LISTED).collect())
}

/// Returns the agent's configuration changes that are closest to the start of the problem, from a day before it.
async fn configuration(
    store: &ScopedStore,
    record: &ProblemRecord,
    until: i64,
) -> Result<Vec<ProblemStep>, ApiError> {
    let began = record.key.began;
    let (from, to) = (Some(began - 86_400), Some(until.min(began + ONSET_S)));
    let filter =
        AuditFilter { object: record.agent_alias.clone(), from, to, limit: 500, ..AuditFilter::default() };
    let mut entries = store.audit(&filter).await?;
    if record.agent_name != record.agent_alias {
        entries.extend(store.audit(&AuditFilter { object: record.agent_name.clone(), ..filter }).await?);
    }
    entries.retain(|one| {
        let is_unrelated = one.operation.split(' ').next().is_some_and(|noun| UNRELATED.contains(&noun));
        !(one.refused || is_unrelated || one.operation.ends_with(" run"))
    });
    entries.sort_by_key(|one| ((one.timestamp - began).abs(), one.id));
    entries.dedup_by_key(|one| one.id);
    entries.truncate(MAX_LISTED);
    entries.sort_by_key(|one| one.id);
    let steps = entries.into_iter().map(|one| ProblemStep {
        at: one.timestamp,
        kind: "configuration".to_owned(),
        text: localize(&one.summary),
        detail: tr!("by {}", one.user),
    });
    Ok(steps.collect())
}
