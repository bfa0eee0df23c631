//! The single Elpis binary: all processes of a node, the administration commands and the development cluster.
//!
//! `cli` defines the command line, `run` assembles the processes from the libraries, `commands` talks to a
//! running cluster through its local sockets, and `dev` runs a whole cluster in one directory.

mod accounts;
mod appliance;
mod bundle;
mod cards;
mod cli;
mod dev;
mod escape;
mod find;
mod log;
mod operate;
mod output;
mod run;
mod service;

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
        return operate::main(&scope, operate::Order::Maintenance(maintain));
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
            Some(order) => operate::main(&cli.scope, operate::Order::Node(order)),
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
        Command::Cluster(order) => operate::main(&cli.scope, operate::Order::Cluster(order)),
        Command::Join(join) => operate::main(&cli.scope, operate::Order::Join(join)),
        Command::Agent(order) => operate::main(&cli.scope, operate::Order::Agent(order)),
        Command::Module(order) => operate::main(&cli.scope, operate::Order::Module(order)),
        Command::Check(order) => operate::main(&cli.scope, operate::Order::Check(order)),
        Command::Group(order) => operate::main(&cli.scope, operate::Order::Group(order)),
        Command::Settings { order } => operate::main(&cli.scope, operate::Order::General(order)),
        Command::Config(order) => operate::main(&cli.scope, operate::Order::Config(order)),
        Command::Audit(order) => operate::main(&cli.scope, operate::Order::Audit(order)),
        Command::Problem(order) => operate::main(&cli.scope, operate::Order::Problem(order)),
        Command::Alert(order) => operate::main(&cli.scope, operate::Order::Alert(order)),
        Command::History(order) => operate::main(&cli.scope, operate::Order::History(order)),
        Command::Downtime(order) => operate::main(&cli.scope, operate::Order::Downtime(order)),
        Command::Event(order) => operate::main(&cli.scope, operate::Order::Event(order)),
        Command::Job(order) => operate::main(&cli.scope, operate::Order::Job(order)),
        Command::Maintenance(Maintenance::Run(order)) => {
            operate::main(&cli.scope, operate::Order::Maintenance(order))
        }
        Command::User(order) => operate::main(&cli.scope, operate::Order::User(order)),
        Command::Certificate { order } => operate::main(&cli.scope, operate::Order::Certificate(order)),
        Command::Update { order } => operate::main(&cli.scope, operate::Order::Update(order)),
        Command::Ledger(order) => operate::main(&cli.scope, operate::Order::Ledger(order)),
        Command::Database(order) => operate::main(&cli.scope, operate::Order::Database(order)),
        Command::Backup(order) => operate::main(&cli.scope, operate::Order::Backup(order)),
        Command::TentacleClient(order) => operate::main(&cli.scope, operate::Order::TentacleClient(order)),
        Command::SupportBundle(order) => operate::main(&cli.scope, operate::Order::SupportBundle(order)),
        Command::Appliance(order) => appliance::main(&order),
        Command::Dev(order) => dev::main(&cli.scope, order),
        Command::Completion { shell } => cli::completion(shell),
    }
}
