//! The viewer's scripts, styles and third-party libraries. The scripts import each other by relative paths, so all
//! files are in one directory, whose name is a hash of their content.

use aws_lc_rs::digest;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_browser_libraries::LIBRARIES;
use elpis_console_core::ui::assets::files_in;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The path of the libraries' licence texts.
pub(super) const LICENCES: &str = "licences.txt";

struct Bundle {
    version: String,
    files: BTreeMap<String, &'static str>,
}

static BUNDLE: LazyLock<Bundle> = LazyLock::new(|| {
    let mut files: BTreeMap<_, _> =
        files_in("src/console/web/remote/").map(|(name, text)| (name.to_owned(), text)).collect();
    if let Ok(libraries) = &LIBRARIES {
        files.extend(libraries.files.iter().map(|(path, text)| (format!("lib/{path}"), *text)));
        files.insert(LICENCES.to_owned(), libraries.notices);
    }
    let mut hash = digest::Context::new(&digest::SHA256);
    for (path, text) in &files {
        hash.update(format!("{path} {}\n", text.len()).as_bytes());
        hash.update(text.as_bytes());
    }
    Bundle { version: hex::encode(&hash.finish().as_ref()[..8]), files }
});

/// Returns the URL of a file.
pub(super) fn url(path: &str) -> String {
    format!("/static/remote/{}/{path}", BUNDLE.version)
}

pub(super) async fn serve(Path((version, path)): Path<(String, String)>) -> Response {
    let Some(text) = BUNDLE.files.get(&path).filter(|_| version == BUNDLE.version) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match path.rsplit('.').next() {
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        _ => "text/plain; charset=utf-8",
    };
    ([(CONTENT_TYPE, content_type), (CACHE_CONTROL, "public, max-age=31536000, immutable")], *text)
        .into_response()
}
