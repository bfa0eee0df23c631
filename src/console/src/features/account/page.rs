//! The account page of the signed-in user: password change and metrics token.

use super::layout::{LiveUpdate, View};
use axum::response::Response;
use maud::html;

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
                    @if !error.is_empty() { p.error role="alert" { (super::labelled_badge("critical", "")) " " (error) } }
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
