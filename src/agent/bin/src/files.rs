//! File permissions and durability on Unix.

use anyhow::{Context, Result, bail};
use nix::unistd::{AccessFlags, access, geteuid};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

const WORLD_WRITABLE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// The configuration files that are used without `--config`, in order of preference.
pub(crate) fn default_config_files() -> Vec<PathBuf> {
    vec!["/etc/elpis-agent/agent.conf".into(), "/etc/pandora/pandora_agent.conf".into()]
}

pub(crate) fn default_state_dir() -> PathBuf {
    "/var/lib/elpis-agent".into()
}

/// Fails if any user could change a configuration file, and thereby run commands as the agent.
pub(crate) fn require_protected(path: &Path, file: &File) -> Result<()> {
    let shown = path.display();
    let context = || format!("cannot read the configuration {shown}");
    if file.metadata().with_context(context)?.mode() & WORLD_WRITABLE != 0 {
        bail!(
            "refusing {shown}: it is world-writable, so any user could run commands as the agent; run `chmod o-w {shown}`"
        );
    }
    let target = fs::canonicalize(path).with_context(context)?;
    for dir in [path.parent(), target.parent()].into_iter().flatten() {
        if fs::metadata(dir).with_context(context)?.mode() & (WORLD_WRITABLE | STICKY) == WORLD_WRITABLE {
            bail!(
                "refusing {shown}: its directory is world-writable, so any user could replace it; run `chmod o-w {}`",
                dir.display()
            );
        }
    }
    Ok(())
}

/// Creates a directory that only this user can access, unless it exists.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Whether a path is a directory, and not a link, that this user owns and other users cannot write to.
pub(crate) fn is_private_dir(dir: &Path) -> io::Result<bool> {
    let metadata = fs::symlink_metadata(dir)?;
    Ok(metadata.is_dir() && metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o022 == 0)
}

/// Makes the renames in a directory durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

pub(crate) fn check_readable(path: &Path) -> io::Result<()> {
    Ok(access(path, AccessFlags::R_OK)?)
}

pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    Ok(access(path, AccessFlags::W_OK)?)
}

pub(crate) fn is_program(path: &Path) -> bool {
    access(path, AccessFlags::X_OK).is_ok()
}

pub(crate) fn is_owned_by_this_user(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.uid() == geteuid().as_raw())
}

/// Gives a copy the owner, group and mode of its original, without setuid and without write access for all users. With
/// `shared_with`, it gets that file's group instead, which may read and execute it.
pub(crate) fn copy_access(
    original: &fs::Metadata,
    copy: &Path,
    shared_with: Option<&Path>,
) -> io::Result<()> {
    let (group, group_mode) = match shared_with {
        Some(file) => (fs::metadata(file)?.gid(), (original.mode() & 0o500) >> 3),
        None => (original.gid(), original.mode() & 0o070),
    };
    fs::set_permissions(copy, fs::Permissions::from_mode((original.mode() & 0o705) | group_mode))?;
    chown(copy, Some(original.uid()), Some(group))
}

/// Copies a file that is not a link, with [`copy_access`].
pub(crate) fn copy_file(from: &Path, to: &Path, shared_with: Option<&Path>) -> io::Result<()> {
    let mut source = File::options().read(true).custom_flags(nix::libc::O_NOFOLLOW).open(from)?;
    io::copy(&mut source, &mut crate::state_file::create(to, 0o600)?)?;
    copy_access(&source.metadata()?, to, shared_with)
}

/// Copies a link. One that leaves its directory keeps pointing to the same file.
pub(crate) fn copy_link(from: &Path, to: &Path) -> io::Result<()> {
    let target = fs::read_link(from)?;
    symlink(if target.starts_with("..") { from.with_file_name(target) } else { target }, to)
}
