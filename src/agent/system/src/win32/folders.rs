//! The system's directories. Unlike environment variables, these cannot be redirected by the calling user.

use std::ffi::OsString;
use std::io;
use std::os::windows::ffi::OsStringExt;
use std::path::PathBuf;
use std::ptr::null_mut;

use windows_sys::Win32::System::Com::CoTaskMemFree;
use windows_sys::Win32::UI::Shell::{
    FOLDERID_ProgramData, FOLDERID_ProgramFiles, FOLDERID_System, SHGetKnownFolderPath,
};
use windows_sys::core::GUID;

use super::until_nul;

pub fn program_data() -> io::Result<PathBuf> {
    known_folder(&FOLDERID_ProgramData)
}

pub fn program_files() -> io::Result<PathBuf> {
    known_folder(&FOLDERID_ProgramFiles)
}

pub fn system() -> io::Result<PathBuf> {
    known_folder(&FOLDERID_System)
}

fn known_folder(id: &GUID) -> io::Result<PathBuf> {
    let mut text = null_mut();
    // SAFETY: after a success, `text` is a NUL-terminated string. It must be freed after a failure too.
    unsafe {
        let status = SHGetKnownFolderPath(id, 0, null_mut(), &mut text);
        let path = (status >= 0).then(|| OsString::from_wide(until_nul(text)).into());
        CoTaskMemFree(text.cast());
        path.ok_or_else(|| io::Error::from_raw_os_error(status))
    }
}
