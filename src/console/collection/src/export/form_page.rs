//! The form that adds or edits an export target. It shows only the settings of the target's protocol.

use super::detail_page::breadcrumbs;
use super::list_page::target_path;
use super::service;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{self, FormState, Picker};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::ListQuery;
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_monitor::SettingValues;
use elpis_monitor::export::Protocol;
use elpis_store::export::ExportTarget;
use elpis_store::{EXPORT_SETTINGS, SaveExportTarget};
use maud::{Markup, html};
use std::sync::Arc;

/// Each protocol with its label, an example address, and what the target needs.
const PROTOCOLS: [(Protocol, &str, &str, &str); 4] = [
    (
        Protocol::Prometheus,
        "Prometheus",
        "http://prometheus.example.org:9090",
        "Prometheus must run with --web.enable-remote-write-receiver. For other receivers, enter the full write URL.",
    ),
    (Protocol::Influx1, "InfluxDB 1", "http://influxdb.example.org:8086", "The database must exist."),
    (
        Protocol::Influx2,
        "InfluxDB 2",
        "https://influxdb.example.org:8086",
        "The token must be allowed to write to the bucket.",
    ),
    (
        Protocol::Tentacle,
        "Elpis or Pandora FMS",
        "node1.example.org, node2.example.org",
        "The target receives ordinary agent reports by Tentacle, and creates the agents and modules.",
    ),
];

/// Returns the hints for the address, the secret and the prefix, whose meaning depends on the protocol.
fn hints(protocol: Protocol) -> [&'static str; 3] {
    let (url, secret) = ("The target's URL.", "The user's password, or a token if there is no user.");
    match protocol {
        Protocol::Prometheus => [url, secret, "Replaces elpis in the metric name elpis_module_value."],
        Protocol::Influx1 | Protocol::Influx2 => [url, secret, "The measurement's name; empty = elpis."],
        Protocol::Tentacle => [
            "HOST or HOST:PORT of one or more nodes, separated by commas.",
            "The target's Tentacle password, if it has one.",
            "With the prefix madrid, the agent web-1 is madrid-web-1 at the target.",
        ],
    }
}

fn fields(form: &FormState, target: &ExportTarget, example: &'static str, names: &[&str]) -> Markup {
    let settings = names.iter().filter_map(|name| EXPORT_SETTINGS.iter().find(|one| one.name == *name));
    let [address_hint, secret_hint, prefix_hint] = hints(target.destination.protocol);
    html! { @for setting in settings.filter(|setting| (setting.applies_to)(target)) {
        @let current = (setting.get)(target);
        @match setting.name {
            "address" => (form.setting_with(setting, &current, |field| field.hint(address_hint).placeholder(example).required().text())),
            "secret" => (form.setting_with(setting, &current, |field| field.hint(secret_hint).secret())),
            "prefix" => (form.setting_with(setting, &current, |field| field.hint(prefix_hint).text())),
            "database" | "organization" => (form.setting_with(setting, &current, |field| field.required().text())),
            "groups" => (form.setting_with(setting, &current, |field| field.list_picker(Picker::Group))),
            _ => (form.setting(setting, target)),
        }
    } }
}

fn render(view: &View, target: &ExportTarget, form: &FormState) -> Response {
    let (is_new, protocol) = (target.id == 0, target.destination.protocol);
    let (_, label, example, requirement) =
        PROTOCOLS.into_iter().find(|(one, ..)| *one == protocol).unwrap_or(PROTOCOLS[0]);
    let (title, action, back) = match (is_new, target_path(&target.name)) {
        (true, _) => ("Add an export target".to_owned(), "/export/new".to_owned(), "/export".to_owned()),
        (false, path) => (format!("Export target {}", target.name), format!("{path}/edit"), path),
    };
    let fields = |names: &[&str]| fields(form, target, example, names);
    let body = html! {
        (breadcrumbs())
        div.head { h1 { (title) } span.sub { (label) } }
        @if is_new { nav.tabs.wrapping aria-label="Protocol" { @for (one, label, ..) in PROTOCOLS {
            a href={"/export/new?protocol=" (one.name())} aria-current=[(one == protocol).then_some("page")] { (label) }
        } } }
        section.panel { form.pad method="post" action=(action) {
            (view.csrf())
            @if is_new { input type="hidden" name="protocol" value=(protocol.name()); p { (requirement) } }
            (form.with_summary(&html! {
                @if is_new { (form.field("name", "Name").hint("Identifies the target in lists and alerts.").required().text()) }
                (fields(&["address", "database", "organization", "user", "secret", "prefix", "time_zone", "groups", "agents", "modules"]))
                (form::advanced("Connection", &fields(&["header", "tls", "ca", "timeout"])))
                (form::advanced("Queue", &fields(&["max_size", "max_age"])))
            }))
            div.tools {
                button.button.main disabled[!view.writable] { (if is_new { "Add target" } else { "Save target" }) }
                a.button.quiet href=(back) { "Cancel" }
            }
        } }
    };
    view.render(&title, "Settings", &LiveUpdate::Refresh(0), &body)
}

fn new_target(name: &str, protocol_name: &str) -> Result<ExportTarget, ApiError> {
    let mut target = ExportTarget { name: name.to_owned(), ..ExportTarget::default() };
    if !protocol_name.is_empty() {
        target.destination.protocol = Protocol::from_name(protocol_name)
            .ok_or_else(|| ApiError::bad_request(service::PROTOCOL_REQUIRED))?;
    }
    Ok(target)
}

pub(super) async fn show_new(view: View, query: ListQuery) -> Result<Response, ErrorPage> {
    Ok(render(&view, &new_target("", query.get("protocol"))?, &FormState::default()))
}

pub(super) async fn show_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    Ok(render(&view, &service::find(&view.caller, &app, &name).await?.target, &FormState::default()))
}

pub(super) async fn submit_new(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let field = |name: &str| input.get(name).cloned().unwrap_or_default();
    let target = new_target(field("name").trim(), &field("protocol"))?;
    Ok(submit(&view, &app, &target, &input).await)
}

pub(super) async fn submit_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    Ok(submit(&view, &app, &service::find(&view.caller, &app, &name).await?.target, &input).await)
}

async fn submit(view: &View, app: &App, target: &ExportTarget, input: &SettingValues) -> Response {
    let (mut values, expected) = form::changed_values(input);
    values.insert("protocol".to_owned(), target.destination.protocol.name().to_owned());
    let mut command = SaveExportTarget::new(&target.name, values.clone(), target.id == 0);
    command.update.expected = expected;
    match service::save(&view.caller, app, &command).await {
        Ok(_) => flash::redirect_with_text(
            view,
            &target_path(&target.name),
            "Saved. The status follows within seconds.",
        ),
        Err(error) => {
            let mut form = FormState::new(values).with_errors(&error.message);
            form.set("name", &target.name);
            form.discard_secrets(&["secret"]);
            (error.status, render(view, target, &form)).into_response()
        }
    }
}
