//! The form for adding a network check, with a test run.

use super::agent::AgentIndex;
use super::service::add_one;
use super::{TEST, parse, test_run};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::ui::form::{ACTION_FIELD, FormState, Picker, preview_region};
use crate::ui::format::emphasized_badge;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, url_encode};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use elpis_api::checks::{AddCheckRequest, CheckTest, TestCheckRequest};
use elpis_monitor::SettingValues;
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const DEFAULT_INTERVAL_S: &str = "60";
/// The hidden field that names the agent whose creation the page has announced.
const ANNOUNCED_AGENT_FIELD: &str = "new_agent";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct AddCheckQuery {
    agent: String,
}

/// The agent that the check would be added to.
struct Destination {
    name: String,
    /// The notice that the agent will be created; `None` if it exists.
    notice: Option<String>,
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<AddCheckQuery>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::default();
    form.set("agent", query.agent);
    form.set("interval", DEFAULT_INTERVAL_S);
    form.set("interval.unit", "s");
    let destination = find_destination(&view, &app, &mut form).await?;
    if let Some(destination) = &destination {
        form.set("agent", destination.name.clone());
    }
    Ok(render(&view, &form, destination.as_ref(), &html! {}))
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    let destination = find_destination(&view, &app, &mut form).await?;
    let respond = |status: StatusCode, form: &FormState, outcome: Markup| {
        Ok((status, render(&view, form, destination.as_ref(), &outcome)).into_response())
    };
    if form.is_preview() {
        return respond(StatusCode::OK, &form, html! {});
    }
    let Some(request) = read_request(&mut form) else {
        return respond(StatusCode::BAD_REQUEST, &form, html! {});
    };
    if view.caller.performs(&TEST) {
        let request = TestCheckRequest { check: request.check, agent: request.agent };
        return match test_run::run(&view.caller, &app, request).await {
            Ok(test) => respond(StatusCode::OK, &form, test_result(&test)),
            Err(error) => respond(error.status, &form.with_errors(&error.message), html! {}),
        };
    }
    let is_unannounced =
        |agent: &Destination| agent.notice.is_some() && agent.name != form.get(ANNOUNCED_AGENT_FIELD);
    if request.agent.is_some() && destination.as_ref().is_some_and(is_unannounced) {
        form.add_error(
            "agent",
            "no agent has this name; correct it, or select Add check again to create the agent",
        );
        return respond(StatusCode::CONFLICT, &form, html! {});
    }
    match add_one(&view.caller, &app, request).await {
        Ok(added) if added.new => {
            Ok(Redirect::to(&format!("/agents/{}", url_encode(&added.agent))).into_response())
        }
        Ok(added) => {
            form.add_error("name", &format!("{} already has this check, which was not changed", added.agent));
            respond(StatusCode::CONFLICT, &form, html! {})
        }
        Err(error) => respond(error.status, &form.with_errors(&error.message), html! {}),
    }
}

fn optional(form: &FormState, name: &str) -> Option<String> {
    Some(form.get(name).to_owned()).filter(|value| !value.is_empty())
}

/// Validates all fields. Returns `None` after recording the errors.
fn read_request(form: &mut FormState) -> Option<AddCheckRequest> {
    let (check, name) = (form.get("check").to_owned(), optional(form, "name"));
    // With a placeholder as the name, an error can only be in the definition.
    let parsed = parse::parse(&check, name.as_ref().map(|_| "name"), 0);
    form.check("check", parsed.map_err(|error| error.to_string()));
    if let Some(name) = &name {
        form.check("name", parse::check_name(name).map_err(|error| error.to_string()));
    }
    let interval_s =
        optional(form, "interval").and_then(|_| form.duration("interval", 1..=parse::MAX_INTERVAL_S));
    let agent = optional(form, "agent");
    form.is_valid().then(|| AddCheckRequest {
        check,
        agent,
        name,
        interval_s: interval_s.into(),
        existing_agent: false,
    })
}

/// Resolves the agent field, or the check's target if the field is empty. Returns `None` if neither is valid.
async fn find_destination(
    view: &View,
    app: &App,
    form: &mut FormState,
) -> Result<Option<Destination>, ApiError> {
    let (key, module) = (optional(form, "agent"), parse::parse(form.get("check"), None, 0).ok());
    if key.is_none() && module.is_none() {
        return Ok(None);
    }
    let (agents, is_named) = (AgentIndex::new(view.caller.store(app)?.agent_names().await?), key.is_some());
    let name = match module {
        Some(module) => agents.resolve_for(key, &module),
        None => agents.resolve(key.unwrap_or_default()),
    };
    Ok(form.check("agent", name.map_err(|error| error.message)).map(|name| {
        let notice = (!agents.contains(&name)).then(|| agents.missing(&name, is_named).advance_notice());
        Destination { name, notice }
    }))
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

fn render(
    view: &View,
    form: &FormState,
    destination: Option<&Destination>,
    test_result: &Markup,
) -> Response {
    let fields = html! {
        (view.csrf())
        (form.field("check", "Check").placeholder("ping 10.0.0.1").required()
            .hint("The type and the target, as in the examples. For a stored password or SNMP community, write ${credential:NAME}.").text())
        (form.field("agent", "Agent (optional)").hint("Defaults to an agent named after the target.").picker(Picker::Agent))
        (preview_region("check-agent", &html! { @match destination {
            Some(Destination { name, notice: Some(notice) }) => {
                p.note { (notice) }
                input type="hidden" name=(ANNOUNCED_AGENT_FIELD) value=(name);
            }
            Some(Destination { name, notice: None }) => p.muted { "The check will be added to the existing agent " (name) "." },
            None => {}
        } }))
        (form.field("name", "Name (optional)").hint("Defaults to the check itself, without the text to send.").text())
        (form.field("interval", "Interval").hint("How often the check runs. Leave empty for the agent's interval.").duration())
        div.tools {
            button.button.main disabled[!view.writable] { "Add check" }
            button.button name=(ACTION_FIELD) value="test" data-test-check { "Test now" }
            a.button.quiet href="/agents" { "Cancel" }
        }
        div #check-test role="status" { (test_result) }
    };
    let body = html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } }
        div.head { h1 { "Add a check" } span.sub { "The cluster runs it over the network, so nothing has to be installed." } }
        div.cols {
            section.panel { form.pad method="post" action="/checks/add" data-live-preview { (form.with_summary(&fields)) } }
            section.panel.check-examples {
                header { h2 { "Examples" } }
                dl.pad.stack { @for (text, description) in EXAMPLES { div { dt.mono { (text) } dd.muted.small { (description) } } } }
                p.pad.muted.small { "To add many checks at once, run " code { "elpis check add --from FILE" } "." }
            }
        }
    };
    // No auto-refresh: it would discard form input.
    view.render("Add a check", "Agents", &LiveUpdate::Refresh(0), &body)
}

fn test_result(test: &CheckTest) -> Markup {
    html! {
        div.note.info[test.status == "normal"].bad[test.status != "normal"] {
            (emphasized_badge(&test.status, &test.status)) " · " strong { (test.summary) }
            span.under-line {
                "The test took " (test.duration_ms) " ms" @if !test.node.is_empty() { " on node " (test.node) } ". Nothing was saved."
            }
        }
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
