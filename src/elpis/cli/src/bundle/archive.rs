//! The bundle file: a tar.gz that is created atomically and is readable only by its owner.

use super::redact::Redactor;
use anyhow::{Context, Result, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use std::fs::{self, File, OpenOptions};
use std::io::BufWriter;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// A bundle that is being written.
pub(super) struct Archive {
    tar: tar::Builder<GzEncoder<BufWriter<File>>>,
    temp_file: TempFile,
    out: PathBuf,
    /// Top-level directory inside the archive.
    root_dir: String,
    now: u64,
    redactor: Redactor,
    files: Vec<(String, u64)>,
    missing: Vec<String>,
}

/// Summary of a finished bundle.
pub(super) struct BundleSummary {
    pub(super) bytes: u64,
    /// Name and size in bytes of each file, in archive order.
    pub(super) files: Vec<(String, u64)>,
    /// Items that could not be collected, each with the reason.
    pub(super) missing: Vec<String>,
}

/// Temporary file that is deleted on drop, so a failed run leaves nothing behind.
struct TempFile(PathBuf);

impl Drop for TempFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl Archive {
    pub(super) fn create(out: &Path, root_dir: &str, now: i64, redactor: Redactor) -> Result<Archive> {
        if fs::symlink_metadata(out).is_ok() {
            bail!("{} already exists; choose another name with --out", out.display());
        }
        let mut temp_file = out.as_os_str().to_owned();
        temp_file.push(format!(".{}.part", std::process::id()));
        let temp_file = PathBuf::from(temp_file);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temp_file);
        let file = file.with_context(|| {
            format!("cannot write {}; choose another location with --out FILE.tar.gz", temp_file.display())
        })?;
        Ok(Archive {
            tar: tar::Builder::new(GzEncoder::new(BufWriter::new(file), Compression::default())),
            temp_file: TempFile(temp_file),
            out: out.to_owned(),
            root_dir: root_dir.to_owned(),
            now: u64::try_from(now).unwrap_or(0),
            redactor,
            files: Vec::new(),
            missing: Vec::new(),
        })
    }

    /// Adds a text file after redacting known secrets.
    pub(super) fn add_text(&mut self, name: &str, text: &str) -> Result<()> {
        let text = self.redactor.redact(text);
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.now);
        self.tar
            .append_data(&mut header, format!("{}/{name}", self.root_dir), text.as_bytes())
            .with_context(|| format!("cannot write {name} to {}", self.temp_file.0.display()))?;
        self.files.push((name.to_owned(), text.len() as u64));
        Ok(())
    }

    /// Adds a value as indented JSON.
    pub(super) fn add_json(&mut self, name: &str, value: &Value) -> Result<()> {
        self.add_text(name, &format!("{value:#}\n"))
    }

    /// Adds a response as a file, or records the error if the request failed.
    pub(super) fn add_response(&mut self, name: &str, response: Result<String, String>) -> Result<()> {
        match response {
            Ok(text) => match serde_json::from_str::<Value>(&text) {
                Ok(value) if name.ends_with(".json") => self.add_json(name, &value),
                _ => self.add_text(name, &text),
            },
            Err(why) => {
                self.missing(format!("{name}: {why}"));
                Ok(())
            }
        }
    }

    /// Records an item that could not be collected.
    pub(super) fn missing(&mut self, item: impl Into<String>) {
        self.missing.push(item.into());
    }

    /// Adds the README and moves the archive to its final name.
    pub(super) fn finish(mut self, readme: &str) -> Result<BundleSummary> {
        let mut text = readme.to_owned();
        if !self.missing.is_empty() {
            text.push_str("\nNot included:\n");
        }
        for item in &self.missing {
            text.push_str(&format!("- {item}\n"));
        }
        self.add_text("README.txt", &text)?;
        let file = self.tar.into_inner()?.finish()?.into_inner()?;
        file.sync_all()?;
        let bytes = file.metadata()?.len();
        // A hard link never overwrites. On file systems without hard links, fall back to an existence check
        // and a rename.
        if fs::hard_link(&self.temp_file.0, &self.out).is_err() {
            if fs::symlink_metadata(&self.out).is_ok() {
                bail!(
                    "{} was created by another process in the meantime; choose another name with --out",
                    self.out.display()
                );
            }
            fs::rename(&self.temp_file.0, &self.out)?;
        }
        Ok(BundleSummary { bytes, files: self.files, missing: self.missing })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn bundle_is_atomic_private_and_never_overwrites() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("b.tar.gz");
        let mut archive = Archive::create(&out, "b", 7, Redactor::default()).unwrap();
        archive.add_response("a.json", Ok("{\"x\":1}".into())).unwrap();
        archive.add_response("b.txt", Err("no response".into())).unwrap();
        assert!(!out.exists());
        let done = archive.finish("about\n").unwrap();
        assert_eq!(
            done.files.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(),
            ["a.json", "README.txt"]
        );
        let metadata = fs::metadata(&out).unwrap();
        assert_eq!((metadata.permissions().mode() & 0o777, metadata.len()), (0o600, done.bytes));
        let mut read = tar::Archive::new(flate2::read::GzDecoder::new(File::open(&out).unwrap()));
        let mut texts = read.entries().unwrap().map(|entry| {
            let mut text = String::new();
            entry.unwrap().read_to_string(&mut text).unwrap();
            text
        });
        assert_eq!(texts.next().unwrap(), "{\n  \"x\": 1\n}\n");
        assert!(texts.next().unwrap().contains("b.txt: no response"));
        assert!(Archive::create(&out, "b", 7, Redactor::default()).is_err());
        drop(Archive::create(&dir.path().join("c"), "c", 7, Redactor::default()).unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "a temporary file was left behind");
    }
}
