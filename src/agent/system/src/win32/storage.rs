//! Drives and files.

use std::fs::File;
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::AsRawHandle;
use std::path::{Path, PathBuf};
use std::ptr::{null, null_mut};

use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, FILE_FLAG_BACKUP_SEMANTICS, GetDiskFreeSpaceExW, GetDriveTypeW,
    GetFileInformationByHandle, GetLogicalDrives, MOVEFILE_DELAY_UNTIL_REBOOT, MoveFileExW,
};
use windows_sys::Win32::System::IO::DeviceIoControl;
use windows_sys::Win32::System::Ioctl::{
    DISK_PERFORMANCE, FSCTL_GET_NTFS_VOLUME_DATA, IOCTL_DISK_PERFORMANCE, NTFS_VOLUME_DATA_BUFFER,
};
use windows_sys::Win32::System::WindowsProgramming::DRIVE_FIXED;

use super::{check, size, wide};
use crate::disk_usage::Usage;

/// The local drives that are not removable, such as `C:`.
pub(crate) fn fixed_drives() -> io::Result<Vec<String>> {
    // SAFETY: the function has no preconditions.
    let mask = unsafe { GetLogicalDrives() };
    check((mask != 0).into())?;
    let is_fixed = |letter: &u8| {
        let root = [*letter, b':', b'\\', 0].map(u16::from);
        // SAFETY: the path is NUL-terminated.
        mask & 1 << (letter - b'A') != 0 && unsafe { GetDriveTypeW(root.as_ptr()) } == DRIVE_FIXED
    };
    Ok((b'A'..=b'Z').filter(is_fixed).map(|letter| format!("{}:", char::from(letter))).collect())
}

/// The space on the volume that holds a directory, regardless of the user's NTFS quota.
pub(crate) fn usage(directory: &Path) -> io::Result<Usage> {
    let own = space_for_user(directory)?;
    // The query fails on other file systems, which have no such quotas. A share may refuse it too.
    let volume = ntfs_space(directory).ok().filter(|volume| volume.total > own.total);
    let Space { available, total } = volume.unwrap_or(own);
    Ok(Usage { total_bytes: total, free_bytes: available, available_bytes: available, ..Usage::default() })
}

/// Disk space in bytes.
pub(crate) struct Space {
    pub available: u64,
    total: u64,
}

/// The space on the volume that holds a directory, within the user's quota.
pub(crate) fn space_for_user(directory: &Path) -> io::Result<Space> {
    let directory = wide(with_separator(directory))?;
    let (mut available, mut total) = (0, 0);
    // SAFETY: the path is NUL-terminated, and the last argument is optional.
    check(unsafe { GetDiskFreeSpaceExW(directory.as_ptr(), &mut available, &mut total, null_mut()) })?;
    Ok(Space { available, total })
}

/// Asks NTFS itself, because `GetDiskSpaceInformationW` does not exist on Windows Server 2016.
fn ntfs_space(directory: &Path) -> io::Result<Space> {
    let directory = File::options()
        .access_mode(0)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(with_separator(directory))?;
    // SAFETY: the request returns this structure.
    let data: NTFS_VOLUME_DATA_BUFFER = unsafe { query_device(&directory, FSCTL_GET_NTFS_VOLUME_DATA) }?;
    let bytes = |clusters: i64| clusters.max(0).cast_unsigned().saturating_mul(data.BytesPerCluster.into());
    let available = bytes(data.FreeClusters.saturating_sub(data.TotalReserved));
    Ok(Space { available, total: bytes(data.TotalClusters) })
}

/// `C:` alone would mean the drive's current directory, and a share needs the separator too.
fn with_separator(directory: &Path) -> PathBuf {
    let mut directory = directory.as_os_str().to_owned();
    if !directory.as_encoded_bytes().ends_with(b"\\") {
        directory.push("\\");
    }
    directory.into()
}

/// The bytes read from and written to a drive such as `C:`.
pub(crate) fn transferred_bytes(drive: &str) -> io::Result<[u64; 2]> {
    // Opening a volume without read or write access needs no privileges.
    let volume = File::options().access_mode(0).open(format!(r"\\.\{drive}"))?;
    // SAFETY: the request returns this structure.
    let counters: DISK_PERFORMANCE = unsafe { query_device(&volume, IOCTL_DISK_PERFORMANCE) }?;
    Ok([counters.BytesRead, counters.BytesWritten].map(i64::cast_unsigned))
}

/// # Safety
///
/// `request` must take no input, and return a `T`.
unsafe fn query_device<T: Default>(file: &File, request: u32) -> io::Result<T> {
    let (mut output, mut written) = (T::default(), 0);
    // SAFETY: the handle is open and synchronous, and the output has the type and size that the request requires.
    check(unsafe {
        DeviceIoControl(
            file.as_raw_handle(),
            request,
            null(),
            0,
            (&raw mut output).cast(),
            size::<T>(),
            &mut written,
            null_mut(),
        )
    })?;
    Ok(output)
}

/// Returns the number that identifies a file on its volume, and the number of its names.
pub(crate) fn file_identity(file: &File) -> io::Result<(u64, u64)> {
    let mut information = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: the handle is open, and the pointer is valid for writing.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &mut information) })?;
    let index = u64::from(information.nFileIndexHigh) << 32 | u64::from(information.nFileIndexLow);
    Ok((index, information.nNumberOfLinks.into()))
}

/// Has Windows delete a file when it next starts. Requires an administrator.
pub fn delete_at_restart(path: &Path) -> io::Result<()> {
    let path = wide(path)?;
    // SAFETY: the path is NUL-terminated, and a null target means deletion.
    check(unsafe { MoveFileExW(path.as_ptr(), null(), MOVEFILE_DELAY_UNTIL_REBOOT) })
}
