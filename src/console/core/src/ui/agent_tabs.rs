//! The header and the tabs that all pages of an agent share.

use crate::ui::format::{badge, emphasized_badge, state_label};
use crate::ui::layout::View;
use crate::ui::menu::{self, Menu};
use elpis_reports::labels::group_label;
use elpis_store::AgentRow;
use maud::{Markup, html};

/// Renders the header of an agent's page. `active_tab` is the end of the tab's path, such as `/graphs`.
pub fn header(view: &View, row: &AgentRow, active_tab: &str) -> Markup {
    let agent_url = format!("/agents/id:{}", row.agent.id);
    let mut tabs = menu::entries(view.features, Menu::Agent, view.caller.access());
    tabs.retain(|tab| view.may_open_in(tab.path, row.agent.group));
    html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } @if !row.group.is_empty() { " / " a href={"/agents?group=" (row.agent.group)} { (group_label(&row.group)) } } }
        div.head {
            h1 { (row.agent.alias) } (emphasized_badge(row.severity.as_str(), state_label(row.severity.as_str())))
            @if row.counts.fired > 0 { (badge("alert_fired")) }
            @if row.agent.disabled { span.sub { "disabled" } }
            @if view.may_open_in("/checks/add", row.agent.group) { div.tools.end { a.button href={"/checks/add?agent=id:" (row.agent.id)} { "Add a check" } a.button href={"/snmp/browse?agent=id:" (row.agent.id)} { "Browse device" } } }
        }
        nav.tabs.wrapping aria-label="Agent pages" {
            @for tab in tabs {
                @let suffix = tab.path.rsplit('}').next().unwrap_or_default();
                a href={(agent_url) (suffix)} aria-current=[(suffix == active_tab).then_some("page")] { (tab.label) }
            }
        }
    }
}
