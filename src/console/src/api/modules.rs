//! API handlers that list, change (singly or in bulk), run and delete modules.

use super::time_input::{ClusterClock, TimeInput};
use super::{Answer, MOST, OfAgent, agents, json_text, module_id, objects, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderName, HeaderValue};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::setting::{MODULE, Typed, change};
use elpis_monitor::{ModuleId, Tried, Wanted, tried};
use elpis_store::{
    Change, DeleteModule, Like, ModuleFilter, ModuleRow, RunCheck, ServerKind, SetModules, Store,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Length of the history on which thresholds are previewed, in seconds.
const DAY_S: i64 = 86_400;
/// Maximum number of samples in a threshold preview.
const VALUES: u32 = 50_000;

pub(crate) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<OfAgent>,
) -> Answer {
    let store = caller.store(&app)?;
    let agent = agents::named(&store, query.agent.as_deref(), app.now()).await?.map(|row| row.agent.id);
    let rows = store.modules(&ModuleFilter { agent, ..ModuleFilter::default() }).await?;
    Ok(json_text(&rows.iter().map(module_json).collect()))
}

fn module_json(row: &ModuleRow) -> Value {
    json!({
        "id": row.module.id.0, "agent": row.agent, "name": row.module.name, "type": row.module.module_type.name(),
        "status": row.state.status.word(), "value": row.state.data, "timestamp": row.state.timestamp,
        "running_by": row.running_by, "remark": row.state.last_error, "alert_fired": row.fired,
    })
}

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let row = by_id(&caller.store(&app)?, module_id(&id)?).await?;
    let readable = MODULE.iter().filter(|one| (one.has)(&row.module) && one.typed != Typed::Secret);
    let mut answer = module_json(&row);
    answer["settings"] =
        readable.map(|one| (one.name.to_owned(), Value::from((one.get)(&row.module)))).collect();
    Ok(json_text(&answer))
}

pub(crate) async fn by_id(store: &Store, id: ModuleId) -> Result<ModuleRow, Refused> {
    let row = store.module(id).await?;
    row.ok_or_else(|| {
        Refused::missing(format!("module {id} not found; `elpis module list` shows all modules"))
    })
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Part {
    from: TimeInput,
    to: TimeInput,
    limit: Option<u32>,
}

/// Response header that is set if the history database was unreachable, so older samples or events may be
/// missing.
pub(super) const HISTORY_AWAY: HeaderName = HeaderName::from_static("x-history-away");

/// Returns a module's stored samples, newest first.
pub(crate) async fn history(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(part): Query<Part>,
) -> Answer {
    let store = caller.store(&app)?;
    let module = by_id(&store, module_id(&id)?).await?.module;
    let limit = part.limit.unwrap_or(100).clamp(1, MOST);
    let clock = ClusterClock::read(&store, app.now()).await?;
    let range = clock.parse_range(&part.from, &part.to)?;
    let (from, to) = (range.0.unwrap_or(0), range.1.unwrap_or(i64::MAX));
    if from > to {
        return Err(Refused::bad(format!(
            "the time range ends ({to}) before it begins ({from}); swap from and to"
        )));
    }
    let (rows, away) = store.past().newest_known(&module, (from, to), limit).await?;
    let value = |(at, value): &(i64, elpis_monitor::Value)| match value {
        elpis_monitor::Value::Number(number) => json!({ "timestamp": at, "value": number }),
        elpis_monitor::Value::Text(text) => json!({ "timestamp": at, "value": text }),
    };
    let mut answer = json_text(&rows.iter().map(value).collect());
    if let (Ok(summary), false) = (HeaderValue::try_from(clock.format_range(range)), range == (None, None)) {
        answer.headers_mut().insert("x-time-range", summary);
    }
    if away {
        // Use a header so that the body stays the plain list that API clients expect.
        answer.headers_mut().insert(HISTORY_AWAY, HeaderValue::from_static("true"));
    }
    Ok(answer)
}

/// Evaluates the last day's samples with other thresholds.
pub(crate) async fn would_be(
    store: &Store,
    row: &ModuleRow,
    settings: &Wanted,
    now: i64,
) -> Result<Tried, Refused> {
    let mut module = row.module.clone();
    change(MODULE, &mut module, settings).map_err(Refused::bad)?;
    let agent = store.agent_called(&format!("id:{}", module.agent), now).await?;
    let agent = agent.map(|row| row.agent).unwrap_or_default();
    let read = store.samples(&module, now - DAY_S, now, VALUES).await?;
    if read.cut && module.is_text() {
        return Err(Refused::bad("the module stored too much text in the last day to preview thresholds"));
    }
    // The value in effect at the start of the day is the first sample.
    let before = read.before.map(|(_, value)| (now - DAY_S, value));
    let samples: Vec<_> = before.into_iter().chain(read.rows).collect();
    Ok(tried(&agent, &module, &samples, now))
}

/// `GET /api/v1/modules/7/try?critical=90..`: previews thresholds without changing anything.
pub(crate) async fn try_limits(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(settings): Query<Wanted>,
) -> Answer {
    let store = caller.store(&app)?;
    let row = by_id(&store, module_id(&id)?).await?;
    Ok(Json(would_be(&store, &row, &settings, app.now()).await?).into_response())
}

/// Changes the settings of one module.
pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> Answer {
    let change = Change::new(module_id(&id)?, wanted(&read(&body)?)?);
    Ok(Json(touched(&caller.order(&app, &SetModules(vec![change])).await?)).into_response())
}

/// A request to change several modules, selected by ID or by name pattern.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Many {
    #[serde(default)]
    name: String,
    #[serde(default)]
    agent: String,
    #[serde(default)]
    checks: bool,
    #[serde(default)]
    ids: Vec<u32>,
    settings: Value,
    #[serde(default)]
    dry_run: bool,
}

pub(crate) async fn set_many(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let many: Many = read(&body)?;
    let settings = wanted(&many.settings)?;
    let one = many.name.strip_prefix("id:").map(module_id).transpose()?;
    let ids: Vec<ModuleId> = match many.ids.as_slice() {
        [] if let Some(id) = one => vec![id],
        [] if many.name.is_empty() && many.agent.is_empty() => {
            return Err(Refused::bad("no modules selected; specify a module name, an agent, or * for all"));
        }
        [] => {
            let kind = many.checks.then_some(ServerKind::Network);
            let like = Like { name: many.name.clone(), agent: many.agent.clone(), kind };
            caller.store(&app)?.find_modules(&like).await?.into_iter().map(|(id, ..)| id).collect()
        }
        ids => ids.iter().map(|id| ModuleId(*id)).collect(),
    };
    if ids.is_empty() {
        let what = if many.checks { "check" } else { "module" };
        let of = if many.agent.is_empty() { String::new() } else { format!(" of {}", many.agent) };
        return Err(Refused::missing(format!(
            "no {what}{of} matches {}; use `elpis {what} list` to see all of them",
            many.name
        )));
    }
    let order = SetModules(agents::changes(ids.iter().copied(), &settings));
    let mut answer = match many.dry_run {
        true => objects(&caller.try_out(&app, &order).await?.touched),
        false => touched(&caller.order(&app, &order).await?),
    };
    answer["matched"] = ids.len().into();
    Ok(Json(answer).into_response())
}

pub(crate) async fn run(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let id = module_id(&id)?;
    caller.order(&app, &RunCheck(id)).await?;
    Ok(Json(json!({ "run": id.0 })).into_response())
}

pub(crate) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let id = module_id(&id)?;
    caller.remove(&app, &DeleteModule(id)).await?;
    Ok(Json(json!({ "deleted": id.0 })).into_response())
}
