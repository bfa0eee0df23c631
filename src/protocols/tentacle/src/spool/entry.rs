//! Spool entries: the format in which an accepted file is stored on disk and sent between nodes.

use super::segment::Segment;
use super::{SpoolError, VERSION};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum length of the header line in bytes. A name has at most 240 bytes, and JSON escaping can expand
/// each to six.
const MAX_HEADER_BYTES: usize = 4096;

/// Metadata assigned to a file when it is accepted. Both copies carry the same header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Format version, see [`VERSION`].
    pub version: u32,
    /// File name as sent.
    pub name: String,
    /// Cluster time of acceptance, in Unix milliseconds. The monitoring rules use it as the report's "mtime".
    pub receive_ms: i64,
    /// ID of the node that accepted the file.
    pub receiver: u64,
    /// Sequence number assigned by that node.
    pub sequence: u64,
    /// Report key: SHA-256(name, a zero byte, content) in hex.
    pub key: String,
    /// Shard that the spool entry is filed under.
    pub shard: u16,
    /// Whether a data server has already forwarded the spool entry to another shard.
    #[serde(default)]
    pub forwarded: bool,
}

impl Header {
    /// Returns the spool entry's ID, which is its position in the acceptance order.
    pub fn id(&self) -> EntryId {
        EntryId { receive_ms: self.receive_ms, receiver: self.receiver, sequence: self.sequence }
    }
}

/// Entry ID. IDs sort in acceptance order: by receive time, then receiving node, then sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EntryId {
    /// Cluster time of acceptance, in Unix milliseconds.
    pub receive_ms: i64,
    /// ID of the node that accepted the file.
    pub receiver: u64,
    /// Sequence number assigned by that node.
    pub sequence: u64,
}

impl EntryId {
    pub(super) const MIN: EntryId = EntryId { receive_ms: i64::MIN, receiver: 0, sequence: 0 };
    pub(super) const MAX: EntryId = EntryId { receive_ms: i64::MAX, receiver: u64::MAX, sequence: u64::MAX };

    /// Returns the name of the spool entry's file.
    pub fn file_name(self) -> String {
        format!("{self}.entry")
    }

    /// Parses the ID from a file name. Returns `None` if the name is not that of a spool entry file.
    pub fn from_file_name(name: &str) -> Option<EntryId> {
        let mut parts = name.strip_suffix(".entry")?.split('-');
        let mut next = || {
            let part = parts.next().filter(|part| part.len() == 16)?;
            u64::from_str_radix(part, 16).ok()
        };
        let id = EntryId { receive_ms: i64::try_from(next()?).ok()?, receiver: next()?, sequence: next()? };
        parts.next().is_none().then_some(id)
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}-{:016x}", self.receive_ms.max(0), self.receiver, self.sequence)
    }
}

/// Handle to a stored entry. Use [`super::Spool::read`] to read its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// ID, and position in the acceptance order.
    pub id: EntryId,
    /// Shard that the spool entry is filed under.
    pub shard: u16,
    pub(super) location: Location,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    File(PathBuf),
    /// A journal record: segment, byte offset and length.
    Record(Arc<Segment>, u64, u32),
}

impl Entry {
    /// Returns the path of the file that contains the spool entry: its own file or a journal segment.
    pub fn path(&self) -> &Path {
        match &self.location {
            Location::File(path) => path,
            Location::Record(segment, ..) => segment.path(),
        }
    }

    /// Returns whether the spool entry has its own file, rather than being a journal record.
    pub fn has_file(&self) -> bool {
        self.segment().is_none()
    }

    /// Returns the journal segment that contains the spool entry, if any.
    pub(super) fn segment(&self) -> Option<&Arc<Segment>> {
        match &self.location {
            Location::File(_) => None,
            Location::Record(segment, ..) => Some(segment),
        }
    }

    /// Reads the encoded entry: header line and content.
    pub(super) fn bytes(&self) -> Result<Vec<u8>, SpoolError> {
        match &self.location {
            Location::File(path) => read_file(path).map_err(|e| SpoolError::io("read", path, e)),
            Location::Record(segment, offset, length) => segment.read(*offset, *length),
        }
    }

    pub(super) fn read(&self) -> Result<Stored, SpoolError> {
        decode(self.bytes()?, self.path())
    }
}

/// A decoded entry.
#[derive(Clone, PartialEq, Eq)]
pub struct Stored {
    /// The spool entry's metadata.
    pub header: Header,
    /// File content as sent.
    pub content: Vec<u8>,
}

impl fmt::Debug for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stored").field("header", &self.header).field("bytes", &self.content.len()).finish()
    }
}

/// Returns SHA-256(name, a zero byte, content) in hex.
pub(crate) fn report_key(name: &str, content: &[u8]) -> String {
    let mut context = aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256);
    context.update(name.as_bytes());
    context.update(&[0]);
    context.update(content);
    hex::encode(context.finish())
}

