//! Chooses the place from which a user's test run or walk contacts its target.

use elpis_access::Permission::EditChecks;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::View;
use elpis_i18n::{html, tr};
use elpis_monitor::Agent;
use elpis_monitor::format::group_name_for;
use elpis_monitor::site::{parse_setting, selected_by};
use elpis_probe::{Limits, Prober, Vantage};
use elpis_source_api::SiteClient;
use elpis_store::StoreError;
use elpis_store::sites::find_site;
use maud::Html;
use std::sync::Arc;

/// Parses the site setting of a request; empty = none is given.
pub(crate) fn parse(input: Option<&str>) -> Result<String, ApiError> {
    parse_setting(input.unwrap_or_default()).map_err(|why| ApiError::field("site", why))
}

/// Returns the site that a setting selects, or else that of a stored agent; empty = none.
pub(crate) async fn choose_site(
    caller: &Caller,
    setting: &str,
    agent: Option<&Agent>,
) -> Result<String, ApiError> {
    let store = caller.store()?;
    let (site, group) = match (selected_by(setting), agent) {
        ("", Some(agent)) if setting.is_empty() => (store.agent_site(agent.id).await?, agent.group),
        ("", _) => return Ok(String::new()),
        (site, _) => (site.to_owned(), find_site(&store.sites().await?, site)?.group),
    };
    if !site.is_empty() && !caller.access().scope(EditChecks).contains(group.0) {
        let text = "Permission denied: your role does not allow checks in this site. Ask an administrator";
        return Err(StoreError::Forbidden(text.to_owned()).into());
    }
    Ok(site)
}

/// Returns the site that a form selects, or else that of its agent or of the group in which that would be created; empty = none.
pub(crate) async fn site_of_form(
    caller: &Caller,
    site: &str,
    agent: &str,
    group: &str,
) -> Result<String, ApiError> {
    let (store, setting) = (caller.store()?, parse(Some(site))?);
    if !setting.is_empty() {
        return choose_site(caller, &setting, None).await;
    }
    if let Some(row) = store.resolve_agent(agent.trim(), caller.now()).await? {
        return choose_site(caller, "", Some(&row.agent)).await;
    }
    let groups = store.groups().await?;
    let name = group_name_for(group, groups.iter().map(|one| &one.name));
    match groups.iter().find(|one| one.name == name && caller.access().has_in(EditChecks, one.id.0)) {
        Some(group) => Ok(store.group_site(group.id).await?),
        None => Ok(String::new()),
    }
}

/// Renders the choice of a site, if the user sees any.
pub(crate) async fn field(view: &View, form: &FormState, hint: &str) -> Result<Html, ApiError> {
    let sites = view.store()?.sites().await?;
    let names = sites.iter().map(|row| (row.site.name.as_str(), row.site.name.as_str()));
    Ok(html! { @if !sites.is_empty() {
        (form.field("site", tr("Site")).hint(hint).select([("", tr("None"))].into_iter().chain(names)))
    } })
}

/// Returns a poller of a site, or this process for the empty name.
pub(crate) fn of(caller: &Caller, site: &str) -> Vantage {
    let app = caller.app();
    if !site.is_empty() {
        return Vantage::Site(SiteClient::new(&app.link, site));
    }
    // No lease is needed, because no sample is recorded.
    let prober = Prober::new(Limits::default(), Arc::new(|| true));
    Vantage::Here(Arc::new(prober.with_plugin_socket(app.plugin_socket.clone())))
}

/// Returns the words that name a site in an audit record.
pub(crate) fn describe(site: &str) -> String {
    if site.is_empty() { String::new() } else { format!(" in the site {site}") }
}
