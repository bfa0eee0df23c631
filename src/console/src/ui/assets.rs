//! The embedded stylesheet, script and icon. Their file names contain a content hash, so browsers can cache
//! them until they change.

use crate::auth::sessions::hex;
use aws_lc_rs::digest;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use std::sync::LazyLock;

struct Asset {
    /// File name with the content hash, such as `style.0123456789abcdef.css`.
    name: String,
    content_type: &'static str,
    text: &'static str,
}

fn asset(stem: &str, extension: &str, content_type: &'static str, text: &'static str) -> Asset {
    let hash = digest::digest(&digest::SHA256, text.as_bytes());
    Asset { name: format!("{stem}.{}.{extension}", hex(&hash.as_ref()[..8])), content_type, text }
}

/// The stylesheets, which are served as one file.
const STYLES: &[&str] = &[
    include_str!("../../web/style.css"),
    // Components and features.
    include_str!("../../web/agents.css"),
    include_str!("../../web/forms.css"),
    include_str!("../../web/manual.css"),
    include_str!("../../web/alerts.css"),
    include_str!("../../web/availability.css"),
    include_str!("../../web/contacts.css"),
    include_str!("../../web/cluster.css"),
    include_str!("../../web/discovery.css"),
    include_str!("../../web/drills.css"),
    include_str!("../../web/graphs.css"),
    include_str!("../../web/dashboards.css"),
    include_str!("../../web/reports.css"),
    include_str!("../../web/lists.css"),
    include_str!("../../web/maps.css"),
    include_str!("../../web/news-links.css"),
    include_str!("../../web/schedules.css"),
    include_str!("../../web/config.css"),
    include_str!("../../web/templates.css"),
    include_str!("../../web/problems.css"),
    include_str!("../../web/incidents.css"),
    include_str!("../../web/remote-access.css"),
    include_str!("../../web/sign-in.css"),
];

/// The scripts, which are served as one file. Each has its own scope.
const SCRIPTS: &[&str] = &[
    include_str!("../../web/live.js"),
    // Components and features.
    include_str!("../../web/forms.js"),
    include_str!("../../web/line-numbers.js"),
    include_str!("../../web/alerts.js"),
    include_str!("../../web/config.js"),
    include_str!("../../web/graphs.js"),
    include_str!("../../web/dashboards.js"),
    include_str!("../../web/maps.js"),
    include_str!("../../web/outage.js"),
    include_str!("../../web/checks.js"),
    include_str!("../../web/problems.js"),
    include_str!("../../web/passkeys.js"),
];

static STYLE: LazyLock<Asset> =
    LazyLock::new(|| asset("style", "css", "text/css; charset=utf-8", STYLES.concat().leak()));

static SCRIPT: LazyLock<Asset> =
    LazyLock::new(|| asset("live", "js", "text/javascript; charset=utf-8", SCRIPTS.concat().leak()));

static ICON: LazyLock<Asset> =
    LazyLock::new(|| asset("icon", "svg", "image/svg+xml", include_str!("../../web/icon.svg")));

fn path(asset: &Asset) -> String {
    format!("/static/{}", asset.name)
}

pub(crate) fn style() -> String {
    path(&STYLE)
}

pub(crate) fn script() -> String {
    path(&SCRIPT)
}

pub(crate) fn icon() -> String {
    path(&ICON)
}

pub(crate) async fn serve(Path(name): Path<String>) -> Response {
    let assets: [&Asset; 3] = [&STYLE, &SCRIPT, &ICON];
    match assets.into_iter().find(|asset| asset.name == name) {
        Some(asset) => {
            let cache_control = "public, max-age=31536000, immutable";
            ([(CONTENT_TYPE, asset.content_type), (CACHE_CONTROL, cache_control)], asset.text).into_response()
        }
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