/// Start of the header line's last field, which is followed by eight hex digits and `"}`. The value is the
/// CRC-32 of the preceding part of the line and of the content, and is much cheaper to verify than the report
/// key. Version 0.1.0 neither writes nor reads this field.
const CRC_PREFIX: &str = r#","crc":""#;
const CRC_BYTES: usize = CRC_PREFIX.len() + 10;

fn checksum_suffix(prefix: &[u8], content: &[u8]) -> String {
    let mut crc = crc32fast::Hasher::new();
    crc.update(prefix);
    crc.update(content);
    format!("{CRC_PREFIX}{:08x}\"}}", crc.finalize())
}

pub(super) fn encode(header: &Header, content: &[u8]) -> Result<Vec<u8>, SpoolError> {
    let line = serde_json::to_vec(header).map_err(|e| SpoolError::Corrupt {
        path: PathBuf::from(header.id().file_name()),
        why: e.to_string(),
    })?;
    let prefix = line.strip_suffix(b"}").unwrap_or(&line);
    Ok([prefix, checksum_suffix(prefix, content).as_bytes(), b"\n", content].concat())
}

/// Decodes and verifies a spool entry. `path` is the origin of the bytes, for error messages.
pub(super) fn decode(mut bytes: Vec<u8>, path: &Path) -> Result<Stored, SpoolError> {
    let corrupt = |why: String| SpoolError::Corrupt { path: path.to_owned(), why };
    let end = bytes.iter().take(MAX_HEADER_BYTES).position(|&byte| byte == b'\n');
    let end = end.ok_or_else(|| corrupt("no header line".into()))?;
    let (line, content) = (&bytes[..end], &bytes[end + 1..]);
    let header: Header = serde_json::from_slice(line).map_err(|e| corrupt(e.to_string()))?;
    if header.version != VERSION {
        return Err(corrupt(format!("unsupported header version {} (expected {VERSION})", header.version)));
    }
    let (prefix, crc) = line.split_at(end.saturating_sub(CRC_BYTES));
    let is_intact = match crc.starts_with(CRC_PREFIX.as_bytes()) {
        true => crc == checksum_suffix(prefix, content).as_bytes(),
        false => report_key(&header.name, content) == header.key,
    };
    if !is_intact {
        return Err(corrupt("checksum mismatch".into()));
    }
    bytes.drain(..=end);
    Ok(Stored { header, content: bytes })
}

/// Reads a whole file without updating its access time. Each file is read once, so the update would be an
/// extra write.
fn read_file(path: &Path) -> std::io::Result<Vec<u8>> {
    use std::io::Read as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    let open = |flags| std::fs::File::options().read(true).custom_flags(flags).open(path);
    // Only the file's owner may use `O_NOATIME`.
    let noatime = nix::fcntl::OFlag::O_NOATIME.bits();
    let mut file = match open(noatime) {
        Err(e) if e.kind() == std::io::ErrorKind::PermissionDenied => open(0)?,
        opened => opened?,
    };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads only the header and the content size, to build the index at startup.
pub(super) fn read_header(path: &Path) -> Result<(Header, u64), SpoolError> {
    use std::io::{BufRead as _, BufReader, Read as _};
    let io = |e| SpoolError::io("read", path, e);
    let file = std::fs::File::open(path).map_err(io)?;
    let size = file.metadata().map_err(io)?.len();
    let mut line = Vec::new();
    BufReader::new(file.take(MAX_HEADER_BYTES as u64)).read_until(b'\n', &mut line).map_err(io)?;
    let header = serde_json::from_slice(&line)
        .map_err(|e| SpoolError::Corrupt { path: path.to_owned(), why: e.to_string() })?;
    Ok((header, size - line.len() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored() -> Stored {
        let (name, content) = ("a.1.data".to_owned(), b"<a>\n</a>".to_vec());
        let key = report_key(&name, &content);
        let (receive_ms, receiver, sequence) = (1_700_000_000_000, 2, 3);
        let header = Header {
            version: VERSION,
            name,
            receive_ms,
            receiver,
            sequence,
            key,
            shard: 7,
            forwarded: false,
        };
        Stored { header, content }
    }

    #[test]
    fn bit_flip_never_decodes_to_different_entry() {
        let (stored, path) = (stored(), Path::new("entry"));
        let bytes = encode(&stored.header, &stored.content).unwrap();
        assert_eq!(decode(bytes.clone(), path).unwrap(), stored);
        for bit in 0..bytes.len() * 8 {
            let mut corrupt = bytes.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            // A flip in the checksum's field name is harmless, because the report key is verified instead.
            assert!(decode(corrupt, path).ok().is_none_or(|read| read == stored), "bit {bit}");
        }
    }

    #[test]
    fn entry_without_crc_is_verified_by_report_key() {
        let (stored, path) = (stored(), Path::new("entry"));
        let line = serde_json::to_vec(&stored.header).unwrap();
        assert_eq!(decode([&line[..], b"\n", &stored.content].concat(), path).unwrap(), stored);
        assert!(decode([&line[..], b"\n<b>\n</a>"].concat(), path).is_err());
    }
}
