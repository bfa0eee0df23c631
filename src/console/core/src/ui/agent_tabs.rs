//! The header and the tabs that all pages of an agent share.

use crate::ui::format::{badge, emphasized_badge, state_label};
use crate::ui::layout::View;
use crate::ui::menu::{self, Menu};
use elpis_reports::labels::group_label;
use elpis_store::AgentRow;
use maud::{Markup, html};

/// The tabs that concern the software on a host.
const SOFTWARE_TABS: [&str; 4] = ["/contacts", "/inventory", "/logs", "/config"];
/// This page has a button instead of a tab, unless it is open.
const CONNECT: &str = "/connect";

fn suffix(route: &str) -> &str {
    route.rsplit('}').next().unwrap_or_default()
}

/// Renders the header of an agent's page. `active_tab` is the end of the tab's path, such as `/graphs`.
pub fn header(view: &View, row: &AgentRow, active_tab: &str) -> Markup {
    let agent_url = format!("/agents/id:{}", row.agent.id);
    let mut tabs = menu::entries(view.features, Menu::Agent, view.caller.access());
    let may_open = |route: &str| view.may_open_in(route, row.agent.group);
    let applies = |tab: &str| tab != CONNECT && !(row.is_agentless() && SOFTWARE_TABS.contains(&tab));
    tabs.retain(|tab| may_open(tab.path) && (suffix(tab.path) == active_tab || applies(suffix(tab.path))));
    let actions = [
        ("Downtime", "/downtimes/new", "?agents="),
        ("Apply template", "/templates/apply", "?agents="),
        ("Add a check", "/checks/add", "?agent=id:"),
    ];
    html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } @if !row.group.is_empty() { " / " a href={"/agents?group=" (row.agent.group)} { (group_label(&row.group)) } } }
        div.head {
            h1 { (row.agent.alias) } (emphasized_badge(row.severity.as_str(), state_label(row.severity.as_str())))
            @if row.counts.fired > 0 { (badge("alert_fired")) }
            @if row.agent.disabled { span.sub { "disabled" } }
            div.tools.end.agent-actions {
                @for (label, route, parameter) in actions { @if may_open(route) { a.button href={(route) (parameter) (row.agent.id)} { (label) } } }
                @if active_tab != CONNECT && may_open("/agents/{key}/connect") { a.button href={(agent_url) (CONNECT)} { "Connect" } }
            }
        }
        nav.tabs.wrapping aria-label="Agent pages" {
            @for tab in tabs {
                @let suffix = suffix(tab.path);
                a href={(agent_url) (suffix)} aria-current=[(suffix == active_tab).then_some("page")] { (tab.label) }
            }
        }
    }
}
