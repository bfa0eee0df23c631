//! Logic for plugins that the API, the pages and configuration files share.

use elpis_api::plugins::{Plugin, PluginUse};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_store::StoreError;
use elpis_store::plugins::{PluginRow, Program, find_plugin};
use std::path::Path;

/// The directories in which `env` finds an interpreter.
const INTERPRETER_DIRECTORIES: [&str; 3] = ["/usr/local/bin", "/usr/bin", "/bin"];

pub(super) fn describe(row: &PluginRow) -> Plugin {
    let PluginRow { plugin, check_count, checks } = row;
    let file = plugin.file.as_ref();
    Plugin {
        name: plugin.name.clone(),
        origin: if file.is_some() { "uploaded" } else { "built-in" }.to_owned(),
        description: plugin.description.clone(),
        output: plugin.output_name().to_owned(),
        parameters: plugin.parameters.clone(),
        timeout: plugin.timeout_s,
        sha256: file.map(|file| file.sha256.clone()).unwrap_or_default(),
        size: file.map(|file| file.size),
        uploader: file.map(|file| file.uploader.clone()).unwrap_or_default(),
        uploaded_at: file.map(|file| file.uploaded_at),
        checks: *check_count,
        used_by: checks
            .iter()
            .map(|one| PluginUse { id: one.module.0, agent: one.agent.clone(), name: one.name.clone() })
            .collect(),
    }
}

/// Returns whether the caller may change plugins and read their files. Every group's checks can run a plugin, so this
/// needs the permission in all groups.
pub(super) fn may_manage(caller: &Caller) -> bool {
    caller.may_in_all_groups(&super::ADD)
}

pub(super) fn require_manager(caller: &Caller) -> Result<(), ApiError> {
    if may_manage(caller) { Ok(()) } else { Err(StoreError::needs_all_groups().into()) }
}

pub(super) async fn find(caller: &Caller, app: &App, name: &str) -> Result<PluginRow, ApiError> {
    Ok(find_plugin(&caller.store(app)?.plugins().await?, name)?.clone())
}

/// Returns an uploaded plugin for a caller who may manage it.
pub(super) async fn find_uploaded(caller: &Caller, app: &App, name: &str) -> Result<PluginRow, ApiError> {
    require_manager(caller)?;
    let row = find(caller, app, name).await?;
    row.plugin.require_file()?;
    Ok(row)
}

/// Returns the hash and the content of a plugin's file.
pub(super) async fn download(caller: &Caller, app: &App, name: &str) -> Result<(String, Vec<u8>), ApiError> {
    let sha256 = find_uploaded(caller, app, name).await?.plugin.require_file()?.sha256.clone();
    let content = caller.store(app)?.plugin_content(&sha256).await?;
    Ok((sha256, content))
}

pub(super) fn parse_program(content: Vec<u8>) -> Result<Program, ApiError> {
    Program::parse(content).map_err(|why| ApiError::bad_request(format!("file: {why}")))
}

/// Returns what the user should know about a file that was accepted.
pub(super) fn notices(program: &Program) -> Vec<String> {
    let corrections = program.corrections();
    let corrected = (!corrections.is_empty())
        .then(|| format!("The stored script differs from the uploaded one: {}.", corrections.join(", and ")));
    // Joining an absolute path replaces the directory.
    let is_installed =
        |name: &str| INTERPRETER_DIRECTORIES.iter().any(|dir| Path::new(dir).join(name).is_file());
    let missing = program.interpreter().filter(|name| !is_installed(name)).map(|name| {
        format!(
            "The interpreter {name} is not installed on this node, so the plugin's checks will fail here. Use /bin/sh \
             or a static executable."
        )
    });
    corrected.into_iter().chain(missing).collect()
}
