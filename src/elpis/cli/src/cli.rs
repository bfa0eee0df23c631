//! Command-line definitions: commands, options and help texts. The commands are implemented elsewhere.

pub(crate) mod admin;
pub(crate) mod collection;
pub(crate) mod compat;
#[cfg(test)]
mod compat_tests;
mod connection;
mod generated;
mod help;
pub(crate) mod lists;
#[cfg(test)]
mod manual_tests;
pub(crate) mod monitoring;
pub(crate) mod names;
pub(crate) mod node;
pub(crate) mod pandora;
#[cfg(test)]
mod reference_tests;
pub(crate) mod remote;
pub(crate) mod reporting;
mod selectors;
mod settings;
mod suggestions;
mod tree;
#[cfg(test)]
mod verb_tests;

pub(crate) use admin::housekeeping::{Housekeeping, HousekeepingOptions, PandoraDb};
pub(crate) use admin::secrets::SecretCommand;
pub(crate) use admin::sql::{SqlFormat, SqlOptions};
pub(crate) use collection::mibs::MibCommand;
pub(crate) use collection::policies::{PolicyCommand, PolicyOptions};
pub(crate) use collection::snmp::{SnmpBrowse, SnmpCommand};
pub(crate) use collection::sync::SyncCommand;
pub(crate) use elpis_client::options::{DatabaseArgs, GlobalOptions};
pub(crate) use lists::PageOptions;
pub(crate) use monitoring::alerts::Alert;
pub(crate) use monitoring::incidents::IncidentCommand;
pub(crate) use monitoring::monitor::{Agent, Check, CheckAdd, CheckFiles, Config, Module, RunHistory};
pub(crate) use node::backups::{Backup, RemoteCredentials};
pub(crate) use node::cluster::{
    AddressAction, Adopt, Certificate, Cluster, Database, Init, Join, LogLevel, MoveDatabase, NodeAction,
    NodeCommand, Purge, Recover, Update,
};
pub(crate) use node::daemons::{
    ConsoleOptions, DataServerOptions, DatabaseProxyOptions, LogForwarderOptions, NetworkServerOptions,
    NodeDaemon, PluginServerOptions, PollerOptions, Profile, RemoteGatewayOptions, RunCommandOptions,
    TentacleServerOptions, TrapServerOptions, VipManagerOptions, WorkerOptions,
};
pub(crate) use node::history::History;
pub(crate) use pandora::import::{ImportCommand, ImportOptions};
pub(crate) use pandora::import_comparison::CompareOptions;
pub(crate) use reporting::reports::{
    GenerateOptions, OutputOptions, ReportCommand, ReportFormat, SlaOptions,
};
pub(crate) use settings::Settings;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use elpis_appliance_commands::Appliance;
use elpis_dev::Dev;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 failure, with the reason on standard error; 2 usage error;
3 (daemons only) another instance took over.

Commands connect to the cluster at --url or ELPIS_URL, with the API token in ELPIS_TOKEN or --token-file,
or to the development cluster in --dir or ELPIS_DEV_DIR. Without either, they connect to
this machine's node (/run/elpis), otherwise to the development cluster in ./.elpis-dev.";

