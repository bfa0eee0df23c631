//! The form for adding a network check.

use super::service::add_one;
use crate::app::App;
use crate::auth::CsrfForm;
use crate::http::query::Query;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, labelled_badge, url_encode};
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use elpis_api::checks::AddCheckRequest;
use elpis_api::time::TimeInput;
use maud::html;
use serde::Deserialize;
use std::sync::Arc;

#[derive(Default, Deserialize)]
pub(crate) struct AddCheckQuery {
    agent: Option<String>,
}

pub(crate) async fn show(view: View, Query(query): Query<AddCheckQuery>) -> Response {
    view.add_check_page("", query.agent.as_deref().unwrap_or_default(), "")
}

#[derive(Deserialize)]
pub(crate) struct AddCheckForm {
    check: String,
    agent: String,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<AddCheckForm>,
) -> Result<Response, ErrorPage> {
    let (check, agent) = (form.check.trim().to_owned(), form.agent.trim().to_owned());
    let request = AddCheckRequest {
        check: check.clone(),
        agent: Some(agent.clone()).filter(|agent| !agent.is_empty()),
        name: None,
        interval_s: TimeInput::default(),
    };
    Ok(match add_one(&view.caller, &app, request).await {
        Ok(added) => Redirect::to(&format!("/agents/{}", url_encode(&added.agent))).into_response(),
        Err(error) => (error.status, view.add_check_page(&check, &agent, &error.message)).into_response(),
    })
}

/// Example checks, each with a description of what it measures.
const EXAMPLES: [(&str, &str); 8] = [
    ("ping 10.0.0.1", "whether the host is reachable; latency 10.0.0.1: its round-trip time in ms"),
    ("ping 10.0.0.1 packets 5", "down only if all 5 packets are lost (default: 2 packets)"),
    ("tcp mail:25 retries 3", "down only if 4 consecutive connection attempts fail (default: 2 attempts)"),
    ("tcp mail:25", "whether the port accepts connections"),
    (
        "tcp web:80 send \"GET / HTTP/1.0^M^M\" expect \"200 OK\"",
        "whether the response contains the expected text",
    ),
    ("udp 10.0.0.1:53 send x", "whether there is any response"),
    (
        "snmp 10.0.0.1 1.3.6.1.2.1.1.3.0 public",
        "a numeric value; snmp-rate: its increase per second; snmp-text: a text value",
    ),
    ("tcp-number 10.0.0.1:7000 send \"GET temperature^M\"", "the response as a number; tcp-text: as text"),
];

impl View {
    /// Renders the "Add a check" page. `check` and `agent` are the entered values. `error` is the reason why
    /// the check was not added, or empty.
    pub(crate) fn add_check_page(&self, check: &str, agent: &str, error: &str) -> Response {
        let body = html! {
            div.head { h1 { "Add a check" } a href="/agents" { "Back to agents" } }
            section.panel.account {
                header { h2 { "Network check" } span.muted { "runs on whichever node is assigned to it" } }
                form.pad method="post" action="/checks/add" {
                    @if !error.is_empty() { p.error role="alert" { (labelled_badge("critical", "")) " " (error) } }
                    (self.csrf())
                    label { "Check" input type="text" name="check" value=(check) placeholder="ping 10.0.0.1" maxlength="2000" required autocomplete="off" spellcheck="false"; }
                    label { "Agent (optional; defaults to an agent named after the target, which is created if \
                        necessary)" input type="text" name="agent" value=(agent) maxlength="255" autocomplete="off" spellcheck="false"; }
                    button.button.main { "Add check" }
                }
            }
            section.panel { div.scroll { table { thead { tr { th { "Example" } th { "Result" } } }
                tbody { @for (text, description) in EXAMPLES { tr { td.mono { (text) } td { (description) } } } } } } }
            p.muted { "CLI: " code { "elpis check add \"ping 10.0.0.1\"" } ", or " code { "--from FILE" }
                " to add many at once. API: " code { "POST /api/v1/checks" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.render("Add a check", "Agents", &LiveUpdate::Refresh(0), &body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_examples_parse() {
        for (text, _) in EXAMPLES {
            assert!(crate::features::checks::parse::parse(text, None, 0).is_ok(), "{text}");
        }
    }
}
