//! Obtains the packages in `libraries.txt`, verifies their hashes, and generates the code that embeds their files.
//!
//! `ELPIS_BROWSER_LIBRARIES` may name a directory with the archives, or be `none` to build without them. By default,
//! `npm pack` downloads them. If that fails, the build continues without them, and the next build tries again.

use sha2::{Digest, Sha512};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs, io};

const SOURCE_VARIABLE: &str = "ELPIS_BROWSER_LIBRARIES";
/// The first and last line of the notices. The `notices` script finds them in a binary.
const NOTICES_START: &str = "LICENCES OF THE BROWSER LIBRARIES IN ELPIS";
const NOTICES_END: &str = "END OF THE LICENCES OF THE BROWSER LIBRARIES";

/// A line of `libraries.txt`.
struct Library {
    name: &'static str,
    version: &'static str,
    licence: &'static str,
    served_paths: &'static str,
    licence_paths: &'static str,
    sha512: &'static str,
}

enum Error {
    /// The libraries cannot be obtained on this machine, which does not stop the build.
    Unavailable(String),
    Fatal(String),
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::Fatal(format!("{}: {error}", path.display()))
}

impl Library {
    fn parse(line: &'static str) -> Result<Library, Error> {
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let [name, version, licence, served_paths, licence_paths, sha512] = fields[..] else {
            return Err(Error::Fatal(format!("libraries.txt: expected six fields in: {line}")));
        };
        Ok(Library { name, version, licence, served_paths, licence_paths, sha512 })
    }

    /// Returns the file name that `npm pack` gives the archive.
    fn archive_name(&self) -> String {
        format!("{}-{}.tgz", self.name.trim_start_matches('@').replace('/', "-"), self.version)
    }

    fn verify(&self, archive: &Path) -> Result<(), Error> {
        let digest = Sha512::digest(fs::read(archive).map_err(file_error(archive))?);
        let actual: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        if actual == self.sha512 {
            return Ok(());
        }
        Err(Error::Fatal(format!(
            "{} has the SHA-512 hash {actual}, but libraries.txt pins {}. The archive is damaged or was modified; \
             obtain it from a source that you trust",
            archive.display(),
            self.sha512
        )))
    }
}

/// Runs a program in `directory`. The error is a single line.
fn run(command: &mut Command, directory: &Path) -> Result<(), String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.current_dir(directory).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(format!("{program} failed ({}): {}", output.status, errors.lines().next().unwrap_or_default()))
}

/// Downloads the archives that `cache` does not have yet.
fn download(libraries: &[Library], cache: &Path) -> Result<(), Error> {
    let missing =
        libraries.iter().filter(|library| library.verify(&cache.join(library.archive_name())).is_err());
    let packages: Vec<String> =
        missing.map(|library| format!("{}@{}", library.name, library.version)).collect();
    if packages.is_empty() {
        return Ok(());
    }
    let mut npm = Command::new("npm");
    npm.args(["pack", "--ignore-scripts", "--prefer-offline", "--loglevel=error", "--fetch-retries=1"]);
    npm.args(["--fetch-timeout=30000", "--pack-destination=."]).args(packages);
    run(&mut npm, cache).map_err(Error::Unavailable)
}

/// Returns the directory that contains the archives.
fn locate_archives(libraries: &[Library], source: Option<PathBuf>, out: &Path) -> Result<PathBuf, Error> {
    match source {
        Some(value) if value == Path::new("none") => {
            Err(Error::Unavailable(format!("{SOURCE_VARIABLE} is none")))
        }
        Some(directory) if directory.is_absolute() => {
            println!("cargo::rerun-if-changed={}", directory.display());
            Ok(directory)
        }
        Some(_) => Err(Error::Fatal(format!("{SOURCE_VARIABLE} must be an absolute path, or none"))),
        None => {
            // Cargo runs a build script again for as long as a file that it depends on is missing.
            let request_retry =
                |_: &Error| println!("cargo::rerun-if-changed={}", out.join("retry").display());
            download(libraries, out).inspect_err(request_retry)?;
            Ok(out.to_owned())
        }
    }
}

fn unpack(archive: &Path, directory: &Path) -> Result<(), Error> {
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(file_error(directory))?;
    }
    fs::create_dir_all(directory).map_err(file_error(directory))?;
    run(Command::new("tar").arg("-xzf").arg(archive).arg("--strip-components=1"), directory)
        .map_err(Error::Fatal)
}

