//! The page for adding a network check.

use crate::access::Filled;
use crate::api::checks::{CheckOrder, add_one};
use crate::api::time_input::TimeInput;
use crate::app::App;
use crate::pages::{Oops, View, encoded};
use crate::query::Query;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Default, Deserialize)]
pub(crate) struct For {
    agent: Option<String>,
}

pub(crate) async fn page(view: View, Query(of): Query<For>) -> Response {
    view.add_check("", of.agent.as_deref().unwrap_or_default(), "")
}

#[derive(Deserialize)]
pub(crate) struct Submitted {
    check: String,
    agent: String,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Submitted>,
) -> Result<Response, Oops> {
    let (check, agent) = (form.check.trim().to_owned(), form.agent.trim().to_owned());
    let order = CheckOrder {
        check: check.clone(),
        agent: Some(agent.clone()).filter(|agent| !agent.is_empty()),
        name: None,
        interval_s: TimeInput::default(),
    };
    Ok(match add_one(&view.caller, &app, order).await {
        Ok(added) => Redirect::to(&format!("/agents/{}", encoded(&added.agent))).into_response(),
        Err(refused) => (refused.status, view.add_check(&check, &agent, &refused.text)).into_response(),
    })
}
