//! The page for adding a network check.

use crate::access::CsrfForm;
use crate::api::checks::{AddCheckRequest, add_one};
use crate::api::time_input::TimeInput;
use crate::app::App;
use crate::pages::{ErrorPage, View, url_encode};
use crate::query::Query;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Default, Deserialize)]
pub(crate) struct AddCheckQuery {
    agent: Option<String>,
}

pub(crate) async fn page(view: View, Query(query): Query<AddCheckQuery>) -> Response {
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