/// Adds `path`, or all files below it, to `files`. The paths are relative to `root`.
fn list_files(root: &Path, path: String, files: &mut Vec<String>) -> Result<(), Error> {
    let directory = root.join(&path);
    if !directory.is_dir() {
        files.push(path);
        return Ok(());
    }
    for entry in fs::read_dir(&directory).map_err(file_error(&directory))? {
        let name = entry.map_err(file_error(&directory))?.file_name();
        list_files(root, format!("{path}/{}", name.to_string_lossy()), files)?;
    }
    Ok(())
}

/// Returns the expression for `Libraries`. `source` is the value of [`SOURCE_VARIABLE`].
fn embed(source: Option<PathBuf>, out: &Path) -> Result<String, Error> {
    let lines =
        include_str!("libraries.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let libraries = lines.map(Library::parse).collect::<Result<Vec<_>, _>>()?;
    let archives = locate_archives(&libraries, source, out)?;
    let mut files = Vec::new();
    let mut notices = format!(
        "\n{NOTICES_START}\n\nThe console serves files from these npm packages, unmodified. Their source code is in the \
         packages with the names\nand versions listed here.\n"
    );
    for library in &libraries {
        let archive = archives.join(library.archive_name());
        library.verify(&archive)?;
        // The directory is the name without its scope, such as `xterm`.
        let directory = library.name.rsplit('/').next().unwrap_or(library.name);
        unpack(&archive, &out.join(directory))?;
        for path in library.served_paths.split_whitespace() {
            list_files(out, format!("{directory}/{path}"), &mut files)?;
        }
        for path in library.licence_paths.split_whitespace() {
            let file = out.join(directory).join(path);
            let text = fs::read_to_string(&file).map_err(file_error(&file))?;
            let Library { name, version, licence, .. } = library;
            notices
                .push_str(&format!("\n---- {name} {version} ({licence}): {path}\n\n{}\n", text.trim_end()));
        }
    }
    notices.push_str(&format!("\n{NOTICES_END}\n"));
    // The order of directory entries differs between machines, and the binary must be reproducible.
    files.sort();
    let entry =
        |path: &String| format!("({path:?}, include_str!(concat!(env!(\"OUT_DIR\"), \"/\", {path:?}))),\n");
    Ok(format!(
        "Libraries {{ files: &[{}], notices: {notices:?} }}",
        files.iter().map(entry).collect::<String>()
    ))
}

fn generate() -> Result<(), String> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let source = env::var_os(SOURCE_VARIABLE).filter(|value| !value.is_empty()).map(PathBuf::from);
    let code = match embed(source, &out) {
        Ok(libraries) => format!("Ok({libraries})"),
        Err(Error::Unavailable(reason)) => {
            println!(
                "cargo::warning=building without uPlot, xterm.js and noVNC, so graphs will be static and remote sessions \
                 will not work in the browser: {reason}. To include them, install npm and build with network access, \
                 or set {SOURCE_VARIABLE} to a directory with the archives of the packages in \
                 src/console/browser-libraries/libraries.txt"
            );
            format!("Err({reason:?})")
        }
        Err(Error::Fatal(message)) => return Err(message),
    };
    let file = out.join("libraries.rs");
    fs::write(&file, code).map_err(|error| format!("{}: {error}", file.display()))
}

fn main() -> ExitCode {
    println!("cargo::rerun-if-changed=libraries.txt");
    println!("cargo::rerun-if-env-changed={SOURCE_VARIABLE}");
    match generate() {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("cannot embed the browser libraries: {message}");
            ExitCode::FAILURE
        }
    }
}

// `tests/packaging.rs` runs these.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_modified_archive_fails_the_build() {
        let (source, out) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let failure = || match embed(Some(source.path().to_owned()), out.path()) {
            Err(Error::Fatal(message)) => message,
            _ => panic!("the build would continue"),
        };
        let missing = failure();
        let (archive, _) = missing.split_once(": ").unwrap();
        fs::write(archive, "modified").unwrap();
        assert!(failure().contains("but libraries.txt pins"));
        assert_eq!(fs::read_dir(out.path()).unwrap().count(), 0, "nothing is unpacked");
    }

    #[test]
    fn the_build_can_continue_without_the_libraries() {
        let out = tempfile::tempdir().unwrap();
        assert!(matches!(embed(Some("none".into()), out.path()), Err(Error::Unavailable(_))));
    }
}