/// High-availability monitoring, wire-compatible with Pandora FMS.
#[derive(Debug, Parser)]
#[command(name = "elpis", version, after_help = EXIT_CODES)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) globals: GlobalOptions,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The names that were given in place of IDs. The command must not run before they are looked up.
    #[arg(skip)]
    pub(crate) names: Vec<elpis_api::common::LookupQuery>,
    /// The `--period` that stands for `--from` and `--to`. The command must not run before it is resolved.
    #[arg(skip)]
    pub(crate) period: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show cluster health and problem counts
    ///
    /// Exits with 1 if the cluster cannot confirm that monitoring works. Problems do not change the exit code.
    Status,
    /// Configure, diagnose, drain, restart or remove a node. Without a subcommand: run the node daemon
    Node(NodeCommand),
    /// Run the database proxy, which connects this node's services to the primary
    #[command(name = "db-gate")]
    DatabaseProxy(DatabaseProxyOptions),
    /// Run the Tentacle server, which receives agent reports
    ///
    /// The options below run it as part of a node. `elpis tentacle-server -s DIR` runs a standalone server without a
    /// cluster, with the options of Pandora FMS's server; `elpis tentacle-server -h` lists those.
    TentacleServer(TentacleServerOptions),
    /// Run the data server, which evaluates and stores samples
    DataServer(DataServerOptions),
    /// Run the network server, which performs network checks
    NetworkServer(NetworkServerOptions),
    /// Run the plugin server. systemd starts one for each run of a plugin, with a socket as standard input
    PluginServer(PluginServerOptions),
    /// Run the trap server, which receives SNMP traps and informs
    TrapServer(TrapServerOptions),
    /// Run a poller, which runs the checks of a remote site
    Poller(PollerOptions),
    /// Run the remote gateway, which opens SSH, Telnet and VNC connections for the console
    RemoteGateway(RemoteGatewayOptions),
    /// Run the worker, which executes cluster-wide jobs such as notifications and housekeeping
    Worker(WorkerOptions),
    /// Run one alert command. Started by systemd or the worker, with a socket as standard input
    #[command(name = "run-command", hide = true)]
    Runner(RunCommandOptions),
    /// Run the web console and the API
    Console(ConsoleOptions),
    /// Run the virtual IP manager (needs CAP_NET_ADMIN and CAP_NET_RAW)
    #[command(name = "address-keeper")]
    VipManager(VipManagerOptions),
    /// Forward this machine's journal to a syslog server over TLS (RFC 5424, RFC 5425)
    LogForwarder(LogForwarderOptions),
    /// Create a cluster, add nodes and show their status
    #[command(subcommand)]
    Cluster(Cluster),
    /// Join a cluster, using the join code from `elpis cluster add-node`
    Join(Join),
    /// Install, approve, list, configure and delete agents
    #[command(subcommand)]
    Agent(Agent),
    /// List, change, run and delete modules
    #[command(subcommand)]
    Module(Module),
    /// Add, list and change network checks
    #[command(subcommand)]
    Check(Check),
    /// Export or apply the configuration as YAML
    #[command(subcommand)]
    Config(Config),
    /// Manage alert rules and notification channels, and show the notification log
    #[command(subcommand)]
    Alert(Alert),
    /// Find what can be monitored on an SNMP device
    #[command(subcommand)]
    Snmp(SnmpCommand),
    /// Apply templates to current and future agents
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Upload MIB files, and look up the names of SNMP OIDs
    #[command(subcommand)]
    Mib(MibCommand),
    /// Fetch reports from collection points in isolated networks
    #[command(subcommand)]
    Sync(SyncCommand),
    /// Import the configuration and history of Pandora FMS, and compare both systems
    #[command(subcommand)]
    Import(ImportCommand),
    /// Open, assign and close incidents, with notes, attachments and linked problems
    #[command(subcommand)]
    Incident(IncidentCommand),
    /// Test connections to devices, and manage remote targets, sessions and recordings
    #[command(subcommand)]
    Remote(remote::remote_access::RemoteCommand),
    /// Calculate availability, and build and generate reports
    #[command(subcommand)]
    Report(ReportCommand),
    /// Count scheduled check runs that completed, were missed or ran twice
    #[command(subcommand)]
    RunHistory(RunHistory),
    /// Delete expired data and downsample old samples now, instead of at the next hourly run
    #[command(subcommand)]
    Housekeeping(Housekeeping),
    /// Manage the database: size, retention, primary and schema
    #[command(subcommand)]
    Database(Database),
    /// Archive old samples and events in a history database
    #[command(subcommand)]
    History(History),
    /// Back up and restore the database
    #[command(subcommand)]
    Backup(Backup),
    /// Run a rolling update of all appliances. Without a subcommand: show its progress
    Update {
        #[command(subcommand)]
        subcommand: Option<Update>,
    },
    /// Manage TLS certificates. Without a subcommand: show this node's
    Certificate {
        #[command(subcommand)]
        subcommand: Option<Certificate>,
    },
    /// Manage the encryption of stored credentials
    #[command(subcommand)]
    Secret(SecretCommand),
    /// Send and fetch files over Tentacle
    ///
    /// Without a subcommand, it takes the options of Pandora FMS's client, as in `elpis tentacle-client -a HOST FILE`;
    /// `elpis tentacle-client -h` lists those.
    #[command(subcommand)]
    TentacleClient(TentacleClient),
    /// Collect logs and status for remote diagnosis, without passwords, keys or tokens
    SupportBundle(SupportBundle),
    /// Manage this appliance: disk, IP address, encryption, SSH and reset
    #[command(subcommand)]
    Appliance(Appliance),
    /// Run a whole cluster on this machine, for development and evaluation
    #[command(subcommand)]
    Dev(Dev),
    /// Print a shell completion script
    Completion {
        /// The shell to complete commands in
        shell: Shell,
    },
    #[command(skip)]
    Generated(Box<crate::commands::generated::Call>),
}

