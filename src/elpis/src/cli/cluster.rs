//! Orders to nodes, to their cluster and to its database.

use super::NodeDaemon;
use crate::operate::time::duration_in;
use clap::{Args, Subcommand};
use elpis_monitor::time::{Unit, parse_duration};
use std::path::PathBuf;

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct NodeCommand {
    #[command(flatten)]
    pub(crate) daemon: Option<NodeDaemon>,
    #[command(subcommand)]
    pub(crate) command: Option<NodeOrder>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeOrder {
    /// Move all work to other nodes without a gap
    Drain { node: String },
    /// Let a drained node take work again
    Undrain { node: String },
    /// Remove a node from the cluster for good
    Remove { node: String },
    /// Print the words that let a new machine take the place and name of a dead node; refused while that node is alive
    Replace { node: String },
    /// Change a node's log level for a while. Without a level: show it
    LogLevel(LogLevel),
}

#[derive(Args, Debug)]
pub(crate) struct LogLevel {
    pub(crate) node: String,
    /// For example "debug" or "info,elpis_probe=trace"; "default" returns to the level at the start. A level without a
    /// name applies to Elpis's own code; name a library to include it, as in openraft=info
    pub(crate) level: Option<String>,
    /// Only for this process: node (the node agent) or a server, such as network-server
    #[arg(long, value_parser = roles())]
    pub(crate) role: Option<String>,
    /// How long the level applies before the old one returns: 30s, 10m, 2h
    #[arg(long = "for", value_name = "DURATION", requires = "level", default_value = "15m", value_parser = parse_duration)]
    pub(crate) time: u32,
}

fn known_roles(text: &str) -> Result<String, String> {
    text.parse::<elpis_node_api::Chosen>().map(|_| text.to_owned())
}

fn roles() -> clap::builder::PossibleValuesParser {
    std::iter::once("node").chain(elpis_node_api::Role::ALL.map(elpis_node_api::Role::as_str)).into()
}

#[derive(Debug, Subcommand)]
pub(crate) enum Update {
    /// Give this node an image: it must be signed, and not older than the running version
    Take {
        /// The file elpis-VERSION.iso, or an address to fetch it from, such as https://HOST/elpis-VERSION.iso;
        /// by default the address in the machine's setting `updates`
        #[arg(value_name = "FILE|URL")]
        image: Option<String>,
    },
    /// Show which nodes would be updated, in which order, how long it would take, and what prevents it
    Plan {
        /// Plan for a cluster in which monitoring may pause
        #[arg(long)]
        with_pause: bool,
    },
    /// Start the update: each node writes the image, hands over its work, restarts and is watched. Any failure stops it
    Start {
        /// Update even if no other node can take over the work: monitoring pauses meanwhile
        #[arg(long)]
        with_pause: bool,
        /// How long each node is watched before the next one is updated
        #[arg(long, value_name = "DURATION", default_value_t = 60, value_parser = crate::operate::time::seconds_in(1..=86_400))]
        watch: u32,
    },
    /// Stop the update: no further node is touched, and the current one gets its work back
    Stop,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Certificate {
    /// Use a certificate of your own on this node
    Set {
        /// PEM, in one or several files: the certificate, those that signed it, and its key without a password
        #[arg(required_unless_present = "kept", num_args = 1..=4, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// In place of files: what the console of this node was given, as the database has it
        #[arg(long, value_name = "NODE", conflicts_with = "files")]
        kept: Option<String>,
    },
    /// List other certificates that consoles were given, as the database and its backups have them
    Kept,
    /// Go back to the certificate that the machine made itself
    Own,
    /// Print the console's current certificate as PEM
    Pem,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AddressOrder {
    /// Add an address; a node takes it at once. The nodes need a network interface in its network
    Add {
        /// An IPv4 address, such as 10.0.0.50
        address: String,
    },
    /// Remove an address
    Remove { address: String },
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// List people who may sign in to the console
    List,
    /// Add somebody who may sign in. A password is made and printed; it must be changed at the first sign-in
    Add {
        name: String,
        /// reader = may look at everything, admin = may change it
        #[arg(long, default_value = "reader", value_parser = ["reader", "admin"])]
        role: String,
        /// File with the first password; "-" reads standard input
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
    },
    /// Make a user an administrator, or a reader
    Set {
        name: String,
        #[arg(long, value_parser = ["reader", "admin"])]
        role: String,
    },
    /// Lock a user out and end all of the user's sessions
    Delete { name: String },
    /// Replace a lost password and end all of the user's sessions. Without a file, a new password is made and printed;
    /// it must be changed at the next sign-in
    ResetPassword {
        #[arg(default_value = "admin")]
        name: String,
        /// File with the new password; "-" reads standard input
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Form a cluster of this one node. Unless you name a database, the nodes run their own
    // Where all of a group is optional clap asks for its parts still.
    #[command(mut_arg("url", |url| url.required(false)))]
    Init(Init),
    /// Set the external database and its administration account, which creates the nodes' own accounts
    Database(DatabaseArgs),
    /// Print the words that let one new node join
    AddNode,
    /// Let a new appliance in, with the six words on its screen: it leaves its own cluster of one and joins this one.
    /// `elpis cluster status` lists the machines that wait on this network
    Accept {
        /// Its address, such as 10.0.0.7; add a colon and the port if it is not the usual cluster port
        address: String,
        /// The six words on its screen
        #[arg(required = true, num_args = 1..=6)]
        words: Vec<String>,
    },
    /// Manage virtual addresses: one node holds each, and another takes over when that node is lost
    #[command(subcommand)]
    Address(AddressOrder),
    /// Show how quickly silent nodes are given up, and how much room the machines leave. With a name: change the
    /// profile while the cluster works; the node agents restart one after the other
    Profile {
        #[arg(value_parser = ["lan", "safe", "metro"])]
        profile: Option<String>,
    },
    /// Show what each node does. With a node: choose its roles while the cluster works; it gives all other work away in
    /// order. Refused where a role would be left without a node
    Roles {
        /// Name or id of the node
        #[arg(requires = "roles")]
        node: Option<String>,
        /// What it is to have of data-server (takes agents' files and judges), network-server (runs checks) and console,
        /// with commas between them; or all, or none. With no-database it keeps no copy of the database, as in
        /// all,no-database, until it has the word database, or all
        #[arg(value_parser = known_roles)]
        roles: Option<String>,
    },
    /// Let this node go on alone, as a new generation, when the majority of the nodes is lost for good. First shows
    /// what would be given up; refused while a majority answers. See docs/lost-majority.md
    Recover(Recover),
    /// List the data server and network server of each node, with status, queue and lag
    Servers,
    /// Show nodes, leases, shards and failovers. Works without the database
    Status {
        /// Redraw every second until interrupted
        #[arg(long)]
        watch: bool,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Recover {
    /// The node that goes on: the one where you run this. It needs the most complete copy of the database
    #[arg(long, value_name = "NODE", required = true, value_delimiter = ',')]
    pub(crate) survivors: Vec<String>,
    /// Names of the nodes that are powered off for good, instead of typing them when asked
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',')]
    pub(crate) confirm: Option<Vec<String>>,
}

#[derive(Args, Debug)]
pub(crate) struct Init {
    /// Name of the cluster
    #[arg(default_value = "elpis")]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) database: Option<DatabaseArgs>,
}

/// A database and how to get in. No option takes a password: other users see command lines.
#[derive(Args, Clone, Debug)]
pub(crate) struct DatabaseArgs {
    /// mysql://HOST:PORT/NAME, or mysql://localhost/NAME?socket=/PATH
    #[arg(long = "database-url", value_name = "URL")]
    pub(crate) url: String,
    /// Administration account; it needs CREATE USER, and all privileges on the database WITH GRANT OPTION
    #[arg(long = "database-user", value_name = "USER", default_value = "elpis")]
    pub(crate) user: String,
    /// File with the account's password; "-" reads standard input, as does leaving the option out
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct Join {
    /// Cluster address of a member, as HOST:PORT
    pub(crate) address: String,
    /// The six words that `elpis cluster add-node` printed
    #[arg(required = true, num_args = 1..=6)]
    pub(crate) words: Vec<String>,
    /// This node's name, to confirm that it loses its own agents, if it has any
    #[arg(long, value_name = "NAME")]
    pub(crate) confirm: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Database {
    /// Create the schema, or upgrade it to this version
    Migrate(DatabaseArgs),
    /// Show how large the database is, how quickly it grows, and how long the disks will do
    Show,
    /// Make another node's copy the primary. Writes pause for a moment; nothing is lost
    Switchover {
        /// Name or id of the node
        node: String,
    },
    /// Make a node's copy the primary when other nodes are lost for good. Rows that it lacks are lost. See
    /// docs/lost-primary.md
    Adopt(Adopt),
    /// Set how long data is kept, in days; 0 means for ever. Without options: show the current values
    Keep(Keep),
    /// Delete old samples and events of some modules before their time. First says how much that is, and asks
    Purge(Purge),
}

#[derive(Args, Debug)]
#[group(id = "whose", required = true, multiple = true, args = ["agent", "group", "module_type"])]
pub(crate) struct Purge {
    /// Of this agent: its name, or id:12
    #[arg(long)]
    pub(crate) agent: Option<String>,
    /// Of agents in this group
    #[arg(long)]
    pub(crate) group: Option<String>,
    /// Of modules of this type, such as remote_icmp
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) module_type: Option<String>,
    /// What is older than so many days
    #[arg(long, value_name = "DAYS", value_parser = duration_in(Unit::Days, 1..=36_500))]
    pub(crate) older_than: u32,
    /// Only say how much would go
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Keep {
    /// Numeric samples; they are removed by whole months
    #[arg(long, value_name = "DAYS", value_parser = duration_in(Unit::Days, 0..=36_500))]
    pub(crate) samples: Option<u32>,
    /// Texts
    #[arg(long, value_name = "DAYS", value_parser = duration_in(Unit::Days, 0..=36_500))]
    pub(crate) texts: Option<u32>,
    /// Events
    #[arg(long, value_name = "DAYS", value_parser = duration_in(Unit::Days, 0..=36_500))]
    pub(crate) events: Option<u32>,
    /// Thin out numeric samples that are older: their lowest, highest and mean value stay; 0 = never
    #[arg(long, value_name = "DAYS", value_parser = duration_in(Unit::Days, 0..=36_500))]
    pub(crate) compact_after: Option<u32>,
    /// Hours that these then stand for
    #[arg(long, value_name = "HOURS", value_parser = duration_in(Unit::Hours, 1..=24))]
    pub(crate) compact_step: Option<u32>,
}

#[derive(Args, Debug)]
pub(crate) struct Adopt {
    /// Name or id of the node whose copy becomes the primary; `elpis cluster status` shows which has most
    pub(crate) node: String,
    /// The lost nodes: the primary and all others that are away
    #[arg(long, value_name = "NODE", required = true, value_delimiter = ',')]
    pub(crate) without: Vec<String>,
    /// Name of the lost primary, instead of typing it when asked
    #[arg(long, value_name = "NAME")]
    pub(crate) confirm: Option<String>,
}
