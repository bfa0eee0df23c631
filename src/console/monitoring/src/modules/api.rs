//! API handlers that list, change (singly or in bulk), run and delete modules.

use super::service::preview_thresholds;
use axum::extract::Path;
use axum::http::HeaderValue;
use bytes::Bytes;
use elpis_api::common::BulkChanges;
use elpis_api::modules::{
    AgentQuery, BulkSetRequest, DeletedModule, HistoryQuery, Module, ModuleDetail, ModuleRun, Sample,
    SampleValue, ThresholdPreview,
};
use elpis_console_collection::mibs::names::resolve_settings;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{
    ApiResult, DAMAGED_SAMPLES_HEADER, DISCARDED_SAMPLES_HEADER, HISTORY_UNREACHABLE_HEADER, MAX_ROWS,
    command_changes, json_response, list_changes, parse_body, parse_settings,
};
use elpis_console_core::http::paging::with_total;
use elpis_console_core::http::query::Query;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_console_core::lookup;
use elpis_console_core::lookup::{find_module, parse_module_id};
use elpis_console_core::ui::delay::is_delayed;
use elpis_console_core::ui::tags;
use elpis_monitor::setting::{FieldType, module_settings};
use elpis_monitor::tags::{ReportedTags, TagCondition};
use elpis_monitor::{Agent, ModuleId, SettingValues};
use elpis_node_api::cluster_status::Status;
use elpis_store::credentials::is_only_references;
use elpis_store::{
    DeleteModule, ModuleFilter, ModuleOrder, ModulePattern, ModuleRow, ModuleSearch, RunCheck, ScopedStore,
    ServerKind, SetModules, SettingsUpdate, displayed_value,
};

pub(crate) async fn list(caller: Caller, Query(query): Query<AgentQuery>) -> ApiResult {
    let store = caller.store()?;
    let agent =
        lookup::find_optional_agent(&store, query.agent.as_deref(), caller.now()).await?.map(|row| row.agent);
    let all = ModuleFilter { agent: agent.as_ref().map(|agent| agent.id), ..ModuleFilter::default() };
    let filter =
        ModuleFilter { limit: query.limit.unwrap_or(all.limit), offset: query.offset.unwrap_or(0), ..all };
    let (rows, total) = match tags::parse_filter(&query.tag.unwrap_or_default())? {
        tags if tags.is_empty() => {
            tokio::try_join!(store.modules(&filter), store.count_modules(filter.agent))?
        }
        tags => Box::pin(list_by_tags(&store, agent, tags, &filter)).await?,
    };
    let cluster = caller.app().node.get().await.ok();
    let modules: Vec<Module> =
        rows.iter().map(|row| to_module(row, cluster.as_deref(), caller.now())).collect();
    Ok(with_total(json_response(&modules), total))
}

/// Returns one page of the modules that have some tags, and their total number.
async fn list_by_tags(
    store: &ScopedStore,
    agent: Option<Agent>,
    tags: TagCondition,
    &ModuleFilter { limit, offset, .. }: &ModuleFilter,
) -> Result<(Vec<ModuleRow>, u64), ApiError> {
    let Some(agent) = agent else {
        let search =
            ModuleSearch { tags, order: ModuleOrder::Agent, offset, limit, ..ModuleSearch::default() };
        let (ids, total) = store.search_modules(&search).await?;
        return Ok((store.modules_by_id(&ids).await?, total));
    };
    let mut rows = store.modules(&ModuleFilter { agent: Some(agent.id), ..ModuleFilter::default() }).await?;
    rows.retain(|row| tags.matches_module(&agent.tags, &row.module.tags(), ReportedTags::Always));
    let total = rows.len() as u64;
    Ok((rows.into_iter().skip(offset as usize).take(limit as usize).collect(), total))
}

