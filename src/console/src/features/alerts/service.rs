//! The alert commands that are installed on this node, with the channels that use them.

use super::{ApiResult, json_response};
use crate::access::Caller;
use crate::app::App;
use crate::error::ApiError;
use axum::extract::State;
use axum::http::StatusCode;
use elpis_command_runner::InstalledCommand;
use elpis_monitor::channel::Target;
use elpis_store::NotificationChannel;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A command that is installed or that a channel refers to.
#[derive(Debug, Serialize)]
pub(crate) struct AlertCommand {
    pub(crate) name: String,
    /// The node whose command directory was read.
    pub(crate) node: String,
    /// `ready`, `unusable` or `missing`.
    pub(crate) status: &'static str,
    /// The reason why the command cannot be run; empty if it can.
    pub(crate) error: String,
    /// The names of the channels that run the command.
    pub(crate) channels: Vec<String>,
}

/// Lists the commands by name. `channels` must have their complete targets.
pub(crate) async fn list(app: &App, channels: &[NotificationChannel]) -> Result<Vec<AlertCommand>, ApiError> {
    let (dir, node) = (app.commands_dir.clone(), &app.link.welcome().name);
    let installed = tokio::task::spawn_blocking(move || elpis_command_runner::installed(&dir)).await;
    let installed = installed.map_err(|error| error.to_string()).flatten();
    let installed = installed.map_err(|why| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, why))?;
    let command = |name: &str, status, error| AlertCommand {
        name: name.to_owned(),
        node: node.clone(),
        status,
        error,
        channels: Vec::new(),
    };
    let mut commands = BTreeMap::new();
    for InstalledCommand { name, error } in installed {
        let status = if error.is_none() { "ready" } else { "unusable" };
        commands.insert(name.clone(), command(&name, status, error.unwrap_or_default()));
    }
    for channel in channels {
        let target = Target::parse(&channel.target, &channel.service);
        let Some(name) = target.as_ref().ok().and_then(Target::command) else { continue };
        let missing = || command(name, "missing", format!("install it in {}", app.commands_dir.display()));
        commands.entry(name.to_owned()).or_insert_with(missing).channels.push(channel.name.clone());
    }
    Ok(commands.into_values().collect())
}

pub(crate) async fn commands(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let channels = caller.store(&app)?.channels().await?;
    Ok(json_response(&json!(list(&app, &channels).await?)))
}
