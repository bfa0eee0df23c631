//! Controls this agent's service and that of a Pandora FMS agent.

use super::{SERVICE_NAME, manager};
use crate::config_file::ConfigFile;
use crate::enroll::SERVICE_USER;
use crate::log;
use anyhow::{Context, Result, ensure};
use elpis_agent_system::win32::folders;
use elpis_agent_system::win32::services::{change, io_error};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use windows_service::service::{Service, ServiceConfig, ServiceStartType};

/// Where the service logs.
pub(crate) const LOG: &str = r"%ProgramData%\Elpis Agent\logs\agent.log";
const STOCK_SERVICE: &str = "PandoraFMSAgent";
const SYSTEM: &str = "LocalSystem";

fn set_start(service: &Service, start: ServiceStartType) -> Result<()> {
    change(service, Some(start), None).context("cannot change the service's start type")
}

fn run_as(account: &str) -> Result<()> {
    change(&manager::open()?, None, Some(account))
        .with_context(|| format!("cannot set the service's account to {account}"))
}

fn settings(name: &str) -> Result<Option<ServiceConfig>> {
    let config = manager::find_named(name)?.map(|service| service.query_config().map_err(io_error));
    config.transpose().with_context(|| format!("cannot query the service {name}"))
}

/// Whether there is a service manager.
pub(crate) fn is_available() -> bool {
    true
}

pub(crate) fn enable() -> Result<()> {
    set_start(&manager::open()?, ServiceStartType::AutoStart)
}

pub(crate) fn restart() -> Result<()> {
    stop()?;
    manager::start(&manager::open()?)
}

pub(crate) fn stop() -> Result<()> {
    manager::stop(&manager::open()?).map(drop)
}

pub(crate) fn set_account(_home: &Path, account: &str) -> Result<()> {
    if account == SERVICE_USER { Ok(()) } else { run_as(account) }
}

pub(crate) fn reset_account(_home: &Path) -> Result<()> {
    run_as(&format!(r"NT SERVICE\{SERVICE_NAME}"))
}

/// Returns the requested account, or else that of the stock agent.
pub(crate) fn choose_account(requested: Option<String>, _stock: &ConfigFile) -> Result<String> {
    let stock = settings(STOCK_SERVICE)?.and_then(|config| config.account_name);
    let account = requested
        .or(stock.map(|name| name.to_string_lossy().into_owned()))
        .unwrap_or_else(|| SERVICE_USER.to_owned());
    ensure!(
        account == SERVICE_USER || account.eq_ignore_ascii_case(SYSTEM),
        "the service cannot be set up to run as {account}; pass --user {SERVICE_USER} or --user {SYSTEM}"
    );
    Ok(account)
}

/// Returns the configuration file of an installed stock agent: beside its service's program, or in the default place.
pub(crate) fn stock_config() -> Option<PathBuf> {
    let program = settings(STOCK_SERVICE).ok().flatten().map(|config| config.executable_path);
    let beside =
        program.and_then(|path| Some(Path::new(path.to_str()?.trim_matches('"')).parent()?.to_owned()));
    let default = folders::program_files().ok().map(|dir| dir.join("pandora_agent"));
    beside.into_iter().chain(default).map(|dir| dir.join("pandora_agent.conf")).find(|path| path.exists())
}

/// The state of a stock agent's service.
#[derive(Serialize, Deserialize)]
pub(crate) struct StockService {
    /// The start type as Windows numbers it; `None` = the service is missing or disabled.
    start: Option<u32>,
    is_running: bool,
}

impl StockService {
    pub(crate) fn find(_home: &Path) -> Result<StockService> {
        let start = match settings(STOCK_SERVICE)?.map(|config| config.start_type) {
            None => {
                log::warn(format!(
                    "there is no service {STOCK_SERVICE}; make sure that nothing else starts the Pandora FMS agent"
                ));
                None
            }
            Some(ServiceStartType::Disabled) => None,
            Some(start) => Some(start.to_raw()),
        };
        let is_running =
            manager::find_named(STOCK_SERVICE)?.as_ref().map_or(Ok(false), manager::is_running)?;
        Ok(StockService { start, is_running })
    }

    /// Stops the stock agent, and keeps it from starting at boot.
    pub(crate) fn disable(&self, _home: &Path) -> Result<()> {
        let Some(service) = manager::find_named(STOCK_SERVICE)? else { return Ok(()) };
        set_start(&service, ServiceStartType::Disabled)?;
        manager::stop(&service).map(drop)
    }

    /// Returns the service to this state.
    pub(crate) fn restore(&self, _home: &Path) -> Result<()> {
        let Some(start) = self.start else { return Ok(()) };
        let service =
            manager::find_named(STOCK_SERVICE)?.context("its service no longer exists; install it again")?;
        if service.query_config().map_err(io_error)?.start_type == ServiceStartType::Disabled {
            set_start(&service, ServiceStartType::from_raw(start)?)?;
        }
        if self.is_running && !manager::is_running(&service)? {
            service.start::<&str>(&[]).map_err(io_error)?;
        }
        Ok(())
    }
}
