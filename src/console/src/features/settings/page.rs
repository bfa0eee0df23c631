//! The General settings page: cluster-wide settings that apply to all agents.

use super::service::save;
use crate::app::App;
use crate::auth::CsrfForm;
use crate::features::backups;
use crate::ui::layout::{LiveUpdate, View, breadcrumbs};
use crate::ui::{ErrorPage, flash, form};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::SettingValues;
use elpis_store::{GENERAL_SETTINGS, SettingsUpdate};
use maud::html;
use std::sync::Arc;

async fn render_page(
    view: &View,
    app: &App,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let general = view.caller.store(app)?.general_settings().await?;
    let body = html! {
        (breadcrumbs()) div.head { h1 { "General" } span.sub { "settings for all agents, on every node" } }
        section.panel { form.pad method="post" action="/settings/general" {
            (form::error_summary(GENERAL_SETTINGS, error))
            (view.csrf())
            @for setting in GENERAL_SETTINGS.iter().filter(|one| !backups::page::is_backup_setting(one)) { (form::field(setting, &(setting.get)(&general), input, error)) }
            @if view.may_change() { div.tools { button.button.main disabled[!view.writable] { "Save settings" } } }
        } }
    };
    Ok(view.render("General", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    render_page(&view, &app, &SettingValues::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let (values, expected) = form::changed_values(&input);
    let change = SettingsUpdate { values: values.clone(), expected, ..SettingsUpdate::default() };
    Ok(match save(&view.caller, &app, change).await {
        Ok(result) => flash::redirect_after_save("/settings/general", &result),
        Err(error) => {
            (error.status, render_page(&view, &app, &values, &error.message).await?).into_response()
        }
    })
}
