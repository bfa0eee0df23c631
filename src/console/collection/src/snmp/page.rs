//! The form for browsing a device, and the list of its checks to select from.

use super::offer_list;
use super::offers::Category;
use super::service::{self, Device};
use crate::checks::line::{Kind, endpoint};
use crate::placement;
use crate::recent::Recent;
use crate::sites::vantage;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use elpis_api::SecretString;
use elpis_api::snmp::SnmpDevice;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::form::{FormState, Picker, advanced, shown_when};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash, url_encode};
use elpis_i18n::{html, localize, localize_quoting, tr, trn};
use elpis_monitor::SettingValues;
use elpis_monitor::check::definition::MAX_INTERVAL_S;
use elpis_monitor::setting::may_contain_secret;
use elpis_monitor::site::{qualify, selected_by};
use elpis_monitor::usm::{AuthProtocol, PrivProtocol};
use elpis_store::{AddChecks, Group};
use maud::Html;
use serde::Deserialize;
use std::sync::Arc;

const TITLE: &str = "Browse device";
const SECRET_FIELDS: [&str; 3] = ["community", "auth_password", "priv_password"];

static DEVICES: Recent<Device> = Recent::new(32);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct BrowseQuery {
    agent: String,
}

pub(super) async fn show(view: View, Query(query): Query<BrowseQuery>) -> Result<Response, ErrorPage> {
    let mut form = FormState::default();
    if !query.agent.is_empty() {
        let row =
            view.store()?.resolve_agent(&query.agent, view.app().now()).await.map_err(ApiError::from)?;
        let (name, address) =
            row.map_or((query.agent, String::new()), |row| (row.agent.name, row.agent.address));
        // The agent's SNMP checks show how to reach it. Only references to credentials are copied, never secrets.
        let checks = view.store()?.checks_of_agents(std::slice::from_ref(&name)).await?;
        let snmp = checks
            .iter()
            .map(|(_, module)| module)
            .find(|module| module.check_type().is_some_and(|one| one.name == "snmp"));
        let mut values =
            snmp.and_then(|module| Some(Kind::of(module)?.values_of(module))).unwrap_or_default();
        values.retain(|name, value| !SECRET_FIELDS.contains(&name.as_str()) || !may_contain_secret(value));
        form = FormState::new(values);
        form.set("agent", name);
        let host = Some(form.get("target")).filter(|host| !matches!(*host, "" | "auto"));
        let target = endpoint(host.unwrap_or(&address), form.get("port"));
        form.set("target", target);
    }
    Ok(render_form(&view, &form, "").await?)
}

pub(super) async fn browse(
    view: View,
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
            return Ok((StatusCode::BAD_REQUEST, render_form(&view, &form.with_errors(why), "").await?)
                .into_response());
        }
    };
    let site =
        vantage::site_of_form(&view.caller, form.get("site"), form.get("agent"), form.get("group")).await?;
    let mut device = match service::browse(&view.caller, template, &site).await {
        Ok(device) => device,
        Err(error) => {
            return Ok((error.status, render_form(&view, &form, &error.message).await?).into_response());
        }
    };
    let store = view.store()?;
    let (groups, agents) =
        (placement::writable_groups(&view.caller, &store).await?, store.agents(view.now).await?);
    form.set("group", placement::propose(&groups, &agents, device.host(), ""));
    if form.get("agent").is_empty() {
        form.set("agent", service::propose_agent(&store, &device, &site).await?);
    }
    let monitored = service::monitored(&store, &device, form.get("agent")).await?;
    for (offer, is_monitored) in device.offers.iter_mut().zip(monitored) {
        offer.is_monitored = is_monitored;
    }
    if !offer_list::preselect(&mut form, &device.offers, AddChecks::MAX_CHECKS) {
        device.warnings.push(format!(
            "only the first {} checks are preselected, the most that can be added at once",
            AddChecks::MAX_CHECKS
        ));
    }
    let device = Arc::new(device);
    form.set("device", DEVICES.insert(view.caller.name(), device.clone())?);
    Ok(render_offers(&view, &groups, &form, &device))
}

pub(super) async fn add(view: View, CsrfForm(input): CsrfForm<SettingValues>) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    let Some(device) = DEVICES.find(form.get("device"), view.caller.name()) else {
        let page =
            render_form(&view, &form, "the list has expired, so no check was added; browse the device again")
                .await?;
        return Ok((StatusCode::CONFLICT, page).into_response());
    };
    let groups = placement::writable_groups(&view.caller, &view.store()?).await?;
    let interval_s =
        if form.get("interval").is_empty() { None } else { form.duration("interval", 1..=MAX_INTERVAL_S) };
    if !form.is_valid() {
        return Ok((StatusCode::BAD_REQUEST, render_offers(&view, &groups, &form, &device)).into_response());
    }
    let (mut is_selected, mut skipped) = (offer_list::selection(&form, &device.offers), 0);
    let monitored = service::monitored(&view.store()?, &device, form.get("agent")).await?;
    for (is_selected, is_monitored) in is_selected.iter_mut().zip(monitored) {
        skipped += usize::from(*is_selected && is_monitored);
        *is_selected &= !is_monitored;
    }
    if skipped > 0 && !is_selected.contains(&true) {
        let url = format!("/agents/{}", url_encode(form.get("agent")));
        return Ok(flash::redirect_with_text(
            &view,
            &url,
            tr("Nothing changed: the selected values are already monitored."),
        ));
    }
    let site = vantage::parse(Some(form.get("site")))?;
    let agent = match (form.get("agent"), selected_by(&site)) {
        ("", "") => None,
        ("", site) => Some(qualify(device.host(), site)),
        (agent, _) => Some(agent.to_owned()),
    };
    Ok(
        match service::add(
            &view.caller,
            &device,
            &is_selected,
            (agent, (form.get("group"), &site)),
            interval_s.unwrap_or(0),
        )
        .await
        {
            Ok(added) => {
                let mut text = trn!(added.created.len(), "Added {count} check", "Added {count} checks");
                let existing = added.unchanged + skipped;
                if existing > 0 {
                    text = format!(
                        "{text}; {}",
                        trn!(existing, "{count} already existed", "{count} already existed")
                    );
                }
                let text = format!("{text}. {}", localize(&added.notice));
                flash::redirect_with_text(
                    &view,
                    &format!("/agents/{}", url_encode(&added.agent)),
                    text.trim_end(),
                )
            }
            Err(error) => (error.status, render_offers(&view, &groups, &form.with_errors(&error), &device))
                .into_response(),
        },
    )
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

