//! The first step, in which a user enters what to monitor.

use super::target::Target;
use super::{PAGE, check_fields, check_page, host_page, probe};
use crate::checks::line::endpoint;
use crate::sites::vantage;
use crate::{discovery, held_secrets};
use axum::response::{IntoResponse, Response};
use elpis_console_admin::credentials;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::ErrorPage;
use elpis_console_core::ui::form::{FormState, advanced};
use elpis_console_core::ui::layout::View;
use elpis_console_core::ui::list::ListQuery;
use elpis_i18n::{html, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::Invalid;
use elpis_monitor::usm::{AuthProtocol, PrivProtocol};
use maud::Html;

const SECRETS: &[&str] = &["community"];

/// The other ways to start: a URL, a label and a description.
const ALTERNATIVES: [(&str, &str, &str); 10] = [
    ("/agents/install", "Install an agent", "CPU, memory and disks of a server"),
    ("/add/import", "Import hosts", "From a spreadsheet or a list"),
    ("/snmp/browse", "Browse an SNMP device", "Choose interfaces and sensors"),
    ("/add?type=metrics", "Prometheus exporter", "Series from a metrics endpoint"),
    ("/add?type=push", "Cron job or backup", "It calls a URL when it has run"),
    ("/add?type=certificate", "Certificate", "Days until it expires"),
    ("/add?type=dns", "DNS record", "Whether a name resolves"),
    ("/add?type=ping", "Ping", "Whether a host is reachable"),
    ("/add?type=plugin", "Plugin", "A Nagios plugin or your own"),
    ("/add?type=tcp", "Another check", "TCP, UDP, JSON, an OID or WMI"),
];

pub(super) async fn show(view: View, query: ListQuery) -> Result<Response, ErrorPage> {
    Ok(match (query.get("type"), query.get("agent")) {
        ("", "") => render(&view, FormState::default()).await?,
        (kind, agent) => Box::pin(check_page::show_empty(&view, kind, agent)).await?,
    })
}

pub(super) async fn submit(
    view: View,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    held_secrets::restore(&mut form, SECRETS, view.caller.name());
    let next = match form.is_valid() {
        true => Box::pin(next_step(&view, FormState::new(form.values().clone()))).await,
        false => Err(ApiError::bad_request("")),
    };
    Ok(match next {
        Ok(page) => page,
        Err(error) => (error.status, render(&view, form.with_errors(&error)).await?).into_response(),
    })
}

async fn next_step(view: &View, mut input: FormState) -> Result<Response, ApiError> {
    let parts =
        ["snmp_credential", "auth_protocol", "priv_protocol", "priv_credential"].map(|name| input.get(name));
    if parts.windows(2).any(|pair| pair[0].is_empty() && !pair[1].is_empty()) {
        let why = "SNMPv3 needs a credential and an authentication protocol, and a privacy password needs its protocol";
        return Err(Invalid::field("snmp_credential", why).into());
    }
    let access = parts.join(":").trim_end_matches(':').to_owned();
    input.set("snmp_credential", access);
    let has_options =
        ["community", "snmp_credential", "ports"].iter().any(|name| !input.get(name).is_empty());
    let (text, site, mut form) = (input.get("target"), input.get("site"), FormState::default());
    form.set("site", site);
    match Target::parse(text).map_err(|why| Invalid::field("target", why))? {
        Target::Url(url) => check_page::show_tested(view, &url, site).await,
        Target::Host(host, Some(port)) if !has_options => {
            check_page::show_tested(view, &endpoint(&host, &port.to_string()), site).await
        }
        Target::Host(..) => host_page::show(view, Box::pin(probe::run(&view.caller, &input)).await?).await,
        Target::Definition => {
            form.set("type", check_fields::TEXT);
            form.set("check", text);
            check_page::show(view, form, html! {}).await
        }
        Target::Network => {
            for (to, from) in [
                ("network", "target"),
                ("community", "community"),
                ("snmp_credentials", "snmp_credential"),
                ("ports", "ports"),
            ] {
                form.set(to, input.get(from));
            }
            discovery::form_page::prefilled(view, form)
        }
    }
}

fn more_options(form: &FormState, credentials: &[&str]) -> Html {
    let select = |name: &str, label: &str, hint: &str, choices: &[&str]| {
        form.field(name, label)
            .hint(hint)
            .select([("", tr("None"))].into_iter().chain(choices.iter().map(|one| (*one, *one))))
    };
    html! {
        div.cols.even {
            (select("snmp_credential", tr("Stored credential"), tr("A community, or an SNMPv3 user and password."), credentials))
            (select("auth_protocol", tr("SNMPv3 authentication"), "", AuthProtocol::NAMES))
            (select("priv_protocol", tr("SNMPv3 privacy"), "", PrivProtocol::NAMES))
            (select("priv_credential", tr("Privacy password"), tr("Its credential, if it differs."), credentials))
        }
        (form.field("ports", tr("TCP ports to try")).placeholder("22, 80, 8000-8010").hint(tr("Defaults to those of common services.")).text())
    }
}

pub(super) async fn render(view: &View, mut form: FormState) -> Result<Response, ApiError> {
    held_secrets::hold(&mut form, SECRETS, view.caller.name())?;
    let stored = view.store()?.credentials().await?;
    let names: Vec<&str> = stored
        .iter()
        .filter(|row| !row.credential.is_private_key())
        .map(|row| row.credential.name.as_str())
        .collect();
    let site = vantage::field(view, &form, tr("Its pollers contact the target.")).await?;
    let fields = html! {
        (form.field("target", tr("URL, host or network")).required()
            .hint(tr("For example https://shop.example/, 10.0.0.2, mail.example:25 or 10.0.0.0/24.")).text())
        (site)
        @if view.may(&credentials::ADD) {
            (form.field("community", tr("SNMP community (optional)")).hint(tr("For a switch, router or other device. It is stored as a credential.")).secret())
        }
        (advanced(tr("Stored credentials, SNMPv3 and ports"), &more_options(&form, &names)))
    };
    let content = html! {
        form #add-start .panel.pad method="post" action=(PAGE) {
            (form.with_summary_heading(tr("Cannot continue."), &fields))
            (view.csrf())
            div.tools { button.button.main data-progress { "Continue" } span #add-progress .muted role="status" {} }
        }
        h2.alternatives-title { "Or start with" }
        ul.alternatives {
            @for (url, label, description) in ALTERNATIVES {
                @if view.may_open(url.split('?').next().unwrap_or(url)) { li { a.panel href=(url) { strong { (tr(label)) } small { (tr(description)) } } } }
            }
        }
        @if view.may_open("/import") { p.muted.import-offer { "Moving from Pandora FMS? " a href="/import" { "Import its configuration and history" } "." } }
    };
    Ok(super::render(
        view,
        tr("Add"),
        tr("Enter an address. Elpis probes it and proposes what to monitor."),
        &content,
    ))
}
