//! The form for browsing a device, and the list of its checks to select from.

use super::offers::Category;
use super::recent;
use super::service::{self, Device};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use elpis_api::SecretString;
use elpis_api::snmp::SnmpDevice;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::secrets::random_hex;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::form::{FormState, Picker, advanced, shown_when};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash, url_encode};
use elpis_monitor::SettingValues;
use elpis_monitor::check::definition::MAX_INTERVAL_S;
use elpis_monitor::format::count_of;
use elpis_monitor::setting::may_contain_secret;
use elpis_monitor::usm::{AuthProtocol, PrivProtocol};
use elpis_store::AddChecks;
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const TITLE: &str = "Browse device";
const SECRET_FIELDS: [&str; 3] = ["community", "auth_password", "priv_password"];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct BrowseQuery {
    agent: String,
}

pub(super) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<BrowseQuery>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::default();
    if !query.agent.is_empty() {
        let row =
            view.caller.store(&app)?.resolve_agent(&query.agent, app.now()).await.map_err(ApiError::from)?;
        let (name, address) =
            row.map_or((query.agent, String::new()), |row| (row.agent.name, row.agent.address));
        form.set("agent", name);
        form.set("target", address);
    }
    Ok(render_form(&view, &form, ""))
}

pub(super) async fn browse(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    let parsed = service::parse_device(&read_device(&form));
    for name in SECRET_FIELDS {
        if may_contain_secret(form.get(name)) {
            form.set(name, "");
        }
    }
    let template = match parsed {
        Ok(template) => template,
        Err(why) => {
            return Ok(
                (StatusCode::BAD_REQUEST, render_form(&view, &form.with_errors(why), "")).into_response()
            );
        }
    };
    let device = match service::browse(&view.caller, &app, template).await {
        Ok(device) => Arc::new(device),
        Err(error) => return Ok((error.status, render_form(&view, &form, &error.message)).into_response()),
    };
    let key = random_hex().map_err(|error| ApiError::internal(error.to_string()))?;
    recent::insert(key.clone(), view.caller.name(), device.clone());
    form.set("device", key);
    let recommended = device.offers.iter().enumerate().filter(|(_, offer)| offer.is_recommended);
    for (number, _) in recommended.take(AddChecks::MAX_CHECKS) {
        form.set(&checkbox_name(number), "on");
    }
    Ok(render_offers(&view, &form, &device))
}

pub(super) async fn add(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    let Some(device) = recent::find(form.get("device"), view.caller.name()) else {
        let page =
            render_form(&view, &form, "the list has expired, so no check was added; browse the device again");
        return Ok((StatusCode::CONFLICT, page).into_response());
    };
    let interval_s =
        if form.get("interval").is_empty() { None } else { form.duration("interval", 1..=MAX_INTERVAL_S) };
    if !form.is_valid() {
        return Ok((StatusCode::BAD_REQUEST, render_offers(&view, &form, &device)).into_response());
    }
    let is_selected: Vec<bool> =
        (0..device.offers.len()).map(|number| form.is_checked(&checkbox_name(number))).collect();
    let agent = Some(form.get("agent").to_owned()).filter(|agent| !agent.is_empty());
    Ok(match service::add(&view.caller, &app, &device, &is_selected, agent, interval_s.unwrap_or(0)).await {
        Ok(added) => {
            let existing = if added.unchanged > 0 {
                format!("; {} already existed", added.unchanged)
            } else {
                String::new()
            };
            let text =
                format!("Added {}{existing}. {}", count_of(added.created.len(), "check"), added.notice);
            flash::redirect_with_text(
                &view,
                &format!("/agents/{}", url_encode(&added.agent)),
                text.trim_end(),
            )
        }
        Err(error) => {
            (error.status, render_offers(&view, &form.with_errors(&error), &device)).into_response()
        }
    })
}

fn checkbox_name(number: usize) -> String {
    format!("c{number}")
}

/// Reads the fields that apply to the selected version.
fn read_device(form: &FormState) -> SnmpDevice {
    let text = |name: &str| form.get(name).to_owned();
    let common = SnmpDevice {
        target: text("target"),
        snmp_version: text("snmp_version"),
        timeout: text("timeout"),
        ..SnmpDevice::default()
    };
    if common.snmp_version != "3" {
        return SnmpDevice { community: SecretString(text("community")), ..common };
    }
    SnmpDevice {
        snmp_user: text("snmp_user"),
        auth_protocol: text("auth_protocol"),
        auth_password: SecretString(text("auth_password")),
        priv_protocol: text("priv_protocol"),
        priv_password: SecretString(text("priv_password")),
        context: text("context"),
        ..common
    }
}

