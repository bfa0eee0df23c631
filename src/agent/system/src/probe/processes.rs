//! Probes of the process table. Zombies do not count as running.

use std::io::{self, ErrorKind};

use super::ProbeError;
use crate::procfs::process::{self, Stat};
use crate::procfs::{self, system};

const MAX_COMMAND_LINE_BYTES: u64 = 128 << 10;
/// The kernel cuts program names to this length.
const NAME_BYTES: usize = 15;

/// `module_proc`: whether a process has exactly this command line, as `ps` shows it.
pub fn process_running(command_line: &str) -> Result<bool, ProbeError> {
    search(|name, arguments| has_command_line(name, arguments, command_line))?.any()
}

/// `module_cpuproc`: CPU time as a percentage of the time since the process started, as in `ps`, summed over
/// the processes with this command line.
pub fn process_cpu_percent(command_line: &str) -> Result<f64, ProbeError> {
    let processes = running(command_line)?;
    let uptime = procfs::load("/proc/uptime", |text| system::decimal(text, 0))?;
    let now_ticks = uptime * CLOCK_TICKS;
    let share = |stat: &Stat| stat.cpu_ticks as f64 / (now_ticks - stat.start_ticks as f64).max(1.0);
    Ok((processes.iter().map(share).sum::<f64>() * 1000.0).round() / 10.0)
}

/// Ticks per second in `/proc`, which is fixed on every supported architecture.
const CLOCK_TICKS: f64 = 100.0;

/// `module_memproc`: resident megabytes, summed over the processes with this command line.
pub fn process_memory_mb(command_line: &str) -> Result<f64, ProbeError> {
    let mut kib = 0;
    for stat in running(command_line)? {
        let status = process::read(stat.pid, "status", 1 << 20)
            .map_err(|error| ProbeError::io("read", format!("/proc/{}/status", stat.pid), &error))?;
        // Kernel threads and processes that have just exited use no memory.
        kib += status.and_then(|bytes| system::kib(&String::from_utf8_lossy(&bytes), "VmRSS")).unwrap_or(0);
    }
    Ok((kib as f64 / 1024.0 * 100.0).round() / 100.0)
}

/// `module_process`: the number of processes with this program name.
pub fn process_count(name: &str) -> Result<u64, ProbeError> {
    Ok(search(|short_name, arguments| has_name(short_name, arguments, name))?.all()?.len() as u64)
}

fn running(command_line: &str) -> Result<Vec<Stat>, ProbeError> {
    let processes = search(|name, arguments| has_command_line(name, arguments, command_line))?.all()?;
    if processes.is_empty() {
        return Err(ProbeError::Failed(format!(
            "no process has the command line \"{command_line}\"; it must equal a line of `ps -eo args`"
        )));
    }
    Ok(processes)
}

/// `arguments` are separated by NUL bytes, and empty for a kernel thread.
fn has_command_line(name: &str, arguments: &str, wanted: &str) -> bool {
    if arguments.is_empty() {
        return wanted.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) == Some(name);
    }
    arguments.replace('\0', " ").trim_end() == wanted.trim_end()
}

fn has_name(name: &str, arguments: &str, wanted: &str) -> bool {
    let argument_is = |index| {
        arguments
            .split('\0')
            .nth(index)
            .is_some_and(|path| path == wanted || path.rsplit('/').next() == Some(wanted))
    };
    // The full name of a script is in the argument after its interpreter.
    name == wanted || argument_is(0) || (wanted.get(..NAME_BYTES) == Some(name) && argument_is(1))
}

struct Matches {
    found: Vec<Stat>,
    /// Some processes could not be examined.
    incomplete: bool,
}

impl Matches {
    fn any(self) -> Result<bool, ProbeError> {
        if self.found.is_empty() { self.all().map(|_| false) } else { Ok(true) }
    }

    fn all(self) -> Result<Vec<Stat>, ProbeError> {
        if self.incomplete {
            return Err(ProbeError::NeedsPrivileges(
                "other users' processes are hidden (hidepid on /proc, or ProtectProc in the service). This module \
                 needs more privileges: add the agent's user to the group in the gid option of /proc, or run the \
                 agent as root"
                    .into(),
            ));
        }
        Ok(self.found)
    }
}

fn search(is_wanted: impl Fn(&str, &str) -> bool) -> Result<Matches, ProbeError> {
    let examine = |pid| -> io::Result<Option<Stat>> {
        let Some(stat) = process::stat(pid)?.filter(|stat| !stat.has_exited()) else { return Ok(None) };
        let arguments = process::read(pid, "cmdline", MAX_COMMAND_LINE_BYTES)?;
        Ok(arguments
            .is_some_and(|bytes| is_wanted(&stat.name, &String::from_utf8_lossy(&bytes)))
            .then_some(stat))
    };
    let ids = process::ids().map_err(|error| ProbeError::io("list", "/proc", &error))?;
    // Process 1 always exists, so a list without it is filtered.
    let mut matches = Matches { found: Vec::new(), incomplete: !ids.contains(&1) };
    for pid in ids {
        match examine(pid) {
            Ok(stat) => matches.found.extend(stat),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => matches.incomplete = true,
            Err(error) => return Err(ProbeError::io("read", format!("/proc/{pid}"), &error)),
        }
    }
    Ok(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_command_lines_and_names() {
        assert!(has_command_line("sshd", "/usr/sbin/sshd\0-D\0\0", "/usr/sbin/sshd -D"));
        assert!(!has_command_line("sshd", "/usr/sbin/sshd\0-D\0", "/usr/sbin/sshd"));
        assert!(has_command_line("kthreadd", "", "[kthreadd]"));
        assert!(has_name("nginx", "nginx: worker process\0", "nginx"));
        assert!(has_name("systemd-journal", "/lib/systemd/systemd-journald\0", "systemd-journald"));
        assert!(has_name("unattended-upgr", "python3\0/bin/unattended-upgrade\0", "unattended-upgrade"));
        assert!(!has_name("vim", "vim\0nginx\0", "nginx"));
    }

    #[test]
    fn hidden_processes_make_absence_and_counts_unknown() {
        let hidden = |found| Matches { found, incomplete: true };
        let own = vec![process::stat(std::process::id() as i32).unwrap().unwrap()];
        assert!(matches!(hidden(Vec::new()).any(), Err(ProbeError::NeedsPrivileges(_))));
        assert_eq!(hidden(own.clone()).any(), Ok(true));
        assert!(hidden(own).all().is_err());
    }

    #[test]
    fn finds_this_process() {
        let arguments: Vec<String> = std::env::args().collect();
        let command_line = arguments.join(" ");
        assert_eq!(process_running(&command_line), Ok(true));
        assert!(process_memory_mb(&command_line).unwrap() > 0.5);
        assert!(process_cpu_percent(&command_line).unwrap() >= 0.0);
        assert!(process_count(arguments[0].rsplit('/').next().unwrap()).unwrap() >= 1);
        assert_eq!(process_running("no such program"), Ok(false));
        assert!(process_memory_mb("no such program").is_err());
    }
}
