//! The service functions that the `windows-service` crate lacks.

use std::io;
use std::ptr::{null, null_mut};

use windows_service::service::{Service, ServiceStartType};
use windows_sys::Win32::Foundation::{ERROR_INSUFFICIENT_BUFFER, ERROR_INVALID_LEVEL, ERROR_MORE_DATA};
use windows_sys::Win32::System::Services::{
    ChangeServiceConfig2W, ChangeServiceConfigW, CloseServiceHandle, ENUM_SERVICE_STATUS_PROCESSW,
    EnumServicesStatusExW, OpenSCManagerW, QueryServiceConfig2W, SC_ENUM_PROCESS_INFO, SC_HANDLE,
    SC_MANAGER_ENUMERATE_SERVICE, SERVICE_CONFIG_DELAYED_AUTO_START_INFO,
    SERVICE_CONFIG_REQUIRED_PRIVILEGES_INFO, SERVICE_CONFIG_TRIGGER_INFO, SERVICE_INACTIVE,
    SERVICE_NO_CHANGE, SERVICE_REQUIRED_PRIVILEGES_INFOW, SERVICE_WIN32,
};

use super::{check, is_error, until_nul, wide};

/// The largest buffers that the functions accept.
const LIST_BYTES: u32 = 256 << 10;
const CONFIG_BYTES: u32 = 8 << 10;
const MAX_LIST_CALLS: usize = 64;

/// Unwraps the system's error, which the crate's own message leaves out.
pub fn io_error(error: windows_service::Error) -> io::Error {
    match error {
        windows_service::Error::Winapi(error) => error,
        other => io::Error::other(other),
    }
}

struct Manager(SC_HANDLE);

impl Drop for Manager {
    fn drop(&mut self) {
        // SAFETY: the handle is open, and is not used again.
        unsafe { CloseServiceHandle(self.0) };
    }
}

/// The name and exit code of each stopped service that this user may see.
pub(crate) fn stopped() -> io::Result<Vec<(String, u32)>> {
    // SAFETY: null selects the local machine and its active database.
    let handle = unsafe { OpenSCManagerW(null(), null(), SC_MANAGER_ENUMERATE_SERVICE) };
    check((!handle.is_null()).into())?;
    let manager = Manager(handle);
    let mut buffer = vec![0_u64; LIST_BYTES as usize / 8];
    let (mut services, mut position) = (Vec::new(), 0);
    for _ in 0..MAX_LIST_CALLS {
        let (mut needed, mut count) = (0, 0);
        // SAFETY: the handle is open, and the buffer has `LIST_BYTES` bytes.
        let result = check(unsafe {
            EnumServicesStatusExW(
                manager.0,
                SC_ENUM_PROCESS_INFO,
                SERVICE_WIN32,
                SERVICE_INACTIVE,
                buffer.as_mut_ptr().cast(),
                LIST_BYTES,
                &mut needed,
                &mut count,
                &mut position,
                null(),
            )
        });
        let is_complete = match result {
            Ok(()) => true,
            Err(error) if is_error(&error, &[ERROR_MORE_DATA]) => false,
            Err(error) => return Err(error),
        };
        for index in 0..count as usize {
            // SAFETY: the aligned buffer starts with `count` entries, whose NUL-terminated names it also holds.
            let (entry, name) = unsafe {
                let entry = &*buffer.as_ptr().cast::<ENUM_SERVICE_STATUS_PROCESSW>().add(index);
                (entry, until_nul(entry.lpServiceName))
            };
            services.push((String::from_utf16_lossy(name), entry.ServiceStatusProcess.dwWin32ExitCode));
        }
        if is_complete {
            return Ok(services);
        }
    }
    Err(io::Error::other("there are too many services"))
}

/// Whether a service has a delayed start or a trigger.
pub(crate) fn is_delayed_or_triggered(service: &Service) -> io::Result<bool> {
    // The first structure starts with its flag, and the second with the number of triggers.
    for level in [SERVICE_CONFIG_DELAYED_AUTO_START_INFO, SERVICE_CONFIG_TRIGGER_INFO] {
        let (mut buffer, mut needed) = ([0_u64; CONFIG_BYTES as usize / 8], 0);
        // SAFETY: the handle is open, and the aligned buffer has `CONFIG_BYTES` bytes.
        let result = check(unsafe {
            QueryServiceConfig2W(
                service.raw_handle(),
                level,
                buffer.as_mut_ptr().cast(),
                CONFIG_BYTES,
                &mut needed,
            )
        });
        match result {
            Ok(()) if buffer[0] as u32 != 0 => return Ok(true),
            // Only a long list of triggers does not fit.
            Err(error) if is_error(&error, &[ERROR_INSUFFICIENT_BUFFER]) => return Ok(true),
            // A system that does not know the setting has no such services.
            Err(error) if !is_error(&error, &[ERROR_INVALID_LEVEL]) => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

/// Changes a service's start type or its account, which must need no password. `Service::change_config` would rewrite
/// all settings, including the command line.
pub fn change(service: &Service, start: Option<ServiceStartType>, account: Option<&str>) -> io::Result<()> {
    let account = account.map(wide).transpose()?;
    // SAFETY: the handle is open, the account ends with a NUL, and null keeps a setting.
    check(unsafe {
        ChangeServiceConfigW(
            service.raw_handle(),
            SERVICE_NO_CHANGE,
            start.map_or(SERVICE_NO_CHANGE, |start| start.to_raw()),
            SERVICE_NO_CHANGE,
            null(),
            null(),
            null_mut(),
            null(),
            account.as_ref().map_or(null(), Vec::as_ptr),
            null(),
            null(),
        )
    })
}

/// Removes all privileges from a service's process, except the one that every user has. By default, a service may
/// impersonate other users.
pub fn drop_privileges(service: &Service) -> io::Result<()> {
    let mut names: Vec<u16> = "SeChangeNotifyPrivilege\0\0".encode_utf16().collect();
    let privileges = SERVICE_REQUIRED_PRIVILEGES_INFOW { pmszRequiredPrivileges: names.as_mut_ptr() };
    // SAFETY: the handle is open, the structure matches the level, and the list ends with two NULs.
    check(unsafe {
        ChangeServiceConfig2W(
            service.raw_handle(),
            SERVICE_CONFIG_REQUIRED_PRIVILEGES_INFO,
            (&raw const privileges).cast(),
        )
    })
}
