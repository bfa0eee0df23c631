//! The form that adds and changes a discovery task. For a new one, only the network is required.

use super::task_page::breadcrumbs;
use super::{NEW_PAGE, PAGE, page_url, service};
use crate::held_secrets;
use crate::placement::UNGROUPED;
use crate::sites::vantage;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use elpis_console_admin::credentials;
use elpis_console_core::auth::{Caller, CsrfForm};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{FormState, advanced, default_input, shown_when};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_discovery::Targets;
use elpis_i18n::{html, localize, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::format::group_label;
use elpis_monitor::site::qualify;
use elpis_store::credentials::{AllowedTargets, SaveCredential, find_credential};
use elpis_store::discovery::{SaveTask, TASK_SETTINGS, TaskSettings};
use elpis_store::{SaveMode, StoreError};
use maud::Html;
use std::net::IpAddr;

const COMMUNITY: &str = "community";
const COMMUNITY_HINT: &str = "Optional. Identifies devices, their interfaces and their parents. It is stored as a named \
    credential, and sent to every address in this network.";
const MORE_SETTINGS: [&str; 10] = [
    "site",
    "tags",
    "exclude",
    "ports",
    "snmp_credentials",
    "snmp_port",
    "interval",
    "rate",
    "resolve_names",
    "acceptance",
];
const CONDITIONS: [&str; 3] = ["accept_types", "accept_templates", "accept_names"];

pub(super) fn require_all_groups(view: &View) -> Result<(), ApiError> {
    if view.caller.may_in_all_groups(&super::ADD) {
        Ok(())
    } else {
        Err(StoreError::needs_all_groups().into())
    }
}

/// Renders the fields of these settings.
fn fields(form: &FormState, settings: &TaskSettings, names: &[&str]) -> Html {
    html! { @for setting in TASK_SETTINGS.iter().filter(|setting| names.contains(&setting.name)) {
        @let (hint, current) = (format!("{}.", localize(setting.help)), (setting.get)(settings));
        @let field = form.field(setting.name, tr(setting.label)).hint(&hint).default(&current);
        @match setting.name {
            "network" => (field.placeholder("192.168.1.0/24").required().text()),
            "name" if current.is_empty() => (field.hint(tr("Optional. By default, the task is named after the network.")).text()),
            "group" if ["", UNGROUPED].contains(&current.as_str()) => (default_input(setting, field.default("").placeholder(group_label(UNGROUPED)))),
                _ => (default_input(setting, field)),
        }
    } }
}

/// Renders the form for a stored task, or else for a new one.
fn render(view: &View, stored: Option<&TaskSettings>, form: &FormState) -> Response {
    let settings = stored.cloned().unwrap_or_default();
    let more = html! {
        (fields(form, &settings, &MORE_SETTINGS))
        (shown_when("acceptance", &["matching"], &fields(form, &settings, &CONDITIONS)))
    };
    let inputs = html! {
        (fields(form, &settings, &["network"]))
        @if view.caller.may_in_all_groups(&credentials::ADD) { (form.field(COMMUNITY, tr("SNMP community")).hint(tr(COMMUNITY_HINT)).secret()) }
        (fields(form, &settings, &["name", "group"]))
        @if stored.is_some() { (more) } @else { (advanced(tr("Site, ports, exclusions, schedule and automatic acceptance"), &more)) }
    };
    let (title, button, action, back) = match stored.map(|settings| page_url(&settings.name)) {
        Some(url) => (tr("Edit discovery task"), tr("Save"), format!("{url}/edit"), url),
        None => (tr("Scan a network"), tr("Scan"), NEW_PAGE.to_owned(), PAGE.to_owned()),
    };
    let body = html! {
        (breadcrumbs())
        div.head { h1 { (title) } span.sub { "Scan only networks that you are responsible for." } }
        section.panel {
            form.pad method="post" action=(action) {
                (view.csrf())
                (form.with_summary(&inputs))
                div.tools { button.button.main disabled[!view.writable] { (button) } a.button.quiet href=(back) { "Cancel" } }
            }
        }
    };
    view.render(title, &LiveUpdate::Refresh(0), &body)
}

/// Returns the first of the networks, without the slash that is awkward in a URL.
fn default_name(network: &str) -> String {
    let first = network.split([',', ';', ' ']).find(|part| !part.is_empty()).unwrap_or_default();
    first.replace('/', "_").chars().take(100).collect()
}

/// Returns the fewest prefixes that cover exactly these sorted addresses.
fn covering_prefixes(mut addresses: &[IpAddr]) -> Vec<String> {
    let bits = |address: &IpAddr| match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let mut prefixes = Vec::new();
    while let Some(first) = addresses.first() {
        let (start, width) = bits(first);
        let is_complete = |host_bits: &u32| {
            let last = (1_usize << host_bits) - 1;
            addresses.get(last).is_some_and(|address| bits(address) == (start + last as u128, width))
        };
        let host_bits = (0..=start.trailing_zeros().min(16)).rev().find(is_complete).unwrap_or(0);
        prefixes.push(format!("{first}/{}", width - host_bits));
        addresses = addresses.get(1 << host_bits..).unwrap_or_default();
    }
    prefixes
}

/// Returns a credential's allowed targets for a task's networks in a site.
fn allowed_targets(network: &str, site: &str) -> Result<String, ApiError> {
    let targets = Targets::parse(network, "").map_err(|why| ApiError::field("network", why.to_string()))?;
    let entries = match AllowedTargets::parse(network) {
        Ok(parsed) => parsed.to_string(),
        // Allowed targets have no syntax for a range such as 10.0.0.5-20.
        Err(_) => covering_prefixes(targets.addresses()).join(", "),
    };
    Ok(Vec::from_iter(entries.split(", ").map(|entry| qualify(entry, site))).join(", "))
}

/// Adds a named credential for the entered community to the command.
async fn add_community(
    caller: &Caller,
    command: &mut SaveTask,
    form: &FormState,
    secret: &str,
) -> Result<(), ApiError> {
    credentials::ensure_supported(caller.app())?;
    let stored = caller.store()?.credentials().await?;
    let mut names = (1..=stored.len() + 1).map(|number| format!("snmp-community-{number}"));
    let name = names.find(|name| find_credential(&stored, name).is_err()).unwrap_or_default();
    let task = command.values.get("name").map_or("", |name| name.trim());
    let site = vantage::site_of_form(caller, form.get("site"), "", form.get("group")).await?;
    let values = [
        ("secret", secret.to_owned()),
        ("targets", allowed_targets(form.get("network"), &site)?),
        ("group", form.get("group").to_owned()),
        ("description", format!("SNMP community of the discovery task {task}")),
    ];
    let values = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    command.credential = Some(SaveCredential::new(&name, values, SaveMode::Add));
    command.values.insert("snmp_credentials".to_owned(), format!("{name} {}", form.get("snmp_credentials")));
    Ok(())
}

async fn save(
    view: &View,
    stored: Option<&TaskSettings>,
    input: SettingValues,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    held_secrets::restore(&mut form, &[COMMUNITY], view.caller.name());
    let mut values = form.values().clone();
    let community = values.remove(COMMUNITY).unwrap_or_default();
    values.retain(|name, _| TASK_SETTINGS.iter().any(|setting| setting.name == name));
    if stored.is_none() && form.get("name").is_empty() {
        values.insert("name".to_owned(), default_name(form.get("network")));
    }
    let mut command = service::save_command(view.app(), stored.map(|settings| settings.name.clone()), values);
    command.start_scan = stored.is_none();
    let result = async {
        if !form.is_valid() {
            return Err(ApiError::bad_request(""));
        }
        if !community.is_empty() {
            add_community(&view.caller, &mut command, &form, &community).await?;
        }
        Box::pin(view.caller.execute(&command)).await
    };
    match result.await {
        Ok(saved) => Ok(flash::redirect_after_save(&page_url(&saved.output), &saved)),
        Err(error) => {
            form.add_errors(&error);
            form.discard_secrets(&[COMMUNITY]);
            Ok((error.status, render(view, stored, &form)).into_response())
        }
    }
}

pub(super) async fn new(view: View) -> Result<Response, ErrorPage> {
    Ok(prefilled(&view, FormState::default())?)
}

/// Renders the form for a new task with what the user has entered elsewhere.
pub(crate) fn prefilled(view: &View, mut form: FormState) -> Result<Response, ApiError> {
    require_all_groups(view)?;
    held_secrets::hold(&mut form, &[COMMUNITY], view.caller.name())?;
    Ok(render(view, None, &form))
}

pub(super) async fn add(view: View, CsrfForm(input): CsrfForm<SettingValues>) -> Result<Response, ErrorPage> {
    require_all_groups(&view)?;
    save(&view, None, input).await
}

pub(super) async fn edit(view: View, Path(name): Path<String>) -> Result<Response, ErrorPage> {
    require_all_groups(&view)?;
    let task = view.store()?.discovery_task(&name).await?;
    Ok(render(&view, Some(&task.settings), &FormState::default()))
}

pub(super) async fn set(
    view: View,
    Path(name): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    require_all_groups(&view)?;
    let task = view.store()?.discovery_task(&name).await?;
    save(&view, Some(&task.settings), input).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_community_is_limited_to_the_entered_networks() {
        assert_eq!(allowed_targets("10.0.0.0/24, 10.1.0.9", "a").unwrap(), "10.0.0.0/24@a, 10.1.0.9@a");
        assert_eq!(
            allowed_targets("10.0.0.5-16", "").unwrap(),
            "10.0.0.5/32, 10.0.0.6/31, 10.0.0.8/29, 10.0.0.16/32"
        );
        assert!(allowed_targets("*", "").is_err());
        assert_eq!(default_name("10.0.0.0/24, 10.1.0.9"), "10.0.0.0_24");
    }
}
