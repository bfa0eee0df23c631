//! Administration commands, which query and change a running cluster through its local sockets.

mod admission;
mod agent_config;
mod alerts;
pub(crate) mod api;
mod api_tokens;
mod audit_integrity;
pub(crate) mod backup;
mod certificate;
mod check_test;
pub(crate) mod cluster;
mod config;
mod credentials;
mod custom_fields;
mod custom_reports;
mod dashboards;
mod database;
mod derived;
mod discovery;
mod drill;
mod edit;
mod encryption;
mod enrollment;
mod export;
pub(crate) mod external_database;
mod history;
mod housekeeping;
mod identity_providers;
mod incidents;
mod maps;
mod menu_links;
mod mibs;
pub(crate) mod monitor;
mod news;
mod on_call;
mod overview;
mod paging;
mod pins;
mod plugins;
mod policies;
mod problem_table;
pub(crate) mod recover;
mod remote_access;
mod report_schedules;
mod reports;
mod roles;
mod saved_graphs;
pub(crate) mod secret;
mod share_links;
mod sign_in;
mod snmp;
mod sql;
pub(crate) mod status;
mod sync;
mod table;
mod templates;
mod tentacle;
mod text_file;
pub(crate) mod time;
mod traps;
mod update;
mod upload;
mod users;

use crate::cli::{self, GlobalOptions};
use crate::locate::ClusterClient;
use anyhow::Result;
use elpis_monitor::setting::compat::current_name;
use std::process::ExitCode;

/// A parsed administration command.
pub(crate) enum AdminCommand {
    Status,
    Node(cli::NodeAction),
    Cluster(cli::Cluster),
    Join(cli::Join),
    Agent(cli::Agent),
    Module(cli::Module),
    Check(cli::Check),
    Event(cli::Event),
    Trap(cli::TrapCommand),
    Remote(cli::remote_access::RemoteCommand),
    Problem(cli::Problem),
    Alert(cli::Alert),
    Downtime(cli::Downtime),
    OnCall(cli::OnCall),
    Credential(cli::CredentialCommand),
    Discovery(cli::DiscoveryCommand),
    Snmp(cli::SnmpCommand),
    Template(cli::TemplateCommand),
    Policy(cli::PolicyCommand),
    Plugin(cli::PluginCommand),
    Incident(cli::IncidentCommand),
    Mib(cli::MibCommand),
    CustomField(cli::CustomFieldCommand),
    Service(cli::DerivedCommand<cli::ServiceOptions>),
    Synthetic(cli::DerivedCommand<cli::SyntheticOptions>),
    Prediction(cli::DerivedCommand<cli::PredictionOptions>),
    Graph(cli::GraphCommand),
    Dashboard(cli::DashboardCommand),
    Map(cli::MapCommand),
    Share(cli::ShareCommand),
    News(cli::NewsCommand),
    MenuLink(cli::MenuLinkCommand),
    IdentityProvider(cli::ProviderCommand),
    Sync(cli::SyncCommand),
    Export(cli::ExportCommand),
    History(cli::History),
    Group(cli::Group),
    Settings(Option<cli::SettingsAction>),
    Config(cli::Config),
    Audit(cli::Audit),
    Job(cli::Job),
    Housekeeping(cli::HousekeepingOptions),
    User(cli::User),
    Role(cli::RoleCommand),
    Token(cli::TokenCommand),
    Report(cli::ReportCommand),
    Session(cli::SessionCommand),
    SignIn(Option<cli::SignInCommand>),
    Update(Option<cli::Update>),
    Certificate(Option<cli::Certificate>),
    Secret(cli::SecretCommand),
    RunHistory(cli::RunHistory),
    Database(cli::Database),
    Backup(cli::Backup),
    TentacleClient(cli::TentacleClient),
    SupportBundle(cli::SupportBundle),
}

/// Runs a command, and prints any error to standard error.
pub(crate) fn main(scope: &GlobalOptions, command: AdminCommand) -> ExitCode {
    let work = || crate::run::single_thread_runtime()?.block_on(run(scope, command));
    match work() {
        Ok(code) => code,
        Err(e) => {
            crate::output::print_error(&format!("elpis: {}", with_current_setting_name(&format!("{e:#}"))));
            ExitCode::FAILURE
        }
    }
}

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

