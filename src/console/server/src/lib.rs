//! The web console and the API.
//!
//! Each node runs one console process. It reads the database directly and writes under its own fence row
//! (`<node>/console`). Without a lease it is read-only and shows that. It gets cluster information from the
//! node daemon, so the cluster page works without the database. The API is served on the local socket
//! `run/api.sock` for the CLI, where anyone who can open the socket has full access, and over TLS for
//! signed-in users and API clients.
//!
//! Pages are rendered on the server. A small script keeps them up to date, but they all work without it. The
//! stylesheet and the script are embedded, and the Content-Security-Policy forbids external resources.
//!
//! This crate assembles the areas, and has the features that span all of them.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod config;
mod features;
mod manual;
mod openapi;
pub mod operations;

pub use elpis_console_admin::update::download::{Download, DownloadOutcome, download};
pub use elpis_console_core::compat::command_name;
pub use elpis_console_core::http::csv::{BYTE_ORDER_MARK, escape_formulas};
pub use elpis_console_core::http::json::{
    DAMAGED_SAMPLES_HEADER, DISCARDED_SAMPLES_HEADER, HISTORY_UNREACHABLE_HEADER,
};
pub use elpis_console_core::options::ConsoleConfig;
pub use elpis_console_core::process::ConsoleError;

use crate::features::FEATURES;
use tokio_util::sync::CancellationToken;

/// Configuration files in YAML.
pub mod config_file {
    pub use crate::config::service::to_yaml;
    pub use elpis_console_core::config::yaml::read as from_yaml;
}

/// Returns the OpenAPI document.
pub fn openapi_document() -> serde_json::Value {
    elpis_console_core::http::openapi::document(&FEATURES)
}

/// Returns the path and the audit operation name of each console form that makes a change. For a form
/// with several actions, this is the default operation.
pub fn forms() -> impl Iterator<Item = (&'static str, &'static str)> {
    FEATURES.iter().flat_map(|feature| feature.all_forms()).map(|form| (form.path, form.operation.name))
}

/// Returns the method, the path, the submitted action and the operation of each page, each form, and each action that
/// selects another operation of its form. The action is empty for the default operation.
pub fn routes() -> Vec<(&'static str, &'static str, &'static str, &'static operations::Operation)> {
    let mut routes = Vec::new();
    for feature in FEATURES.iter() {
        routes.extend(feature.all_pages().map(|page| ("GET", page.path, "", page.operation)));
        for form in feature.all_forms() {
            routes.push(("POST", form.path, "", form.operation));
            routes.extend(
                form.actions.iter().map(|(action, operation)| ("POST", form.path, *action, *operation)),
            );
        }
    }
    routes
}

/// Registers with the node daemon and serves requests until `stop` is cancelled.
///
/// # Errors
/// If startup fails, or if another process registers as this node's console.
pub async fn run(config: ConsoleConfig, stop: CancellationToken) -> Result<(), ConsoleError> {
    elpis_console_core::process::run(&FEATURES, config, stop).await
}
