//! The live Cluster page: nodes, leases, shards, shard moves, and failovers with their measured timings.
//! Works without the database.

use super::database;
use crate::app::App;
use crate::features::FEATURES;
use crate::features::join;
use crate::node_status::{Event, Failover, Node, Profile, Status};
use crate::ui::count_of;
use crate::ui::layout::{LiveUpdate, View, format_fault_tolerance};
use crate::ui::menu::{self, Menu};
use crate::ui::{ellipsize, format_utc, labelled_badge, relative_time};
use axum::extract::State;
use axum::response::Response;
use elpis_monitor::Role;
use elpis_node_api::NodeApiError;
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of failovers and events to show.
pub(crate) const MAX_ENTRIES: usize = 12;

pub(crate) async fn show(State(app): State<Arc<App>>, view: View) -> Response {
    let status = app.node.get().await;
    let content = body(status.as_deref(), app.link.cluster_now_ms(), view.person.role);
    view.render("Cluster", "Cluster", &LiveUpdate::Stream("/live/cluster"), &content)
}

/// Renders the part of the page that is updated live.
pub(crate) fn body(status: Result<&Status, &NodeApiError>, now_ms: i64, role: Role) -> Markup {
    let status = match status {
        Ok(status) => status,
        Err(error) => {
            return html! {
                div.head { h1 { "The node daemon is not responding" } }
                p.note.bad { (error) }
            };
        }
    };
    html! {
        div.head {
            h1 { "Cluster " (status.cluster) }
            span.sub { "generation " (status.generation) " · term " (status.term) }
            div.tools.end {
                @for entry in menu::entries(FEATURES, Menu::Cluster, role) { a.button href=(entry.path) { (entry.label) } }
            }
        }
        @if status.state == "given-up" { p.note.bad { (status.reason) } }
        @if !status.warnings.is_empty() { ul.note { @for text in status.warnings.iter().take(8) { li { (text) } } } }
        (summary(status))
        div.stack {
            @if !status.waiting.is_empty() || status.accept.is_some() {
                section.panel { header { h2 { "Machines waiting to join" } span.muted { "as announced by the machines on this network" } }
                    (join::page::waiting_machines(status)) }
            }
            section.panel { header { h2 { "Nodes" } span.muted { "viewed from " (local_node_name(status)) } } (node_table(status)) }
            section.panel {
                header { h2 { "Failovers" } span.muted { "times are measured from the failed node's last heartbeat" } }
                (failover_list(&status.failovers, now_ms / 1000))
            }
            @if status.database.primary.is_some() {
                section.panel {
                    header { h2 { "Primary database changes" } span.muted { "times are measured from when the master started the change" } }
                    (database::primary_changes(status, now_ms / 1000))
                }
            }
            section.panel { header { h2 { "Node log" } } (event_table(&status.events, now_ms / 1000)) }
        }
    }
}

fn local_node_name(status: &Status) -> &str {
    status
        .nodes
        .iter()
        .find(|node| Some(node.id) == status.node)
        .map_or("this node", |node| node.name.as_str())
}

fn summary(status: &Status) -> Markup {
    let state = status.tolerance_state();
    let owned = if status.shards.owned < status.shards.total { "critical" } else { "normal" };
    html! {
        dl.tell {
            div { dt { "Fault tolerance" } dd { (labelled_badge(state, &format_fault_tolerance(status.can_lose))) small { (status.reason) } } }
            div { dt { "Master" } dd { (status.master.as_deref().unwrap_or("none")) small { (master_description(status)) } } }
            div { dt { "Shards" } dd {
                (labelled_badge(owned, &format!("{} of {}", status.shards.owned, status.shards.total)))
                small { "units of monitoring work assigned to active nodes" @if status.moves > 0 { ", " (status.moves) " moving" } }
            } }
            @if let Some(profile) = &status.profile {
                div { dt { "Timing profile" } dd { (profile.wanted) small { (profile_description(profile)) } } }
            }
            div { dt { "Database" } dd {
                @if let Some(primary) = &status.database.primary { (primary) " " }
                (database::summary(&status.database))
            } }
            @for (address, node) in &status.addresses {
                div { dt { "Virtual IP" } dd { (address) small { "assigned to " @if node.is_empty() { "no node yet" } @else { (node) } } } }
            }
        }
    }
}

/// Describes the progress of a timing profile change or, if there is none, the profile that the measured
/// headroom allows.
fn profile_description(profile: &Profile) -> String {
    if !profile.settled {
        return match profile.waits.as_str() {
            "" => format!("change in progress; leases follow the {} profile", profile.lease_profile),
            waits => format!(
                "change in progress; leases follow the {} profile; waiting for {waits}",
                profile.lease_profile
            ),
        };
    }
    match profile.fits.as_str() {
        "" => String::new(),
        fits => format!("sets failover speed; measured delays allow the {fits} profile"),
    }
}

