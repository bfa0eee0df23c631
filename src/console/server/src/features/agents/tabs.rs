//! The header and the tabs that all pages of an agent share.

use super::SET;
use crate::features::{checks, users};
use crate::ui::format::{badge, emphasized_badge, group_label, state_label};
use crate::ui::layout::View;
use elpis_store::AgentRow;
use maud::{Markup, html};

/// Renders the header of an agent's page. `active_tab` is `modules`, `graphs`, `contacts`, `inventory`, `logs`,
/// `connect`, `config`, `access` or `settings`.
pub(crate) fn header(view: &View, row: &AgentRow, active_tab: &str) -> Markup {
    let agent_url = format!("/agents/id:{}", row.agent.id);
    let current = |tab: &str| (tab == active_tab).then_some("page");
    html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } @if !row.group.is_empty() { " / " a href={"/agents?group=" (row.agent.group)} { (group_label(&row.group)) } } }
        div.head {
            h1 { (row.agent.alias) } (emphasized_badge(row.severity.as_str(), state_label(row.severity.as_str())))
            @if row.counts.fired > 0 { (badge("alert_fired")) }
            @if row.agent.disabled { span.sub { "disabled" } }
            @if view.may_in(&checks::ADD, row.agent.group) { div.tools.end { a.button href={"/checks/add?agent=id:" (row.agent.id)} { "Add a check" } a.button href={"/snmp/browse?agent=id:" (row.agent.id)} { "Browse device" } } }
        }
        nav.tabs.wrapping aria-label="Agent pages" {
            a href=(agent_url) aria-current=[current("modules")] { "Modules" }
            a href={(agent_url) "/graphs"} aria-current=[current("graphs")] { "Graphs" }
            a href={(agent_url) "/contacts"} aria-current=[current("contacts")] { "Contact rate" }
            a href={(agent_url) "/inventory"} aria-current=[current("inventory")] { "Inventory" }
            a href={(agent_url) "/logs"} aria-current=[current("logs")] { "Logs" }
            a href={(agent_url) "/connect"} aria-current=[current("connect")] { "Connect" }
            a href={(agent_url) "/config"} aria-current=[current("config")] { "Remote configuration" }
            @if view.may_in(&users::AGENT_ACCESS, row.agent.group) { a href={(agent_url) "/access"} aria-current=[current("access")] { "Access" } }
            @if view.may_in(&SET, row.agent.group) { a href={(agent_url) "/settings"} aria-current=[current("settings")] { "Settings" } }
        }
    }
}
