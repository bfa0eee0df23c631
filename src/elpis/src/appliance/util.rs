//! Helpers shared by installation and update: running system programs, temporary mounts, and progress
//! reporting for the screen.

use anyhow::{Context, Result, ensure};
use elpis_appliance::install::Progress;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runtime directory. File systems are also mounted here while they are being written.
pub(super) const WORK: &str = "/run/elpis-appliance";
const PROGRESS: &str = "/run/elpis-appliance/progress.json";

/// Returns the progress of the last disk operation, or `None` if there has been none since boot.
pub(super) fn progress() -> Option<Progress> {
    serde_json::from_slice(&fs::read(PROGRESS).ok()?).ok()
}

/// Runs a disk operation and records its result. A lock allows only one at a time, because a user and a
/// rollout may target the same slot.
pub(super) fn told(progress: Progress, work: impl FnOnce(&mut Told) -> Result<()>) -> Result<()> {
    let lock = Path::new(WORK).join("lock");
    let lock = fs::File::create(&lock).with_context(|| format!("cannot create {}", lock.display()))?;
    ensure!(lock.try_lock().is_ok(), "a disk operation is already in progress: wait for it to finish");
    let mut told = Told { progress };
    told.keep()?;
    let done = work(&mut told);
    match &done {
        Ok(()) => told.progress.finish(),
        Err(error) => told.progress.fail(&format!("{error:#}")),
    }
    told.keep()?;
    done
}

/// A temporarily mounted file system, unmounted on drop.
pub(super) struct Mounted {
    pub(super) at: PathBuf,
}

impl Mounted {
    pub(super) fn new(device: &str, name: &str, options: &[&str]) -> Result<Mounted> {
        let at = Path::new(WORK).join(name);
        fs::create_dir_all(&at)?;
        let target = at.display().to_string();
        run("mount", &[options, &[device, &target]].concat())?;
        Ok(Mounted { at })
    }

    /// Unmounts the file system, which flushes all data to the disk.
    pub(super) fn end(self) -> Result<()> {
        run("umount", &[&self.at.display().to_string()]).map(drop)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // Cleans up after an error. After `unmount`, this has no effect.
        let _ = Command::new("umount").arg(&self.at).output();
    }
}

/// Tracks progress and writes it to the file that the screen reads.
pub(super) struct Told {
    pub(super) progress: Progress,
}

impl Told {
    pub(super) fn step(&mut self, what: &str) -> Result<()> {
        self.progress.step(what);
        println!("step {} of {}: {what}", self.progress.step, self.progress.work.steps());
        self.keep()
    }

    pub(super) fn percent(&mut self, percent: u64) -> Result<()> {
        if self.progress.at(percent) { self.keep() } else { Ok(()) }
    }

    pub(super) fn keep(&self) -> Result<()> {
        let draft = format!("{PROGRESS}.new");
        fs::write(&draft, serde_json::to_vec(&self.progress)?)
            .and_then(|()| fs::rename(&draft, PROGRESS))
            .with_context(|| format!("cannot write {PROGRESS}"))
    }
}

pub(super) fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let done =
        Command::new(program).args(arguments).output().with_context(|| format!("cannot start {program}"))?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{program} {} failed: {}", arguments.join(" "), said.trim());
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Returns the latest kernel errors and the latest warnings of the Elpis units since boot, each oldest first.
/// For a failed unit, also returns its last lines of any priority.
pub(super) fn log() -> Result<Vec<String>> {
    let common = ["--quiet", "--no-pager", "--boot", "--no-hostname"];
    let of = |more: &[&str]| run("journalctl", &[&common, more].concat());
    let kernel = of(&["--dmesg", "--priority", "err", "--lines", "2"])?;
    let ours = of(&["--unit", "elpis-*", "--priority", "warning", "--lines", "6"])?;
    let failed = match failed_unit() {
        Some(unit) => of(&["--unit", &unit, "--lines", "4"])?,
        None => String::new(),
    };
    Ok([kernel, ours, failed].iter().flat_map(|said| said.lines()).map(str::to_owned).collect())
}

/// Returns the name of a failed Elpis unit, if any.
pub(super) fn failed_unit() -> Option<String> {
    let said = run("systemctl", &["list-units", "--failed", "--plain", "--no-legend", "elpis-*"]).ok()?;
    let mut units = said.lines().filter_map(|line| line.split_whitespace().next());
    // Ignore the USB configuration unit and ended login shells, whose failure does not block startup.
    units
        .find(|unit| !["elpis-stick", "elpis-login@"].iter().any(|name| unit.starts_with(name)))
        .map(str::to_owned)
}
