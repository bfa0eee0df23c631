//! The embedded stylesheet, scripts and icon. Their file names contain a content hash, so browsers can cache
//! them until they change.

use aws_lc_rs::digest;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_browser_libraries::LIBRARIES;
use elpis_i18n::Language;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::LazyLock;

const WEB: &str = "src/console/web/";
/// The styles of a downloaded graph.
pub const GRAPH_FILE_STYLES: &[&str] = &["graph.css"];
/// The styles of a downloaded report.
pub const REPORT_FILE_STYLES: &[&str] = &["style.css", "reports.css"];
const ICON_FILE: &str = "icon.svg";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// Scripts get the plural forms of this many counts. Larger ones repeat the second hundred.
const PLURAL_TABLE_LENGTH: u64 = 200;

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

impl Asset {
    fn new(stem: &str, extension: &str, content_type: &'static str, text: String) -> Asset {
        let hash = digest::digest(&digest::SHA256, text.as_bytes());
        let name = format!("{stem}.{}.{extension}", hex::encode(&hash.as_ref()[..8]));
        Asset { name, content_type, text: text.leak() }
    }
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
    Asset::new(stem, extension, content_type, concatenate(files) + chart_library(extension))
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
    LazyLock::new(|| asset("live", "js", JAVASCRIPT, &bundle("language.js", ".js")));

static ICON: LazyLock<Asset> = LazyLock::new(|| asset("icon", "svg", "image/svg+xml", &[ICON_FILE]));

/// What `web/language.js` needs for each language other than English.
static MESSAGES: LazyLock<BTreeMap<&str, Asset>> = LazyLock::new(|| {
    let script = |language: Language| {
        let messages = BTreeMap::from_iter(language.script_messages());
        let plural_forms = Vec::from_iter((0..PLURAL_TABLE_LENGTH).map(|count| language.plural_form(count)));
        let catalog = json!({ "messages": messages, "plural_forms": plural_forms });
        (language.code(), Asset::new("messages", "js", JAVASCRIPT, format!("window.elpisCatalog={catalog};")))
    };
    Language::all().filter(|language| *language != Language::ENGLISH).map(script).collect()
});

fn path(asset: &Asset) -> String {
    format!("/static/{}", asset.name)
}

pub(crate) fn style() -> String {
    path(&STYLE)
}

pub(crate) fn script() -> String {
    path(&SCRIPT)
}

/// Returns the URL of the scripts' text in the current language, unless that is English. It must run before them.
pub(crate) fn messages() -> Option<String> {
    let language = Language::current();
    (language != Language::ENGLISH).then(|| path(&MESSAGES[language.code()]))
}

pub fn icon() -> String {
    path(&ICON)
}

pub(crate) async fn serve(Path(name): Path<String>) -> Response {
    let assets: [&Asset; 3] = [&STYLE, &SCRIPT, &ICON];
    let is_requested = |asset: &&Asset| asset.name == name;
    match assets.into_iter().find(is_requested).or_else(|| MESSAGES.values().find(is_requested)) {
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
        let (styles, scripts) = (bundle("style.css", ".css"), bundle("language.js", ".js"));
        let listed =
            [&styles[..], &scripts[..], GRAPH_FILE_STYLES, REPORT_FILE_STYLES, &[ICON_FILE]].concat();
        let existing = files_in(WEB).map(|(path, _)| path).filter(|path| !path.starts_with("remote/"));
        assert_eq!(BTreeSet::from_iter(listed), existing.collect());
    }
}
