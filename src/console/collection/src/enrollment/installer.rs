//! The install commands, and the scripts that they download.

use super::packages;
use super::service::parse_server;
use axum::Extension;
use axum::extract::{Query, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use elpis_agent_protocol::SERVER_NAME;
use elpis_console_core::app::App;
use elpis_console_core::auth::enrollment::{agent_authorities, find_token, unusable_token};
use elpis_console_core::auth::pollers::site_of_token;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::serve::Peer;
use elpis_console_core::ui::url_encode;
use elpis_monitor::state::TokenState;
use elpis_source_api::poller::Token as SiteToken;
use elpis_store::Secret;

use serde::Deserialize;
use std::sync::Arc;

pub(super) const SCRIPT_PATH: &str = "/agent/install.sh";
pub(super) const WINDOWS_SCRIPT_PATH: &str = "/agent/install.ps1";
const SCRIPT: &str = include_str!("install.sh");
const AGENT: &str = "elpis-agent";
const POLLER: &str = "elpis-poller";

/// Returns the command that prints the install script. The token goes through a pipe, because other users can read a
/// process's arguments.
fn download_command(server: &str, pin: &str, token: &str, proxy_option: &str) -> String {
    format!(
        "echo \"Authorization: Bearer {token}\" | curl -fsSk {proxy_option}-H @- --pinnedpubkey {pin} \
         --connect-to '::{server}' 'https://{SERVER_NAME}{SCRIPT_PATH}?server={}'",
        url_encode(server)
    )
}

/// Returns the command that installs and enrolls the agent.
pub(super) fn install_command(server: &str, pin: &str, token: &str) -> String {
    format!("{} | sudo sh", download_command(server, pin, token, "--noproxy '*' "))
}

/// Returns the command that installs and enrolls a poller. Unlike the agent, a poller can use a proxy.
pub(crate) fn poller_command(server: &str, pin: &str, token: &str) -> String {
    format!("{} | sudo --preserve-env=https_proxy,HTTPS_PROXY sh", download_command(server, pin, token, ""))
}

/// Returns the command that enrolls an installed agent.
pub(super) fn enroll_command(server: &str, pin: &str, token: &str) -> String {
    format!(
        "echo {token} | sudo elpis-agent enroll --server '{server}' --pin {pin} --token-file - && \
         sudo systemctl restart elpis-agent"
    )
}

/// Returns the PowerShell command that installs and enrolls the agent, as one line.
pub(super) fn windows_command(server: &str, pin: &str, token: &str) -> String {
    let lines =
        include_str!("install_command.ps1").lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let script = format!("{WINDOWS_SCRIPT_PATH}?server={}", url_encode(server));
    fill_in(&lines.collect::<String>(), server, pin, token).replace("@SCRIPT@", &script)
}

/// The values are safe in single quotes: the token is one that this cluster generated, and the address is validated.
fn fill_in(template: &str, server: &str, pin: &str, token: &str) -> String {
    let (host, port) = server.rsplit_once(':').unwrap_or_default();
    template
        .replace("@SERVER@", server)
        .replace("@HOST@", host.trim_matches(['[', ']']))
        .replace("@PORT@", port)
        .replace("@SERVER_NAME@", SERVER_NAME)
        .replace("@PIN@", pin)
        .replace("@TOKEN@", token)
}

#[derive(Deserialize)]
pub(super) struct ScriptQuery {
    server: String,
}

async fn render_script(
    app: &App,
    template: &str,
    secret: &str,
    server: &str,
    peer: Peer,
) -> Result<String, ApiError> {
    let token = find_token(app, &Secret::new(secret.to_owned()), peer.0).await?;
    let state = token.state(app.now());
    if state != TokenState::Active {
        return Err(unusable_token(Some(state)));
    }
    let (pin, available) = (agent_authorities(app).await?.0.pin, packages::list(app).await.0);
    let names: Vec<&str> = available.iter().map(|package| package.name.as_str()).collect();
    let windows = available.iter().find(|package| package.name == packages::WINDOWS_PACKAGE);
    Ok(fill_in(template, &parse_server(server)?, &pin, secret)
        .replace("@PRODUCT@", AGENT)
        .replace("@BESIDE@", if token.installs_beside { "--no-takeover" } else { "" })
        .replace("@PACKAGES@", &names.join(" "))
        .replace("@WINDOWS_PACKAGE@", packages::WINDOWS_PACKAGE)
        .replace("@WINDOWS_SHA256@", windows.map_or("", |package| package.sha256.as_str())))
}

async fn render_poller_script(
    app: &App,
    token: &SiteToken,
    server: &str,
    peer: Peer,
) -> Result<String, ApiError> {
    site_of_token(app, &Secret::new(token.secret.clone()), peer.0).await?;
    let pin = agent_authorities(app).await?.0.pin;
    let available = if packages::has_poller(app).await { packages::POLLER_PACKAGE } else { "" };
    Ok(fill_in(SCRIPT, &parse_server(server)?, &pin, &token.expose())
        .replace("@PRODUCT@", POLLER)
        .replace("@BESIDE@", "")
        .replace("@PACKAGES@", available))
}

/// Serves an install script: the poller's for a site's token, and otherwise the agent's. An error becomes a script that
/// prints it and fails: with an error status, curl would hide the reason and the shell would report success.
pub(super) async fn script(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    Query(query): Query<ScriptQuery>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let secret = header.strip_prefix("Bearer ").unwrap_or_default().trim();
    let is_windows = uri.path() == WINDOWS_SCRIPT_PATH;
    let template = if is_windows { include_str!("install.ps1") } else { SCRIPT };
    let (product, script) = match SiteToken::parse(secret).filter(|_| !is_windows) {
        Some(token) => (POLLER, render_poller_script(&app, &token, &query.server, peer).await),
        None => (AGENT, render_script(&app, template, secret, &query.server, peer).await),
    };
    let text = match script {
        Ok(script) => script,
        Err(error) if is_windows => format!("throw '{product}: {}'\n", error.message.replace('\'', "''")),
        Err(error) => format!("echo '{product}: {}' >&2\nexit 1\n", error.message.replace('\'', r"'\''")),
    };
    ([(CONTENT_TYPE, "text/plain; charset=utf-8")], text).into_response()
}
