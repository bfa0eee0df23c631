//! The definition of `elpis dev`.

use clap::{Args, Subcommand};
use elpis_client::options::DatabaseArgs;

#[derive(Debug, Subcommand)]
pub enum Dev {
    /// Start a cluster in a directory, which is created if necessary. It runs its own database unless you specify an
    /// external one
    #[command(mut_arg("url", |url| url.required(false)))]
    Up(Up),
    /// Stop the cluster
    Down,
    /// Stop the cluster and delete its directory
    Remove,
    /// Kill all processes of a node (SIGKILL); `start` restarts it
    Kill(NodeArg),
    /// Stop a node cleanly, after it has handed over its work
    Stop(NodeArg),
    /// Make a node hang (SIGSTOP to all its processes)
    Pause(NodeArg),
    /// Resume a paused node
    Resume(NodeArg),
    /// Start a killed or stopped node
    Start(NodeArg),
    /// Show which processes are running
    Status,
    /// Print addresses, directories and process IDs as shell variables
    Env,
    /// Add checks, kill nodes, and show that the work fails over and nothing runs twice
    Demo(Demo),
    /// Send this machine's CPU, memory, disk and load as an agent
    Feed(Feed),
    /// Supervise the other processes of the cluster
    #[command(hide = true)]
    Supervise,
}

#[derive(Args, Debug)]
pub struct Up {
    /// Return when the cluster is ready, instead of running it until Ctrl-C
    #[arg(long)]
    pub(crate) detach: bool,
    /// How long to wait for the cluster to be ready; copying a large database takes time
    #[arg(long, value_name = "DURATION", default_value_t = 120, value_parser = elpis_monitor::time::parse_duration)]
    pub(crate) within: u32,
    /// Number of nodes; a running cluster grows to this size. By default the current number, or 3 for a new
    /// cluster. New nodes get free ports, from `ELPIS_DEV_FIRST_PORT` on if that is set
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=15))]
    pub(crate) nodes: Option<u8>,
    /// Add the last node as a witness, which votes but stores no monitoring data
    #[arg(long)]
    pub(crate) witness: bool,
    /// Use one external MariaDB instead of a replica on each node; only for a new cluster
    #[arg(long, conflicts_with = "url")]
    pub(crate) one_database: bool,
    #[command(flatten)]
    pub(crate) database: Option<DatabaseArgs>,
    /// Continue with the data of a cluster that no longer runs on the external database
    #[arg(long, requires = "url")]
    pub(crate) take_over: bool,
    /// Also report this machine's metrics as an agent every 10 s (see `elpis dev feed`)
    #[arg(long)]
    pub(crate) feed: bool,
    /// Also run `elpis-agent` for this machine, with its default modules every 10 s
    #[arg(long, conflicts_with = "feed")]
    pub(crate) agent: bool,
    /// Fill a new cluster with simulated agents, a week of history, checks, problems and an alert rule
    #[arg(long)]
    pub(crate) demo: bool,
}

#[derive(Args, Debug)]
pub struct Demo {
    /// Number of TCP checks, each on its own agent
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=5_000))]
    pub(crate) checks: u32,
    /// Check interval in seconds
    #[arg(long, default_value_t = 5, value_parser = elpis_client::time::seconds_in(1..=300))]
    pub(crate) interval: u32,
    /// Number of kills, alternating between the master and the database primary (or another node)
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
    /// Leave the cluster running afterwards
    #[arg(long)]
    pub(crate) keep: bool,
}

#[derive(Args, Debug)]
pub struct Feed {
    /// Report interval in seconds
    #[arg(long, default_value_t = 10, value_parser = elpis_client::time::seconds_in(1..=3_600))]
    pub(crate) interval: u32,
    /// Send one report and exit
    #[arg(long)]
    pub(crate) once: bool,
}

#[derive(Args, Debug)]
pub struct NodeArg {
    /// Name of the node (n1, n2, …)
    pub(crate) node: String,
}
