//! Anonymous pipes that can be read without blocking.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::windows::io::{AsRawHandle, FromRawHandle};
use std::ptr::{null, null_mut};

use windows_sys::Win32::System::Pipes::{CreatePipe, PeekNamedPipe};

use super::check;

/// Returns the reading and the writing end.
pub(crate) fn create(capacity: u32) -> io::Result<(File, File)> {
    let (mut reader, mut writer) = (null_mut(), null_mut());
    // SAFETY: after a success, both are new handles that nothing else owns.
    unsafe {
        check(CreatePipe(&mut reader, &mut writer, null(), capacity))?;
        Ok((File::from_raw_handle(reader), File::from_raw_handle(writer)))
    }
}

/// The number of bytes that can be read at once.
pub(crate) fn available(reader: &File) -> io::Result<u32> {
    let mut count = 0;
    // SAFETY: the handle is open, and the null arguments are optional.
    let result =
        unsafe { PeekNamedPipe(reader.as_raw_handle(), null_mut(), 0, null_mut(), &mut count, null_mut()) };
    match check(result) {
        // The pipe is empty, and every writer has closed it.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(0),
        result => result.map(|()| count),
    }
}
