//! Controls this agent's service and that of a Pandora FMS agent, with systemd.

use crate::config_file::ConfigFile;
use crate::enroll::SERVICE_USER;
use crate::{log, state_file};
use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Where the service logs.
pub(crate) const LOG: &str = "journalctl -u elpis-agent";
const UNIT: &str = "elpis-agent.service";
const STOCK_UNIT: &str = "pandora_agent_daemon.service";
const STOP_TIME: Duration = Duration::from_secs(30);
const ACCOUNT_DROP_IN: &str = "takeover.conf";
/// A file of this name masks the package's.
const SANDBOX_DROP_IN: &str = "sandbox.conf";
const DROP_IN_HEADER: &str =
    "# Written by `elpis-agent setup`, so that a Pandora FMS agent's modules keep their access.\n";

/// systemd limits the time of each job.
fn systemctl(arguments: &[&str]) -> Result<String> {
    let output = Command::new("systemctl").args(arguments).output().context("cannot run systemctl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`systemctl {}` failed: {}", arguments.join(" "), error.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn property(unit: &str, name: &str) -> Result<String> {
    Ok(systemctl(&["show", unit, "-p", name])?.split_once('=').unwrap_or_default().1.trim().to_owned())
}

/// Whether there is a service manager. In a chroot, systemctl succeeds without output.
pub(crate) fn is_available() -> bool {
    property(UNIT, "LoadState").is_ok_and(|state| !state.is_empty())
}

pub(crate) fn enable() -> Result<()> {
    systemctl(&["enable", UNIT]).map(drop)
}

pub(crate) fn restart() -> Result<()> {
    systemctl(&["restart", UNIT]).map(drop).with_context(|| format!("the service did not start; see {LOG}"))
}

pub(crate) fn stop() -> Result<()> {
    systemctl(&["stop", UNIT]).map(drop)
}

/// `home` is /etc/elpis-agent.
fn drop_in_dir(home: &Path) -> PathBuf {
    home.with_file_name("systemd/system/elpis-agent.service.d")
}

/// Runs the service as this account. Any but the package's own runs without the sandbox, as the stock agent does.
pub(crate) fn set_account(home: &Path, account: &str) -> Result<()> {
    if account == SERVICE_USER {
        return Ok(());
    }
    let dir = drop_in_dir(home);
    let text = format!("{DROP_IN_HEADER}[Service]\nUser={account}\nSupplementaryGroups={SERVICE_USER}\n");
    let mask = dir.join(SANDBOX_DROP_IN);
    fs::create_dir_all(&dir)
        .and_then(|()| fs::write(dir.join(ACCOUNT_DROP_IN), text))
        .and_then(|()| if mask.exists() { Ok(()) } else { fs::write(&mask, DROP_IN_HEADER) })
        .with_context(|| format!("cannot write to {}", dir.display()))?;
    systemctl(&["daemon-reload"]).map(drop)
}

pub(crate) fn reset_account(home: &Path) -> Result<()> {
    for path in [ACCOUNT_DROP_IN, SANDBOX_DROP_IN].map(|name| drop_in_dir(home).join(name)) {
        if fs::read_to_string(&path).is_ok_and(|text| text.starts_with(DROP_IN_HEADER)) {
            state_file::remove(&path).with_context(|| format!("cannot delete {}", path.display()))?;
        }
    }
    systemctl(&["daemon-reload"]).map(drop)
}

fn stock_account(stock: &ConfigFile) -> Result<String> {
    // The files that an uninstalled agent left behind are no reason for privileges.
    if property(STOCK_UNIT, "LoadState")? != "loaded" {
        return Ok(SERVICE_USER.to_owned());
    }
    // `pandora_user` applies only to an agent that starts as root. Any other could write it into its own file.
    let accounts = [Some(property(STOCK_UNIT, "User")?), stock.config.runtime.user.clone()];
    if let Some(account) =
        accounts.into_iter().flatten().find(|name| !matches!(name.as_str(), "" | "root" | "0"))
    {
        return Ok(account);
    }
    // Any user can start a process that looks like the stock agent, so its owner is not adopted.
    let processes = stock_processes(&stock.home)?;
    ensure!(
        processes.is_empty() || processes.iter().any(|(_, uid)| *uid == 0),
        "it does not run as root, but its service names no user; pass its account with --user"
    );
    Ok("root".to_owned())
}

/// Returns the requested account, or else that of the stock agent.
pub(crate) fn choose_account(requested: Option<String>, stock: &ConfigFile) -> Result<String> {
    let account = requested.map_or_else(|| stock_account(stock), Ok)?;
    ensure!(
        !account.is_empty() && account.chars().all(|one| one.is_ascii_alphanumeric() || "._-@".contains(one)),
        "{account:?} is not the name of an account; pass another with --user"
    );
    Ok(account)
}

/// Returns the configuration file of an installed stock agent.
pub(crate) fn stock_config() -> Option<PathBuf> {
    Some(PathBuf::from("/etc/pandora/pandora_agent.conf")).filter(|path| path.exists())
}

/// Whether a command line is `[perl] pandora_agent HOME`.
fn is_stock_command(command_line: &str, home: &Path) -> bool {
    let words: Vec<&Path> = command_line.split_terminator('\0').map(Path::new).collect();
    let is_perl =
        |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"perl"));
    matches!(&words[..], [before @ .., program, dir]
        if program.ends_with("pandora_agent") && *dir == home && before.first().is_none_or(|first| is_perl(first)))
}

