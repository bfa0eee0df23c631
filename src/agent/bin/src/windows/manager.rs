//! Controls the installed service.

use super::{SERVICE_NAME, layout, service};
use crate::config_file::ConfigFile;
use anyhow::{Context, Result, ensure};
use elpis_agent_system::win32::is_error;
use elpis_agent_system::win32::services::io_error;
use std::time::{Duration, Instant};
use windows_service::service::{Service, ServiceAccess, ServiceState, UserEventCode};
use windows_service::service_manager::{ServiceManager, ServiceManagerAccess};

const ERROR_SERVICE_DOES_NOT_EXIST: u32 = 1060;
const TRANSITION_TIME: Duration = Duration::from_secs(30);
/// An error in the agent's start shows within this time.
const SETTLING_TIME: Duration = Duration::from_secs(2);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn connect() -> Result<ServiceManager> {
    let access = ServiceManagerAccess::CONNECT | ServiceManagerAccess::CREATE_SERVICE;
    ServiceManager::local_computer(None::<&str>, access)
        .map_err(io_error)
        .context("cannot connect to the service control manager")
}

/// Returns the service if it is installed.
pub(super) fn find() -> Result<Option<Service>> {
    find_named(SERVICE_NAME)
}

pub(super) fn find_named(name: &str) -> Result<Option<Service>> {
    match connect()?.open_service(name, ServiceAccess::ALL_ACCESS).map_err(io_error) {
        Err(error) if is_error(&error, &[ERROR_SERVICE_DOES_NOT_EXIST]) => Ok(None),
        result => result.map(Some).context("cannot open the service"),
    }
}

pub(super) fn open() -> Result<Service> {
    find()?.context("the service is not installed; run `elpis-agent service install`")
}

/// Waits until the service is neither starting nor stopping.
pub(super) fn is_running(service: &Service) -> Result<bool> {
    let deadline = Instant::now() + TRANSITION_TIME;
    loop {
        match service.query_status().map_err(io_error).context("cannot query the service")?.current_state {
            ServiceState::Running => return Ok(true),
            ServiceState::Stopped => return Ok(false),
            _ => ensure!(
                Instant::now() < deadline,
                "the service is still starting or stopping after {TRANSITION_TIME:?}; see {}",
                layout::log_file().display()
            ),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub(super) fn start(service: &Service) -> Result<()> {
    if is_running(service)? {
        return Ok(());
    }
    ensure!(service::has_destination()?, service::NO_DESTINATION);
    service
        .start::<&str>(&[])
        .map_err(io_error)
        .context("cannot start the service; the System event log has the details")?;
    std::thread::sleep(SETTLING_TIME);
    ensure!(
        is_running(service)?,
        "the service stopped after its start; see {}",
        layout::log_file().display()
    );
    Ok(())
}

/// Returns whether the service was running.
pub(super) fn stop(service: &Service) -> Result<bool> {
    if !is_running(service)? {
        return Ok(false);
    }
    service.stop().map_err(io_error).context("cannot stop the service")?;
    // The service may report that it is running for a moment after it has accepted the request.
    let deadline = Instant::now() + TRANSITION_TIME;
    while is_running(service)? {
        ensure!(Instant::now() < deadline, "the service did not stop; end its process in Task Manager");
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(true)
}

pub(super) fn reload(service: &Service) -> Result<()> {
    ensure!(is_running(service)?, "the service is not running; run `elpis-agent service start`");
    ConfigFile::load(Some(&layout::config_file()))?;
    let code = UserEventCode::from_raw(service::RELOAD_CODE)?;
    service.notify(code).map(drop).map_err(io_error).context("cannot reload the service; stop and start it")
}
