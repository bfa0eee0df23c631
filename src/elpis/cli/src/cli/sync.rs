//! `elpis sync`.

use super::settings::{AddSyncRemote, SetSyncRemote};
use super::{PageOptions, Settings};
use clap::Subcommand;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum SyncCommand {
    /// List the sync remotes with their status
    List(PageOptions),
    /// Add a sync remote, which is polled from then on
    ///
    /// Example: `elpis sync add plant-1 10.140.70.110`
    Add {
        /// A name for the remote
        name: String,
        /// Address of the remote's Tentacle server, which must run with -I
        #[arg(value_name = "HOST[:PORT]")]
        address: String,
        #[command(flatten)]
        settings: Settings<AddSyncRemote>,
    },
    /// Change the settings of a sync remote
    Set {
        /// Name of the remote
        name: String,
        #[command(flatten)]
        settings: Settings<SetSyncRemote>,
    },
    /// Connect to a sync remote and count its reports, without fetching any
    Test {
        /// Name of the remote
        name: String,
    },
    /// Delete a sync remote; its agents and their data remain
    Delete {
        /// Name of the remote
        name: String,
    },
    /// Add or update a remote for each sync_address in the configuration file of a Pandora FMS server
    Import {
        /// Path of pandora_server.conf. The certificate and key files that it names must be readable too
        file: PathBuf,
        /// Only show the changes
        #[arg(long)]
        dry_run: bool,
    },
}