/// Returns the ID and the owner of each of the stock agent's processes, except those in containers. Its init script
/// starts it without systemd's knowledge.
fn stock_processes(home: &Path) -> Result<Vec<(Pid, u32)>> {
    let namespace = |process: &Path| fs::read_link(process.join("ns/pid")).ok();
    let own = namespace(Path::new("/proc/self"));
    // A process may end at any time.
    let examine = |entry: fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        let command_line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
        (is_stock_command(&command_line, home) && namespace(&entry.path()) == own)
            .then_some((pid, entry.metadata().ok()?.uid()))
    };
    Ok(fs::read_dir("/proc").context("cannot list the processes")?.flatten().filter_map(examine).collect())
}

/// The state of a stock agent's service.
#[derive(Serialize, Deserialize)]
pub(crate) struct StockService {
    exists: bool,
    is_enabled: bool,
    is_running: bool,
}

impl StockService {
    pub(crate) fn find(home: &Path) -> Result<StockService> {
        let exists = property(STOCK_UNIT, "LoadState")? == "loaded";
        let has_process = !stock_processes(home)?.is_empty();
        ensure!(
            exists || !has_process,
            "it runs without {STOCK_UNIT}, so it cannot be disabled; stop it and whatever starts it"
        );
        if !exists {
            log::warn(format!(
                "there is no {STOCK_UNIT}; make sure that nothing else starts the Pandora FMS agent"
            ));
        }
        let holds = |query| exists && systemctl(&[query, STOCK_UNIT]).is_ok();
        Ok(StockService {
            exists,
            is_enabled: holds("is-enabled"),
            is_running: has_process || holds("is-active"),
        })
    }

    /// Stops the stock agent, and keeps it from starting at boot.
    pub(crate) fn disable(&self, home: &Path) -> Result<()> {
        if self.exists {
            systemctl(&["disable", STOCK_UNIT])?;
            systemctl(&["stop", STOCK_UNIT])?;
        }
        let deadline = Instant::now() + STOP_TIME;
        while let Some((pid, _)) = stock_processes(home)?.pop() {
            let is_signalled = matches!(kill(pid, Signal::SIGTERM), Ok(()) | Err(Errno::ESRCH));
            ensure!(
                is_signalled && Instant::now() < deadline,
                "its process {pid} does not end; stop it yourself"
            );
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    /// Returns the service to this state.
    pub(crate) fn restore(&self, home: &Path) -> Result<()> {
        if self.is_enabled {
            systemctl(&["enable", STOCK_UNIT])?;
        }
        if self.is_running && stock_processes(home)?.is_empty() {
            systemctl(&["start", STOCK_UNIT])?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_only_the_stock_agent_of_one_directory() {
        for (command, expected) in [
            ("/usr/bin/perl /usr/bin/pandora_agent /etc/pandora ", true),
            ("pandora_agent /etc/pandora/ ", true),
            ("perl /usr/bin/pandora_agent /etc/other ", false),
            ("grep -r pandora_agent /etc/pandora ", false),
            ("", false),
        ] {
            assert_eq!(
                is_stock_command(&command.replace(' ', "\0"), Path::new("/etc/pandora")),
                expected,
                "{command}"
            );
        }
    }
}
