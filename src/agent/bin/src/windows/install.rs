//! Installs and removes the service.

use super::{SERVICE_NAME, layout, manager};
use crate::log;
use anyhow::{Context, Result};
use elpis_agent_system::win32::services::{self, io_error};
use elpis_agent_system::win32::{folders, is_error, storage};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use windows_service::service::{
    Service, ServiceAccess, ServiceAction, ServiceActionType, ServiceErrorControl, ServiceFailureActions,
    ServiceFailureResetPeriod, ServiceInfo, ServiceSidType, ServiceStartType, ServiceType,
};

const PROGRAM_NAME: &str = "elpis-agent.exe";
const DESCRIPTION: &str = "Monitors this machine and reports to an Elpis cluster.";
const ERROR_INVALID_LEVEL: u32 = 124;
const DEFAULT_CONFIG: &str = include_str!("../../../../../iso/packages/agent/windows/agent.conf");
/// Windows repeats the last delay for all further failures.
const RESTART_DELAYS_S: [u64; 3] = [10, 10, 60];
/// A stopped service's process, or a virus scanner, can hold a file for a moment.
const FILE_RELEASE_TIME: Duration = Duration::from_secs(10);

/// An upgrade keeps the configuration and the service's settings, and restarts the service if it was running.
pub(super) fn install() -> Result<String> {
    layout::create()?;
    let config = layout::config_file();
    match File::create_new(&config) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        file => file.and_then(|mut file| file.write_all(DEFAULT_CONFIG.replace('\n', "\r\n").as_bytes())),
    }
    .with_context(|| format!("cannot create {}", config.display()))?;
    let Some(service) = manager::find()? else {
        // Other users can no longer add files, so this also finds any that appeared during the setup.
        layout::require_trusted_content(&layout::data_dir())?;
        let program = copy_program()?;
        create_service(&program)?;
        return Ok(format!(
            "Installed {}.\nRun `elpis-agent enroll` or set server_ip in {}, then run `elpis-agent service start`.",
            program.display(),
            config.display()
        ));
    };
    let was_running = manager::stop(&service)?;
    // Monitoring continues even if the program could not be replaced.
    let program = copy_program();
    if was_running {
        manager::start(&service)?;
    }
    Ok(format!("Upgraded {}.", program?.display()))
}

pub(super) fn uninstall(purge: bool) -> Result<String> {
    if let Some(service) = manager::find()? {
        manager::stop(&service)?;
        service
            .delete()
            .map_err(io_error)
            .context("cannot delete the service; close services.msc and try again")?;
    }
    // Windows cannot delete the current directory of a process.
    folders::system().and_then(std::env::set_current_dir).context("cannot change to the system directory")?;
    let data_dir = layout::data_dir();
    // The data is deleted first, so that the program is still there to repeat the command after a failure.
    let data_note = if purge { remove_dir(&data_dir)? } else { None };
    let program_dir = layout::program_dir()?;
    let program = program_dir.join(PROGRAM_NAME);
    if is_this_program(&program) {
        // A running program can be moved, but not deleted. The new name keeps a later installation from being deleted.
        let moved = program_dir.with_file_name(format!("elpis-agent-{}.deleted", std::process::id()));
        fs::rename(&program, &moved)
            .and_then(|()| storage::delete_at_restart(&moved))
            .with_context(|| format!("cannot remove {}; delete it yourself", program.display()))?;
    }
    let program_note = remove_dir(&program_dir)?;
    let summary = match purge {
        true => "Removed the service, the program and its data.".to_owned(),
        false => {
            format!("Removed the service and the program. Add --purge to delete {} too.", data_dir.display())
        }
    };
    Ok([summary].into_iter().chain(data_note).chain(program_note).collect::<Vec<_>>().join("\n"))
}

fn is_this_program(path: &Path) -> bool {
    let own = std::env::current_exe().and_then(fs::canonicalize);
    matches!((own, fs::canonicalize(path)), (Ok(own), Ok(other)) if own == other)
}

