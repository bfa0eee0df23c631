//! Runs the parsed command. The administration commands here query and change a running cluster through its local sockets.

pub(crate) mod admin;
pub(crate) mod collection;
pub(crate) mod generated;
pub(crate) mod io;
pub(crate) mod monitoring;
pub(crate) mod node;
pub(crate) mod pandora;
pub(crate) mod remote;
pub(crate) mod reporting;

use crate::cli::{self, Command, GlobalOptions};
use crate::locate::ClusterClient;
use crate::run;
use anyhow::Result;
use elpis_monitor::setting::compat::current_name;
use std::pin::Pin;
use std::process::{ExitCode, Termination};

/// Replaces the setting key in a validation error, such as "rule Disks: tell: …", with the name of the
/// setting's option.
fn with_current_setting_name(message: &str) -> String {
    match message.split(": ").find(|part| current_name(part) != *part) {
        Some(key) => {
            message.replacen(&format!("{key}: "), &format!("{}: ", current_name(key).replace('_', "-")), 1)
        }
        None => message.to_owned(),
    }
}

/// Runs a command, and prints any error to standard error.
pub(crate) fn main(scope: &GlobalOptions, command: Command) -> ExitCode {
    dispatch(scope, command).unwrap_or_else(|error| {
        let message = with_current_setting_name(&format!("{error:#}"));
        crate::output::print_error(&format!("elpis: {}", io::table::hint(&message)));
        ExitCode::FAILURE
    })
}

fn block_on<'a, T: Termination>(work: impl Future<Output = Result<T>> + 'a) -> Result<ExitCode> {
    // With one type of future, the runtime's code is generated once.
    let work: Pin<Box<dyn Future<Output = Result<T>> + 'a>> = Box::pin(work);
    Ok(elpis_client::single_thread_runtime()?.block_on(work)?.report())
}

fn dispatch(scope: &GlobalOptions, command: Command) -> Result<ExitCode> {
    let locate = || ClusterClient::locate(scope);
    Ok(match command {
        Command::Generated(call) => block_on(generated::run(&locate()?, call))?,
        Command::Status => block_on(monitoring::overview::run(&locate()?, scope))?,
        Command::Node(cli::NodeCommand { command: Some(command), .. }) => {
            block_on(node::cluster::node(&locate()?, scope, command))?
        }
        Command::Cluster(command) => block_on(node::cluster::cluster(&locate()?, scope, command))?,
        Command::Join(join) => block_on(node::cluster::join(&locate()?, scope, join))?,
        Command::Agent(cli::Agent::Collection(command)) => {
            block_on(collection::collections::run(&locate()?, scope, command))?
        }
        Command::Module(command) => block_on(monitoring::modules::module(&locate()?, scope, command))?,
        Command::Check(command) => block_on(collection::checks::check(&locate()?, scope, command))?,
        Command::Update { subcommand: command } => block_on(node::update::run(&locate()?, scope, command))?,
        Command::Certificate { subcommand: command } => {
            block_on(node::certificate::run(&locate()?, scope, command))?
        }
        Command::Secret(command) => block_on(admin::secrets::run(&locate()?, scope, command))?,
        Command::Config(command) => block_on(admin::config::run(&locate()?, scope, command))?,
        Command::Housekeeping(cli::Housekeeping::Run(command)) => {
            block_on(admin::housekeeping::run(&locate()?, scope, command))?
        }
        Command::Report(command) => block_on(reporting::reports::run(&locate()?, scope, command))?,
        Command::Alert(command) => block_on(monitoring::alerts::alert(&locate()?, scope, command))?,
        Command::Snmp(command) => block_on(collection::snmp::run(&locate()?, scope, command))?,
        Command::Policy(command) => block_on(collection::policies::run(&locate()?, scope, command))?,
        Command::Incident(command) => block_on(monitoring::incidents::run(&locate()?, scope, command))?,
        Command::Mib(command) => block_on(collection::mibs::run(&locate()?, scope, command))?,
        Command::Import(command) => block_on(pandora::import::run(&locate()?, scope, command))?,
        Command::Sync(command) => block_on(collection::sync::run(&locate()?, scope, command))?,
        Command::History(command) => block_on(node::history::run(&locate()?, scope, command))?,
        Command::Remote(command) => block_on(remote::remote_access::run(&locate()?, command))?,
        Command::RunHistory(command) => {
            block_on(collection::run_history::run_history(&locate()?, scope, command))?
        }
        Command::Database(cli::Database::Migrate(database_args)) => {
            block_on(node::database::run_migrate(&database_args, scope.json))?
        }
        Command::Database(cli::Database::Show { modules, interval }) => {
            block_on(node::database::show(&locate()?, scope, modules, interval))?
        }
        Command::Database(cli::Database::Move(options)) => {
            block_on(Box::pin(node::relocation::run(&locate()?, scope, &options)))?
        }
        Command::Database(cli::Database::Rebuild { node }) => {
            block_on(node::cluster::rebuild(&locate()?, scope, &node))?
        }
        Command::Database(cli::Database::Switchover { node }) => {
            block_on(node::cluster::switchover(&locate()?, scope, &node))?
        }
        Command::Database(cli::Database::Adopt(adopt)) => {
            block_on(node::recover::adopt(&locate()?, scope, adopt))?
        }
        Command::Database(cli::Database::Sql(options)) => {
            block_on(admin::sql::session(&locate()?, scope, &options))?
        }
        Command::Database(cli::Database::Purge(purge)) => {
            block_on(node::database::purge(&locate()?, scope, &purge))?
        }
        Command::Backup(command) => block_on(node::backups::run(scope, command))?,
        Command::TentacleClient(command) => block_on(collection::tentacle::run(scope, command))?,
        Command::SupportBundle(options) => block_on(crate::bundle::create(scope, &options))?,
        Command::Node(node) => run::node(node.daemon),
        Command::VipManager(options) => run::vip_manager(options),
        Command::LogForwarder(options) => run::log_forwarder(options),
        Command::DatabaseProxy(options) => run::db_proxy(options),
        Command::TentacleServer(options) => run::tentacle_server(options),
        Command::DataServer(options) => run::data_server(options),
        Command::NetworkServer(options) => run::network_server(options),
        Command::TrapServer(options) => run::trap_server(options),
        Command::Poller(options) => run::poller(options),
        Command::RemoteGateway(options) => run::remote_gateway(options),
        Command::Worker(options) => run::worker(options),
        Command::PluginServer(options) => run::plugin_server(&options),
        Command::Runner(options) => run::run_command(options),
        Command::Console(options) => run::console(options),
        Command::Appliance(subcommand) => elpis_appliance_commands::main(&subcommand),
        Command::Dev(subcommand) => run::dev(scope, subcommand),
        Command::Completion { shell } => cli::completion(shell),
    })
}
