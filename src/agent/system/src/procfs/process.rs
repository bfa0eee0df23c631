//! The process table.

use std::io;

use nix::errno::Errno;

/// Fields of `/proc/PID/stat`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stat {
    pub pid: i32,
    /// The program name, which the kernel cuts to 15 bytes.
    pub name: String,
    pub state: char,
    pub parent: i32,
    pub group: i32,
    pub cpu_ticks: u64,
    pub threads: u64,
    /// The start time since boot. With the ID, it identifies the process.
    pub start_ticks: u64,
}

impl Stat {
    /// A process whose main thread has ended shows as a zombie while its other threads still run.
    pub(crate) fn has_exited(&self) -> bool {
        matches!(self.state, 'Z' | 'X') && self.threads <= 1
    }
}

pub(crate) fn ids() -> io::Result<Vec<i32>> {
    let mut ids = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        ids.extend(entry?.file_name().to_str().and_then(|name| name.parse::<i32>().ok()));
    }
    Ok(ids)
}

/// Reads the start of a process's file; `None` if the process is gone.
pub(crate) fn read(pid: i32, file: &str, limit: u64) -> io::Result<Option<Vec<u8>>> {
    match super::read_start(&format!("/proc/{pid}/{file}"), limit) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error)
            if matches!(error.raw_os_error().map(Errno::from_raw), Some(Errno::ENOENT | Errno::ESRCH)) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

pub(crate) fn stat(pid: i32) -> io::Result<Option<Stat>> {
    let Some(bytes) = read(pid, "stat", 4096)? else { return Ok(None) };
    parse_stat(&String::from_utf8_lossy(&bytes))
        .map(Some)
        .ok_or_else(|| io::Error::other(format!("/proc/{pid}/stat has an unknown format")))
}

/// The number of resident pages, and how many of them can be shared; `None` if the process is gone.
pub(crate) fn resident_pages(pid: i32) -> io::Result<Option<(u64, u64)>> {
    let Some(bytes) = read(pid, "statm", 256)? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    let field = |index: usize| text.split_ascii_whitespace().nth(index)?.parse::<u64>().ok();
    field(1)
        .zip(field(2))
        .map(Some)
        .ok_or_else(|| io::Error::other(format!("/proc/{pid}/statm has an unknown format")))
}

fn parse_stat(text: &str) -> Option<Stat> {
    let (pid, rest) = text.split_once(" (")?;
    // The name may itself contain spaces and parentheses.
    let (name, rest) = rest.rsplit_once(") ")?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
    Some(Stat {
        pid: pid.parse().ok()?,
        name: name.to_owned(),
        state: fields.first()?.chars().next()?,
        parent: fields.get(1)?.parse().ok()?,
        group: fields.get(2)?.parse().ok()?,
        cpu_ticks: number(11)?.saturating_add(number(12)?),
        threads: number(17)?,
        start_ticks: number(19)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_name_with_parentheses() {
        let stat =
            parse_stat("42 (a) S (b) R 7 40 40 0 -1 4194304 1 0 0 0 30 12 5 5 20 0 3 0 9000 1 2\n").unwrap();
        assert_eq!((stat.pid, stat.name.as_str(), stat.state), (42, "a) S (b", 'R'));
        assert_eq!((stat.parent, stat.group, stat.cpu_ticks, stat.threads), (7, 40, 42, 3));
        assert_eq!(stat.start_ticks, 9000);
        assert_eq!(parse_stat("42 (a) S 7"), None);
    }
}
