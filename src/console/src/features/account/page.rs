//! The account page of the signed-in user: password change, time zone and metrics token.

use super::service::{change_password, set_time_zone};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::redirect;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::ui::form::FormState;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::time::zone_options;
use crate::ui::{ErrorPage, flash, labelled_badge};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct ChangePasswordForm {
    current: String,
    new: String,
    again: String,
}

#[derive(Deserialize)]
pub(crate) struct AccountQuery {
    changed: Option<String>,
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<AccountQuery>,
) -> Response {
    view.account_page("", query.changed.is_some(), &app.metrics_token)
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<ChangePasswordForm>,
) -> Result<Response, ErrorPage> {
    let result = match form.new == form.again {
        true => change_password(&app, &view.caller, &view.person, form.current, form.new).await,
        false => Err(ApiError::bad_request("The new passwords do not match.")),
    };
    Ok(match result {
        Ok(()) => redirect("/account?changed=1"),
        Err(error) => {
            (error.status, view.account_page(&error.message, false, &app.metrics_token)).into_response()
        }
    })
}

#[derive(Deserialize)]
pub(crate) struct TimeZoneForm {
    timezone: String,
}

pub(crate) async fn submit_time_zone(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<TimeZoneForm>,
) -> Result<Response, ErrorPage> {
    set_time_zone(&app, &view.caller, form.timezone).await?;
    Ok(flash::redirect_with("/account", "saved"))
}

fn time_zone_panel(view: &View) -> Markup {
    let current = &view.person.zones.user;
    let options = zone_options(current, "Automatic (from the browser)");
    let hint =
        "Applies to the times that you see and enter. Recurring schedules follow the cluster's time zone.";
    html! {
        section.panel.account #time-zone {
            header { h2 { "Time zone" } }
            form.pad method="post" action="/account/timezone" {
                (view.csrf())
                (FormState::default().field("timezone", "Show times in").default(current).hint(hint).select(options))
                button.button disabled[!view.writable] { "Save time zone" }
            }
        }
    }
}

/// No auto-refresh: it would discard form input.
const NO_REFRESH: LiveUpdate = LiveUpdate::Refresh(0);

impl View {
    /// Renders the account page. `error` is the reason why the password was not changed, or empty.
    /// `metrics_token` is the bearer token that `/metrics` requires. Only administrators see it.
    pub(crate) fn account_page(&self, error: &str, changed: bool, metrics_token: &str) -> Response {
        let name = &self.person.name;
        let body = html! {
            div.head { h1 { "Account " (name) } }
            @if changed {
                p.note role="status" { strong { "Password changed. " } "All other sessions of this account have been signed out." }
            }
            section.panel.account {
                header { h2 { "Password" } }
                form.pad method="post" action="/account" {
                    @if !error.is_empty() { p.error role="alert" { (labelled_badge("critical", "")) " " (error) } }
                    (self.csrf())
                    input type="hidden" name="username" value=(name) autocomplete="username";
                    label { "Current password" input type="password" name="current" autocomplete="current-password" required; }
                    label { "New password (at least 12 characters)" input type="password" name="new" autocomplete="new-password" minlength="12" maxlength="128" required; }
                    label { "Confirm new password" input type="password" name="again" autocomplete="new-password" minlength="12" maxlength="128" required; }
                    button.button.main { "Change password" }
                }
            }
            p.muted.account { "To reset a lost password, run " code { "elpis user reset-password " (name) } " on a node, or press " kbd { "w" } " on an appliance's screen." }
            @if !self.person.must_change {
                (time_zone_panel(self))
                @if self.caller.can_change() {
                    section.panel.account {
                        header { h2 { "Prometheus metrics" } span.muted { "for this node; each node has its own token" } }
                        div.pad { p { code { "GET /metrics" } " with the header" } p { code { "Authorization: Bearer " (metrics_token) } } }
                    }
                }
            }
        };
        self.render("Account", "", &NO_REFRESH, &body)
    }
}
