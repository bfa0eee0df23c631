//! Commands for agents, modules, checks, the configuration and the run history.

use crate::cli::settings::{SetModule, Settings};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum Agent {
    /// Manage the plugins and other files that agents fetch
    #[command(subcommand)]
    Collection(crate::cli::collection::collections::CollectionCommand),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Module {
    /// Change thresholds and other settings of modules. New thresholds also apply to the latest value
    Set {
        /// Module name, AGENT/MODULE, a pattern such as "disk*", or id:12
        module: String,
        /// Only modules of this agent; * is a wildcard
        #[arg(long)]
        agent: Option<String>,
        /// Change the matching modules of all agents
        #[arg(long, conflicts_with = "agent")]
        all: bool,
        #[command(flatten)]
        settings: Settings<SetModule>,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Check {
    /// Add a network check, for example `elpis check add "https://shop.example/"` or `elpis check add "tcp mail:25"`
    Add(CheckAdd),
    /// Run a network check once and show its value or error, without saving it
    ///
    /// Exits with status 1 if the check is down or has no value.
    Test {
        /// The check, as for `elpis check add`
        check: String,
        /// Also show whether adding the check to this agent would create the agent
        #[arg(long)]
        agent: Option<String>,
        /// Run the check on a poller of this site. The default is the agent's site
        #[arg(long)]
        site: Option<String>,
        #[command(flatten)]
        files: CheckFiles,
    },
    /// Change settings of network checks, for example `elpis check set "ping *" --interval 60`
    Set {
        /// Check name, in which * is a wildcard, or AGENT/MODULE
        pattern: String,
        /// Only checks of this agent; * is a wildcard
        #[arg(long)]
        agent: Option<String>,
        #[command(flatten)]
        settings: Settings<SetModule>,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Export the configuration as YAML, with references in place of secrets
    Export {
        /// Output file; by default, or with "-", standard output
        file: Option<PathBuf>,
        /// Only the groups, and agents with this name; * is a wildcard
        #[arg(long)]
        agent: Option<String>,
        /// Only these sections, separated by commas, such as channels,rules
        #[arg(long)]
        section: Option<String>,
    },
    /// Create or update the objects in a YAML file. Other objects are not changed, and applying a file twice
    /// has no further effect
    Apply {
        /// YAML file ("-" for standard input)
        file: PathBuf,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
        /// Delete the objects that are recorded under the file's `owner` and that it no longer declares
        #[arg(long)]
        prune: bool,
        /// Prune without asking, even if that deletes the history of agents or modules
        #[arg(long, requires = "prune")]
        yes: bool,
    },
}

#[derive(Args, Debug)]
pub(crate) struct CheckAdd {
    /// A URL, "certificate HOST", "dns NAME", "ping HOST", "latency HOST", "tcp HOST:PORT", "udp HOST:PORT send TEXT" or
    /// "snmp HOST OID"
    ///
    /// A URL adds checks of its availability, response time and certificate; `http URL` adds only the first. After
    /// either you can add settings, such as `expect TEXT`.
    ///
    /// After tcp and udp you can add `send TEXT` and `expect REGEX`, and after snmp the community or
    /// SNMPv3 settings, and `row NAME` to follow an interface or disk by name. After
    /// ping, `packets N` sets how many requests may be lost before the host is down (default 2). After the
    /// others, `retries N` sets how often a failed connection or request is retried (default 1). Variants
    /// such as tcp-number, udp-text and snmp-rate store the response.
    #[arg(required_unless_present = "from", conflicts_with = "from")]
    pub(crate) check: Option<String>,
    /// Read checks from FILE, one per line ("-" for standard input)
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Agent for the check, by name or as id:12; created if necessary. By default an agent named after the
    /// target
    #[arg(long)]
    pub(crate) agent: Option<String>,
    /// Run the check on the pollers of this site. The default agent is then TARGET@SITE
    #[arg(long)]
    pub(crate) site: Option<String>,
    /// Fail instead of creating the agent if it does not exist
    #[arg(long)]
    pub(crate) existing_agent: bool,
    /// Name of the module
    #[arg(long, conflicts_with = "from")]
    pub(crate) name: Option<String>,
    /// Check interval: 60, 5m
    #[arg(long, value_name = "DURATION", value_parser = crate::commands::io::time::seconds_in(1..=86_400))]
    pub(crate) interval: Option<u32>,
    #[command(flatten)]
    pub(crate) files: CheckFiles,
}

/// The settings of a check that are too long for its definition.
#[derive(Args, Debug)]
pub(crate) struct CheckFiles {
    /// Steps of a web transaction, for the check "http script"
    #[arg(long = "script-file", value_name = "FILE")]
    pub(crate) script: Option<PathBuf>,
    /// PEM certificates that a web or certificate check trusts in addition to the system's
    #[arg(long = "ca-file", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RunHistory {
    /// Count the check runs that were scheduled, recorded, missed and recorded twice
    Check {
        /// Start time: an age such as 10m, "yesterday 22:00", "2026-11-25 10:00" (in the cluster's time zone) or Unix seconds; by default the start of the cluster
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        from: Option<String>,
        /// End time, in the same forms; by default 30 seconds ago, because later runs may still be in progress
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        to: Option<String>,
    },
}
