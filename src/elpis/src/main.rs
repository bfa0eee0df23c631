//! The single Elpis binary: all processes of a node, the administration commands and the development cluster.
//!
//! `cli` defines the command line, `run` assembles the processes from the libraries, `commands` talks to a
//! running cluster through its local sockets, and `dev` runs a whole cluster in one directory.

mod accounts;
mod appliance;
mod bundle;
mod cli;
mod commands;
mod dev;
mod escape;
mod interfaces;
mod locate;
mod log;
mod output;
mod run;
mod sd_notify;

use clap::Parser;
use cli::{Cli, Command, Maintenance, PandoraDb};
use std::path::Path;
use std::process::ExitCode;

/// With the system allocator, the data server spent a fifth of its time allocating the many small strings in
/// reports.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Name under which existing Pandora FMS crontabs run housekeeping. It is a link to this executable.
const PANDORA_DB: &str = "pandora_db";

fn main() -> ExitCode {
    let called = std::env::args_os().next().unwrap_or_default();
    if Path::new(&called).file_name().is_some_and(|name| name == PANDORA_DB) {
        let PandoraDb { maintain, scope, .. } = PandoraDb::parse();
        return commands::main(&scope, commands::Order::Maintenance(maintain));
    }
    let cli = Cli::parse();
    if cli.scope.read_only && cli.command.changes_this_machine() {
        eprintln!(
            "elpis: this command changes this machine, which --read-only does not allow; omit the option \
         to run it"
        );
        return ExitCode::FAILURE;
    }
    match cli.command {
        Command::Node(node) => match node.command {
            None => run::node(node.daemon),
            Some(order) => commands::main(&cli.scope, commands::Order::Node(order)),
        },
        Command::AddressKeeper(options) => run::address_keeper(options),
        Command::LogForwarder(options) => run::log_forwarder(options),
        Command::DbGate(options) => run::db_gate(options),
        Command::TentacleServer(options) => run::tentacle_server(options),
        Command::DataServer(options) => run::data_server(options),
        Command::NetworkServer(options) => run::network_server(options),
        Command::Worker(options) => run::worker(options),
        Command::Runner(options) => run::run_command(options),
        Command::Console(options) => run::console(options),
        Command::Cluster(order) => commands::main(&cli.scope, commands::Order::Cluster(order)),
        Command::Join(join) => commands::main(&cli.scope, commands::Order::Join(join)),
        Command::Agent(order) => commands::main(&cli.scope, commands::Order::Agent(order)),
        Command::Module(order) => commands::main(&cli.scope, commands::Order::Module(order)),
        Command::Check(order) => commands::main(&cli.scope, commands::Order::Check(order)),
        Command::Group(order) => commands::main(&cli.scope, commands::Order::Group(order)),
        Command::Settings { order } => commands::main(&cli.scope, commands::Order::General(order)),
        Command::Config(order) => commands::main(&cli.scope, commands::Order::Config(order)),
        Command::Audit(order) => commands::main(&cli.scope, commands::Order::Audit(order)),
        Command::Problem(order) => commands::main(&cli.scope, commands::Order::Problem(order)),
        Command::Alert(order) => commands::main(&cli.scope, commands::Order::Alert(order)),
        Command::History(order) => commands::main(&cli.scope, commands::Order::History(order)),
        Command::Downtime(order) => commands::main(&cli.scope, commands::Order::Downtime(order)),
        Command::Event(order) => commands::main(&cli.scope, commands::Order::Event(order)),
        Command::Job(order) => commands::main(&cli.scope, commands::Order::Job(order)),
        Command::Maintenance(Maintenance::Run(order)) => {
            commands::main(&cli.scope, commands::Order::Maintenance(order))
        }
        Command::User(order) => commands::main(&cli.scope, commands::Order::User(order)),
        Command::Certificate { order } => commands::main(&cli.scope, commands::Order::Certificate(order)),
        Command::Update { order } => commands::main(&cli.scope, commands::Order::Update(order)),
        Command::Ledger(order) => commands::main(&cli.scope, commands::Order::Ledger(order)),
        Command::Database(order) => commands::main(&cli.scope, commands::Order::Database(order)),
        Command::Backup(order) => commands::main(&cli.scope, commands::Order::Backup(order)),
        Command::TentacleClient(order) => commands::main(&cli.scope, commands::Order::TentacleClient(order)),
        Command::SupportBundle(order) => commands::main(&cli.scope, commands::Order::SupportBundle(order)),
        Command::Appliance(order) => appliance::main(&order),
        Command::Dev(order) => dev::main(&cli.scope, order),
        Command::Completion { shell } => cli::completion(shell),
    }
}