/// Describes the master's role, or why there is no master.
fn master_description(status: &Status) -> String {
    let Some(quorum_loss) = &status.majority else {
        let description = match status.master {
            Some(_) => "grants leases and assigns work",
            None => "an election is in progress, or most nodes are down",
        };
        return description.to_owned();
    };
    let since = format_utc(quorum_loss.since / 1000, "%Y-%m-%d %H:%M:%S");
    let mut text = format!("{}; no contact with a master since {since}", quorum_loss.text);
    if !quorum_loss.command.is_empty() {
        text.push_str(&format!(
            "; if they are permanently lost, run on {}: {}",
            quorum_loss.on, quorum_loss.command
        ));
    }
    text
}

fn state(node: &Node) -> Markup {
    match node.state.as_str() {
        "up" => labelled_badge("normal", "up"),
        "draining" => labelled_badge("warning", "draining"),
        "joining" => labelled_badge("not_init", "joining"),
        "down" => labelled_badge("critical", "down"),
        other => labelled_badge("unknown", other),
    }
}

fn node_table(status: &Status) -> Markup {
    if status.nodes.is_empty() {
        return html! { div.empty { strong { "No nodes yet" } "This node is not part of a cluster. Run " code { "elpis cluster init" } " to create one, or " code { "elpis join" } " to join one." } };
    }
    let has_managed_database = status.database.primary.is_some();
    html! {
        div.scroll tabindex="0" role="region" aria-label="Nodes" { table {
            thead { tr { th { "State" } th { "Node" } th { "Role" } th { "Lease" } th { "Shards" } th { "Network check shards" } @if has_managed_database { th { "Database" } th { "Disk" } } th { "Services" } th.num { "Session" } th { "Address" } } }
            tbody { @for node in &status.nodes { tr data-node=(node.name) {
                td { (state(node)) }
                td.name { strong { (node.name) } " " span.muted { "ID " (node.id) } }
                td.nowrap { @if status.master.as_deref() == Some(&node.name) { strong { "master" } } @else if node.voter { "voter" } @else { "learner" } }
                td.nowrap { (lease_badge(node)) }
                td.nowrap { (meter(node.shards, status.shards.total)) (node.shards) }
                td.nowrap { (meter(node.probes, status.shards.total)) (node.probes) }
                @if has_managed_database { td.nowrap { (database::role_badge(node)) } td.nowrap { (database::disk_space(node)) } }
                td { (service_states(node)) (node_limitations(node)) }
                td.num { (node.session) }
                td.mono.nowrap { (node.address) }
            } } }
        } }
    }
}

/// Renders whether a node holds a valid lease. The remaining time is omitted, because it changes with every
/// update.
fn lease_badge(node: &Node) -> Markup {
    match node.lease_ms_left {
        ms if ms > 0 => labelled_badge("normal", "valid"),
        _ if node.state == "up" || node.state == "draining" => labelled_badge("critical", "none"),
        _ => html! { span.muted { "none" } },
    }
}

