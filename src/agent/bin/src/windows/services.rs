//! Controls this agent's service and that of a Pandora FMS agent.

use super::{SERVICE_NAME, manager};
use crate::enroll::SERVICE_USER;
use anyhow::{Context, Result, ensure};
use elpis_agent_system::win32::folders;
use elpis_agent_system::win32::services::io_error;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::process::Command;
use windows_service::service::{ServiceConfig, ServiceStartType};

/// Where the service logs.
pub(crate) const LOG: &str = r"%ProgramData%\Elpis Agent\logs\agent.log";
const STOCK_SERVICE: &str = "PandoraFMSAgent";
const SYSTEM: &str = "LocalSystem";

/// Changes one setting. `Service::change_config` would rewrite all of them, including the command line.
fn configure(service: &str, setting: &str, value: &str) -> Result<()> {
    let mut command = Command::new(folders::system()?.join("sc.exe"));
    let output = command.args(["config", service, setting, value]).output().context("cannot run sc.exe")?;
    let error = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "`sc config {service} {setting} {value}` failed: {}", error.trim());
    Ok(())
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
    match settings(SERVICE_NAME)? {
        Some(config) if config.start_type == ServiceStartType::AutoStart => Ok(()),
        _ => configure(SERVICE_NAME, "start=", "auto"),
    }
}

pub(crate) fn restart() -> Result<()> {
    stop()?;
    manager::start(&manager::open()?)
}

pub(crate) fn stop() -> Result<()> {
    manager::stop(&manager::open()?).map(drop)
}

pub(crate) fn set_account(_home: &Path, account: &str) -> Result<()> {
    if account == SERVICE_USER { Ok(()) } else { configure(SERVICE_NAME, "obj=", account) }
}

pub(crate) fn reset_account(_home: &Path) -> Result<()> {
    configure(SERVICE_NAME, "obj=", &format!(r"NT SERVICE\{SERVICE_NAME}"))
}

/// Returns the configured account, or else that of the stock agent.
pub(crate) fn choose_account(configured: Option<String>, _stock_home: &Path) -> Result<String> {
    let stock = settings(STOCK_SERVICE)?.and_then(|config| config.account_name);
    let account = configured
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
    /// The start type as sc.exe names it; `None` = the service is missing or disabled.
    start: Option<String>,
    is_running: bool,
}

impl StockService {
    pub(crate) fn find(_home: &Path) -> Result<StockService> {
        let start = match settings(STOCK_SERVICE)?.map(|config| config.start_type) {
            None | Some(ServiceStartType::Disabled) => None,
            Some(ServiceStartType::OnDemand) => Some("demand".to_owned()),
            Some(_) => Some("auto".to_owned()),
        };
        let is_running =
            manager::find_named(STOCK_SERVICE)?.as_ref().map_or(Ok(false), manager::is_running)?;
        Ok(StockService { start, is_running })
    }

    /// Stops the stock agent, and keeps it from starting at boot.
    pub(crate) fn disable(&self, _home: &Path) -> Result<()> {
        if self.start.is_some() {
            configure(STOCK_SERVICE, "start=", "disabled")?;
        }
        manager::find_named(STOCK_SERVICE)?.map_or(Ok(()), |service| manager::stop(&service).map(drop))
    }

    /// Returns the service to this state.
    pub(crate) fn restore(&self, _home: &Path) -> Result<()> {
        let Some(start) = &self.start else { return Ok(()) };
        let service =
            manager::find_named(STOCK_SERVICE)?.context("its service no longer exists; install it again")?;
        if service.query_config().map_err(io_error)?.start_type == ServiceStartType::Disabled {
            configure(STOCK_SERVICE, "start=", start)?;
        }
        if self.is_running && !manager::is_running(&service)? {
            service.start::<&str>(&[]).map_err(io_error)?;
        }
        Ok(())
    }
}
