//! The Diagnostics tab of a node.

use super::layout;
use super::service::Machine;
use axum::response::{IntoResponse, Response};
use elpis_api::machine::{DiagnosticRequest, DiagnosticResult};
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::{View, labelled_badge};
use elpis_i18n::{html, tr, tr_in};
use elpis_monitor::SettingValues;

const TAB: &str = "/diagnostics";
const TOOLS: [(&str, &str); 3] = [("ping", "Ping"), ("traceroute", "Traceroute"), ("lookup", "DNS lookup")];

pub(super) async fn show(view: View, machine: Machine) -> Response {
    render(&view, &machine, &FormState::default(), None)
}

pub(super) async fn submit(
    view: View,
    machine: Machine,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Response {
    let form = FormState::new(input);
    let request =
        DiagnosticRequest { tool: form.get("tool").to_owned(), target: form.get("target").to_owned() };
    match machine.diagnose(request).await {
        Ok(result) => render(&view, &machine, &form, Some(&result)),
        Err(error) => {
            (error.status, render(&view, &machine, &form.with_errors(&error), None)).into_response()
        }
    }
}

fn render(view: &View, machine: &Machine, form: &FormState, result: Option<&DiagnosticResult>) -> Response {
    let content = html! {
        section.panel { form.pad method="post" action=(machine.url(TAB)) {
            (view.csrf())
            (form.with_summary_heading(tr("Not run."), &html! {
                (form.field("target", tr("Target")).hint(tr("A host name or IP address.")).required().text())
                (form.field("tool", tr_in("noun", "Test")).default("ping").radios(TOOLS.map(|(value, label)| (value, tr(label)))))
            }))
            div.tools { button.button.main { "Run on " (machine.node) } span.muted { "Takes up to 12 seconds." } }
        } }
        @if let Some(result) = result { section.panel {
            header { h2 { "Result" } @if !result.succeeded { (labelled_badge("critical", "failed")) } }
            pre.pad.mono.tool-output { (result.output) }
        } }
    };
    layout::render(view, machine, TAB, &content)
}
