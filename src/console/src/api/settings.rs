//! API handlers for the general, cluster-wide settings.

use super::{Answer, json_text, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::setting::Typed;
use elpis_store::{Change, GENERAL, Ordered, SetGeneral};
use serde_json::Value;
use std::sync::Arc;

/// Returns all settings except secrets, for which it reports only whether they are set.
pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let general = caller.store(&app)?.general().await?;
    let readable = GENERAL.iter().filter(|one| one.typed != Typed::Secret);
    let mut answer: Value =
        readable.map(|one| (one.name.to_owned(), Value::from((one.get)(&general)))).collect();
    for (name, secret) in [
        ("agents_password_is_set", &general.agents_password),
        ("s3_secret_key_is_set", &general.s3_secret_key),
        ("sftp_key_is_set", &general.sftp_key),
    ] {
        answer[name] = if secret.expose().is_empty() { "no" } else { "yes" }.into();
    }
    Ok(json_text(&answer))
}

pub(crate) async fn set(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let change = Change::new((), wanted(&read(&body)?)?);
    Ok(Json(touched(&order(&caller, &app, change).await?)).into_response())
}

pub(crate) async fn order(caller: &Caller, app: &App, change: Change<()>) -> Result<Ordered<()>, Refused> {
    let zone = change.wanted.get("timezone").map_or("", |zone| zone.trim());
    if !zone.is_empty() && jiff::tz::TimeZone::get(zone).is_err() {
        return Err(Refused::bad(format!(
            "timezone: unknown time zone {zone:?}; use a name such as Europe/Berlin or UTC"
        )));
    }
    caller.order(app, &SetGeneral(change)).await
}
