//! Administration commands, which query and change a running cluster through its local sockets.

mod alerts;
pub(crate) mod backup;
mod certificate;
pub(crate) mod cluster;
pub(crate) mod database;
mod edit;
mod history;
mod housekeeping;
pub(crate) mod monitor;
pub(crate) mod recover;
pub(crate) mod secret;
pub(crate) mod status;
mod tentacle;
mod text_file;
pub(crate) mod time;
mod update;
mod users;
mod yaml;

use crate::cli::{self, Scope};
use crate::locate::Cluster;
use anyhow::Result;
use std::process::ExitCode;

/// A parsed administration command.
pub(crate) enum Order {
    Node(cli::NodeOrder),
    Cluster(cli::Cluster),
    Join(cli::Join),
    Agent(cli::Agent),
    Module(cli::Module),
    Check(cli::Check),
    Event(cli::Event),
    Problem(cli::Problem),
    Alert(cli::Alert),
    Downtime(cli::Downtime),
    History(cli::History),
    Group(cli::Group),
    General(Option<cli::General>),
    Config(cli::Config),
    Audit(cli::Audit),
    Job(cli::Job),
    Maintenance(cli::Maintain),
    User(cli::User),
    Update(Option<cli::Update>),
    Certificate(Option<cli::Certificate>),
    Ledger(cli::Ledger),
    Database(cli::Database),
    Backup(cli::Backup),
    TentacleClient(cli::TentacleClient),
    SupportBundle(cli::SupportBundle),
}

/// Runs a command, and prints any error to standard error.
pub(crate) fn main(scope: &Scope, order: Order) -> ExitCode {
    let work = || crate::run::small_runtime()?.block_on(run(scope, order));
    match work() {
        Ok(code) => code,
        Err(e) => {
            crate::output::error_line(&format!("elpis: {e:#}"));
            ExitCode::FAILURE
        }
    }
}

async fn run(scope: &Scope, order: Order) -> Result<ExitCode> {
    match order {
        Order::Node(order) => cluster::node(&Cluster::find(scope)?, scope, order).await?,
        Order::Cluster(order) => cluster::cluster(&Cluster::find(scope)?, scope, order).await?,
        Order::Join(join) => cluster::join(&Cluster::find(scope)?, scope, join).await?,
        Order::Agent(order) => monitor::agent(&Cluster::find(scope)?, scope, order).await?,
        Order::Module(order) => monitor::module(&Cluster::find(scope)?, scope, order).await?,
        Order::Check(order) => monitor::check(&Cluster::find(scope)?, scope, order).await?,
        Order::Update(order) => update::order(&Cluster::find(scope)?, scope, order).await?,
        Order::Certificate(order) => certificate::order(&Cluster::find(scope)?, scope, order).await?,
        Order::Group(order) => edit::group(&Cluster::find(scope)?, scope, order).await?,
        Order::General(order) => edit::general(&Cluster::find(scope)?, scope, order).await?,
        Order::Config(order) => edit::config(&Cluster::find(scope)?, scope, order).await?,
        Order::Audit(order) => edit::audit(&Cluster::find(scope)?, scope, order).await?,
        Order::Job(order) => monitor::job(&Cluster::find(scope)?, scope, order).await?,
        Order::Maintenance(order) => housekeeping::run(&Cluster::find(scope)?, scope, order).await?,
        Order::User(order) => users::user(&Cluster::find(scope)?, scope, order).await?,
        Order::Problem(order) => alerts::problem(&Cluster::find(scope)?, scope, order).await?,
        Order::Alert(order) => alerts::alert(&Cluster::find(scope)?, scope, order).await?,
        Order::Downtime(order) => alerts::downtime(&Cluster::find(scope)?, scope, order).await?,
        Order::History(order) => history::order(&Cluster::find(scope)?, scope, order).await?,
        Order::Event(order) => monitor::event(&Cluster::find(scope)?, scope, order).await?,
        Order::Ledger(order) => return monitor::ledger(&Cluster::find(scope)?, scope, order).await,
        Order::Database(cli::Database::Migrate(to)) => database::order(&to, scope.json).await?,
        Order::Database(cli::Database::Show) => database::show(&Cluster::find(scope)?, scope).await?,
        Order::Database(cli::Database::Switchover { node }) => {
            cluster::switchover(&Cluster::find(scope)?, scope, &node).await?;
        }
        Order::Database(cli::Database::Adopt(adopt)) => {
            recover::adopt(&Cluster::find(scope)?, scope, adopt).await?;
        }
        Order::Database(cli::Database::Keep(keep)) => {
            monitor::keep(&Cluster::find(scope)?, scope, &keep).await?;
        }
        Order::Database(cli::Database::Purge(purge)) => {
            database::purge(&Cluster::find(scope)?, scope, &purge).await?;
        }
        Order::Backup(order) => backup::run(scope, order).await?,
        Order::TentacleClient(order) => tentacle::run(scope, order).await?,
        Order::SupportBundle(options) => crate::bundle::make(scope, &options).await?,
    }
    Ok(ExitCode::SUCCESS)
}
