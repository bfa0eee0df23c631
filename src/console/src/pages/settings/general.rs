//! The General settings page: cluster-wide settings that apply to all agents.

use super::crumbs;
use crate::access::Filled;
use crate::api::settings::order;
use crate::app::App;
use crate::pages::layout::{Live, View};
use crate::pages::{Oops, backups, flash, form};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_store::{Change, GENERAL};
use maud::html;
use std::sync::Arc;

async fn sheet(view: &View, app: &App, typed: &Wanted, error: &str) -> Result<Response, Oops> {
    let general = view.caller.store(app)?.general().await?;
    let body = html! {
        (crumbs()) div.head { h1 { "General" } span.sub { "settings for all agents, on every node" } }
        section.panel { form.pad method="post" action="/settings/general" {
            (form::summary(GENERAL, error))
            (view.csrf())
            @for setting in GENERAL.iter().filter(|one| !backups::is_ours(one)) { (form::field(setting, &(setting.get)(&general), typed, error)) }
            @if view.may_change() { div.tools { button.button.main disabled[!view.writable] { "Save settings" } } }
        } }
    };
    Ok(view.show("General", "Settings", &Live::Refresh(0), &body))
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    sheet(&view, &app, &Wanted::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let (wanted, stands) = form::changed(&typed);
    let change = Change { wanted: wanted.clone(), stands, ..Change::default() };
    Ok(match order(&view.caller, &app, change).await {
        Ok(done) => flash::settled("/settings/general", &done),
        Err(refused) => (refused.status, sheet(&view, &app, &wanted, &refused.text).await?).into_response(),
    })
}