#[derive(Debug, Subcommand)]
pub(crate) enum TentacleClient {
    /// Send files
    Send {
        #[command(flatten)]
        server: TentacleTarget,
        /// Local files
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Fetch files by name
    Fetch {
        #[command(flatten)]
        server: TentacleTarget,
        /// Names of the files on the server
        #[arg(required = true)]
        names: Vec<String>,
        /// Directory to save the files in
        #[arg(long, default_value = ".")]
        into: PathBuf,
    },
}

#[derive(Args, Debug)]
pub(crate) struct SupportBundle {
    /// Output file; by default elpis-support-TIME.tar.gz in the current directory
    #[arg(long, value_name = "FILE.tar.gz")]
    pub(crate) out: Option<PathBuf>,
    /// Maximum size of each log, in MiB; the newest lines are included
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub(crate) log_mib: u32,
}

#[derive(Args, Debug)]
pub(crate) struct TentacleTarget {
    /// Address of the Tentacle server; by default that of the development cluster
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) server: Option<String>,
    /// Use TLS without verifying the server's certificate
    #[arg(long)]
    pub(crate) tls: bool,
    /// Use TLS and verify the server's certificate against this CA (PEM)
    #[arg(long, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// Read the server's password from FILE ("-" for standard input)
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// How long to wait for each response from the server
    #[arg(long, value_name = "DURATION", default_value_t = 30, value_parser = crate::commands::io::time::seconds_in(1..=3_600))]
    pub(crate) timeout: u32,
}

/// What the cluster has looked up for a command line.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    pub(crate) ids: names::Ids,
    pub(crate) period: Option<std::ops::Range<i64>>,
}

/// Returns the complete command-line definition, with the grouped help and the names of earlier releases.
fn command() -> clap::Command {
    command_with(&Resolved::default())
}

fn command_with(resolved: &Resolved) -> clap::Command {
    let root = names::accept(generated::add_commands(Cli::command()), &resolved.ids);
    let add_options = |command| selectors::add_options(lists::add_options(command), resolved.period.as_ref());
    let root = compat::add_names(tree::change_all(root, &add_options));
    help::arrange(connection::resolve_clashes(root))
}

/// Parses a command line whose first word is the program's name.
pub(crate) fn try_parse<T: Into<OsString>>(words: impl IntoIterator<Item = T>) -> Result<Cli, clap::Error> {
    try_parse_with(words.into_iter().map(Into::into).collect(), &Resolved::default())
}

