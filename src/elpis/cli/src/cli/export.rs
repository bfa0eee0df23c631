//! `elpis export`.

use super::settings::{AddExportTarget, SetExportTarget};
use super::{PageOptions, Settings};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum ExportCommand {
    /// List the export targets with their status
    List(PageOptions),
    /// Show a target's status, counters and settings
    Show {
        /// Name of the target
        name: String,
    },
    /// Add a target, which gets the samples that arrive from then on
    ///
    /// Example: `elpis export add metrics prometheus http://10.0.0.9:9090 --groups Servers`
    Add {
        /// A name for the target
        name: String,
        /// prometheus (remote write), influxdb1, influxdb2, or tentacle (Elpis or Pandora FMS)
        #[arg(value_name = "PROTOCOL")]
        protocol: String,
        /// The target's URL; for Tentacle, the hosts of one or more nodes with optional ports, separated by commas
        address: String,
        #[command(flatten)]
        settings: Settings<AddExportTarget>,
    },
    /// Change the settings of a target
    Set {
        /// Name of the target
        name: String,
        #[command(flatten)]
        settings: Settings<SetExportTarget>,
    },
    /// Check that a target accepts requests, without sending samples
    Test {
        /// Name of the target
        name: String,
    },
    /// Stop sending to a target; its samples are still queued
    Pause {
        /// Name of the target
        name: String,
    },
    /// Send to a paused target again, starting with its queue
    Resume {
        /// Name of the target
        name: String,
    },
    /// Delete a target and its queue
    Delete {
        /// Name of the target
        name: String,
    },
}
