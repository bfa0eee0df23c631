//! The agent's files, process and service on Windows.

pub(crate) mod files;
mod install;
pub(crate) mod layout;
mod manager;
pub(crate) mod process;
mod service;
pub(crate) mod services;

use anyhow::{Result, ensure};
use clap::Subcommand;
use elpis_agent_system::host;
use std::io::Write;
use std::process::ExitCode;

const SERVICE_NAME: &str = "elpis-agent";

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Copy this program to Program Files, and create or upgrade the service
    Install,
    /// Stop and remove the service and the installed program
    Uninstall {
        /// Also delete the configuration, the logs and undelivered reports
        #[arg(long)]
        purge: bool,
    },
    /// Start the service
    Start,
    /// Stop the service
    Stop,
    /// Make the running service read its configuration again
    Reload,
    /// The command that Windows starts
    #[command(hide = true)]
    Run,
}

pub(crate) fn service_command(command: ServiceCommand) -> Result<ExitCode> {
    ensure!(
        matches!(command, ServiceCommand::Run) || host::is_privileged(),
        "managing the service requires an administrator; open the terminal with \"Run as administrator\""
    );
    let result = match command {
        ServiceCommand::Run => return service::run(),
        ServiceCommand::Install => install::install()?,
        ServiceCommand::Uninstall { purge } => install::uninstall(purge)?,
        ServiceCommand::Start => {
            manager::start(&manager::open()?).map(|()| "The service is running.")?.into()
        }
        ServiceCommand::Stop => manager::stop(&manager::open()?).map(|_| "The service is stopped.")?.into(),
        ServiceCommand::Reload => {
            manager::reload(&manager::open()?)?;
            format!("The service is reloading; see {} for the result.", layout::log_file().display())
        }
    };
    writeln!(std::io::stdout(), "{result}")?;
    Ok(ExitCode::SUCCESS)
}
