//! A place in a log file.

use std::fs::File;
use std::io;

use super::file::{identity, read_at};

const FINGERPRINT_BYTES: u64 = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// The device number is left out because it can change at a reboot.
    pub inode: u64,
    pub offset: u64,
    /// A hash of the file's first bytes and of those before `offset`. It detects a file that was truncated
    /// and has grown again, and recognizes a copy.
    fingerprint: u64,
}

impl Position {
    /// The log did not exist, so all of it is new when it appears.
    pub(super) const MISSING: Self = Self { inode: 0, offset: 0, fingerprint: 0 };

    pub(super) fn at(file: &File, offset: u64) -> io::Result<Self> {
        let length = offset.min(FINGERPRINT_BYTES);
        let mut bytes = vec![0; 2 * length as usize];
        let (head, tail) = bytes.split_at_mut(length as usize);
        read_at(file, head, 0)?;
        read_at(file, tail, offset - length)?;
        Ok(Self { inode: identity(file)?.0, offset, fingerprint: hash(&bytes) })
    }

    /// Whether `file` has the content that was read up to this position.
    pub(super) fn fits(&self, file: &File) -> io::Result<bool> {
        match Self::at(file, self.offset) {
            Ok(other) => Ok(other.fingerprint == self.fingerprint),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.split_ascii_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>().as_deref() {
            Ok(&[inode, offset, fingerprint]) if i64::try_from(offset).is_ok() => {
                Some(Self { inode, offset, fingerprint })
            }
            _ => None,
        }
    }

    pub(super) fn to_text(self) -> String {
        format!("{} {} {}", self.inode, self.offset, self.fingerprint)
    }
}

/// FNV-1a. The standard library's hash may change between releases, and this one is stored.
pub(super) fn hash(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}
