//! What a takeover changes in this agent's configuration directory, and the record from which it is undone. The record
//! is not in the state directory, where the service's user could change it.

use super::MAX_WAIT_S;
use crate::enroll::SERVICE_USER;
use crate::services::StockService;
use crate::state_file::{self, unless_missing};
use crate::{files, log};
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const RECORD_FILE: &str = "takeover.json";
/// Exists until the stock agent is stopped.
const PENDING_FILE: &str = "takeover-pending";
/// This agent's own files from before the takeover.
const BEFORE_DIR: &str = "before-takeover";
/// The files of a takeover that was undone, which the user may have edited.
const UNDONE_DIR: &str = "undone-takeover";
const CONFIG_COPY: &str = "agent.conf";
/// The stock agent's directories, and this agent's names for them.
const DIRECTORIES: [(&str, &str); 2] =
    [(if cfg!(windows) { "util" } else { "plugins" }, "plugins"), ("collections", "collections")];

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) stock_home: PathBuf,
    /// The stock service's state before the takeover.
    pub(super) service: StockService,
    /// The account of this agent's service.
    pub(super) account: String,
}

/// Whether a takeover has begun and not finished.
pub(crate) fn is_pending(home: &Path) -> bool {
    home.join(PENDING_FILE).exists()
}

/// Returns a message for "Agent errors" if a takeover has been pending for longer than `setup` waits.
pub(crate) fn interruption(home: &Path) -> Option<String> {
    const MESSAGE: &str = "plugins do not run, because the takeover of the Pandora FMS agent was interrupted; run an \
        install command again, or `elpis-agent hand-back`";
    let age = fs::metadata(home.join(PENDING_FILE)).and_then(|file| file.modified()).ok()?.elapsed().ok()?;
    (age.as_secs() > MAX_WAIT_S).then(|| MESSAGE.to_owned())
}

pub(super) struct Home {
    pub(super) dir: PathBuf,
    config: PathBuf,
}

impl Home {
    pub(super) fn of(config: &Path) -> Result<Home> {
        let config = std::path::absolute(config)?;
        Ok(Home { dir: config.parent().unwrap_or(&config).to_owned(), config })
    }

    fn change(&self, work: impl FnOnce() -> io::Result<()>) -> Result<()> {
        work().and_then(|()| files::sync_dir(&self.dir)).with_context(|| {
            format!(
                "cannot change the files in {}; check your privileges and the free space",
                self.dir.display()
            )
        })
    }

    pub(super) fn record(&self) -> Result<Option<Record>> {
        state_file::read(&self.dir.join(RECORD_FILE))
    }

    /// Such a takeover leaves its enrollment behind if the cluster was unreachable.
    pub(super) fn has_undone_takeover(&self) -> bool {
        self.dir.join(UNDONE_DIR).exists()
    }

    /// Saves what [`Home::restore`] needs.
    pub(super) fn begin(&self, record: &Record) -> Result<()> {
        let before = self.dir.join(BEFORE_DIR);
        self.change(|| {
            fs::create_dir_all(&before)?;
            fs::copy(&self.config, before.join(CONFIG_COPY))?;
            fs::write(self.dir.join(PENDING_FILE), "")
        })?;
        state_file::write(&self.dir.join(RECORD_FILE), record)
    }

    /// Writes in place, to keep the file's permissions.
    pub(super) fn write_config(&self, text: &str) -> Result<()> {
        self.change(|| {
            fs::write(&self.config, text)?;
            File::options().write(true).open(&self.config)?.sync_all()
        })
    }

    /// Replaces the plugins and collections with copies of the stock agent's.
    pub(super) fn copy_plugins(&self, record: &Record) -> Result<()> {
        let shared_with = (record.account == SERVICE_USER).then_some(self.config.as_path());
        for (theirs, ours) in DIRECTORIES {
            let (source, target, saved) =
                (record.stock_home.join(theirs), self.dir.join(ours), self.dir.join(BEFORE_DIR).join(ours));
            if source.is_dir() {
                self.change(|| match saved.exists() {
                    true => fs::remove_dir_all(&target),
                    false => fs::create_dir_all(&target).and_then(|()| fs::rename(&target, &saved)),
                })?;
                Self::copy_dir(&source, &target, shared_with)?;
            }
        }
        Ok(())
    }

    fn copy_dir(source: &Path, target: &Path, shared_with: Option<&Path>) -> Result<()> {
        let failed = |path: &Path| format!("cannot copy {}", path.display());
        fs::create_dir(target).with_context(|| failed(source))?;
        for entry in fs::read_dir(source).with_context(|| failed(source))? {
            let entry = entry.with_context(|| failed(source))?;
            let (from, to, kind) = (entry.path(), target.join(entry.file_name()), entry.file_type()?);
            if kind.is_dir() {
                Self::copy_dir(&from, &to, shared_with)?;
            } else if kind.is_file() {
                files::copy_file(&from, &to, shared_with).with_context(|| failed(&from))?;
            } else if kind.is_symlink() {
                files::copy_link(&from, &to).with_context(|| failed(&from))?;
            } else {
                log::warn(format!("{} is a special file, and is not copied", from.display()));
            }
        }
        // This comes last, so that the directory's owner cannot interfere with the copying.
        #[cfg(unix)]
        files::copy_access(&fs::metadata(source)?, target, shared_with).with_context(|| failed(source))?;
        Ok(())
    }

    pub(super) fn finish(&self) -> Result<()> {
        self.change(|| fs::remove_file(self.dir.join(PENDING_FILE)))
    }

    /// Puts this agent's own files back. It can be repeated after a failure.
    pub(super) fn restore(&self) -> Result<()> {
        let (before, undone) = (self.dir.join(BEFORE_DIR), self.dir.join(UNDONE_DIR));
        self.change(|| {
            fs::create_dir_all(&undone)?;
            for (_, name) in DIRECTORIES.into_iter().filter(|(_, name)| before.join(name).exists()) {
                unless_missing(fs::remove_dir_all(undone.join(name)))?;
                unless_missing(fs::rename(self.dir.join(name), undone.join(name)))?;
                fs::rename(before.join(name), self.dir.join(name))?;
            }
            fs::copy(&self.config, undone.join(CONFIG_COPY))?;
            fs::write(&self.config, fs::read(before.join(CONFIG_COPY))?)?;
            state_file::remove(&self.dir.join(PENDING_FILE))?;
            fs::remove_file(self.dir.join(RECORD_FILE))?;
            fs::remove_dir_all(&before)
        })
    }
}