/// The service must not run from a directory such as Downloads, where an ordinary user could replace it.
fn copy_program() -> Result<PathBuf> {
    let dir = layout::program_dir()?;
    let (program, partial) = (dir.join(PROGRAM_NAME), dir.join("partial"));
    if !is_this_program(&program) {
        fs::create_dir_all(&dir)
            .and_then(|()| fs::copy(std::env::current_exe()?, &partial))
            .and_then(|_| retry(|| fs::rename(&partial, &program)))
            .with_context(|| format!("cannot write {}; end any process that runs it", program.display()))?;
    }
    Ok(program)
}

/// Deletes a directory with its content. Returns a note for the user if the empty directory has to remain.
fn remove_dir(dir: &Path) -> Result<Option<String>> {
    let shown = dir.display();
    let is_empty = || fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none());
    let note = |error: io::Error| {
        let cause = "probably because a terminal is open in it";
        format!("The empty directory {shown} remains until Windows restarts, {cause}: {error}")
    };
    let remove = || match fs::remove_dir_all(dir) {
        Ok(()) => Ok(None),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        // Windows deletes only an empty directory at its start, so a later installation is safe.
        Err(error) if is_empty() => storage::delete_at_restart(dir).map(|()| Some(note(error))),
        Err(error) => Err(error),
    };
    retry(remove)
        .with_context(|| format!("cannot delete {shown}; close the programs that use it, and delete it"))
}

fn retry<T>(action: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let deadline = Instant::now() + FILE_RELEASE_TIME;
    loop {
        match action() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(manager::POLL_INTERVAL),
            result => return result,
        }
    }
}

fn create_service(program: &Path) -> Result<()> {
    let info = ServiceInfo {
        name: SERVICE_NAME.into(),
        display_name: "Elpis Agent".into(),
        service_type: ServiceType::OWN_PROCESS,
        start_type: ServiceStartType::AutoStart,
        error_control: ServiceErrorControl::Normal,
        executable_path: program.to_owned(),
        launch_arguments: vec!["service".into(), "run".into()],
        dependencies: Vec::new(),
        account_name: Some(format!(r"NT SERVICE\{SERVICE_NAME}").into()),
        account_password: None,
    };
    let service = manager::connect()?
        .create_service(&info, ServiceAccess::ALL_ACCESS)
        .map_err(io_error)
        .context("cannot create the service; if it was just removed, close services.msc and try again")?;
    configure(&service)
        .context("cannot configure the service; run `elpis-agent service uninstall`, and install it again")
}

fn configure(service: &Service) -> Result<()> {
    let restart = |seconds| ServiceAction {
        action_type: ServiceActionType::Restart,
        delay: Duration::from_secs(seconds),
    };
    let actions = ServiceFailureActions {
        reset_period: ServiceFailureResetPeriod::After(Duration::from_secs(86_400)),
        reboot_msg: None,
        command: None,
        actions: Some(RESTART_DELAYS_S.map(restart).to_vec()),
    };
    let results = [
        ("description", service.set_description(DESCRIPTION).map_err(io_error)),
        ("restart after a crash", service.update_failure_actions(actions).map_err(io_error)),
        ("restart after an error", service.set_failure_actions_on_non_crash_failures(true).map_err(io_error)),
        ("SID type", service.set_config_service_sid_info(ServiceSidType::Unrestricted).map_err(io_error)),
        ("privileges", services::drop_privileges(service)),
    ];
    for (setting, result) in results {
        match result {
            // Wine lacks some of the settings.
            Err(error) if is_error(&error, &[ERROR_INVALID_LEVEL]) => {
                log::warn(format!("this system does not support a setting of the service: {setting}"));
            }
            result => result.with_context(|| format!("setting \"{setting}\""))?,
        }
    }
    Ok(())
}
