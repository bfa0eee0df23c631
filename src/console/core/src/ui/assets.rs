//! The embedded stylesheet, script and icon. Their file names contain a content hash, so browsers can cache
//! them until they change.

use aws_lc_rs::digest;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_browser_libraries::LIBRARIES;
use std::sync::LazyLock;

const WEB: &str = "src/console/web/";
/// The styles of a downloaded graph.
pub const GRAPH_FILE_STYLES: &[&str] = &["graph.css"];
/// The styles of a downloaded report.
pub const REPORT_FILE_STYLES: &[&str] = &["style.css", "reports.css"];
const ICON_FILE: &str = "icon.svg";

/// Returns the embedded text files below a directory of the repository, such as `docs/`, with their paths relative to it.
pub fn files_in(directory: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    static TEXTS: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
        let files = elpis_console_assets::files().iter();
        files.filter_map(|(path, content)| Some((*path, str::from_utf8(content).ok()?))).collect()
    });
    TEXTS.iter().filter_map(move |(path, text)| Some((path.strip_prefix(directory)?, *text)))
}

/// Returns the content of the embedded file with this path in the repository.
pub fn file(path: &str) -> Option<&'static [u8]> {
    elpis_console_assets::files().iter().find(|(one, _)| *one == path).map(|(_, content)| *content)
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

/// Returns the chart library's file with this extension. A build without the browser libraries has static graphs.
fn chart_library(extension: &str) -> &'static str {
    let mut files = LIBRARIES.iter().flat_map(|libraries| libraries.files);
    files
        .find(|(path, _)| path.starts_with("uplot/") && path.ends_with(extension))
        .map_or("", |(_, text)| *text)
}

fn asset(stem: &str, extension: &str, content_type: &'static str, files: &[&str]) -> Asset {
    // The library comes last, so that an error in it cannot stop the console's own scripts.
    let text = (concatenate(files) + chart_library(extension)).leak();
    let hash = digest::digest(&digest::SHA256, text.as_bytes());
    Asset { name: format!("{stem}.{}.{extension}", hex::encode(&hash.as_ref()[..8])), content_type, text }
}

/// Returns `first`, and then the other files of its type in the order of their names. Remote sessions load their own.
fn bundle(first: &'static str, extension: &str) -> Vec<&'static str> {
    let others = files_in(WEB).map(|(path, _)| path).filter(|path| {
        path.ends_with(extension)
            && *path != first
            && !path.contains('/')
            && !GRAPH_FILE_STYLES.contains(path)
    });
    [first].into_iter().chain(others).collect()
}

static STYLE: LazyLock<Asset> =
    LazyLock::new(|| asset("style", "css", "text/css; charset=utf-8", &bundle("style.css", ".css")));

/// Each script has its own scope.
static SCRIPT: LazyLock<Asset> =
    LazyLock::new(|| asset("live", "js", "text/javascript; charset=utf-8", &bundle("live.js", ".js")));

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
        let (styles, scripts) = (bundle("style.css", ".css"), bundle("live.js", ".js"));
        let listed =
            [&styles[..], &scripts[..], GRAPH_FILE_STYLES, REPORT_FILE_STYLES, &[ICON_FILE]].concat();
        let existing = files_in(WEB).map(|(path, _)| path).filter(|path| !path.starts_with("remote/"));
        assert_eq!(BTreeSet::from_iter(listed), existing.collect());
    }
}
