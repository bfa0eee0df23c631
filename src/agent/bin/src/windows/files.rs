//! File permissions and durability on Windows.

use super::layout::{self, MODIFY, SERVICE_SID};
use super::service;
use anyhow::{Context, Result, bail, ensure};
use elpis_agent_system::win32::security;
use elpis_agent_system::{acl, host};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const FILE_READ_DATA: u32 = 1;
/// For a directory, this is the right to add a file.
const FILE_WRITE_DATA: u32 = 2;
/// Required to open a directory.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

/// The configuration files that are used without `--config`, in order of preference.
pub(crate) fn default_config_files() -> Vec<PathBuf> {
    vec![layout::config_file()]
}

pub(crate) fn default_state_dir() -> PathBuf {
    layout::state_dir()
}

/// Fails if any user could change a configuration file, and thereby run commands as the agent.
pub(crate) fn require_protected(path: &Path, _file: &File) -> Result<()> {
    let shown = path.display();
    let context = || format!("cannot read the permissions of {shown} and its directory");
    let target = fs::canonicalize(path).with_context(context)?;
    let file = security::permissions(&target).with_context(context)?;
    let advice = |path: &Path, sid: &str| {
        format!("run `icacls \"{0}\" /inheritance:d` and `icacls \"{0}\" /remove:g *{sid}`", path.display())
    };
    if let Some((sid, group)) = file.public_group_with(acl::CHANGE_FILE) {
        bail!(
            "refusing {shown}: the group {group} may change it, so any user could run commands as the agent; {}",
            advice(path, sid)
        );
    }
    let user = security::current_user().with_context(context)?;
    for dir in [path.parent(), target.parent()].into_iter().flatten() {
        let permissions = security::permissions(dir).with_context(context)?;
        if let Some((sid, group)) = permissions.public_group_with(acl::REMOVE_FILES) {
            bail!(
                "refusing {shown}: the group {group} may replace the files in its directory; {}",
                advice(dir, sid)
            );
        }
        ensure!(
            file.has_trusted_owner(&user) || permissions.public_group_with(acl::ADD_FILES).is_none(),
            "refusing {shown}: it belongs to another user, and any user may create files in its directory; check its \
             content, and run `icacls \"{shown}\" /setowner *{}`",
            acl::ADMINISTRATORS
        );
    }
    let data_dir = layout::data_dir();
    if path.starts_with(&data_dir) { layout::require_trusted(&data_dir) } else { Ok(()) }
}

/// Creates a directory and its parents if necessary. Only this user and administrators can access it, and the
/// service if it is in the data directory.
pub(crate) fn create_private_dir_all(dir: &Path) -> io::Result<()> {
    let data_dir = layout::data_dir();
    if dir.starts_with(&data_dir) {
        let result = if dir.exists() { layout::require_trusted(&data_dir) } else { layout::create() };
        result.map_err(|error| io::Error::other(format!("{error:#}")))?;
    }
    dir.parent().map(fs::create_dir_all).transpose()?;
    create_private_dir(dir)
}

/// Like [`create_private_dir_all`], but the parent must exist.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    let is_for_service = service::is_running() || dir.starts_with(layout::data_dir());
    let mut list = layout::access_list(is_for_service.then_some(MODIFY));
    if !is_for_service && !host::is_privileged() {
        list += &format!("(A;OICI;FA;;;{})", security::current_user()?);
    }
    match security::create_directory(dir, &list) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists || dir.is_dir() => Ok(()),
        result => result,
    }
}

/// Whether a path is a directory, and not a link, that other users cannot write to.
pub(crate) fn is_private_dir(dir: &Path) -> io::Result<bool> {
    let permissions = security::permissions(dir)?;
    Ok(fs::symlink_metadata(dir)?.is_dir()
        && (permissions.has_trusted_owner(&security::current_user()?) || permissions.owner == SERVICE_SID)
        && !permissions.is_public_dir())
}

/// Whether this process may run commands that are stored in a directory. An administrator must not run those that the
/// service could have written.
pub(crate) fn is_owned_by_this_user(dir: &Path) -> bool {
    let is_own = || -> io::Result<bool> {
        let permissions = security::permissions(dir)?;
        let mut accounts = permissions.grants.iter().map(|(sid, _)| sid).chain([&permissions.owner]);
        Ok(is_private_dir(dir)? && (service::is_running() || accounts.all(|sid| sid != SERVICE_SID)))
    };
    is_own().unwrap_or(false)
}

/// Windows has no documented way to flush a directory; NTFS records a rename in its journal.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    fs::metadata(dir).map(drop)
}

pub(crate) fn check_readable(path: &Path) -> io::Result<()> {
    check_access(path, FILE_READ_DATA)
}

pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    check_access(path, FILE_WRITE_DATA)
}

fn check_access(path: &Path, right: u32) -> io::Result<()> {
    File::options().access_mode(right).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path).map(drop)
}

/// Whether `cmd.exe` finds a program under this path, to which it may add an extension.
pub(crate) fn is_program(path: &Path) -> bool {
    let extensions = std::env::var("PATHEXT").unwrap_or_else(|_| ".COM;.EXE;.BAT;.CMD".into());
    let exists = |extension: &str| path.with_added_extension(extension.trim_start_matches('.')).is_file();
    path.is_file() || extensions.split(';').any(exists)
}

/// Copies a file's content. The copy inherits the permissions of its directory.
pub(crate) fn copy_file(from: &Path, to: &Path, _shared_with: Option<&Path>) -> io::Result<()> {
    io::copy(&mut File::open(from)?, &mut File::create_new(to)?).map(drop)
}

/// Copies the file behind a link, because the data directory must not contain links.
pub(crate) fn copy_link(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to).map(drop)
}