fn meter(count: u64, total: u64) -> Markup {
    let width = count as f64 / total.max(1) as f64 * 100.0;
    html! { svg.share.meter viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true" { rect.own x="0" y="0" width=(format!("{width:.1}")) height="8" {} } }
}

/// Renders a node's disabled roles, and the reasons why it is unhealthy or cannot run checks.
fn node_limitations(node: &Node) -> Markup {
    let off = |role: &str| node.roles_off.iter().any(|off| off == role);
    html! {
        @if !node.roles_off.is_empty() { div.muted { "disabled roles: " (node.roles_off.join(", ")) } }
        @if !node.unfit.is_empty() { div.stale { "unhealthy: " (node.unfit) } }
        @if !node.cannot_probe.is_empty() && !off("network-server") && node.cannot_probe != node.unfit {
            div.stale { "cannot run checks: " (node.cannot_probe) }
        }
    }
}

fn service_states(node: &Node) -> Markup {
    let up = node.services.values().filter(|state| *state == "up").count();
    html! {
        @if node.services.is_empty() { span.muted { "unknown" } }
        @else if up == node.services.len() { (labelled_badge("normal", &format!("all {up} up"))) }
        @else { div.services { @for (name, state) in &node.services {
            @let mark = match state.as_str() { "up" => "normal", "starting" => "not_init", "hung" => "warning", _ => "critical" };
            (labelled_badge(mark, &format!("{name} {state}")))
        } } }
    }
}

fn failover_list(list: &[Failover], now: i64) -> Markup {
    if list.is_empty() {
        return html! { div.empty { strong { "No failovers yet" } "When a node fails, a timeline of the failover appears here." } };
    }
    let scale_ms = list.iter().take(MAX_ENTRIES).filter_map(end_ms).max().unwrap_or(0).max(3000);
    html! { ol.timeline { @for failover in list.iter().take(MAX_ENTRIES) { li data-lost=(failover.node) {
        div.what {
            strong { (failover.node) " failed" }
            span.muted { (relative_time(now, failover.at / 1000)) " ago, at " (format_utc(failover.at / 1000, "%Y-%m-%d %H:%M:%S")) }
            span { (count_of(failover.moved, "shard")) " moved" }
            @if let Some(n) = failover.missed { span { (n) " scheduled runs missed" } }
            @if let Some(n) = failover.recorded_twice { @if n > 0 { (labelled_badge("critical", &format!("{n} recorded twice"))) } @else { span { "0 recorded twice" } } }
            @if !failover.reason.is_empty() { span.muted { (failover.reason) } }
        }
        (failover_timeline(failover, scale_ms))
    } } } }
}

fn end_ms(failover: &Failover) -> Option<i64> {
    failover.first_result_ms.or(failover.reassigned_ms).or(Some(failover.detected_ms))
}

/// Renders a failover's detection, reassignment and first result on a timeline. All timelines on the page
/// share one scale, which ends at `scale_ms`.
fn failover_timeline(failover: &Failover, scale_ms: i64) -> Markup {
    let x = |ms: i64| 6.0 + (ms.clamp(0, scale_ms) as f64 / scale_ms as f64 * 940.0).round();
    let milestones: Vec<(i64, &str)> = [
        (Some(failover.detected_ms), "detected"),
        (failover.reassigned_ms, "reassigned"),
        (failover.first_result_ms, "first result"),
    ]
    .into_iter()
    .filter_map(|(ms, label)| Some((ms?, label)))
    .collect();
    let descriptions: Vec<String> = milestones.iter().map(|(ms, label)| format!("{label} {ms} ms")).collect();
    let starts = std::iter::once(0).chain(milestones.iter().map(|stop| stop.0));
    // Shift the labels of close milestones to the right so that they do not overlap.
    let mut next_free_x = 0.0_f64;
    let labels: Vec<f64> = milestones
        .iter()
        .map(|(ms, label)| {
            let width = 6.2 * (label.len() + ms.to_string().len() + 5) as f64;
            let at = (x(*ms) - width / 2.0).clamp(next_free_x, (960.0 - width).max(next_free_x));
            next_free_x = at + width + 10.0;
            at
        })
        .collect();
    html! {
        svg viewBox="0 0 960 44" preserveAspectRatio="xMinYMid meet" role="img" aria-label=(descriptions.join(", ")) {
            line.rail x1="6" x2="946" y1="14" y2="14" {}
            @for ((start, (end, _)), kind) in starts.zip(&milestones).zip(["gone", "move", "wait"]) {
                line class=(kind) x1=(x(start)) x2=(x(*end)) y1="14" y2="14" {}
            }
            circle.dot cx="6" cy="14" r="4" {}
            @for ((ms, label), at) in milestones.iter().zip(&labels) {
                circle.dot cx=(x(*ms)) cy="14" r="4" {}
                text x=(at) y="36" { (label) " " tspan.ms { (ms) " ms" } }
            }
        }
    }
}

fn event_table(list: &[Event], now: i64) -> Markup {
    if list.is_empty() {
        return html! { div.empty { "No log entries." } };
    }
    html! { div.scroll { table { tbody { @for event in list.iter().take(MAX_ENTRIES) { tr {
        td.nowrap.muted { (relative_time(now, event.at_ms / 1000)) }
        td.nowrap { (event.role) }
        td.nowrap { (event.kind) }
        td.text { (ellipsize(&event.text, 400)) }
    } } } } } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_status::QuorumLoss;

    #[test]
    fn shows_disabled_roles_and_check_failures() {
        let node = Node {
            name: "north".into(),
            shards: 7,
            probes: 9,
            roles_off: vec!["console".into()],
            cannot_probe: "network-server is <down>".into(),
            ..Node::default()
        };
        let mut status = Status { state: "member".into(), nodes: vec![node], ..Status::default() };
        let render = |status: &Status| body(Ok(status), 0, Role::Admin).into_string();
        let page = render(&status);
        for expected in
            ["disabled roles: console", "cannot run checks: network-server is &lt;down&gt;", "</svg>9"]
        {
            assert!(page.contains(expected), "{expected}: {page}");
        }
        status.nodes[0].roles_off = vec!["network-server".into()];
        assert!(
            !render(&status).contains("cannot run checks"),
            "a disabled network server is not reported as a fault"
        );
    }

    #[test]
    fn shows_quorum_loss_with_recovery_command() {
        let mut status = Status { state: "member".into(), ..Status::default() };
        let render = |status: &Status| body(Ok(status), 0, Role::Admin).into_string();
        assert!(render(&status).contains("an election is in progress"));
        status.majority = Some(QuorumLoss {
            text: "no majority: n<1> does not answer".into(),
            since: 1_000,
            on: "n2".into(),
            command: "elpis cluster recover --survivors n2".into(),
        });
        let page = render(&status);
        for expected in ["n&lt;1&gt; does not answer", "run on n2: elpis cluster recover --survivors n2"] {
            assert!(page.contains(expected), "{expected}: {page}");
        }
        status.state = "given-up".into();
        status.reason = "the cluster went on without this node".into();
        assert!(render(&status).contains("went on without this node"));
    }
}
