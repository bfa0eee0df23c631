//! The files that the console serves: its styles and scripts, the translations and the manual.
//!
//! No library contains them, so that editing one recompiles nothing but the binary's `main`. The binary embeds them
//! and calls [`install`]; tests call [`install_from`].
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::path::Path;
use std::sync::OnceLock;
use std::{fs, io};

/// The files and directories to serve, relative to the repository. Directories are not searched recursively.
pub const SOURCES: &[&str] = &[
    "src/console/web",
    "src/console/web/remote",
    "po",
    "docs/README.md",
    "docs/compliance.md",
    "docs/measurements.md",
    "docs/getting-started",
    "docs/how-to",
    "docs/images",
    "docs/reference",
];
const EXTENSIONS: [&str; 6] = ["css", "js", "md", "po", "svg", "webp"];

/// A file's path in the repository, and its content.
pub type File = (&'static str, &'static [u8]);

static FILES: OnceLock<&[File]> = OnceLock::new();

/// Sets the files of this process, unless that has been done already.
pub fn install(files: &'static [File]) {
    FILES.get_or_init(|| files);
}

/// Like [`install`], with the files of a checkout.
pub fn install_from(repository: &Path) -> io::Result<()> {
    if FILES.get().is_none() {
        install(read(repository)?);
    }
    Ok(())
}

/// Returns the installed files.
///
/// # Panics
/// If none were installed.
#[expect(clippy::expect_used, reason = "a program without its files must not serve empty pages")]
pub fn files() -> &'static [File] {
    FILES.get().expect("the console's assets were not installed at startup")
}

/// Reads the files of a checkout, sorted by path, and keeps them until the process exits.
pub fn read(repository: &Path) -> io::Result<&'static [File]> {
    let mut paths = Vec::new();
    for source in SOURCES {
        if !repository.join(source).is_dir() {
            paths.push((*source).to_owned());
            continue;
        }
        for entry in fs::read_dir(repository.join(source))? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let is_served =
                name.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension));
            if is_served && !name.starts_with('.') {
                paths.push(format!("{source}/{name}"));
            }
        }
    }
    paths.sort();
    let read_file = |path: String| match fs::read(repository.join(&path)) {
        Ok(content) => Ok((&*path.leak(), &*content.leak())),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot read {path}: {error}"))),
    };
    Ok(paths.into_iter().map(read_file).collect::<io::Result<Vec<File>>>()?.leak())
}
