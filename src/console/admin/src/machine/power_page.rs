//! The dialog that restarts or powers off a node.

use super::POWER_OFF;
use super::service::Machine;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_i18n::{html, localize, tr};
use elpis_monitor::SettingValues;

pub(super) async fn show(view: View, machine: Machine) -> Result<Response, ErrorPage> {
    let (title, path, consequence) = match view.caller.performs(&POWER_OFF) {
        true => (tr!("Power off {}", machine.node), "/power-off", tr("The console cannot turn it on again.")),
        false => (
            tr!("Restart {}", machine.node),
            "/restart",
            tr("If its disk has a passphrase, you must enter that on its screen."),
        ),
    };
    let risks = machine.shutdown_risks().await?;
    let body = html! {
        form.panel.sheet method="post" action=(machine.url(path)) aria-labelledby="sheet-title" {
            header { h1 #sheet-title { (title) } }
            div.pad {
                (view.csrf())
                p { @if risks.is_empty() { "The node first hands over its work to the others. " } (consequence) }
                @for risk in &risks { p.note.bad { (localize(risk)) } }
                @if !risks.is_empty() { (FormState::default().field("force", tr("Proceed anyway")).required().checkbox()) }
                div.tools {
                    button.button.danger { (title) }
                    a.button.quiet href=(machine.url("/system")) data-close { "Cancel" }
                }
            }
        }
    };
    Ok(view.render(&title, &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn submit(
    view: View,
    machine: Machine,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let force = FormState::new(input).is_checked("force");
    match machine.shut_down(force).await {
        Ok(outcome) => Ok(flash::redirect_with_text(&view, "/cluster", &localize(&outcome.message))),
        // A risk has arisen since the dialog was opened.
        Err(error) if error.status == StatusCode::CONFLICT => {
            Ok((error.status, show(view, machine).await?).into_response())
        }
        Err(error) => Err(error.into()),
    }
}
