//! The file operations that differ between operating systems.

use std::fs::{DirEntry, File};
use std::io;
use std::path::Path;

/// Opens a regular file.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    // This prevents a named pipe from blocking the call.
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::custom_flags(&mut options, nix::fcntl::OFlag::O_NONBLOCK.bits());
    let file = options.read(true).open(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("it is not a regular file")) }
}

/// Returns the inode, or its equivalent, and the number of the file's names.
#[cfg(unix)]
pub(super) fn identity(file: &File) -> io::Result<(u64, u64)> {
    use std::os::unix::fs::MetadataExt;
    file.metadata().map(|metadata| (metadata.ino(), metadata.nlink()))
}

#[cfg(windows)]
pub(super) use crate::win32::storage::file_identity as identity;

#[cfg(unix)]
pub(super) fn has_inode(entry: &DirEntry, inode: u64) -> bool {
    std::os::unix::fs::DirEntryExt::ino(entry) == inode
}

/// A file that cannot be opened is tried again as a copy, which reports the error.
#[cfg(windows)]
pub(super) fn has_inode(entry: &DirEntry, inode: u64) -> bool {
    open(&entry.path()).and_then(|file| identity(&file)).is_ok_and(|(found, _)| found == inode)
}

#[cfg(unix)]
pub(super) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::read_exact_at(file, buffer, offset)
}

#[cfg(windows)]
pub(super) fn read_at(mut file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    use std::io::{Read, Seek};
    file.seek(io::SeekFrom::Start(offset))?;
    file.read_exact(buffer)
}
