//! Runs the agent under the service control manager.

use super::{SERVICE_NAME, layout, process};
use crate::config_file::ConfigFile;
use crate::enrollment::EnrollmentFile;
use crate::log::{self, LogFile};
use crate::{Paths, run};
use anyhow::{Context, Result, bail};
use elpis_agent_config::Runtime;
use elpis_agent_system::win32::services::io_error;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;
use windows_service::service::{
    ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus, ServiceType,
};
use windows_service::service_control_handler::{self, ServiceControlHandlerResult};
use windows_service::service_dispatcher;

/// The control code that reloads the configuration.
pub(super) const RELOAD_CODE: u32 = 128;
const STOP_TIME: Duration = Duration::from_secs(10);
/// The main thread's stack size on Linux.
const STACK_BYTES: usize = 8 << 20;

static IS_RUNNING: AtomicBool = AtomicBool::new(false);

/// Whether this process is the service.
pub(super) fn is_running() -> bool {
    IS_RUNNING.load(Ordering::Relaxed)
}

pub(super) const NO_DESTINATION: &str = "the agent has no server; run `elpis-agent enroll` or set server_ip, then run `elpis-agent service start`";

/// Whether the service knows where to send its reports. Otherwise it would keep trying localhost.
pub(super) fn has_destination() -> Result<bool> {
    let server = ConfigFile::load(Some(&layout::config_file()))?.config.delivery.primary;
    Ok(!server.has_default_hosts
        || server.local_dir.is_some()
        || EnrollmentFile::read(&layout::state_dir())?.is_some())
}

/// Returns when the service has stopped.
pub(super) fn run() -> Result<ExitCode> {
    service_dispatcher::start(SERVICE_NAME, service_main)
        .map_err(io_error)
        .context("only Windows can run this command; use `elpis-agent service start` or `elpis-agent run`")?;
    Ok(ExitCode::SUCCESS)
}

extern "system" fn service_main(_argument_count: u32, _arguments: *mut *mut u16) {
    IS_RUNNING.store(true, Ordering::Relaxed);
    // Until the configuration has been read, errors go to the default log file.
    let Runtime { log_max_bytes: max_bytes, log_rotations: rotations, .. } = Runtime::default();
    log::set_file(Some(LogFile { path: layout::log_file(), max_bytes, rotations, is_failing: false }));
    if let Err(error) = supervise() {
        log::error(format!("the service failed: {error}"));
        std::process::exit(1);
    }
}

/// Runs the agent on a thread until it ends or Windows stops the service.
fn supervise() -> std::io::Result<()> {
    // Only the first message counts, so a full channel is no error.
    let (end, ended) = mpsc::sync_channel(1);
    let stop = end.clone();
    let handle_control = move |control| match control {
        ServiceControl::Stop | ServiceControl::Shutdown => {
            let _ = stop.try_send(ServiceExitCode::NO_ERROR);
            ServiceControlHandlerResult::NoError
        }
        ServiceControl::UserEvent(code) if code.to_raw() == RELOAD_CODE && process::request_reload() => {
            ServiceControlHandlerResult::NoError
        }
        ServiceControl::Interrogate => ServiceControlHandlerResult::NoError,
        _ => ServiceControlHandlerResult::NotImplemented,
    };
    let handle = service_control_handler::register(SERVICE_NAME, handle_control).map_err(io_error)?;
    let report = |state, exit_code| handle.set_service_status(status(state, exit_code)).map_err(io_error);
    report(ServiceState::Running, ServiceExitCode::NO_ERROR)?;
    // Windows restarts a service that stops with this code.
    let failure = ServiceExitCode::ServiceSpecific(1);
    std::thread::Builder::new().name("agent".to_owned()).stack_size(STACK_BYTES).spawn(move || {
        let exit_code = run_agent().map_or_else(
            |error| {
                log::error(format!("{error:#}"));
                failure
            },
            |()| ServiceExitCode::NO_ERROR,
        );
        let _ = end.try_send(exit_code);
    })?;
    let exit_code = ended.recv().unwrap_or(failure);
    report(ServiceState::StopPending, ServiceExitCode::NO_ERROR)?;
    process::prepare_to_exit();
    report(ServiceState::Stopped, exit_code)
}

/// Succeeds only if there is nothing to do, which a restart would not change.
fn run_agent() -> Result<()> {
    if !has_destination()? {
        log::warn(NO_DESTINATION);
        return Ok(());
    }
    let paths = Paths { config: Some(layout::config_file()), state_dir: layout::state_dir() };
    // Only a single run has an exit status, and that is an error for a service.
    let _status = run::run(&paths, false, false)?;
    bail!("cron_mode 1 ends the service after one run; remove the token")
}

fn status(state: ServiceState, exit_code: ServiceExitCode) -> ServiceStatus {
    ServiceStatus {
        service_type: ServiceType::OWN_PROCESS,
        current_state: state,
        controls_accepted: match state {
            ServiceState::Running => ServiceControlAccept::STOP | ServiceControlAccept::SHUTDOWN,
            _ => ServiceControlAccept::empty(),
        },
        exit_code,
        checkpoint: 0,
        wait_hint: if state == ServiceState::StopPending { STOP_TIME } else { Duration::ZERO },
        process_id: None,
    }
}
