//! Logic for alert rules, compound alerts, channels and delivery settings that the API and the pages share.

use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use axum::http::StatusCode;
use elpis_api::alerts::AlertCommand;
use elpis_command_runner::InstalledCommand;
use elpis_monitor::SettingValues;
use elpis_monitor::alert::Condition;
use elpis_monitor::channel::Target;
use elpis_node_api::SELF_MONITORING_LEVEL;
use elpis_store::{CommandResult, NotificationChannel, PutRule, SetUpAlerts};
use std::collections::BTreeMap;

/// Saves a rule, unless a node runs a release that cannot parse its condition: that node could then read no rule at all.
pub(crate) async fn save_rule(
    caller: &Caller,
    app: &App,
    command: &PutRule,
) -> Result<CommandResult<u32>, ApiError> {
    let condition = command.values.get("when").and_then(|text| Condition::parse(text).ok());
    let is_new = matches!(
        condition,
        Some(Condition::GreaterOrEqual { .. } | Condition::LessOrEqual { .. } | Condition::Complex { .. })
    );
    if is_new && app.link.lease_guard().lease().level < SELF_MONITORING_LEVEL {
        return Err(ApiError::unavailable(
            "when: this condition requires the current version on every node. Finish the update, or \
             try again in a minute if the master has just changed",
        ));
    }
    caller.execute(app, command).await
}

/// Builds the initial alert setup command from the values of a form or an API request.
pub(crate) fn setup_command(mut values: SettingValues) -> SetUpAlerts {
    let mut take = |name: &str| values.remove(name).unwrap_or_default();
    let (mail, web) = (take("mail"), take("webhook"));
    SetUpAlerts { email: mail, webhook_url: web, delivery: values }
}

/// Lists the commands by name. `channels` must have their complete targets.
pub(crate) async fn list(app: &App, channels: &[NotificationChannel]) -> Result<Vec<AlertCommand>, ApiError> {
    let (dir, node) = (app.commands_dir.clone(), &app.link.welcome().name);
    let installed = tokio::task::spawn_blocking(move || elpis_command_runner::installed(&dir)).await;
    let installed = installed.map_err(|error| error.to_string()).flatten();
    let installed = installed.map_err(|why| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, why))?;
    let command = |name: &str, status: &str, error| AlertCommand {
        name: name.to_owned(),
        node: node.clone(),
        status: status.to_owned(),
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
