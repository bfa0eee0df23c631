//! The files of remote configuration: their names, and what a server tells an agent that has none. Performs no I/O.
//!
//! In each cycle, a Pandora FMS agent fetches `HASH.md5`, where `HASH` is the MD5 of its name. If that fails, it uploads
//! `HASH.conf` and `HASH.md5`. If the checksum is not that of its own file, it fetches `HASH.conf` and runs the commands
//! in it. A name does not authenticate the sender, so an upload must never be served.

use crate::protocol::{ActionResult, is_valid_name};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The directory of the published files, inside a node's certificate directory.
pub const DIRECTORY: &str = "agent-files";
/// The extensions of published files.
pub const EXTENSIONS: [&str; 5] = ["efile", "zip", "conf", "econf", "md5"];
/// The extension under which a collection point stores an agent's `HASH.conf` for the cluster.
pub const UPLOAD_EXTENSION: &str = "upload";
/// Maximum size of an uploaded configuration, in bytes.
pub const MAX_UPLOAD_BYTES: u64 = 256 << 10;
/// How long a checksum is remembered. The agent then uploads again, in case the cluster has lost its file.
const CHECKSUM_LIFETIME: Duration = Duration::from_secs(86_400);
const MAX_CHECKSUMS: usize = 100_000;

/// The kinds of published files, in the order in which they must be written: each may refer to earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// A collection's archive, or one of its files.
    Collection,
    /// The checksum of a collection's archive.
    CollectionChecksum,
    /// The encrypted configuration of an enrolled agent.
    EncryptedConfig,
    /// The configuration of a Pandora FMS agent.
    Config,
    /// The checksum of that configuration.
    ConfigChecksum,
}

/// Returns a file's kind and its name without the extension, or `None` if it is not a file of remote configuration.
pub fn classify(name: &str) -> Option<(FileKind, &str)> {
    let (stem, extension) =
        name.rsplit_once('.').filter(|_| is_valid_name(name) && !name.starts_with('.'))?;
    let is_hash = stem.len() == 32 && stem.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let kind = match (extension, is_hash) {
        ("efile" | "zip", _) => FileKind::Collection,
        ("md5", false) => FileKind::CollectionChecksum,
        ("econf", true) => FileKind::EncryptedConfig,
        ("conf", true) => FileKind::Config,
        ("md5", true) => FileKind::ConfigChecksum,
        _ => return None,
    };
    Some((kind, stem))
}

/// Returns the MD5 of `content`, in lowercase hex.
pub fn md5_hex(content: &[u8]) -> String {
    hex::encode(Md5::digest(content))
}

/// Decides whether to receive an agent's configuration or its checksum.
pub(crate) fn check_upload_size(size: u64) -> ActionResult {
    if size <= MAX_UPLOAD_BYTES { ActionResult::Accepted } else { ActionResult::Rejected("file is too big") }
}

/// The checksums of the configurations that agents have uploaded. An agent without a published configuration gets its
/// own checksum, so that it neither logs an error nor uploads the same file in every cycle.
#[derive(Debug, Default)]
pub(crate) struct UploadChecksums(Mutex<HashMap<String, (String, Instant)>>);

impl UploadChecksums {
    pub(crate) fn remember(&self, name_hash: String, checksum: String, now: Instant) {
        let mut checksums = self.0.lock();
        if checksums.len() >= MAX_CHECKSUMS {
            // This costs each agent only one more upload.
            checksums.clear();
        }
        checksums.insert(name_hash, (checksum, now + CHECKSUM_LIFETIME));
    }

    /// Returns the response to a request for a file that is not published.
    pub(crate) fn respond(&self, name: &str, now: Instant) -> ActionResult {
        match classify(name) {
            Some((FileKind::ConfigChecksum, name_hash)) => match self.0.lock().get(name_hash) {
                Some((checksum, expiry)) if now < *expiry => {
                    ActionResult::Content(checksum.clone().into_bytes())
                }
                _ => ActionResult::Missing,
            },
            // The agent's own file has changed. Without a checksum, it uploads the new one in its next cycle.
            Some((FileKind::Config, name_hash)) => {
                self.0.lock().remove(name_hash);
                ActionResult::Missing
            }
            _ => ActionResult::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "857d089a3c60b127c0ae73d27cde535b";

    #[test]
    fn classifies_only_valid_names() {
        assert_eq!(classify(&format!("{HASH}.md5")), Some((FileKind::ConfigChecksum, HASH)));
        assert_eq!(classify("fc_1.md5"), Some((FileKind::CollectionChecksum, "fc_1")));
        for name in ["a.conf", "../a.zip", ".zip", "zip", &format!("{HASH}.new"), &format!("{HASH}.upload")] {
            assert_eq!(classify(name), None, "{name}");
        }
    }

    #[test]
    fn forgets_a_checksum_when_it_is_old_or_the_agent_has_another_file() {
        let (checksums, now) = (UploadChecksums::default(), Instant::now());
        let is_known =
            |now| matches!(checksums.respond(&format!("{HASH}.md5"), now), ActionResult::Content(_));
        checksums.remember(HASH.into(), md5_hex(b"x"), now);
        assert!(is_known(now) && !is_known(now + CHECKSUM_LIFETIME));
        assert!(matches!(checksums.respond(&format!("{HASH}.conf"), now), ActionResult::Missing));
        assert!(!is_known(now));
    }
}
