//! System-wide names and counters.

use std::io;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::FILETIME;
use windows_sys::Win32::System::Registry::{HKEY_LOCAL_MACHINE, RRF_RT_REG_SZ, RegGetValueW};
use windows_sys::Win32::System::SystemInformation::{
    ComputerNamePhysicalDnsHostname, GROUP_AFFINITY, GetComputerNameExW, GetSystemTimeAsFileTime,
    GetTickCount64, GlobalMemoryStatusEx, MEMORYSTATUSEX,
};
use windows_sys::Win32::System::Threading::{
    GetActiveProcessorCount, GetActiveProcessorGroupCount, GetCurrentProcess, GetCurrentThread,
    GetSystemTimes, SetPriorityClass, SetThreadGroupAffinity,
};

use super::{check, check_code, from_wide, size, wide};
use crate::counters::CpuTimes;

pub(crate) fn host_name() -> io::Result<String> {
    let mut name = [0; 256];
    let mut length = name.len() as u32;
    // SAFETY: the buffer has `length` units.
    check(unsafe { GetComputerNameExW(ComputerNamePhysicalDnsHostname, name.as_mut_ptr(), &mut length) })?;
    Ok(from_wide(&name))
}

/// Reads a short text value below `HKEY_LOCAL_MACHINE`.
pub(crate) fn registry_text(key: &str, value: &str) -> io::Result<String> {
    let (key, value) = (wide(key)?, wide(value)?);
    let mut text = [0_u16; 256];
    let mut bytes = size_of_val(&text) as u32;
    // SAFETY: the names are NUL-terminated, and the buffer has `bytes` bytes.
    check_code(unsafe {
        RegGetValueW(
            HKEY_LOCAL_MACHINE,
            key.as_ptr(),
            value.as_ptr(),
            RRF_RT_REG_SZ,
            null_mut(),
            text.as_mut_ptr().cast(),
            &mut bytes,
        )
    })?;
    Ok(from_wide(&text))
}

pub(crate) fn uptime_seconds() -> u64 {
    // SAFETY: the function has no preconditions.
    (unsafe { GetTickCount64() }) / 1000
}

fn ticks(time: FILETIME) -> u64 {
    u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime)
}

/// The time in units of 100 ns since 1601.
pub(crate) fn now_ticks() -> u64 {
    let mut time = FILETIME::default();
    // SAFETY: the pointer is valid for writing.
    unsafe { GetSystemTimeAsFileTime(&mut time) };
    ticks(time)
}

/// Sums the counters of all processor groups. A group has at most 64 processors.
pub(crate) fn cpu_times() -> io::Result<CpuTimes> {
    // SAFETY: the function has no preconditions.
    let groups = unsafe { GetActiveProcessorGroupCount() };
    let mut sum = CpuTimes { user: 0, system: 0, steal: 0, idle: 0, processors: 0 };
    if groups <= 1 {
        sum.processors = std::thread::available_parallelism()?.get();
        return add_group_times(&mut sum).map(|()| sum);
    }
    // A separate thread visits the groups, so that the caller's affinity does not change.
    let visit_groups = move || -> io::Result<CpuTimes> {
        for group in 0..groups {
            sum.processors += move_to_group(group)?;
            add_group_times(&mut sum)?;
        }
        Ok(sum)
    };
    let thread = std::thread::Builder::new().name("cpu-times".into()).spawn(visit_groups)?;
    thread.join().map_err(|_| io::Error::other("the thread that reads the counters panicked"))?
}

/// Moves this thread to a processor group, and returns the number of the group's processors.
fn move_to_group(group: u16) -> io::Result<usize> {
    // SAFETY: the function has no preconditions.
    let count = unsafe { GetActiveProcessorCount(group) };
    check((count != 0).into())?;
    let mask = usize::MAX >> usize::BITS.saturating_sub(count);
    let affinity = GROUP_AFFINITY { Mask: mask, Group: group, Reserved: [0; 3] };
    // SAFETY: the current thread's handle is always valid, and the last argument is optional.
    check(unsafe { SetThreadGroupAffinity(GetCurrentThread(), &affinity, null_mut()) })?;
    Ok(count as usize)
}

/// Adds the counters of this thread's processor group.
fn add_group_times(sum: &mut CpuTimes) -> io::Result<()> {
    let [mut idle, mut kernel, mut user] = [FILETIME::default(); 3];
    // SAFETY: the pointers are valid for writing.
    check(unsafe { GetSystemTimes(&mut idle, &mut kernel, &mut user) })?;
    sum.user += ticks(user);
    // Kernel time includes idle time.
    sum.system += ticks(kernel).saturating_sub(ticks(idle));
    sum.idle += ticks(idle);
    Ok(())
}

/// Returns the available and the total bytes of physical memory.
pub(crate) fn memory() -> io::Result<(u64, u64)> {
    let mut status = MEMORYSTATUSEX { dwLength: size::<MEMORYSTATUSEX>(), ..Default::default() };
    // SAFETY: the structure states its size.
    check(unsafe { GlobalMemoryStatusEx(&mut status) })?;
    Ok((status.ullAvailPhys, status.ullTotalPhys))
}

pub(crate) fn set_priority_class(class: u32) -> io::Result<()> {
    // SAFETY: the current process's handle is always valid.
    check(unsafe { SetPriorityClass(GetCurrentProcess(), class) })
}