/// Like [`try_parse`], after the names and the period in the command line have been looked up.
pub(crate) fn try_parse_with(mut words: Vec<OsString>, resolved: &Resolved) -> Result<Cli, clap::Error> {
    // Every run of a plugin starts a daemon, which needs none of the generated commands.
    let is_daemon = words.get(1).is_some_and(|word| help::DAEMONS.iter().any(|name| word == name));
    let mut root =
        if is_daemon { connection::resolve_clashes(Cli::command()) } else { command_with(resolved) };
    let mut matches = root
        .try_get_matches_from_mut(&words)
        .map_err(|error| suggestions::improve(error, tree::walk(&root, &words).0))?;
    let path = tree::selected(&matches).0;
    if let Some(defined) = compat::defined_path(&path) {
        tree::replace_path(&root, &mut words, &path, defined);
        matches = root.try_get_matches_from_mut(&words)?;
    }
    let (names, period) = (names::given(&matches), selectors::given_period(tree::selected(&matches).1));
    let parsed = match generated::parse(&matches) {
        Ok(Some(call)) => Ok(Cli {
            globals: call.scope.clone(),
            command: Command::Generated(Box::new(call)),
            names,
            period,
        }),
        Ok(None) => Cli::from_arg_matches_mut(&mut matches).map(|cli| Cli { names, period, ..cli }),
        Err(error) => Err(error),
    };
    parsed.map_err(|error| error.format(&mut root))
}

/// Writes a completion script to standard output.
pub(crate) fn completion(shell: Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "elpis", &mut script);
    crate::output::print(&String::from_utf8_lossy(&script));
    ExitCode::SUCCESS
}

impl Command {
    /// Whether the command reads or changes this machine's files or processes, and so cannot apply to a remote cluster.
    pub(crate) fn needs_this_machine(&self) -> bool {
        match self {
            Command::Backup(subcommand) => !matches!(subcommand, Backup::Resume { .. }),
            Command::Cluster(subcommand) => matches!(subcommand, Cluster::Init(_) | Cluster::Recover(_)),
            Command::Database(Database::Adopt(_)) | Command::SupportBundle(_) => true,
            other => other.changes_this_machine(),
        }
    }

    /// Whether the command acts locally, where the console's permission check cannot reject it for a viewer.
    pub(crate) fn changes_this_machine(&self) -> bool {
        match self {
            Command::Join(_) | Command::Appliance(_) | Command::Dev(_) => true,
            Command::Update { subcommand } => matches!(subcommand, Some(Update::Upload { .. })),
            Command::Backup(subcommand) => !matches!(subcommand, Backup::List { .. }),
            Command::Database(subcommand) => matches!(subcommand, Database::Migrate(_) | Database::Move(_)),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        command().debug_assert();
    }

    #[test]
    fn node_runs_daemon_or_subcommand() {
        let daemon = "elpis node --data /d --name n1 --listen 127.0.0.1:1 --spool-address 127.0.0.1:2 \
                      --console-address 127.0.0.1:3";
        let cli = try_parse(daemon.split_whitespace()).unwrap();
        assert!(matches!(cli.command, Command::Node(NodeCommand { daemon: Some(_), command: None })));
        let cli = try_parse(["elpis", "node", "drain", "n2"]).unwrap();
        assert!(matches!(
            cli.command,
            Command::Node(NodeCommand { command: Some(NodeAction::Drain { .. }), .. })
        ));
        assert!(try_parse(["elpis", "node", "--data", "/d"]).is_err());
    }

    #[test]
    fn external_database_is_optional() {
        let init = |line: &str| match try_parse(line.split_whitespace()).unwrap().command {
            Command::Cluster(Cluster::Init(init)) => init.database.map(|database| database.url),
            _ => panic!("{line}"),
        };
        assert_eq!(init("elpis cluster init north"), None);
        let url = "mysql://localhost/elpis";
        assert_eq!(init(&format!("elpis cluster init --database-url {url}")).as_deref(), Some(url));
        assert!(try_parse(["elpis", "cluster", "database"]).is_err());
    }

    #[test]
    fn no_option_takes_a_password() {
        fn walk(command: &clap::Command) {
            for argument in command.get_arguments() {
                assert_ne!(argument.get_long(), Some("password"), "{}", command.get_name());
            }
            command.get_subcommands().for_each(walk);
        }
        walk(&command());
    }
}
