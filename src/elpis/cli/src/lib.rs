//! The code of the `elpis` binary: all processes of a node, the administration commands and the development cluster.
//!
//! `cli` defines the command line, `run` assembles the processes from the libraries, `commands` talks to a
//! running cluster through its local sockets, and `dev` runs a whole cluster in one directory.

mod appliance;
mod bundle;
mod cli;
mod commands;
mod db_accounts;
mod dev;
mod escape;
mod gateway_socket;
mod interfaces;
mod locate;
mod log;
mod output;
mod remote;
mod run;
mod sd_notify;

use clap::Parser;
use cli::{Command, Housekeeping, PandoraDb};
use std::path::Path;
use std::process::ExitCode;

/// Name under which existing Pandora FMS crontabs run housekeeping. It is a link to this executable.
const PANDORA_DB: &str = "pandora_db";

/// Runs the command that the arguments select.
pub fn main() -> ExitCode {
    elpis_panics::install_hook();
    if let Some(code) = elpis_tentacle_cli::run_if_selected(&std::env::args_os().collect::<Vec<_>>()) {
        return code;
    }
    let invoked_as = std::env::args_os().next().unwrap_or_default();
    if Path::new(&invoked_as).file_name().is_some_and(|name| name == PANDORA_DB) {
        let PandoraDb { options, globals, .. } = PandoraDb::parse();
        return commands::main(&globals, commands::AdminCommand::Housekeeping(options));
    }
    let cli = cli::try_parse(std::env::args_os()).unwrap_or_else(|error| error.exit());
    if cli.globals.read_only && cli.command.changes_this_machine() {
        eprintln!(
            "elpis: this command changes this machine, which --read-only does not allow; omit the option \
             to run it"
        );
        return ExitCode::FAILURE;
    }
    if cli.globals.remote.url.is_some() && cli.command.needs_this_machine() {
        eprintln!("elpis: {}", remote::LOCAL_ONLY);
        return ExitCode::FAILURE;
    }
    match cli.command {
        Command::Status => commands::main(&cli.globals, commands::AdminCommand::Status),
        Command::Node(node) => match node.command {
            None => run::node(node.daemon),
            Some(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Node(subcommand)),
        },
        Command::AddressKeeper(options) => run::vip_manager(options),
        Command::LogForwarder(options) => run::log_forwarder(options),
        Command::DbGate(options) => run::db_proxy(options),
        Command::TentacleServer(options) => run::tentacle_server(options),
        Command::DataServer(options) => run::data_server(options),
        Command::NetworkServer(options) => run::network_server(options),
        Command::TrapServer(options) => run::trap_server(options),
        Command::RemoteGateway(options) => run::remote_gateway(options),
        Command::Worker(options) => run::worker(options),
        Command::PluginServer(options) => run::plugin_server(&options),
        Command::Runner(options) => run::run_command(options),
        Command::Console(options) => run::console(options),
        Command::Cluster(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Cluster(subcommand))
        }
        Command::Join(join) => commands::main(&cli.globals, commands::AdminCommand::Join(join)),
        Command::Agent(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Agent(subcommand)),
        Command::Module(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Module(subcommand))
        }
        Command::Check(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Check(subcommand)),
        Command::Group(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Group(subcommand)),
        Command::Settings { subcommand } => {
            commands::main(&cli.globals, commands::AdminCommand::Settings(subcommand))
        }
        Command::Config(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Config(subcommand))
        }
        Command::Audit(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Audit(subcommand)),
        Command::Problem(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Problem(subcommand))
        }
        Command::Alert(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Alert(subcommand)),
        Command::History(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::History(subcommand))
        }
        Command::Downtime(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Downtime(subcommand))
        }
        Command::OnCall(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::OnCall(subcommand))
        }
        Command::IdentityProvider(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::IdentityProvider(subcommand))
        }
        Command::Snmp(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Snmp(subcommand)),
        Command::Trap(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Trap(subcommand)),
        Command::Remote(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Remote(subcommand))
        }
        Command::Discovery(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Discovery(subcommand))
        }
        Command::Credential(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Credential(subcommand))
        }
        Command::CustomField(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::CustomField(subcommand))
        }
        Command::Graph(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Graph(subcommand)),
        Command::Template(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Template(subcommand))
        }
        Command::Policy(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Policy(subcommand))
        }
        Command::Service(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Service(subcommand))
        }
        Command::Synthetic(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Synthetic(subcommand))
        }
        Command::Prediction(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Prediction(subcommand))
        }
        Command::Dashboard(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Dashboard(subcommand))
        }
        Command::Share(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Share(subcommand)),
        Command::Map(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Map(subcommand)),
        Command::News(subcommand) => commands::main(&cli.globals, commands::AdminCommand::News(subcommand)),
        Command::MenuLink(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::MenuLink(subcommand))
        }
        Command::Incident(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Incident(subcommand))
        }
        Command::Mib(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Mib(subcommand)),
        Command::Plugin(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Plugin(subcommand))
        }
        Command::Export(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Export(subcommand))
        }
        Command::Sync(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Sync(subcommand)),
        Command::Event(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Event(subcommand)),
        Command::Job(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Job(subcommand)),
        Command::Housekeeping(Housekeeping::Run(subcommand)) => {
            commands::main(&cli.globals, commands::AdminCommand::Housekeeping(subcommand))
        }
        Command::Role(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Role(subcommand)),
        Command::Report(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Report(subcommand))
        }
        Command::Session(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Session(subcommand))
        }
        Command::SignIn { subcommand } => {
            commands::main(&cli.globals, commands::AdminCommand::SignIn(subcommand))
        }
        Command::User(subcommand) => commands::main(&cli.globals, commands::AdminCommand::User(subcommand)),
        Command::Token(subcommand) => commands::main(&cli.globals, commands::AdminCommand::Token(subcommand)),
        Command::Certificate { subcommand } => {
            commands::main(&cli.globals, commands::AdminCommand::Certificate(subcommand))
        }
        Command::Secret(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Secret(subcommand))
        }
        Command::Update { subcommand } => {
            commands::main(&cli.globals, commands::AdminCommand::Update(subcommand))
        }
        Command::RunHistory(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::RunHistory(subcommand))
        }
        Command::Database(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Database(subcommand))
        }
        Command::Backup(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::Backup(subcommand))
        }
        Command::TentacleClient(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::TentacleClient(subcommand))
        }
        Command::SupportBundle(subcommand) => {
            commands::main(&cli.globals, commands::AdminCommand::SupportBundle(subcommand))
        }
        Command::Appliance(subcommand) => appliance::main(&subcommand),
        Command::Dev(subcommand) => dev::main(&cli.globals, subcommand),
        Command::Completion { shell } => cli::completion(shell),
    }
}
