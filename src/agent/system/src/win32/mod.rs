//! Safe wrappers for the Windows API. They hold all of the agent's unsafe code, and make no decisions.
#![allow(unsafe_code, reason = "the Windows API has a C interface")]
#![warn(clippy::undocumented_unsafe_blocks)]

pub mod console;
pub(crate) mod event_log;
pub mod folders;
pub(crate) mod job;
pub(crate) mod network;
pub(crate) mod performance;
pub(crate) mod pipe;
pub(crate) mod processes;
pub mod security;
pub mod services;
pub mod storage;
pub(crate) mod system;
pub(crate) mod text;
pub(crate) mod wmi;

use std::ffi::OsStr;
use std::io;
use std::os::windows::ffi::OsStrExt;
use std::os::windows::io::{FromRawHandle, OwnedHandle};

use windows_sys::Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE};
use windows_sys::core::BOOL;

/// Converts the result of a function that returns false and sets the thread's last error.
fn check(succeeded: BOOL) -> io::Result<()> {
    if succeeded == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Converts the result of a function that returns its error code.
fn check_code(code: u32) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code.cast_signed())) }
}

/// Whether `error` is one of these Windows error codes.
pub fn is_error(error: &io::Error, codes: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

/// Encodes a NUL-terminated string.
fn wide(text: impl AsRef<OsStr>) -> io::Result<Vec<u16>> {
    let mut units: Vec<u16> = text.as_ref().encode_wide().collect();
    if units.contains(&0) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the name contains a NUL character"));
    }
    units.push(0);
    Ok(units)
}

/// Decodes a buffer up to its first NUL.
fn from_wide(units: &[u16]) -> String {
    String::from_utf16_lossy(units.split(|unit| *unit == 0).next().unwrap_or_default())
}

/// # Safety
///
/// `text` must point to a NUL-terminated string that stays valid for `'a`.
unsafe fn until_nul<'a>(text: *const u16) -> &'a [u16] {
    // SAFETY: the caller guarantees that every unit up to the terminator is readable.
    unsafe {
        let length = (0..usize::MAX).take_while(|index| *text.add(*index) != 0).count();
        std::slice::from_raw_parts(text, length)
    }
}

/// # Safety
///
/// `handle` must be the result of the thread's last call, which either failed or opened a handle for the caller.
unsafe fn own(handle: HANDLE) -> io::Result<OwnedHandle> {
    if handle.is_null() || handle == INVALID_HANDLE_VALUE {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is open, and nothing else owns it.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

/// The size of a structure, as the API takes it.
const fn size<T>() -> u32 {
    size_of::<T>() as u32
}
