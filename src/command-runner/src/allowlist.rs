//! Decides which programs may run: those in the commands directory that only their owner can write to.

use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Maximum number of program names listed in an error message.
const NAMED: usize = 20;

/// Returns the path of a program after checking that it is safe to run. `owner` is the user other than root
/// who may own it.
///
/// # Errors
/// If the name is invalid, or the program is missing, not executable, owned by another user or writable by
/// others. The message includes the remedy.
pub(crate) fn program(folder: &Path, name: &str, owner: u32) -> Result<PathBuf, String> {
    let shown = folder.display();
    // An untrusted name must not escape the directory.
    if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
        return Err(format!("{name:?} is not a valid program name"));
    }
    let there = folder.metadata().map_err(|error| match error.kind() {
        ErrorKind::NotFound => format!("directory {shown} does not exist; create it and put {name} in it"),
        _ => format!("cannot read {shown}: {error}"),
    })?;
    is_safe(folder, &there, owner)?;
    let file = folder.join(name);
    // For a symlink, check the target and who can replace it.
    let (real, found) = match file.canonicalize().and_then(|real| Ok((real.clone(), real.metadata()?))) {
        Ok(found) if found.1.is_file() => found,
        Ok(_) => return Err(format!("{} is not a file", file.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(format!("command {name} not found in {shown}; {}", others(folder)));
        }
        Err(error) => return Err(format!("cannot read {}: {error}", file.display())),
    };
    is_safe(&real, &found, owner)?;
    if let Some((parent, meta)) = real.parent().and_then(|parent| Some((parent, parent.metadata().ok()?))) {
        is_safe(parent, &meta, owner)?;
    }
    if found.permissions().mode() & 0o111 == 0 {
        return Err(format!("{0} is not executable: chmod 755 {0}", file.display()));
    }
    Ok(file)
}

/// A file in the commands directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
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
pub fn installed(folder: &Path) -> Result<Vec<Installed>, String> {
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
            installed.push(Installed { error: program(folder, &name, owner).err(), name });
        }
    }
    Ok(installed)
}

fn is_safe(path: &Path, found: &Metadata, owner: u32) -> Result<(), String> {
    let shown = path.display();
    if ![0, owner].contains(&found.uid()) {
        return Err(format!("{shown} is not owned by root, so it will not be run: chown root {shown}"));
    }
    if found.permissions().mode() & 0o022 != 0 {
        return Err(format!("other users can write to {shown}, so it will not be run: chmod go-w {shown}"));
    }
    Ok(())
}

fn others(folder: &Path) -> String {
    let is_program = |entry: &fs::DirEntry| {
        let found = entry.path().metadata();
        found.is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
    };
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().filter(is_program);
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names.truncate(NAMED);
    if names.is_empty() {
        "no commands are installed yet".to_owned()
    } else {
        format!("available: {}", names.join(", "))
    }
}
