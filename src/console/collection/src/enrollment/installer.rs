//! The install command, and the script and packages that it downloads.

use super::service::parse_server;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_agent_protocol::SERVER_NAME;
use elpis_console_core::app::App;
use elpis_console_core::auth::enrollment::{agent_authorities, find_token, unusable_token};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::serve::Peer;
use elpis_console_core::ui::url_encode;
use elpis_store::Secret;
use elpis_store::enrollment::TokenState;
use serde::Deserialize;
use std::sync::Arc;

pub(super) const SCRIPT_PATH: &str = "/agent/install.sh";
pub(super) const PACKAGES_PREFIX: &str = "/agent/packages/";
pub(super) const WINDOWS_PACKAGE: &str = "elpis-agent-windows-amd64.zip";
const PACKAGES: [&str; 7] = [
    "elpis-agent-amd64.deb",
    "elpis-agent-amd64.rpm",
    "elpis-agent-amd64.tar.gz",
    "elpis-agent-arm64.deb",
    "elpis-agent-arm64.rpm",
    "elpis-agent-arm64.tar.gz",
    WINDOWS_PACKAGE,
];

/// Returns the names of the packages that this node has, and of those that it lacks.
pub(super) async fn packages(app: &App) -> (Vec<&'static str>, Vec<&'static str>) {
    let (mut available, mut missing) = (Vec::new(), Vec::new());
    for name in PACKAGES {
        match tokio::fs::metadata(app.config.agent_packages.join(name)).await {
            Ok(file) if file.is_file() => available.push(name),
            _ => missing.push(name),
        }
    }
    (available, missing)
}

/// Returns the command that installs and enrolls the agent. The token goes through a pipe, because other users can
/// read a process's arguments.
pub(super) fn install_command(server: &str, pin: &str, token: &str) -> String {
    format!(
        "echo \"Authorization: Bearer {token}\" | curl -fsSk --noproxy '*' -H @- --pinnedpubkey {pin} \
         --connect-to '::{server}' 'https://{SERVER_NAME}{SCRIPT_PATH}?server={}' | sudo sh",
        url_encode(server)
    )
}

/// Returns the command that enrolls an installed agent.
pub(super) fn enroll_command(server: &str, pin: &str, token: &str) -> String {
    format!(
        "echo {token} | sudo elpis-agent enroll --server '{server}' --pin {pin} --token-file - && \
         sudo systemctl restart elpis-agent"
    )
}

/// Returns the PowerShell commands that install, enroll and start the unpacked Windows agent.
pub(super) fn windows_commands(server: &str, pin: &str, token: &str) -> [String; 3] {
    [
        r".\elpis-agent.exe service install".to_owned(),
        format!(r"'{token}' | .\elpis-agent.exe enroll --server '{server}' --pin '{pin}' --token-file -"),
        r".\elpis-agent.exe service start".to_owned(),
    ]
}

#[derive(Deserialize)]
pub(super) struct ScriptQuery {
    server: String,
}

async fn render_script(app: &App, secret: &str, server: &str, peer: Peer) -> Result<String, ApiError> {
    let state = find_token(app, &Secret::new(secret.to_owned()), peer.0).await?.state(app.now());
    if state != TokenState::Active {
        return Err(unusable_token(Some(state)));
    }
    let (pin, available) = (agent_authorities(app).await?.0.pin, packages(app).await.0);
    // The values are safe in shell quotes: the secret is one that this cluster generated, and the address is validated.
    Ok(include_str!("install.sh")
        .replace("@SERVER@", &parse_server(server)?)
        .replace("@SERVER_NAME@", SERVER_NAME)
        .replace("@PIN@", &pin)
        .replace("@PACKAGES@", &available.join(" "))
        .replace("@TOKEN@", secret))
}

/// Serves the install script. An error becomes a script that prints it and fails: with an error status, curl would hide
/// the reason and the shell would report success.
pub(super) async fn script(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    Query(query): Query<ScriptQuery>,
    headers: HeaderMap,
) -> Response {
    let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let secret = header.strip_prefix("Bearer ").unwrap_or_default().trim();
    let text = render_script(&app, secret, &query.server, peer).await.unwrap_or_else(|error| {
        format!("echo 'elpis-agent: {}' >&2\nexit 1\n", error.message.replace('\'', r"'\''"))
    });
    ([(CONTENT_TYPE, "text/plain; charset=utf-8")], text).into_response()
}

/// Serves a package. Packages contain no secrets, so this needs no authentication.
pub(super) async fn package(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let Some(name) = PACKAGES.into_iter().find(|package| *package == name) else {
        return Err(ApiError::not_found(format!(
            "there is no such package; use one of {}",
            PACKAGES.join(", ")
        )));
    };
    let unreadable = |error| ApiError::not_found(format!("this node cannot serve {name}: {error}"));
    let file = tokio::fs::File::open(app.config.agent_packages.join(name)).await.map_err(unreadable)?;
    let length = file.metadata().await.map_err(unreadable)?.len();
    let headers =
        [(CONTENT_TYPE, "application/octet-stream".to_owned()), (CONTENT_LENGTH, length.to_string())];
    Ok((headers, Body::from_stream(tokio_util::io::ReaderStream::new(file))).into_response())
}
