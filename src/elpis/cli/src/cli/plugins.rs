//! `elpis plugin`.

use super::Settings;
use super::settings::SavePlugin;
use clap::Subcommand;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum PluginCommand {
    /// Show a plugin's settings, its file's hash and the checks that run it
    Show {
        /// Name of the plugin
        name: String,
    },
    /// Upload a script or a Linux executable to all nodes
    ///
    /// Example: `elpis plugin add queue --file check_queue.sh --nagios`
    Add {
        /// A name of letters, digits, dots, hyphens and underscores
        name: String,
        /// The script or executable
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        /// It is a Nagios plugin; the same as `--output nagios`
        #[arg(long, conflicts_with = "output")]
        nagios: bool,
        #[command(flatten)]
        settings: Settings<SavePlugin>,
    },
    /// Change a plugin's settings or replace its file
    Set {
        /// Name of the plugin
        name: String,
        /// The new script or executable
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// It is a Nagios plugin; the same as `--output nagios`
        #[arg(long, conflicts_with = "output")]
        nagios: bool,
        #[command(flatten)]
        settings: Settings<SavePlugin>,
    },
    /// Delete a plugin that no check runs
    Delete {
        /// Name of the plugin
        name: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}
