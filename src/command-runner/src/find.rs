//! Which programs may be run: those in the folder that nobody but its owner writes.

use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Names of programs in an error.
const NAMED: usize = 20;

/// The file of a program. `owner`: who may have put it there, beside root.
///
/// # Errors
/// In words, with what to do.
pub(crate) fn program(folder: &Path, name: &str, owner: u32) -> Result<PathBuf, String> {
    let shown = folder.display();
    // A name from elsewhere must not lead out of the folder.
    if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
        return Err(format!("{name:?} is no name of a program"));
    }
    let there = folder.metadata().map_err(|error| match error.kind() {
        ErrorKind::NotFound => format!("there is no folder {shown}; make it, and put {name} into it"),
        _ => format!("{shown} cannot be read: {error}"),
    })?;
    is_safe(folder, &there, owner)?;
    let file = folder.join(name);
    // What a link leads to counts, and who may replace it.
    let (real, found) = match file.canonicalize().and_then(|real| Ok((real.clone(), real.metadata()?))) {
        Ok(found) if found.1.is_file() => found,
        Ok(_) => return Err(format!("{} is no file", file.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(format!("there is no command {name} in {shown}; {}", others(folder)));
        }
        Err(error) => return Err(format!("{} cannot be read: {error}", file.display())),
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

/// A file in the folder of commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The file's name.
    pub name: String,
    /// Why it would not be run, with the remedy; `None` if it would.
    pub error: Option<String>,
}

/// Lists the files in the folder, and checks each as a run would. A missing folder has none.
///
/// # Errors
/// The folder cannot be read.
pub fn installed(folder: &Path) -> Result<Vec<Installed>, String> {
    let unreadable = |error| format!("{} cannot be read: {error}", folder.display());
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
        return Err(format!("{shown} is not root's, so it is not run: chown root {shown}"));
    }
    if found.permissions().mode() & 0o022 != 0 {
        return Err(format!("others may write {shown}, so it is not run: chmod go-w {shown}"));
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
        "it has no commands yet".to_owned()
    } else {
        format!("it has {}", names.join(", "))
    }
}
