//! The Certificate page: shows the certificate that this node presents to browsers and agents, and installs a
//! custom one.

use super::service::{ActiveCertificate, StoredCertificate, install, reset, stored_certificates};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::EmptyForm;
use crate::http::error::ApiError;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{format_utc, labelled_badge};
use axum::extract::State;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Redirect, Response};
use elpis_api::certificates::SetCertificateRequest;
use maud::{Markup, html};
use std::sync::Arc;

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Response {
    render(&view, &app, "").await
}

/// Renders the certificate page. If the database is unavailable, the stored certificates are omitted so that
/// the page still works.
async fn render(view: &View, app: &App, error: &str) -> Response {
    let stored = stored_certificates(&view.caller, app).await.unwrap_or_default();
    view.certificate_page(&ActiveCertificate::load(app), &stored, error)
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<SetCertificateRequest>,
) -> Response {
    let result = install(&view.caller, &app, form).await;
    form_response(&view, &app, result).await
}

pub(crate) async fn submit_reset(
    view: View,
    State(app): State<Arc<App>>,
    _: CsrfForm<EmptyForm>,
) -> Response {
    let result = reset(&view.caller, &app).await;
    form_response(&view, &app, result).await
}

async fn form_response(view: &View, app: &App, result: Result<(), ApiError>) -> Response {
    match result {
        Ok(()) => Redirect::to("/cluster/certificate").into_response(),
        // Do not echo the submitted text: it contains a private key.
        Err(error) => (error.status, render(view, app, &error.message).await).into_response(),
    }
}

/// Serves the certificate as a file, for agents that verify it.
pub(crate) async fn download(_: View, State(app): State<Arc<App>>) -> Response {
    let name = format!("attachment; filename=\"{}.pem\"", app.link.welcome().name);
    (
        [(CONTENT_TYPE, "application/x-pem-file".to_owned()), (CONTENT_DISPOSITION, name)],
        app.cert_resolver.pem(),
    )
        .into_response()
}

impl View {
    /// Renders the Certificate page. `error` is the reason why the last certificate was rejected, or empty.
    pub(crate) fn certificate_page(
        &self,
        current: &ActiveCertificate,
        stored: &[StoredCertificate],
        error: &str,
    ) -> Response {
        let body = html! {
            div.head { h1 { "Certificate for " (current.node) } a href="/cluster" { "Back to cluster" } }
            @if !error.is_empty() { p.note.bad role="alert" { (error) } }
            @if let Some(why) = &current.error {
                p.note.bad { "The custom certificate's file can no longer be used. Install the certificate again: " (why) }
            }
            div.stack {
                section.panel { header { h2 { "Current certificate" } a href="/cluster/certificate.pem" { "Download" } } (details(current)) }
                section.panel.account {
                    header { h2 { "Custom certificate" } span.muted { "for this node's console and agent connections; each node has its own" } }
                    form.pad method="post" action="/cluster/certificate" {
                        (self.csrf())
                        label { "Certificate, its chain and the unencrypted private key (PEM)"
                            textarea name="pem" rows="10" required spellcheck="false" autocomplete="off"
                                placeholder="-----BEGIN CERTIFICATE-----" {} }
                        button.button.main { "Install certificate" }
                    }
                }
                @if !stored.is_empty() {
                    section.panel { header { h2 { "Stored certificates" } span.muted { "installed through a console, stored in the database and included in backups" } } (self.stored_certificates(stored)) }
                }
                @if current.is_custom {
                    form.pad method="post" action="/cluster/certificate/own" {
                        (self.csrf())
                        button.button { "Reset to the default certificate" }
                    }
                }
            }
            p.muted { "API: " code { "POST /api/v1/certificate" } " with " code { "{\"pem\": \"…\"}" }
                ". CLI: " code { "elpis certificate set FILE" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.render("Certificate", "Cluster", &LiveUpdate::Refresh(0), &body)
    }
}

impl View {
    fn stored_certificates(&self, stored: &[StoredCertificate]) -> Markup {
        html! {
            table {
                thead { tr { th { "Node" } th { "Host names" } th { "Expires" } th {} } }
                tbody { @for one in stored { tr {
                    td { (one.node) }
                    td { (one.info.names.join(", ")) }
                    td { (format_utc(one.info.not_after, "%Y-%m-%d")) }
                    td { form method="post" action="/cluster/certificate" {
                        (self.csrf())
                        input type="hidden" name="kept" value=(one.node);
                        button.button aria-label={ "Use on this node: certificate of " (one.node) } { "Use on this node" }
                    } }
                } } }
            }
        }
    }
}

fn details(current: &ActiveCertificate) -> Markup {
    let info = &current.info;
    let issuer =
        if info.self_signed { "self-signed (browsers show a warning)" } else { "certificate authority" };
    html! {
        table {
            tbody {
                tr { th { "Type" } td { @if current.is_custom { "custom" } @else { "default (generated by this node)" } } }
                tr { th { "Host names" } td { (info.names.join(", ")) } }
                tr { th { "Issuer" } td { (issuer) } }
                tr { th { "Expires" } td {
                    (format_utc(info.not_after, "%Y-%m-%d"))
                    @if let Some(text) = &current.expiry_warning { " " (labelled_badge("warning", text)) }
                } }
                tr { th { "SHA-256" } td { code { (info.sha256) } } }
            }
        }
    }
}