async fn run(scope: &GlobalOptions, command: AdminCommand) -> Result<ExitCode> {
    match command {
        AdminCommand::Status => return overview::run(&ClusterClient::locate(scope)?, scope).await,
        AdminCommand::Node(command) => cluster::node(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Cluster(command) => {
            cluster::cluster(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Join(join) => cluster::join(&ClusterClient::locate(scope)?, scope, join).await?,
        AdminCommand::Agent(command) => {
            monitor::agent(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Module(command) => {
            monitor::module(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Check(command) => {
            monitor::check(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Update(command) => update::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Certificate(command) => {
            certificate::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Secret(command) => {
            encryption::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Group(command) => edit::group(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Settings(command) => {
            edit::global_settings(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Config(command) => config::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Audit(command) => edit::audit(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Job(command) => monitor::job(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Housekeeping(command) => {
            housekeeping::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Role(command) => roles::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::User(command) => users::user(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Report(command) => {
            Box::pin(reports::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Session(command) => {
            sign_in::session(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::SignIn(command) => {
            sign_in::settings(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Token(command) => {
            api_tokens::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Problem(command) => {
            alerts::problem(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Alert(command) => alerts::alert(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Downtime(command) => {
            alerts::downtime(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::OnCall(command) => on_call::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::IdentityProvider(command) => {
            identity_providers::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Discovery(command) => {
            Box::pin(discovery::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Snmp(command) => snmp::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Template(command) => {
            Box::pin(templates::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Policy(command) => {
            Box::pin(policies::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Credential(command) => {
            credentials::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::CustomField(command) => {
            custom_fields::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Dashboard(command) => {
            Box::pin(dashboards::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Service(command) => {
            Box::pin(derived::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Synthetic(command) => {
            Box::pin(derived::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Prediction(command) => {
            Box::pin(derived::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Graph(command) => {
            saved_graphs::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Share(command) => {
            share_links::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Map(command) => {
            Box::pin(maps::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::News(command) => news::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::MenuLink(command) => {
            menu_links::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Incident(command) => {
            Box::pin(incidents::run(&ClusterClient::locate(scope)?, scope, command)).await?;
        }
        AdminCommand::Mib(command) => mibs::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Plugin(command) => plugins::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Export(command) => export::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Sync(command) => sync::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::History(command) => {
            history::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Trap(command) => traps::run(&ClusterClient::locate(scope)?, scope, command).await?,
        AdminCommand::Remote(command) => {
            remote_access::run(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Event(command) => {
            monitor::event(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::RunHistory(command) => {
            return monitor::run_history(&ClusterClient::locate(scope)?, scope, command).await;
        }
        AdminCommand::Database(cli::Database::Migrate(database_args)) => {
            database::run_migrate(&database_args, scope.json).await?;
        }
        AdminCommand::Database(cli::Database::Show { modules }) => {
            database::show(&ClusterClient::locate(scope)?, scope, modules).await?;
        }
        AdminCommand::Database(cli::Database::Switchover { node }) => {
            cluster::switchover(&ClusterClient::locate(scope)?, scope, &node).await?;
        }
        AdminCommand::Database(cli::Database::Adopt(adopt)) => {
            recover::adopt(&ClusterClient::locate(scope)?, scope, adopt).await?;
        }
        AdminCommand::Database(cli::Database::Retention(retention)) => {
            monitor::retention(&ClusterClient::locate(scope)?, scope, &retention).await?;
        }
        AdminCommand::Database(cli::Database::Sql(options)) => {
            sql::session(&ClusterClient::locate(scope)?, scope, &options).await?;
        }
        AdminCommand::Database(cli::Database::SqlAccess { command }) => {
            sql::access(&ClusterClient::locate(scope)?, scope, command).await?;
        }
        AdminCommand::Database(cli::Database::Purge(purge)) => {
            database::purge(&ClusterClient::locate(scope)?, scope, &purge).await?;
        }
        AdminCommand::Backup(command) => backup::run(scope, command).await?,
        AdminCommand::TentacleClient(command) => tentacle::run(scope, command).await?,
        AdminCommand::SupportBundle(options) => crate::bundle::create(scope, &options).await?,
    }
    Ok(ExitCode::SUCCESS)
}
