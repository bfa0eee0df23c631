//! The routes for visitors. None of them reads the database.

use super::public_page::notice;
use super::public_path;
use super::publisher::edition;
use super::snapshot::Page;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, REFRESH};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::{Extension, Router};
use elpis_console_core::app::App;
use elpis_console_core::http::routing::get;
use elpis_console_core::ui::assets::concatenate;
use std::sync::Arc;

/// Browsers reload a page at this interval, so that one that is left open does not stay green.
const RELOAD_S: &str = "60";

/// Where a request has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Console,
    Listener,
}

impl Port {
    pub(super) fn serves(self, page: &Page) -> bool {
        self == Port::Console || page.is_on_listener
    }
}

/// All that a page needs is below `/status/`, so a reverse proxy has to forward only that.
pub(super) fn routes(port: Port) -> Router<Arc<App>> {
    Router::new().route("/status/{*path}", get(serve).layer(Extension(port)))
}

pub(super) fn listener_routes() -> Router<Arc<App>> {
    routes(Port::Listener).route("/", get(redirect_to_only_page)).fallback(|| async { not_found() })
}

fn not_found() -> Response {
    (StatusCode::NOT_FOUND, Html(notice("Page not found", "There is no status page at this address.").0))
        .into_response()
}

/// Several pages are not listed, because their names may be those of customers.
async fn redirect_to_only_page(State(app): State<Arc<App>>) -> Response {
    let Some(edition) = edition(&app) else { return not_found() };
    let pages: Vec<&Page> = edition.snapshot.pages.iter().filter(|page| page.is_on_listener).collect();
    match pages[..] {
        [page] => Redirect::temporary(&public_path(&page.name)).into_response(),
        _ => not_found(),
    }
}

fn file(media_type: &str, content: impl IntoResponse) -> Response {
    ([(CONTENT_TYPE, media_type)], content).into_response()
}

async fn serve(
    State(app): State<Arc<App>>,
    Extension(port): Extension<Port>,
    Path(path): Path<String>,
) -> Response {
    // The name of a page has no dot.
    let (name, rest) = match path.as_str() {
        "style.css" => return file("text/css; charset=utf-8", concatenate(&["status-page.css"])),
        "icon.svg" => return file("image/svg+xml", concatenate(&["icon.svg"])),
        path => path.split_once('/').unwrap_or((path, "")),
    };
    let Some(edition) = edition(&app) else {
        let page =
            notice("Status unavailable", "The status is not known at the moment. Try again in a minute.");
        return (StatusCode::SERVICE_UNAVAILABLE, Html(page.0)).into_response();
    };
    let Some((index, page)) = edition.find(name).filter(|(_, page)| port.serves(page)) else {
        return not_found();
    };
    match (rest, &page.logo) {
        ("", _) => ([(REFRESH, RELOAD_S)], Html(edition.html(&app, index))).into_response(),
        ("feed.atom", _) => file("application/atom+xml; charset=utf-8", edition.feed(index)),
        ("logo", Some(logo)) => file(&logo.media_type, logo.content.clone()),
        _ => not_found(),
    }
}
