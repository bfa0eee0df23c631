//! The account page of the signed-in user: password change and metrics token.

use super::service::change_password;
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::redirect;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, labelled_badge};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use maud::html;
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

/// No auto-refresh: it would discard form input.
const NO_REFRESH: LiveUpdate = LiveUpdate::Refresh(0);

impl View {
    /// Renders the account page. `error` is the reason why the password was not changed, or empty.
    /// `metrics_token` is the bearer token that `/metrics` requires.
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
            p.muted { "To reset a lost password, run " code { "elpis user reset-password " (name) } " on a node, or press " kbd { "w" } " on an appliance's screen." }
            @if !self.person.must_change {
                section.panel.account {
                    header { h2 { "Prometheus metrics" } span.muted { "for this node; each node has its own token" } }
                    div.pad { p { code { "GET /metrics" } " with the header" } p { code { "Authorization: Bearer " (metrics_token) } } }
                }
            }
        };
        self.render("Account", "", &NO_REFRESH, &body)
    }
}
