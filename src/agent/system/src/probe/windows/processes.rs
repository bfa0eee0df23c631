//! Probes of the process table. A process is selected by its program's file name, ignoring case and `.exe`.

use crate::paths;
use crate::probe::ProbeError;
use crate::win32::processes::{self, Process};
use crate::win32::system;

/// `module_proc`: whether the program is running.
pub fn process_running(name: &str) -> Result<bool, ProbeError> {
    Ok(!search(name)?.is_empty())
}

/// `module_process`: the number of the program's processes.
pub fn process_count(name: &str) -> Result<u64, ProbeError> {
    Ok(search(name)?.len() as u64)
}

/// `module_cpuproc`: CPU time as a percentage of the time since the process started, summed over the processes.
pub fn process_cpu_percent(name: &str) -> Result<f64, ProbeError> {
    let processes = running(name)?;
    let now = system::now_ticks();
    let share =
        |process: &Process| process.cpu_ticks as f64 / now.saturating_sub(process.start_ticks).max(1) as f64;
    Ok((processes.iter().map(share).sum::<f64>() * 1000.0).round() / 10.0)
}

/// `module_memproc`: megabytes in the working set, summed over the processes.
pub fn process_memory_mb(name: &str) -> Result<f64, ProbeError> {
    let bytes: u64 = running(name)?.iter().map(|process| process.working_set_bytes).sum();
    Ok((bytes as f64 / f64::from(1 << 20) * 100.0).round() / 100.0)
}

fn running(name: &str) -> Result<Vec<Process>, ProbeError> {
    Some(search(name)?).filter(|processes| !processes.is_empty()).ok_or_else(|| {
        ProbeError::Failed(format!("no process is named {name}; use an image name that `tasklist` shows"))
    })
}

fn search(name: &str) -> Result<Vec<Process>, ProbeError> {
    if name.contains(['\\', '/']) {
        return Err(ProbeError::Failed(
            "Windows processes are selected by name; give only the program's file name, such as sqlservr.exe"
                .into(),
        ));
    }
    let wanted = normalize(paths::unquote(name));
    let mut all = processes::list().map_err(|error| ProbeError::system("list the processes", &error))?;
    // A process without threads has exited.
    all.retain(|process| process.threads > 0 && normalize(&process.name) == wanted);
    Ok(all)
}

fn normalize(name: &str) -> String {
    let name = name.to_lowercase();
    name.strip_suffix(".exe").unwrap_or(&name).to_owned()
}
