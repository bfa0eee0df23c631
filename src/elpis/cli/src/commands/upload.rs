//! Reads the files that commands upload.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Returns a file's content in Base64. `max_bytes` is a whole number of MiB.
pub(super) fn read_base64(path: &Path, max_bytes: usize) -> Result<String> {
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(max_bytes as u64 + 1).read_to_end(&mut content))
        .with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(content.len() <= max_bytes, "{} is larger than {} MiB", path.display(), max_bytes >> 20);
    Ok(STANDARD.encode(content))
}
