//! The page and the API for retention and downsampling settings.

use crate::access::{Caller, CsrfForm};
use crate::api::time_input::TimeInput;
use crate::api::{ApiResult, parse_body};
use crate::app::App;
use crate::error::ApiError;
use crate::pages::{ErrorPage, View};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_monitor::time::Unit;
use elpis_store::{Command, CompactionSettings, Retention, SetCompaction, SetRetention, Store, StoreError};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// Maximum retention, in days.
pub(crate) const MAX_DAYS: u32 = 36_500;

/// A request to change retention. Values without a unit are days, or hours for the downsampling step. Omitted
/// values are left unchanged.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RetentionRequest {
    samples: TimeInput,
    texts: TimeInput,
    events: TimeInput,
    compact_after: TimeInput,
    compact_step: TimeInput,
}

/// The current retention settings, and the context that the page shows with them.
#[derive(Debug)]
pub(crate) struct RetentionOverview {
    pub(crate) days: Retention,
    pub(crate) compaction: CompactionSettings,
    /// Whether numeric samples are archived to the history database.
    pub(crate) archives_samples: bool,
    /// Whether events are archived to the history database.
    pub(crate) archives_events: bool,
    /// A notice about the data that the retention hold exempts from these settings.
    pub(crate) hold_notice: Option<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) modules: i64,
}

impl RetentionOverview {
    pub(crate) async fn read(store: &Store, now: i64) -> Result<RetentionOverview, StoreError> {
        let (days, compaction) = (store.retention().await?, store.compaction().await?);
        let groups = store.groups().await?.into_iter().map(|group| group.name).collect();
        let modules = store.overview(now).await?.groups.iter().map(|group| group.counts.total()).sum();
        let history = store.history_settings().await?;
        let (archives_samples, archives_events) =
            (history.enabled, history.enabled && history.event_days > 0);
        Ok(RetentionOverview {
            days,
            compaction,
            archives_samples,
            archives_events,
            hold_notice: history.hold_notice(),
            groups,
            modules,
        })
    }
}

async fn save(caller: &Caller, app: &App, request: &RetentionRequest) -> Result<(), ApiError> {
    let store = caller.store(app)?;
    let (current, compaction) = (store.retention().await?, store.compaction().await?);
    let in_days = |field, input: &TimeInput| {
        let days = input.duration(field, Unit::Days, 0..=MAX_DAYS);
        days.map_err(|error| ApiError::bad_request(format!("{}; use 0 to keep data forever", error.message)))
    };
    let days = SetRetention(Retention {
        samples: in_days("samples", &request.samples)?.unwrap_or(current.samples),
        texts: in_days("texts", &request.texts)?.unwrap_or(current.texts),
        events: in_days("events", &request.events)?.unwrap_or(current.events),
    });
    let after = in_days("compact_after", &request.compact_after)?;
    let step_h = request.compact_step.duration("compact_step", Unit::Hours, 1..=24)?;
    let downsampling = SetCompaction {
        days: after.unwrap_or(compaction.days),
        step_h: step_h.unwrap_or(compaction.step_h.max(1)),
    };
    // Validate both commands first, so that invalid input changes nothing.
    days.check()?;
    downsampling.check()?;
    caller.execute(app, &days).await?;
    if after.is_some() || step_h.is_some() {
        caller.execute(app, &downsampling).await?;
    }
    Ok(())
}

async fn retention_response(store: &Store) -> ApiResult {
    let (retention, compaction) = (store.retention().await?, store.compaction().await?);
    let mut response = json!({
        "samples": retention.samples, "texts": retention.texts, "events": retention.events,
        "compact_after": compaction.days, "compact_step": compaction.step_h,
    });
    if let Some(notice) = store.history_settings().await?.hold_notice() {
        response["notice"] = notice.into();
    }
    Ok(Json(response).into_response())
}

/// `GET /api/v1/keep`: returns the retention in days; 0 means forever.
pub(crate) async fn api_show(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    retention_response(&caller.store(&app)?).await
}

/// `POST /api/v1/keep {"texts": 3}`.
pub(crate) async fn api_set(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    save(&caller, &app, &parse_body(&body)?).await?;
    retention_response(&caller.store(&app)?).await
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    Ok(view.retention_page(&RetentionOverview::read(&view.caller.store(&app)?, view.now).await?, false, ""))
}

#[derive(Deserialize)]
pub(crate) struct RetentionForm {
    samples: String,
    texts: String,
    events: String,
    compact_after: Option<String>,
    compact_step: Option<String>,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<RetentionForm>,
) -> Result<Response, ErrorPage> {
    let request = RetentionRequest {
        samples: TimeInput(form.samples),
        texts: TimeInput(form.texts),
        events: TimeInput(form.events),
        compact_after: TimeInput(form.compact_after.unwrap_or_default()),
        compact_step: TimeInput(form.compact_step.unwrap_or_default()),
    };
    let result = match [&request.samples, &request.texts, &request.events]
        .iter()
        .all(|input| input.non_empty().is_some())
    {
        true => save(&view.caller, &app, &request).await,
        false => Err(ApiError::bad_request(
            "retention must not be empty; enter a number of days, or 0 to keep data forever",
        )),
    };
    let overview = RetentionOverview::read(&view.caller.store(&app)?, view.now).await?;
    Ok(match result {
        Ok(()) => view.retention_page(&overview, true, ""),
        Err(error) => (error.status, view.retention_page(&overview, false, &error.message)).into_response(),
    })
}
