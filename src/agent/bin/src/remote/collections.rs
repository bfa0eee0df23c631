//! Installs the files of collections. Each configuration has its own directory, which is not used until it is complete.

use crate::{log, state_file};
use anyhow::{Context, Result, ensure};
use aws_lc_rs::digest;
use elpis_agent_protocol::remote_config::{CollectionFile, MAX_FILE_BYTES};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

const MAX_FILES: usize = 1000;
const MAX_TOTAL_BYTES: u64 = 256 << 20;
const MAX_NAME_BYTES: usize = 255;

/// Writes a file's content, from a server, to the target.
pub(crate) type Download<'a> = dyn FnMut(&CollectionFile, &mut dyn Write) -> Result<()> + 'a;

fn is_safe_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte))
}

/// Checks that the files stay inside their directory and within the limits.
pub(super) fn validate(files: &[CollectionFile]) -> Result<()> {
    ensure!(files.len() <= MAX_FILES, "its collections have more than {MAX_FILES} files; remove some");
    for CollectionFile { collection, name, sha256, size } in files {
        let is_hash = sha256.len() == 64 && sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
        ensure!(
            is_safe_name(collection)
                && name.len() <= MAX_NAME_BYTES
                && name.split('/').all(is_safe_name)
                && is_hash
                && *size <= MAX_FILE_BYTES as u64,
            "the file {collection}/{name} has an invalid name, hash or size; remove it"
        );
    }
    let total: u64 = files.iter().map(|file| file.size).sum();
    ensure!(
        total <= MAX_TOTAL_BYTES,
        "its collections exceed {} MiB; remove some files",
        MAX_TOTAL_BYTES >> 20
    );
    Ok(())
}

fn has_content(path: &Path, file: &CollectionFile) -> bool {
    let hash = || -> io::Result<String> {
        let mut source = File::open(path)?.take(file.size + 1);
        let (mut context, mut buffer) = (digest::Context::new(&digest::SHA256), [0; 8192]);
        loop {
            match source.read(&mut buffer)? {
                0 => return Ok(hex::encode(context.finish())),
                length => context.update(&buffer[..length]),
            }
        }
    };
    hash().is_ok_and(|hash| hash.eq_ignore_ascii_case(&file.sha256))
}

fn install_file(
    file: &CollectionFile,
    dir: &Path,
    previous: Option<&Path>,
    download: &mut Download<'_>,
) -> Result<()> {
    let path = dir.join(&file.collection).join(&file.name);
    let parent = path.parent().unwrap_or(dir);
    if has_content(&path, file) {
        return Ok(());
    }
    fs::create_dir_all(parent)?;
    // A name with a leading dot cannot be that of another file.
    let partial = dir.join(".partial");
    let mut target = state_file::create(&partial, 0o700)?;
    match previous.map(|dir| dir.join(&file.collection).join(&file.name)).filter(|old| has_content(old, file))
    {
        Some(old) => io::copy(&mut File::open(old)?, &mut target).map(drop)?,
        None if file.size == 0 => {}
        None => download(file, &mut target)?,
    }
    target.sync_all()?;
    drop(target);
    ensure!(
        has_content(&partial, file),
        "its content does not match the signed hash; check the server's copy"
    );
    fs::rename(partial, &path)?;
    Ok(parent.ancestors().take(3 + file.name.matches('/').count()).try_for_each(crate::files::sync_dir)?)
}

/// Installs validated files in `dir`. Those that `previous` has with the same content are copied from there.
pub(super) fn install(
    files: &[CollectionFile],
    dir: &Path,
    previous: Option<&Path>,
    download: &mut Download<'_>,
) -> Result<()> {
    files.iter().try_for_each(|file| {
        install_file(file, dir, previous, download)
            .with_context(|| format!("cannot install {}/{}", file.collection, file.name))
    })
}

/// Deletes the configurations' directories in `parent`, except those to keep.
pub(super) fn prune(parent: &Path, keep: &[Option<&Path>]) {
    let delete = || -> io::Result<()> {
        for entry in fs::read_dir(parent)? {
            let entry = entry?;
            let is_generated = entry.file_name().to_string_lossy().parse::<i64>().is_ok();
            if is_generated && !keep.contains(&Some(&entry.path())) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    };
    if let Some(error) = delete().err().filter(|error| error.kind() != ErrorKind::NotFound) {
        log::warn(format!("cannot delete old collections in {}: {error}", parent.display()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(collection: &str, name: &str) -> CollectionFile {
        let sha256 = elpis_agent_protocol::sha256_hex(b"abc");
        CollectionFile { collection: collection.into(), name: name.into(), sha256, size: 3 }
    }

    #[test]
    fn names_stay_inside_the_directory() {
        assert!(validate(&[file("tools", "check_a-1.sh"), file("tools", "lib/A.pm")]).is_ok());
        assert!(validate(&[file("a/b", "c")]).is_err());
        for name in ["", "..", "../a", "/a", "a/", "a//b", "a/../b", "a\\b", "c:a", ".partial"] {
            assert!(
                validate(&[file("tools", name)]).is_err() && validate(&[file(name, "a")]).is_err(),
                "{name}"
            );
        }
    }

    #[test]
    fn installs_only_matching_content_and_reuses_it() {
        let parent = tempfile::tempdir().unwrap();
        let (files, first, second) = ([file("tools", "a")], parent.path().join("1"), parent.path().join("2"));
        assert!(install(&files, &first, None, &mut |_, target| Ok(target.write_all(b"abd")?)).is_err());
        assert!(!first.join("tools/a").exists());
        install(&files, &first, None, &mut |_, target| Ok(target.write_all(b"abc")?)).unwrap();
        install(&files, &second, Some(&first), &mut |_, _| panic!("downloaded again")).unwrap();
        prune(parent.path(), &[Some(&second)]);
        assert!(!first.exists());
        assert_eq!(fs::read(second.join("tools/a")).unwrap(), b"abc");
    }
}
