//! The record of one problem: finding it, its API handlers, and notes.

mod changes;
mod deviation;
pub(super) mod page;
mod timeline;

use super::describe::{Description, record_url};
use axum::extract::Path;
use axum::response::Response;
use bytes::Bytes;
use elpis_api::problems::records::{self, ProblemDetail, ProblemNoteRequest};
use elpis_console_core::auth::sign_in::safe_redirect_path;
use elpis_console_core::auth::{Caller, CsrfForm};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::lookup;
use elpis_console_core::ui::{ErrorPage, View, ellipsize, flash};
use elpis_i18n::tr;
use elpis_store::problem_records::{AddProblemNote, ProblemRecord, RecordFilter, RecordKey};
use elpis_store::{ModuleFilter, ModuleRow, Problem, ScopedStore};

/// The maximum number of an agent's open problems among which that of a record is looked for.
const MAX_OPEN: u32 = 1_000;

pub(super) fn duration(record: &ProblemRecord, now: i64) -> i64 {
    (record.ended.unwrap_or(now) - record.key.began).max(0)
}

pub(super) fn to_record(record: &ProblemRecord, now: i64) -> records::ProblemRecord {
    let Description { name, title, cause, .. } = Description::of_record(record);
    let non_empty = |text: &String| (!text.is_empty()).then(|| text.clone());
    records::ProblemRecord {
        record: record.key.to_string(),
        agent: record.agent_name.clone(),
        alias: record.agent_alias.clone(),
        group: record.group.clone(),
        module: non_empty(&record.module_name),
        title: name,
        full_title: title,
        status: record.status_name().to_owned(),
        host_state: record.outage().map(|state| state.as_str().to_owned()),
        began: record.key.began,
        ended: record.ended,
        duration: duration(record, now),
        cause,
        error: record.error.clone(),
        value: record.value.0.clone(),
        threshold: record.threshold.clone(),
        resolution: record.resolution.clone(),
        removed: elpis_monitor::alert::resolution::is_removal(&record.resolution),
        acknowledged_by: non_empty(&record.owner),
        latest_note: record.note.clone(),
    }
}

fn not_found(reference: &str) -> ApiError {
    let reference = ellipsize(reference, 200);
    ApiError::not_found(format!(
        "problem {reference} not found; `elpis problem list --resolved` shows the records"
    ))
}

/// Looks up a record by its ID. A module stands for its open problem, or else for its latest.
async fn find(store: &ScopedStore, reference: &str) -> Result<Option<ProblemRecord>, ApiError> {
    if let Some(key) = RecordKey::parse(reference) {
        return Ok(store.problem_record(key).await?);
    }
    let module = lookup::resolve_module(store, reference).await?;
    if let Some(open) = store.open_problem_record(module).await? {
        return Ok(Some(open));
    }
    let agent = Some(lookup::find_module(store, module).await?.module.agent);
    Ok(store
        .resolved_problems(&RecordFilter { agent, module: Some(module), limit: 1, ..RecordFilter::default() })
        .await?
        .pop())
}

/// Loads the details of a record, the modules of its agent, and its entry in the problem list. A service has the modules of its
/// members instead.
async fn load(
    caller: &Caller,
    store: &ScopedStore,
    record: &ProblemRecord,
    now: i64,
) -> Result<(ProblemDetail, Vec<ModuleRow>, Option<Problem>), ApiError> {
    let modules = match record.is_service {
        true => Box::pin(changes::service_modules(store, record.key.module, now)).await?,
        false => {
            store.modules(&ModuleFilter { agent: Some(record.key.agent), ..ModuleFilter::default() }).await?
        }
    };
    let (timeline, changes) = tokio::try_join!(
        Box::pin(timeline::load(store, record, &modules)),
        Box::pin(changes::load(caller, store, record, &modules, now))
    )?;
    let key = record.key;
    let problems = match record.ended {
        None => store.agent_problems(key.agent, now, MAX_OPEN).await?.problems,
        Some(_) => Vec::new(),
    };
    let open = problems.into_iter().find(|one| one.record == Some(key) || one.modules.contains(&key.module));
    let (current_status, current_cause) =
        open.as_ref().map(|one| (one.status_name().to_owned(), Description::of_open(one).cause)).unzip();
    let problem = to_record(record, now);
    Ok((ProblemDetail { problem, timeline, changes, current_status, current_cause }, modules, open))
}

pub(super) async fn show(caller: Caller, Path(reference): Path<String>) -> ApiResult {
    let (store, now) = (caller.store()?, caller.now());
    let record = find(&store, &reference).await?.ok_or_else(|| not_found(&reference))?;
    Ok(json_response(&load(&caller, &store, &record, now).await?.0))
}

async fn execute_note(caller: &Caller, reference: &str, note: &str) -> Result<ProblemRecord, ApiError> {
    let record = find(&caller.store()?, reference).await?.ok_or_else(|| not_found(reference))?;
    let command =
        AddProblemNote { key: record.key, user: caller.name().to_owned(), note: note.trim().to_owned() };
    caller.execute(&command).await?;
    Ok(ProblemRecord { note: command.note, ..record })
}

pub(super) async fn add_note(caller: Caller, Path(reference): Path<String>, body: Bytes) -> ApiResult {
    let request: ProblemNoteRequest = parse_body(&body)?;
    Ok(json_response(&to_record(&execute_note(&caller, &reference, &request.note).await?, caller.now())))
}

pub(super) async fn submit_note(
    view: View,
    Path(reference): Path<String>,
    CsrfForm(form): CsrfForm<Vec<(String, String)>>,
) -> Result<Response, ErrorPage> {
    let record = execute_note(&view.caller, &reference, super::forms::value(&form, "note")).await?;
    let back = match super::forms::value(&form, "back") {
        "" => record_url(record.key),
        back => safe_redirect_path(Some(back)).to_owned(),
    };
    Ok(flash::redirect_with_text(&view, &back, tr("Note added.")))
}
