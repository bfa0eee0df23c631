//! The parts of an overview that describe the agent itself.

use super::family::Family;
use crate::custom_fields;
use elpis_console_admin::pinning;
use elpis_console_collection::enrollment;
use elpis_console_core::ui::{ErrorPage, View, ellipsize, format, tags};
use elpis_i18n::{html, localize_quoting, tr};
use elpis_monitor::custom_field::{DisplayedField, display_all};
use elpis_monitor::time::format_duration;
use elpis_monitor::{AgentInfo, AgentOverrides, CLOCK_SKEW_WARNING_S, Remark, safe_mode};
use elpis_reports::labels::group_label;
use elpis_store::agent_review::AddressChangeRow;
use elpis_store::{AgentRow, ModuleRow};
use maud::Html;

/// Maximum number of address changes to list.
const MAX_ADDRESS_CHANGES: usize = 5;

pub(super) struct Details {
    pub(super) notices: Html,
    pub(super) report_errors: Html,
    pub(super) panels: Html,
}

impl Details {
    pub(super) async fn load(
        view: &View,
        row: &AgentRow,
        modules: &[ModuleRow],
    ) -> Result<Details, ErrorPage> {
        let (store, id) = (view.store()?, row.agent.id);
        let (systems, info, overrides, addresses) = tokio::try_join!(
            store.operating_systems(),
            store.agent_info(id),
            store.agent_overrides(id),
            store.address_history(id),
        )?;
        let family = Family::load(&store, id, view.now).await?;
        let system = systems
            .into_iter()
            .find(|(id, _)| *id == row.agent.os)
            .map_or_else(String::new, |(_, name)| name);
        let identity = Box::pin(enrollment::identity_line(view, &row.agent.name)).await?;
        let pin = match store.agent_site(id).await?.as_str() {
            "" => pinning::summary::fact(view, store.effective_pin(id).await?.as_ref()),
            site => html! { dt { "Site" } dd { (site) } },
        };
        let policies = Box::pin(elpis_console_collection::policies::origin::agent_fact(&store, id)).await?;
        let fields = display_all(&store.custom_field_definitions().await?, &overrides.fields, &info.fields);
        let facts = facts(view, row, &system, (&info, &overrides, &fields), (&identity, &pin, &policies));
        Ok(Details {
            notices: notices(row, modules, &info, &overrides),
            report_errors: html! { @if !info.remarks.is_empty() {
                section.panel { header { h2 { "Report errors" } span.muted { "data that could not be processed" } } (report_errors(&info.remarks)) }
            } },
            panels: html! {
                section.panel { header { h2 { "Details" } (custom_fields::agent_page::edit_link(view, row)) } div.pad { (facts) } }
                (family.panel())
                @if !addresses.is_empty() { (address_history(view, &addresses)) }
            },
        })
    }
}

fn notices(row: &AgentRow, modules: &[ModuleRow], info: &AgentInfo, overrides: &AgentOverrides) -> Html {
    let is_in_safe_mode =
        modules.iter().any(|one| safe_mode::is_paused(one.state.status, &one.state.last_error));
    html! {
        @if is_in_safe_mode {
            p.note { strong { "Safe mode. " } "While " (overrides.safe_mode) " is critical, the other modules are paused: their checks do not run, their samples are ignored, and they raise no alerts." }
        }
        @if info.clock_behind_s.abs() > CLOCK_SKEW_WARNING_S {
            p.note {
                strong { "The agent's clock is " (format_clock_skew(info.clock_behind_s)) ". " }
                @if info.clock_behind_s.abs() < i64::from(row.agent.interval_s) { "Its samples are stored with the wrong time. " }
                @else { "Elpis corrects the times of its samples. " }
                "Check the time synchronization and the time zone on its host."
            }
        }
    }
}

/// Renders the parts of an agent's reports that could not be processed.
fn report_errors(list: &[Remark]) -> Html {
    html! {
        table { tbody { @for remark in list.iter().take(20) { tr {
            td.text { @if !remark.module.is_empty() { strong { (ellipsize(&remark.module, 60)) } ": " } (ellipsize(&localize_quoting(&remark.text), 300)) }
        } } } }
        @if list.len() > 20 { div.empty { (list.len() - 20) " more" } }
    }
}

fn address_history(view: &View, changes: &[AddressChangeRow]) -> Html {
    html! {
        section.panel {
            header { h2 { "Address changes" } }
            table { tbody { @for change in changes.iter().take(MAX_ADDRESS_CHANGES) { tr {
                td.text { span.mono { (change.new) } @if !change.old.is_empty() { span.under-line { "was " (change.old) } }
                    span.under-line { (view.timestamp(change.timestamp)) }
                }
            } } } }
            @if changes.len() > MAX_ADDRESS_CHANGES {
                div.empty { (changes.len() - MAX_ADDRESS_CHANGES) " more; " code { "elpis agent addresses" } " lists all." }
            }
        }
    }
}

/// Formats an agent's clock skew, such as `5 min behind`.
fn format_clock_skew(behind_s: i64) -> String {
    let skew = format::format_elapsed(behind_s.abs() + 1, 1);
    if behind_s > 0 { tr!("{skew} behind") } else { tr!("{skew} ahead") }
}

fn facts(
    view: &View,
    row: &AgentRow,
    system: &str,
    (info, overrides, fields): (&AgentInfo, &AgentOverrides, &[DisplayedField]),
    (identity, pin, policies): (&Html, &Html, &Html),
) -> Html {
    let agent = &row.agent;
    let other_addresses: Vec<&str> =
        info.addresses.iter().chain(&overrides.addresses).map(String::as_str).collect();
    html! {
        dl.facts {
            dt { "Name" } dd.mono { (agent.name) }
            @if !row.is_agentless() { dt { "Identity" } dd { (identity) } }
            dt { "Address" } dd.mono { @if agent.address.is_empty() { "–" } @else { (agent.address) } }
            @if !other_addresses.is_empty() { dt { "Other addresses" } dd.mono { (ellipsize(&other_addresses.join(", "), 500)) } }
            dt { "Group" } dd { (group_label(&row.group)) }
            @if !agent.tags.is_empty() { dt { "Tags" } dd { (tags::links(&agent.tags, "/agents")) } }
            (pin)
            (policies)
            @if !row.is_agentless() || !matches!(system, "" | "Other") { dt { "Operating system" } dd { @if system == "Other" { "Other" } @else { (system) } " " (agent.os_version) } }
            dt { "Interval" } dd { (format_duration(agent.interval_s)) }
            dt { "Last contact" } dd { @if agent.last_contact > 0 { (view.relative_time(agent.last_contact)) " ago" } @else { (view.relative_time(agent.last_contact)) } }
            @if info.clock_behind_s != 0 { dt { "Clock skew" } dd { (format_clock_skew(info.clock_behind_s)) } }
            @for field in fields { dt { (ellipsize(&field.name, 60)) } dd { (custom_fields::agent_page::value(field)) } }
            @if !agent.custom_id.is_empty() { dt { "Custom ID" } dd.mono { (agent.custom_id) } }
            @if !agent.agent_version.is_empty() { dt { "Agent version" } dd { (agent.agent_version) } }
            @if !agent.comments.is_empty() { dt { "Description" } dd { (ellipsize(&agent.comments, 500)) } }
        }
    }
}
