//! The agent's and the poller's packages that this node serves, and their hashes.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_agent_protocol::sha256_hex;
use elpis_agent_protocol::update::MANIFEST_FILE;
pub(super) use elpis_agent_protocol::update::PACKAGES_PREFIX as PREFIX;
use elpis_api::enrollment::AgentPackage;
use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_i18n::html;
use elpis_monitor::format::format_size;
use maud::Html;
use std::collections::HashMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

pub(super) const WINDOWS_PACKAGE: &str = "elpis-agent-windows-amd64.zip";
pub(super) const POLLER_PACKAGE: &str = "elpis-poller-amd64.deb";
/// The agent's packages.
const PACKAGES: [&str; 7] = [
    "elpis-agent-amd64.deb",
    "elpis-agent-amd64.rpm",
    "elpis-agent-amd64.tar.gz",
    "elpis-agent-arm64.deb",
    "elpis-agent-arm64.rpm",
    "elpis-agent-arm64.tar.gz",
    WINDOWS_PACKAGE,
];
/// What hosts need to update themselves.
const UPDATE_FILES: [&str; 4] =
    [MANIFEST_FILE, "elpis-agent-amd64.bin", "elpis-agent-arm64.bin", "elpis-poller-amd64.bin"];

/// Each package with the change time of its file. A reproducible build's modification time would not reveal an update.
#[derive(Default)]
struct Hashed(tokio::sync::Mutex<HashMap<&'static str, ([i64; 2], AgentPackage)>>);

async fn describe(app: &App, name: &'static str) -> io::Result<AgentPackage> {
    let path = app.config.agent_packages.join(name);
    let file = tokio::fs::metadata(&path).await?;
    let (changed, cache) = ([file.ctime(), file.ctime_nsec()], app.state::<Hashed>());
    let mut hashed = cache.0.lock().await;
    if let Some((_, package)) = hashed.get(name).filter(|(at, old)| *at == changed && old.size == file.len())
    {
        return Ok(package.clone());
    }
    let sha256 =
        tokio::task::spawn_blocking(move || std::fs::read(path).map(|bytes| sha256_hex(&bytes))).await??;
    let package = AgentPackage { name: name.to_owned(), size: file.len(), sha256 };
    hashed.insert(name, (changed, package.clone()));
    Ok(package)
}

pub(super) async fn has_poller(app: &App) -> bool {
    tokio::fs::File::open(app.config.agent_packages.join(POLLER_PACKAGE)).await.is_ok()
}

/// Returns the agent's packages that this node has, and the names of those that it lacks or cannot read.
pub(super) async fn list(app: &App) -> (Vec<AgentPackage>, Vec<String>) {
    let (mut available, mut missing) = (Vec::new(), Vec::new());
    for name in PACKAGES {
        match describe(app, name).await {
            Ok(package) => available.push(package),
            Err(_) => missing.push(name.to_owned()),
        }
    }
    (available, missing)
}

/// Renders the download links with their hashes, and names the packages that this node lacks.
pub(super) fn render(available: &[AgentPackage], missing: &[String]) -> Html {
    html! {
        @if !available.is_empty() {
            ul.agent-packages { @for package in available { li {
                a href={(PREFIX) (package.name)} download { (package.name) }
                span.muted { (format_size(package.size as f64)) }
                span { span.muted { "SHA-256 " } code { (package.sha256) } }
            } } }
        }
        @if !missing.is_empty() {
            p {
                strong { "Missing on this node: " } (missing.join(", ")) ". The command cannot install these. Build them with "
                code { "make agent" } " and install them manually."
            }
        }
    }
}

/// Serves a package. Packages contain no secrets, so this needs no authentication.
pub(super) async fn download(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let packages = Vec::from_iter(PACKAGES.into_iter().chain([POLLER_PACKAGE]).chain(UPDATE_FILES));
    let Some(name) = packages.iter().find(|package| **package == name) else {
        return Err(ApiError::not_found(format!(
            "there is no such package; use one of {}",
            packages.join(", ")
        )));
    };
    let unreadable = |error| ApiError::not_found(format!("this node cannot serve {name}: {error}"));
    let file = tokio::fs::File::open(app.config.agent_packages.join(name)).await.map_err(unreadable)?;
    let length = file.metadata().await.map_err(unreadable)?.len();
    let headers =
        [(CONTENT_TYPE, "application/octet-stream".to_owned()), (CONTENT_LENGTH, length.to_string())];
    Ok((headers, Body::from_stream(tokio_util::io::ReaderStream::with_capacity(file, 64 << 10)))
        .into_response())
}
