//! The process table. This query covers all users' processes, which an unprivileged account cannot open.

use std::io;

use windows_sys::Wdk::System::SystemInformation::{NtQuerySystemInformation, SystemProcessInformation};
use windows_sys::Win32::Foundation::{RtlNtStatusToDosError, STATUS_INFO_LENGTH_MISMATCH};
use windows_sys::Win32::System::WindowsProgramming::SYSTEM_PROCESS_INFORMATION;

use super::check_code;

/// Times are in units of 100 ns.
pub(crate) struct Process {
    pub id: u64,
    /// The program's file name, such as `sqlservr.exe`.
    pub name: String,
    pub threads: u32,
    pub working_set_bytes: u64,
    /// Counted from 1601.
    pub start_ticks: u64,
    pub cpu_ticks: u64,
}

pub(crate) fn list() -> io::Result<Vec<Process>> {
    let table = query()?;
    let (mut processes, mut offset) = (Vec::new(), 0);
    loop {
        // SAFETY: the system wrote a chain of aligned entries, and the names that they point to, into `table`.
        let (entry, name) = unsafe {
            let entry = &*table.as_ptr().byte_add(offset).cast::<SYSTEM_PROCESS_INFORMATION>();
            let (name, length) = (entry.ImageName.Buffer, usize::from(entry.ImageName.Length / 2));
            (entry, if name.is_null() { &[] } else { std::slice::from_raw_parts(name, length) })
        };
        // The last three numbers of this field are the creation time, the user time and the kernel time.
        let time = |index: usize| u64::from_ne_bytes(entry.Reserved1.as_chunks().0[index]);
        processes.push(Process {
            id: entry.UniqueProcessId as usize as u64,
            name: String::from_utf16_lossy(name),
            threads: entry.NumberOfThreads,
            working_set_bytes: entry.WorkingSetSize as u64,
            start_ticks: time(3),
            cpu_ticks: time(4).saturating_add(time(5)),
        });
        if entry.NextEntryOffset == 0 {
            return Ok(processes);
        }
        offset += entry.NextEntryOffset as usize;
    }
}

fn query() -> io::Result<Vec<u64>> {
    // From 256 KiB to 128 MiB.
    for bytes in (18..=27).map(|exponent| 1_u32 << exponent) {
        let (mut table, mut used) = (vec![0_u64; bytes as usize / 8], 0);
        // SAFETY: the buffer has `bytes` bytes, and is aligned for the entries.
        let status = unsafe {
            NtQuerySystemInformation(SystemProcessInformation, table.as_mut_ptr().cast(), bytes, &mut used)
        };
        if status != STATUS_INFO_LENGTH_MISMATCH {
            // SAFETY: the function accepts any status.
            return check_code(unsafe { RtlNtStatusToDosError(status) }).map(|()| table);
        }
    }
    Err(io::Error::other("the process table is larger than 128 MiB"))
}