async fn render_form(view: &View, form: &FormState, failure: &str) -> Result<Response, ApiError> {
    // An existing agent has its site.
    let site = match (form.get("agent"), form.get("site")) {
        ("", _) => vantage::field(view, form, tr("Its pollers contact the target.")).await?,
        (_, site) => html! { input type="hidden" name="site" value=(site); },
    };
    let protocols = |names: &'static [&'static str]| {
        [("none", tr("none"))].into_iter().chain(names.iter().map(|name| (*name, *name)))
    };
    let fields = html! {
        (view.csrf())
        input type="hidden" name="agent" value=(form.get("agent"));
        @if !failure.is_empty() { div.note.bad role="alert" { strong { "Cannot browse the device: " } (localize_quoting(failure)) } }
        (form.field("target", tr("Device")).placeholder("10.0.0.1").required().hint(tr("Host name or IP address, with :PORT unless it is 161.")).text())
        (site)
        (form.field("snmp_version", tr("SNMP version")).default("2c").select([("1", "1"), ("2c", "2c"), ("3", "3")]))
        (shown_when("snmp_version", &["1", "2c"], &form.field("community", tr("Community"))
            .hint(tr("Defaults to public. For a stored credential, write ${credential:NAME}.")).secret()))
        (shown_when("snmp_version", &["3"], &html! {
            (form.field("snmp_user", tr("User")).hint(tr("For the user of a stored credential, write ${credential:NAME:user}.")).text())
            (form.field("auth_protocol", tr("Authentication protocol")).default("sha256").select(protocols(AuthProtocol::NAMES)))
            (form.field("auth_password", tr("Authentication password")).hint(tr("For a stored credential, write ${credential:NAME}.")).secret())
            (form.field("priv_protocol", tr("Privacy protocol")).default("aes128")
                .hint(tr("Cisco devices use aes192c and aes256c instead of aes192 and aes256.")).select(protocols(PrivProtocol::NAMES)))
            (form.field("priv_password", tr("Privacy password")).secret())
            (form.field("context", tr("Context (optional)")).text())
        }))
        (advanced(tr("Timeout"), &form.field("timeout", tr("Timeout (optional)")).hint(tr("Seconds to wait for each response. The default is 8.")).text()))
        div.tools { button.button.main { "Browse" } a.button.quiet href="/agents" { "Cancel" } }
    };
    let body = html! { section.panel { form.pad method="post" action="/snmp/browse" { (form.with_summary(&fields)) } } };
    Ok(render(
        view,
        tr("Lists the interfaces, storage and sensors of an SNMP device. This can take a minute."),
        &body,
    ))
}

fn render_offers(view: &View, groups: &[Group], form: &FormState, device: &Device) -> Response {
    let fields = html! { div.cols.thirds {
        (form.field("agent", tr("Agent")).placeholder(device.host()).hint(tr("It is created if necessary.")).picker(Picker::Agent))
        @if form.get("site").is_empty() { (placement::field(form, groups)) } @else { input type="hidden" name="site" value=(form.get("site")); }
        (form.field("interval", tr("Interval")).hint(tr("Leave empty for the agent's interval.")).duration())
    } };
    let body = html! {
        @for warning in &device.warnings { p.note { "The list may be incomplete: " (localize(warning)) } }
        @if device.offers.is_empty() {
            div.panel.empty {
                strong { "The device offers no standard values" }
                "Check which OIDs these credentials may read, or " a href="/add?type=snmp" { "add a check by its OID" } "."
            }
        } @else { form #offers .stack method="post" action="/snmp/checks" {
            section.panel {
                header { h2 { (device.host()) @if !device.name.is_empty() { " (" (device.name) ")" } } }
                div.pad { (form.with_summary(&fields)) (view.csrf()) input type="hidden" name="device" value=(form.get("device")); }
            }
            input.needs-script type="search" data-filter-rows aria-label="Filter" placeholder="Filter by name, status or description";
            @for category in Category::ALL { (offer_list::panel(form, &device.offers, category)) }
            div.panel.pad.tools.offer-actions {
                button.button.main disabled[!view.writable] { "Add selected checks" }
                a.button.quiet href="/agents" { "Cancel" }
                span #offer-count .muted role="status" {}
            }
        } }
    };
    render(view, &device.description, &body)
}

fn render(view: &View, subtitle: &str, content: &Html) -> Response {
    let body = html! {
        div.head { h1 { (tr(TITLE)) } span.sub { (subtitle) } }
        (content)
    };
    // No auto-refresh: it would discard form input.
    view.render(tr(TITLE), &LiveUpdate::Refresh(0), &body)
}