fn to_module(row: &ModuleRow, cluster: Option<&Status>, now: i64) -> Module {
    let tags = row.module.tags();
    Module {
        id: row.module.id.0,
        agent: row.agent.clone(),
        name: row.module.name.clone(),
        module_type: row.module.module_type.name().to_owned(),
        status: row.state.status.as_str().to_owned(),
        value: row.state.data.clone(),
        timestamp: row.state.timestamp,
        unit: row.module.unit.clone(),
        running_by: row.running_by.clone(),
        remark: row.state.last_error.clone(),
        missing_data: row.state.missing_data().map(|reason| reason.as_str().to_owned()),
        alert_fired: row.fired,
        delayed: is_delayed(row, cluster, now),
        tags: tags.assigned.to_vec(),
        reported_tags: tags.reported.to_vec(),
    }
}

pub(crate) async fn show(caller: Caller, Path(id): Path<String>) -> ApiResult {
    let row = find_module(&caller.store()?, parse_module_id(&id)?).await?;
    let readable = module_settings().iter().filter(|one| {
        let is_readable = one.field_type != FieldType::Secret || is_only_references(&(one.get)(&row.module));
        (one.applies_to)(&row.module) && is_readable
    });
    let settings = readable.map(|one| (one.name.to_owned(), displayed_value(one, &row.module))).collect();
    let origin =
        Box::pin(elpis_console_collection::policies::origin::load(&caller.store()?, row.module.id)).await?;
    let module = to_module(&row, caller.app().node.get().await.ok().as_deref(), caller.now());
    Ok(json_response(&ModuleDetail { module, settings, origin }))
}

