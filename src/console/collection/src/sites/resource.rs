//! Sites as a resource.

use super::{ADD, DELETE, LIST, SET};
use axum::response::Response;
use elpis_api::sites as api;
use elpis_console_core::app::App;
use elpis_console_core::config::Plan;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::{Description, Operations, Resource, Routes, Save};
use elpis_console_core::ui::format::with_code;
use elpis_console_core::ui::list::Column;
use elpis_console_core::ui::{View, labelled_badge, url_encode};
use elpis_i18n::{countable, html, localize_quoting, tr, tr_in};
use elpis_monitor::setting::Setting;
use elpis_reports::labels::group_label;
use elpis_store::sites::{
    DeleteSite, Poller, SITE_SETTINGS, SaveSite, Site, SiteHealth, SiteOrigin, SiteRow, find_site,
};
use elpis_store::{AnyCommand, SaveMode, ScopedStore};
use maud::Html;

pub(super) struct Sites;

pub(super) fn site_path(name: &str) -> String {
    format!("/sites/{}", url_encode(name))
}

fn state_label(state: &str) -> &'static str {
    match state {
        "connected" => tr_in("site", "connected"),
        "degraded" => tr_in("site", "degraded"),
        "lost" => tr_in("site", "not connected"),
        _ => tr_in("site", "no poller yet"),
    }
}

/// Renders the state of a site or a poller.
pub(super) fn state_badge(state: &str) -> Html {
    let class = match state {
        "connected" => "normal",
        "degraded" => "warning",
        "lost" => "critical",
        _ => "not_init",
    };
    labelled_badge(class, state_label(state))
}

fn describe_poller(poller: &Poller, now: i64) -> api::SitePoller {
    let (status, problem) = (poller.status.clone(), poller.problem(now));
    let state = match problem {
        _ if !poller.is_connected(now) => "lost",
        Some(_) => "degraded",
        None => "connected",
    };
    api::SitePoller {
        name: poller.name.clone(),
        state: state.to_owned(),
        problem: problem.unwrap_or_default(),
        last_seen: poller.last_seen,
        node: status.node,
        address: status.address,
        version: status.version,
        runs_plugins: status.runs_plugins,
        checks: status.checks,
        buffered_bytes: status.buffered_bytes,
    }
}

/// Plans the section of a configuration file.
pub(super) async fn plan(plan: &mut Plan, value: serde_json::Value) -> Result<(), ApiError> {
    let rows = plan.store.sites().await?;
    for (name, object) in Plan::named_items(value)? {
        let stored = find_site(&rows, &name).ok().map(|row| &row.site);
        let values = plan.values(&format!("site {name}"), SITE_SETTINGS, stored, object);
        plan.sites.push(SaveSite { name, values, mode: SaveMode::AddOrChange, origin: SiteOrigin::File });
    }
    Ok(())
}

impl Resource for Sites {
    /// A site, and the number of its agents.
    type Row = (SiteRow, u64);
    type Object = Site;
    type Response = api::Site;

    const DESCRIPTION: Description = Description {
        subtitle: "remote networks with pollers",
        purpose: "A site is a network that the cluster cannot reach. A poller there runs its checks, and needs only an outgoing HTTPS connection.",
        name_hint: "Such as branch-1. It cannot be changed later.",
        deletion: "Its pollers will be revoked.",
        refresh_s: 5,
        ..Description::new(countable("site"), "Sites")
    };
    const OPERATIONS: Operations = Operations { list: &LIST, add: &ADD, set: &SET, delete: &DELETE };
    const ROUTES: Routes = Routes::new("/sites", "/sites/new", "/sites/{name}/edit", "/sites/{name}/delete")
        .with_detail("/sites/{name}/pollers");
    const SETTINGS: &'static [Setting<Site>] = SITE_SETTINGS;

    async fn load(store: &ScopedStore) -> Result<Vec<(SiteRow, u64)>, ApiError> {
        let rows = store.sites_with_findings().await?;
        let counts = if rows.is_empty() { Default::default() } else { store.site_agent_counts().await? };
        let with_count = |row: SiteRow| {
            let agents = counts.get(&row.site.name).copied().unwrap_or(0);
            (row, agents)
        };
        Ok(rows.into_iter().map(with_count).collect())
    }

    fn parts((row, _): &(SiteRow, u64)) -> (&str, &Site) {
        (&row.site.name, &row.site)
    }

    fn describe((row, agents): &(SiteRow, u64), app: &App) -> api::Site {
        let (state, problem) = match row.health(app.now()) {
            SiteHealth::Waiting => ("waiting", String::new()),
            SiteHealth::Connected => ("connected", String::new()),
            SiteHealth::Degraded(why) => ("degraded", why),
            SiteHealth::Lost(why) => ("lost", why),
        };
        let Site { name, group, description, .. } = row.site.clone();
        let pollers = row.pollers.iter().map(|poller| describe_poller(poller, app.now())).collect();
        api::Site { name, group, description, state: state.to_owned(), problem, agents: *agents, pollers }
    }

    fn columns(_: &View) -> Vec<Column<'_, api::Site>> {
        vec![
            Column::new("state", tr("Status"), |site: &api::Site| state_label(&site.state).to_owned())
                .markup(|site| state_badge(&site.state)),
            Column::new("name", tr("Site"), |site: &api::Site| site.name.clone()).primary().markup(|site| {
                html! {
                    a href={(site_path(&site.name)) "/pollers"} { (site.name) }
                    @if !site.description.is_empty() { span.under-line { (site.description) } }
                }
            }),
            Column::new("group", tr("Group"), |site: &api::Site| group_label(&site.group).to_string())
                .hide_when_narrow(),
            Column::new("agents", tr("Agents"), |site: &api::Site| site.agents.to_string())
                .rank(|site| site.agents.cast_signed())
                .hide_when_narrow(),
            Column::new("pollers", tr("Pollers"), |site: &api::Site| site.pollers.len().to_string())
                .hide_when_narrow(),
            Column::new("problem", tr("Problem"), |site: &api::Site| site.problem.clone())
                .class("reason")
                .markup(|site| with_code(&localize_quoting(&site.problem))),
        ]
    }

    fn save_command(Save { key, values, mode, .. }: Save) -> Result<AnyCommand, ApiError> {
        Ok(SaveSite { name: key, values, mode, origin: SiteOrigin::Operator }.into())
    }

    fn delete_command(key: String) -> AnyCommand {
        DeleteSite(key).into()
    }

    /// After a failure, the site's page has a button to try again.
    async fn page_after_adding(view: &View, name: &str) -> Option<Response> {
        let page = Box::pin(super::pages::command_page(view, name.trim(), "")).await;
        page.inspect_err(|error| tracing::warn!(why = error.message, "cannot create a new site's token")).ok()
    }
}
