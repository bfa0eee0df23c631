//! `/settings`, which leads to the first administration page that the user may open.

use axum::response::Response;
use elpis_console_core::auth::sign_in::redirect;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::navigation::places;
use elpis_console_core::ui::{View, url_encode};
use serde::Deserialize;

#[derive(Default, Deserialize)]
pub(crate) struct SettingsQuery {
    q: Option<String>,
}

pub(crate) async fn index(view: View, Query(query): Query<SettingsQuery>) -> Response {
    if let Some(text) = query.q.filter(|text| !text.trim().is_empty()) {
        return redirect(&format!("/search?q={}", url_encode(&text)));
    }
    let first =
        places().find(|place| place.section.label == "Administration" && place.link.is_available(&view));
    redirect(first.map_or("/account", |place| place.link.path))
}
