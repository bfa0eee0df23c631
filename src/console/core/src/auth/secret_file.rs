//! Writes the files through which the console shares secrets with the node's Tentacle server.

use elpis_node_api::atomic_file::{remove, write_atomic};
use elpis_tls::custom_cert::FILE_MODE;
use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Gives the file this content, or removes it if the content is empty. Returns whether it had to be changed.
pub(crate) fn write_if_changed(file: &Path, content: &str) -> io::Result<bool> {
    // A request and a background task may write the same file.
    static WRITING: Mutex<()> = Mutex::new(());
    let _guard = WRITING.lock();
    let is_current = match std::fs::read(file) {
        Ok(current) => current == content.as_bytes(),
        Err(error) => error.kind() == ErrorKind::NotFound && content.is_empty(),
    };
    if is_current {
        return Ok(false);
    }
    if content.is_empty() {
        return remove(file).map(|()| true);
    }
    if let Some(dir) = file.parent() {
        std::fs::create_dir_all(dir)?;
    }
    write_atomic(file, content.as_bytes(), FILE_MODE).map(|()| true)
}
