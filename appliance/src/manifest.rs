//! The signed manifest of an image, which lists its version and files. Performs no I/O.

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use std::collections::BTreeMap;

/// First line of the manifest: the format name and version.
const HEADER: &str = "elpis-medium 1";
/// Maximum size of a manifest, in bytes.
pub const MAX_MANIFEST_BYTES: u64 = 65_536;

/// Reason for rejecting an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    #[error("the image was rejected: it is not signed by the publisher of this machine's image")]
    Signature,
    #[error("cannot read the image manifest: {0}")]
    Unreadable(String),
}

/// Expected hash and size of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileEntry {
    /// SHA-256, in hex.
    pub hash: String,
    pub bytes: u64,
}

/// A manifest with a verified signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub version: String,
    /// Version of the inter-node protocol that the image uses.
    pub protocol_version: u16,
    files: BTreeMap<String, FileEntry>,
}

impl Manifest {
    /// Verifies and parses `live/manifest` with `live/manifest.sig`. `key` is a 32-byte Ed25519 public key.
    ///
    /// # Errors
    /// If the signature is invalid, or the manifest is malformed or has an unsupported format.
    pub fn read(text: &[u8], signature: &[u8], key: &[u8]) -> Result<Manifest, ManifestError> {
        UnparsedPublicKey::new(&ED25519, key)
            .verify(text, signature)
            .map_err(|_| ManifestError::Signature)?;
        let malformed = |reason: &str| ManifestError::Unreadable(reason.chars().take(80).collect());
        let text = std::str::from_utf8(text).map_err(|_| malformed("not UTF-8 text"))?;
        let mut lines = text.lines();
        if lines.next() != Some(HEADER) {
            return Err(malformed("unsupported format: update to an intermediate version first"));
        }
        let version = lines.next().and_then(|line| line.strip_prefix("version ")).filter(|v| is_version(v));
        let version = version.ok_or_else(|| malformed("the version is missing"))?.to_owned();
        let protocol_version = lines.next().and_then(|line| line.strip_prefix("speaks "));
        let protocol_version = protocol_version.and_then(|number| number.parse().ok());
        let protocol_version =
            protocol_version.ok_or_else(|| malformed("the protocol version is missing"))?;
        let mut files = BTreeMap::new();
        for line in lines {
            let fields: Vec<&str> = line.split(' ').collect();
            let ["file", hash, bytes, name] = fields[..] else { return Err(malformed(line)) };
            let bytes = bytes.parse().map_err(|_| malformed(line))?;
            files.insert(name.to_owned(), FileEntry { hash: hash.to_owned(), bytes });
        }
        Ok(Manifest { version, protocol_version, files })
    }

    /// Returns all files, ordered by name.
    pub fn files(&self) -> impl Iterator<Item = (&str, &FileEntry)> {
        self.files.iter().map(|(name, entry)| (name.as_str(), entry))
    }

    /// Returns the expected hash and size of a file.
    ///
    /// # Errors
    /// If the manifest does not list the file.
    pub fn entry(&self, name: &str) -> Result<&FileEntry, ManifestError> {
        self.files.get(name).ok_or_else(|| ManifestError::Unreadable(format!("{name} is not listed")))
    }
}

/// Returns whether `text` is a valid version: it starts with a digit and is safe to use in file names.
fn is_version(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '~');
    !text.is_empty()
        && text.len() < 32
        && text.chars().all(is_allowed)
        && text.starts_with(|c: char| c.is_ascii_digit())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};

    const MANIFEST: &str = "elpis-medium 1\nversion 0.2.0\nspeaks 1\nfile ab12 100 live/root.img\n";

    fn signed(text: &str) -> Result<Manifest, ManifestError> {
        let key = Ed25519KeyPair::generate().unwrap();
        Manifest::read(text.as_bytes(), key.sign(text.as_bytes()).as_ref(), key.public_key().as_ref())
    }

    #[test]
    fn reads_signed_manifest() {
        let manifest = signed(MANIFEST).unwrap();
        assert_eq!(
            (manifest.version.as_str(), manifest.protocol_version, manifest.files().count()),
            ("0.2.0", 1, 1)
        );
        assert_eq!(manifest.entry("live/root.img").unwrap(), &FileEntry { hash: "ab12".into(), bytes: 100 });
        assert!(manifest.entry("live/other").is_err());
    }

    #[test]
    fn rejects_unsigned_or_malformed_manifest() {
        let (key, other) = (Ed25519KeyPair::generate().unwrap(), Ed25519KeyPair::generate().unwrap());
        let signature = key.sign(MANIFEST.as_bytes());
        let public = key.public_key().as_ref();
        let changed = MANIFEST.replace("100", "101");
        for (text, signature, key) in [
            (changed.as_bytes(), signature.as_ref(), public),
            (MANIFEST.as_bytes(), other.sign(MANIFEST.as_bytes()).as_ref(), public),
            (MANIFEST.as_bytes(), signature.as_ref(), other.public_key().as_ref()),
            (MANIFEST.as_bytes(), &[][..], public),
            (MANIFEST.as_bytes(), signature.as_ref(), &[][..]),
        ] {
            assert_eq!(Manifest::read(text, signature, key), Err(ManifestError::Signature));
        }
        for text in [
            "",
            "elpis-medium 2\nversion 0.2.0\n",
            "elpis-medium 1\nversion \n",
            "elpis-medium 1\nversion ../x\n",
            "elpis-medium 1\nversion 1\nfile ab 1 live/root.img\n",
            "elpis-medium 1\nversion 1\nspeaks 1\nfile ab 1\n",
            "elpis-medium 1\nversion 1\nspeaks 1\nfile ab x live/root.img\n",
        ] {
            assert!(matches!(signed(text), Err(ManifestError::Unreadable(_))), "{text:?}");
        }
    }
}
