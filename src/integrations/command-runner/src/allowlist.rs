//! Decides which programs may run: uploaded ones, and those in the commands directory that only their owner can
//! write to.

use crate::RunPolicy;
use elpis_monitor::plugin::PluginSource;
use elpis_programs::{ARRIVAL_TIMEOUT, Executable, read_definition};
use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum number of program names listed in an error message.
const MAX_LISTED_NAMES: usize = 20;

/// Opens a program. An upload never replaces what root has installed, even if that is unusable.
pub(crate) fn open(policy: &RunPolicy, name: &str, owner: u32) -> Result<Executable, String> {
    let is_installed = || policy.folder.join(name).symlink_metadata().is_ok_and(|found| !found.is_dir());
    match (resolve_program(&policy.folder, name, owner), &policy.uploads) {
        (Err(reason), Some(uploads)) if !is_installed() => {
            match uploaded_hash(uploads, name, ARRIVAL_TIMEOUT)? {
                Some(sha256) => Executable::load(uploads, name, &sha256),
                None => Err(format!(
                    "this node has no uploaded command {name} (see `elpis alert command list`), and {reason}"
                )),
            }
        }
        (installed, _) => installed.map(Executable::Installed),
    }
}

/// Returns the hash of this node's version of an uploaded command, or `None` if none arrives within `timeout`.
///
/// # Errors
/// If the name is invalid or the command's definition is unreadable.
pub fn uploaded_hash(uploads: &Path, name: &str, timeout: Duration) -> Result<Option<String>, String> {
    Ok(read_definition(uploads, name, timeout)?.and_then(|definition| match definition.source {
        PluginSource::Uploaded { sha256 } => Some(sha256),
        PluginSource::BuiltIn { .. } => None,
    }))
}

/// Returns the path of a program after checking that it is safe to run. `owner` is the user other than root
/// who may own it.
///
/// # Errors
/// If the name is invalid, or the program is missing, not executable, owned by another user or writable by
/// others. The message includes the remedy.
fn resolve_program(folder: &Path, name: &str, owner: u32) -> Result<PathBuf, String> {
    let display_path = folder.display();
    // An untrusted name must not escape the directory.
    if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
        return Err(format!("{name:?} is not a valid program name"));
    }
    let folder_metadata = folder.metadata().map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            format!("directory {display_path} does not exist; create it and put {name} in it")
        }
        _ => format!("cannot read {display_path}: {error}"),
    })?;
    check_permissions(folder, &folder_metadata, owner)?;
    let file = folder.join(name);
    // For a symlink, check the target and who can replace it.
    let (target, found) =
        match file.canonicalize().and_then(|target| Ok((target.clone(), target.metadata()?))) {
            Ok(found) if found.1.is_file() => found,
            Ok(_) => return Err(format!("{} is not a file", file.display())),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(format!(
                    "command {name} not found in {display_path}; {}",
                    describe_available(folder)
                ));
            }
            Err(error) => return Err(format!("cannot read {}: {error}", file.display())),
        };
    check_permissions(&target, &found, owner)?;
    if let Some((parent, meta)) = target.parent().and_then(|parent| Some((parent, parent.metadata().ok()?))) {
        check_permissions(parent, &meta, owner)?;
    }
    if found.permissions().mode() & 0o111 == 0 {
        return Err(format!("{0} is not executable: chmod 755 {0}", file.display()));
    }
    Ok(file)
}

/// A file in the commands directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledCommand {
    /// The file's name.
    pub name: String,
    /// Reason why the file cannot be run, with the remedy, or `None` if it can.
    pub error: Option<String>,
}

/// Lists the files in the directory, with the same checks as for a run. A missing directory gives an empty
/// list.
///
/// # Errors
/// If the directory cannot be read.
pub fn installed(folder: &Path) -> Result<Vec<InstalledCommand>, String> {
    let unreadable = |error| format!("cannot read {}: {error}", folder.display());
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(unreadable)?,
    };
    let (owner, mut installed) = (nix::unistd::geteuid().as_raw(), Vec::new());
    for entry in entries {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && !entry.path().is_dir() {
            installed.push(InstalledCommand { error: resolve_program(folder, &name, owner).err(), name });
        }
    }
    Ok(installed)
}

fn check_permissions(path: &Path, metadata: &Metadata, owner: u32) -> Result<(), String> {
    let display_path = path.display();
    if ![0, owner].contains(&metadata.uid()) {
        return Err(format!(
            "{display_path} is not owned by root, so it will not be run: chown root {display_path}"
        ));
    }
    if metadata.permissions().mode() & 0o022 != 0 {
        return Err(format!(
            "other users can write to {display_path}, so it will not be run: chmod go-w {display_path}"
        ));
    }
    Ok(())
}

fn describe_available(folder: &Path) -> String {
    let is_program = |entry: &fs::DirEntry| {
        let found = entry.path().metadata();
        found.is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
    };
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().filter(is_program);
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names.truncate(MAX_LISTED_NAMES);
    if names.is_empty() {
        "no commands are installed yet".to_owned()
    } else {
        format!("available: {}", names.join(", "))
    }
}