/// Returns a module's stored samples, newest first.
pub(crate) async fn history(
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<HistoryQuery>,
) -> ApiResult {
    let store = caller.store()?;
    let module = find_module(&store, parse_module_id(&id)?).await?.module;
    let limit = query.limit.unwrap_or(100).clamp(1, MAX_ROWS);
    let clock = ClusterClock::read(&store, caller.now()).await?;
    let range = clock.parse_range(&query.from, &query.to)?;
    let (from, to) = (range.0.unwrap_or(0), range.1.unwrap_or(i64::MAX));
    if from > to {
        return Err(ApiError::bad_request(format!(
            "the time range ends ({to}) before it begins ({from}); swap from and to"
        )));
    }
    let elpis_store::Samples { rows, history_unavailable, is_damaged, is_discarded, .. } =
        store.newest_with_status(&module, (from, to), limit).await?;
    let sample = |(timestamp, value): (i64, elpis_monitor::Value)| {
        let value = match value {
            elpis_monitor::Value::Number(number) => SampleValue::Number(number),
            elpis_monitor::Value::Text(text) => SampleValue::Text(text),
        };
        Sample { timestamp, value }
    };
    let mut response = json_response(&rows.into_iter().map(sample).collect::<Vec<_>>());
    if let (Ok(summary), false) = (HeaderValue::try_from(clock.format_range(range)), range == (None, None)) {
        response.headers_mut().insert("x-time-range", summary);
    }
    if is_damaged {
        response.headers_mut().insert(DAMAGED_SAMPLES_HEADER, HeaderValue::from_static("true"));
    }
    if is_discarded {
        response.headers_mut().insert(DISCARDED_SAMPLES_HEADER, HeaderValue::from_static("true"));
    }
    if history_unavailable {
        // Use a header so that the body stays the plain list that API clients expect.
        response.headers_mut().insert(HISTORY_UNREACHABLE_HEADER, HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// `GET /api/v1/modules/7/try?critical=90..`: previews thresholds without changing anything.
pub(crate) async fn preview(
    caller: Caller,
    Path(id): Path<String>,
    Query(settings): Query<SettingValues>,
) -> ApiResult {
    let store = caller.store()?;
    let row = find_module(&store, parse_module_id(&id)?).await?;
    let preview = preview_thresholds(&store, &row, &settings, caller.now()).await?;
    Ok(json_response(&ThresholdPreview { critical: preview.critical, warning: preview.warning }))
}

/// Changes the settings of one module.
pub(crate) async fn set(caller: Caller, Path(id): Path<String>, body: Bytes) -> ApiResult {
    let (id, settings) = (parse_module_id(&id)?, parse_settings(&parse_body(&body)?)?);
    let change = SettingsUpdate::new(id, resolve_settings(&caller, settings).await?);
    Ok(json_response(&command_changes(&caller.execute(&SetModules(vec![change])).await?)))
}

/// Returns the modules that match. Without an agent, a number that is no module's name is taken as an ID.
async fn select(store: &ScopedStore, pattern: &ModulePattern) -> Result<Vec<ModuleId>, ApiError> {
    let named = store.find_modules(pattern).await?;
    match pattern.name.parse() {
        Ok(id) if named.is_empty() && pattern.agent.is_empty() => {
            let has_kind =
                |row: &ModuleRow| pattern.kind.is_none_or(|kind| kind == ServerKind::of(&row.module));
            Ok(store
                .module(ModuleId(id))
                .await?
                .into_iter()
                .filter(has_kind)
                .map(|row| row.module.id)
                .collect())
        }
        _ => Ok(named.into_iter().map(|(id, ..)| id).collect()),
    }
}

pub(crate) async fn set_many(caller: Caller, body: Bytes) -> ApiResult {
    let request: BulkSetRequest = parse_body(&body)?;
    let settings = resolve_settings(&caller, parse_settings(&request.settings)?).await?;
    let single_id = request.name.strip_prefix("id:").map(parse_module_id).transpose()?;
    let ids: Vec<ModuleId> = match request.ids.as_slice() {
        [] if let Some(id) = single_id => vec![id],
        [] if request.name.is_empty() && request.agent.is_empty() => {
            return Err(ApiError::bad_request(
                "no modules selected; specify a module name, an agent, or * for all",
            ));
        }
        [] => {
            let kind = request.checks.then_some(ServerKind::Network);
            let pattern = ModulePattern { name: request.name.clone(), agent: request.agent.clone(), kind };
            select_to_change(&caller.store()?.limited_to_write_scope(), &pattern).await?
        }
        ids => ids.iter().map(|id| ModuleId(*id)).collect(),
    };
    if ids.is_empty() {
        let what = if request.checks { "check" } else { "module" };
        let of = if request.agent.is_empty() { String::new() } else { format!(" of {}", request.agent) };
        return Err(ApiError::not_found(format!(
            "no {what}{of} matches {}; use `elpis {what} list` to see all of them",
            request.name
        )));
    }
    let command = SetModules(super::service::changes(ids.iter().copied(), &settings));
    let changes = match request.dry_run {
        true => list_changes(&caller.dry_run(&command).await?.affected),
        false => command_changes(&caller.execute(&command).await?),
    };
    Ok(json_response(&BulkChanges { changes, matched: ids.len() }))
}

/// Reads the pattern as `AGENT/MODULE` only if it is the name of no module, since those may contain a slash.
async fn select_to_change(store: &ScopedStore, pattern: &ModulePattern) -> Result<Vec<ModuleId>, ApiError> {
    let ids = select(store, pattern).await?;
    let may_be_path = pattern.agent.is_empty() && pattern.name.contains('/') && !pattern.name.contains('*');
    if !ids.is_empty() || !may_be_path {
        return Ok(ids);
    }
    let module = find_module(store, lookup::resolve_module(store, &pattern.name).await?).await?.module;
    let is_of_kind = pattern.kind.is_none_or(|kind| kind == ServerKind::of(&module));
    Ok(if is_of_kind { vec![module.id] } else { Vec::new() })
}

pub(crate) async fn run(caller: Caller, Path(id): Path<String>) -> ApiResult {
    let id = parse_module_id(&id)?;
    caller.execute(&RunCheck(id)).await?;
    Ok(json_response(&ModuleRun { run: id.0 }))
}

pub(crate) async fn delete(caller: Caller, Path(id): Path<String>) -> ApiResult {
    let id = parse_module_id(&id)?;
    caller.execute_delete(&DeleteModule(id)).await?;
    Ok(json_response(&DeletedModule { deleted: id.0 }))
}
