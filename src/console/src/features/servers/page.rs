//! The data servers and network servers of all nodes, with their queues.

use super::service::{server_status, server_type};
use crate::app::App;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, labelled_badge, relative_time, url_encode};
use axum::extract::State;
use axum::response::Response;
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_store::ServerRow;
use maud::{Markup, html};
use std::sync::Arc;

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    let servers = view.caller.store(&app)?.servers().await?;
    let body = html! {
        div.head {
            h1 { "Servers" } span.sub { "load of each data server and network server" }
            div.tools.end {
                @if !servers.is_empty() { a.button href={"/agents/" (url_encode(AGENT_NAME))} { "Self-monitoring" } }
                a.button href="/cluster" { "Cluster" }
            }
        }
        section.panel {
            @if servers.is_empty() {
                div.empty { strong { "No servers listed yet" } "They appear once all nodes run a version with self-monitoring." }
            } @else { div.scroll tabindex="0" role="region" aria-label="Servers" { table {
                thead { tr {
                    th { "Status" } th { "Node" } th { "Type" } th.num { "Queued" } th.num { "Lag" } th.num { "Threads" }
                    th { "Uptime" } th { "Version" }
                } }
                tbody { @for server in &servers { (row(server, view.now)) } }
            } } }
        }
    };
    Ok(view.render("Servers", "Cluster", &LiveUpdate::Refresh(5), &body))
}

fn row(server: &ServerRow, now: i64) -> Markup {
    let status = server_status(server, now);
    let state = match status {
        "up" => "normal",
        "stopped" => "not_init",
        "down" => "critical",
        _ => "unknown",
    };
    let if_up = |text: Markup| {
        if status == "up" {
            text
        } else {
            html! { span.muted { "–" } }
        }
    };
    html! {
        tr {
            td.nowrap { (labelled_badge(state, status)) }
            td.nowrap { strong { (server.name) } @if server.is_master { " " span.muted { "master" } } }
            td.nowrap { (server_type(server)) }
            td.num { (if_up(html! { (server.queued) })) }
            td.num.nowrap { (if_up(html! { (server.lag_s) " s" })) }
            td.num { (if_up(html! { (server.threads) })) }
            td.nowrap { (if_up(relative_time(now, server.started))) }
            td.nowrap { (server.version) }
        }
    }
}
