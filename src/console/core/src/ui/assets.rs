//! The embedded stylesheet, script and icon. Their file names contain a content hash, so browsers can cache
//! them until they change.

use aws_lc_rs::digest;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use std::sync::LazyLock;

const WEB: &str = "src/console/web/";
/// The styles of a downloaded graph.
pub const GRAPH_FILE_STYLES: &[&str] = &["graph.css"];
/// The styles of a downloaded report.
pub const REPORT_FILE_STYLES: &[&str] = &["style.css", "reports.css"];
const ICON_FILE: &str = "icon.svg";

/// Returns the embedded files below a directory of the repository, such as `docs/`, with their paths relative to it.
pub fn files_in(directory: &'static str) -> impl Iterator<Item = elpis_console_assets::File> {
    let files = elpis_console_assets::files().iter();
    files.filter_map(move |(path, text)| Some((path.strip_prefix(directory)?, *text)))
}

/// Joins files of the `web` directory.
pub fn concatenate(names: &[&str]) -> String {
    names
        .iter()
        .flat_map(|name| files_in(WEB).filter(move |(path, _)| path == name))
        .map(|(_, text)| text)
        .collect()
}

struct Asset {
    /// File name with the content hash, such as `style.0123456789abcdef.css`.
    name: String,
    content_type: &'static str,
    text: &'static str,
}

fn asset(stem: &str, extension: &str, content_type: &'static str, files: &[&str]) -> Asset {
    let text = concatenate(files).leak();
    let hash = digest::digest(&digest::SHA256, text.as_bytes());
    Asset { name: format!("{stem}.{}.{extension}", hex::encode(&hash.as_ref()[..8])), content_type, text }
}

/// The stylesheets, which are served as one file.
const STYLES: &[&str] = &[
    "style.css",
    // Components and features.
    "agents.css",
    "forms.css",
    "manual.css",
    "alerts.css",
    "availability.css",
    "contacts.css",
    "cluster.css",
    "discovery.css",
    "drills.css",
    "graphs.css",
    "dashboards.css",
    "reports.css",
    "lists.css",
    "maps.css",
    "news-links.css",
    "schedules.css",
    "config.css",
    "templates.css",
    "problems.css",
    "incidents.css",
    "remote-access.css",
    "sign-in.css",
];

/// The scripts, which are served as one file. Each has its own scope.
const SCRIPTS: &[&str] = &[
    "live.js",
    // Components and features.
    "forms.js",
    "line-numbers.js",
    "alerts.js",
    "config.js",
    "graphs.js",
    "dashboards.js",
    "maps.js",
    "outage.js",
    "checks.js",
    "problems.js",
    "passkeys.js",
];

static STYLE: LazyLock<Asset> = LazyLock::new(|| asset("style", "css", "text/css; charset=utf-8", STYLES));

static SCRIPT: LazyLock<Asset> =
    LazyLock::new(|| asset("live", "js", "text/javascript; charset=utf-8", SCRIPTS));

static ICON: LazyLock<Asset> = LazyLock::new(|| asset("icon", "svg", "image/svg+xml", &[ICON_FILE]));

fn path(asset: &Asset) -> String {
    format!("/static/{}", asset.name)
}

pub(crate) fn style() -> String {
    path(&STYLE)
}

pub(crate) fn script() -> String {
    path(&SCRIPT)
}

pub fn icon() -> String {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_listed_file_exists_and_every_file_is_listed() {
        elpis_console_assets::install_from("../../..".as_ref()).unwrap();
        let listed = [STYLES, SCRIPTS, GRAPH_FILE_STYLES, REPORT_FILE_STYLES, &[ICON_FILE]].concat();
        let existing = files_in(WEB).map(|(path, _)| path).filter(|path| !path.starts_with("remote/"));
        assert_eq!(BTreeSet::from_iter(listed), existing.collect());
    }
}
