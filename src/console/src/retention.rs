//! The page and the API for retention and downsampling settings.

use crate::access::{Caller, Filled};
use crate::api::time_input::TimeInput;
use crate::api::{Answer, read};
use crate::app::App;
use crate::error::Refused;
use crate::pages::{Oops, View};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_monitor::time::Unit;
use elpis_store::{Command, Compaction, KeepDays, SetCompaction, SetKeepDays, Store, StoreError};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// Maximum retention, in days.
pub(crate) const MAX_DAYS: u32 = 36_500;

/// A request to change retention. Values without a unit are days, or hours for the downsampling step. Omitted
/// values are left unchanged.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Choice {
    samples: TimeInput,
    texts: TimeInput,
    events: TimeInput,
    compact_after: TimeInput,
    compact_step: TimeInput,
}

/// The current retention settings, and the context that the page shows with them.
#[derive(Debug)]
pub(crate) struct Kept {
    pub(crate) days: KeepDays,
    pub(crate) compaction: Compaction,
    /// Whether numeric samples are archived to the history database.
    pub(crate) moves: bool,
    /// Whether events are archived to the history database.
    pub(crate) moves_events: bool,
    /// A notice about the data that the retention hold exempts from these settings.
    pub(crate) hold_notice: Option<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) modules: i64,
}

impl Kept {
    pub(crate) async fn read(store: &Store, now: i64) -> Result<Kept, StoreError> {
        let (days, compaction) = (store.keep_days().await?, store.compaction().await?);
        let groups = store.groups().await?.into_iter().map(|group| group.name).collect();
        let modules = store.overview(now).await?.groups.iter().map(|group| group.counts.total()).sum();
        let history = store.history_settings().await?;
        let (moves, moves_events) = (history.enabled, history.enabled && history.event_days > 0);
        Ok(Kept {
            days,
            compaction,
            moves,
            moves_events,
            hold_notice: history.hold_notice(),
            groups,
            modules,
        })
    }
}

async fn choose(caller: &Caller, app: &App, choice: &Choice) -> Result<(), Refused> {
    let store = caller.store(app)?;
    let (now, compaction) = (store.keep_days().await?, store.compaction().await?);
    let in_days = |field, input: &TimeInput| {
        let days = input.duration(field, Unit::Days, 0..=MAX_DAYS);
        days.map_err(|refused| Refused::bad(format!("{}; use 0 to keep data forever", refused.text)))
    };
    let days = SetKeepDays(KeepDays {
        samples: in_days("samples", &choice.samples)?.unwrap_or(now.samples),
        texts: in_days("texts", &choice.texts)?.unwrap_or(now.texts),
        events: in_days("events", &choice.events)?.unwrap_or(now.events),
    });
    let after = in_days("compact_after", &choice.compact_after)?;
    let step_h = choice.compact_step.duration("compact_step", Unit::Hours, 1..=24)?;
    let thin = SetCompaction {
        days: after.unwrap_or(compaction.days),
        step_h: step_h.unwrap_or(compaction.step_h.max(1)),
    };
    // Validate both commands first, so that invalid input changes nothing.
    days.check()?;
    thin.check()?;
    caller.order(app, &days).await?;
    if after.is_some() || step_h.is_some() {
        caller.order(app, &thin).await?;
    }
    Ok(())
}

async fn said(store: &Store) -> Answer {
    let (keep, compaction) = (store.keep_days().await?, store.compaction().await?);
    let mut response = json!({
        "samples": keep.samples, "texts": keep.texts, "events": keep.events,
        "compact_after": compaction.days, "compact_step": compaction.step_h,
    });
    if let Some(notice) = store.history_settings().await?.hold_notice() {
        response["notice"] = notice.into();
    }
    Ok(Json(response).into_response())
}

/// `GET /api/v1/keep`: returns the retention in days; 0 means forever.
pub(crate) async fn shown(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    said(&caller.store(&app)?).await
}

/// `POST /api/v1/keep {"texts": 3}`.
pub(crate) async fn by_api(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    choose(&caller, &app, &read(&body)?).await?;
    said(&caller.store(&app)?).await
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    Ok(view.keep(&Kept::read(&view.caller.store(&app)?, view.now).await?, false, ""))
}

#[derive(Deserialize)]
pub(crate) struct Submitted {
    samples: String,
    texts: String,
    events: String,
    compact_after: Option<String>,
    compact_step: Option<String>,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Submitted>,
) -> Result<Response, Oops> {
    let choice = Choice {
        samples: TimeInput(form.samples),
        texts: TimeInput(form.texts),
        events: TimeInput(form.events),
        compact_after: TimeInput(form.compact_after.unwrap_or_default()),
        compact_step: TimeInput(form.compact_step.unwrap_or_default()),
    };
    let done =
        match [&choice.samples, &choice.texts, &choice.events].iter().all(|input| input.given().is_some()) {
            true => choose(&view.caller, &app, &choice).await,
            false => Err(Refused::bad(
                "retention must not be empty; enter a number of days, or 0 to keep data forever",
            )),
        };
    let stands = Kept::read(&view.caller.store(&app)?, view.now).await?;
    Ok(match done {
        Ok(()) => view.keep(&stands, true, ""),
        Err(refused) => (refused.status, view.keep(&stands, false, &refused.text)).into_response(),
    })
}