fn render_form(view: &View, form: &FormState, failure: &str) -> Response {
    let protocols = |names: &'static [&'static str]| ["none"].iter().chain(names).map(|name| (*name, *name));
    let fields = html! {
        (view.csrf())
        input type="hidden" name="agent" value=(form.get("agent"));
        @if !failure.is_empty() { div.note.bad role="alert" { strong { "Cannot browse the device: " } (failure) } }
        (form.field("target", "Device").placeholder("10.0.0.1").required().hint("Host name or IP address, with :PORT unless it is 161.").text())
        (form.field("snmp_version", "SNMP version").default("2c").select([("1", "1"), ("2c", "2c"), ("3", "3")]))
        (shown_when("snmp_version", &["1", "2c"], &form.field("community", "Community")
            .hint("Defaults to public. For a stored credential, write ${credential:NAME}.").secret()))
        (shown_when("snmp_version", &["3"], &html! {
            (form.field("snmp_user", "User").hint("For the user of a stored credential, write ${credential:NAME:user}.").text())
            (form.field("auth_protocol", "Authentication protocol").default("sha256").select(protocols(AuthProtocol::NAMES)))
            (form.field("auth_password", "Authentication password").hint("For a stored credential, write ${credential:NAME}.").secret())
            (form.field("priv_protocol", "Privacy protocol").default("aes128")
                .hint("Cisco devices use aes192c and aes256c instead of aes192 and aes256.").select(protocols(PrivProtocol::NAMES)))
            (form.field("priv_password", "Privacy password").secret())
            (form.field("context", "Context (optional)").text())
        }))
        (advanced("Timeout", &form.field("timeout", "Timeout (optional)").hint("Seconds to wait for each response. The default is 8.").text()))
        div.tools { button.button.main { "Browse" } a.button.quiet href="/agents" { "Cancel" } }
    };
    let body = html! { section.panel { form.pad method="post" action="/snmp/browse" { (form.with_summary(&fields)) } } };
    render(
        view,
        "Lists the interfaces, storage and sensors of an SNMP device. This can take a minute.",
        &body,
    )
}

fn render_offers(view: &View, form: &FormState, device: &Device) -> Response {
    let agent_hint = format!("Defaults to {}. The agent is created if necessary.", device.host());
    let fields = html! {
        (view.csrf())
        input type="hidden" name="device" value=(form.get("device"));
        (form.field("agent", "Agent (optional)").hint(&agent_hint).picker(Picker::Agent))
        (form.field("interval", "Interval").hint("How often the checks run. Leave empty for the agent's interval.").duration())
        div.tools {
            button.button.main disabled[!view.writable] { "Add selected checks" }
            a.button.quiet href="/agents" { "Cancel" }
        }
    };
    let body = html! {
        @for warning in &device.warnings { p.note { "The list may be incomplete: " (warning) } }
        section.panel {
            header { h2 { (device.host()) @if !device.name.is_empty() { " (" (device.name) ")" } } }
            @if device.offers.is_empty() {
                div.empty {
                    strong { "The device offers no standard values" }
                    "Check which OIDs these credentials may read, or " a href="/checks/add" { "add a check by its OID" } "."
                }
            } @else {
                form #offers .pad method="post" action="/snmp/checks" { (form.with_summary(&fields)) }
            }
        }
        @for category in Category::ALL { (category_panel(form, device, category)) }
    };
    render(view, &device.description, &body)
}

fn category_panel(form: &FormState, device: &Device, category: Category) -> Markup {
    let offers: Vec<_> =
        device.offers.iter().enumerate().filter(|(_, offer)| offer.category == category).collect();
    let heading = category.heading();
    html! { @if !offers.is_empty() { section.panel {
        header {
            h2 { (heading) }
            @if offers.iter().any(|(_, offer)| offer.is_rate()) { span.muted { "A rate appears once its check has run twice." } }
        }
        div.scroll tabindex="0" role="region" aria-label=(heading) { table {
            thead { tr {
                th.mark { input.needs-script type="checkbox" data-select-page aria-label={"Select all: " (heading)}; span.vh { "Select" } }
                th { "Check" } th { "Current value" } th.less { "Description" }
            } }
            tbody { @for (number, offer) in offers { tr {
                @let name = checkbox_name(number);
                td.mark { input type="checkbox" form="offers" name=(name) checked[form.is_checked(&name)] aria-label={"Select " (offer.name)}; }
                td.name { (offer.name) small.phone-only { (offer.description) } }
                td { @if offer.is_rate() { span.muted { "needs a second sample" } } @else { (offer.format_value()) } }
                td.text.muted.less { (offer.description) }
            } } }
        } }
    } } }
}

fn render(view: &View, subtitle: &str, content: &Markup) -> Response {
    let body = html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } }
        div.head { h1 { (TITLE) } span.sub { (subtitle) } }
        (content)
    };
    // No auto-refresh: it would discard form input.
    view.render(TITLE, "Agents", &LiveUpdate::Refresh(0), &body)
}
