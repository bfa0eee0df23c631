//! The pages that show a remote session or its recording in the browser. Their scripts are in `web/remote`.

mod assets;
mod components;
mod playback_page;
mod session_page;

use crate::remote_access::RECORDING;
use crate::remote_sessions::OPEN;
use axum::Router;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    pages: &[
        page!("/remote/connect/{id}/{protocol}", &OPEN, get(session_page::show)),
        page!("/remote/sessions/{id}/play", &RECORDING, get(playback_page::show))
            .manual("how-to/remote-sessions#recording"),
    ],
    public_routes: || Router::new().route("/static/remote/{version}/{*path}", get(assets::serve)),
    manual: "how-to/remote-sessions",
    ..Feature::EMPTY
};
