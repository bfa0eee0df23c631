//! The ZIP archives in which `ZSEND` and `ZRECV` transfer one file.
//!
//! Only the first member is read, from its local header, because senders stream it and some truncate the central
//! directory.

use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use std::io::{self, Read as _, Write as _};

const LOCAL_HEADER: &[u8] = b"PK\x03\x04";
const DATA_DESCRIPTOR: &[u8] = b"PK\x07\x08";
const CENTRAL_HEADER: &[u8] = b"PK\x01\x02";
const END_RECORD: &[u8] = b"PK\x05\x06";
const LOCAL_HEADER_BYTES: usize = 30;
const STORED: u16 = 0;
const DEFLATED: u16 = 8;
const FLAG_ENCRYPTED: u16 = 1;
/// The checksum and the sizes follow the data, in a data descriptor.
const FLAG_STREAMED: u16 = 8;
/// ZIP 2.0, the first version with deflate.
const VERSION: u16 = 20;
/// 1 January 1980, the earliest date of the format.
const DOS_DATE: u16 = 0x21;

/// The reason why an archive cannot be extracted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZipError {
    /// The uncompressed file exceeds the size limit.
    #[error("the uncompressed file is too large")]
    TooLarge,
    /// The archive is damaged, encrypted, or compressed with a method other than deflate.
    #[error("the ZIP archive is damaged or uses an unsupported feature")]
    Invalid,
}

/// Returns an archive with one member.
pub fn compress(name: &str, content: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content)?;
    let data = encoder.finish()?;
    let size = |bytes: usize| u32::try_from(bytes).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge));
    let name_length = u16::try_from(name.len()).map_err(|_| io::ErrorKind::InvalidFilename)?;
    let fields = [
        [VERSION, 0, DEFLATED, 0, DOS_DATE].map(u16::to_le_bytes).concat(),
        [crc32fast::hash(content), size(data.len())?, size(content.len())?].map(u32::to_le_bytes).concat(),
        [name_length, 0].map(u16::to_le_bytes).concat(),
    ]
    .concat();
    let member = [LOCAL_HEADER, &fields, name.as_bytes(), &data].concat();
    // The comment length, disk number, attributes and the member's offset are all zero.
    let directory = [CENTRAL_HEADER, &VERSION.to_le_bytes(), &fields, &[0; 14], name.as_bytes()].concat();
    let counts = [0, 0, 1, 1].map(u16::to_le_bytes).concat();
    let location = [size(directory.len())?, size(member.len())?].map(u32::to_le_bytes).concat();
    Ok([&member, &directory, END_RECORD, &counts, &location, &[0; 2]].concat())
}

/// Returns the content of an archive's first member, if it has at most `max_bytes`. Like Pandora FMS, it returns input
/// that is not an archive unchanged.
pub fn extract(archive: Vec<u8>, max_bytes: u64) -> Result<Vec<u8>, ZipError> {
    let content =
        if archive.starts_with(LOCAL_HEADER) { first_member(&archive, max_bytes)? } else { archive };
    if content.len() as u64 > max_bytes { Err(ZipError::TooLarge) } else { Ok(content) }
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], ZipError> {
    bytes.get(offset..).and_then(<[u8]>::first_chunk).copied().ok_or(ZipError::Invalid)
}

fn first_member(archive: &[u8], max_bytes: u64) -> Result<Vec<u8>, ZipError> {
    let short = |offset| field(archive, offset).map(u16::from_le_bytes);
    let (flags, method) = (short(6)?, short(8)?);
    let start = LOCAL_HEADER_BYTES + usize::from(short(26)?) + usize::from(short(28)?);
    let data = archive.get(start..).filter(|_| flags & FLAG_ENCRYPTED == 0).ok_or(ZipError::Invalid)?;
    let is_streamed = flags & FLAG_STREAMED != 0;
    let (content, trailer) = match method {
        DEFLATED => {
            let (mut decoder, mut content) = (DeflateDecoder::new(data), Vec::new());
            let read = decoder.by_ref().take(max_bytes.saturating_add(1)).read_to_end(&mut content);
            if read.map_err(|_| ZipError::Invalid)? as u64 > max_bytes {
                return Err(ZipError::TooLarge);
            }
            (content, decoder.into_inner())
        }
        STORED => {
            let length = match is_streamed {
                true => streamed_length(data).ok_or(ZipError::Invalid)?,
                false => u32::from_le_bytes(field(archive, 18)?) as usize,
            };
            let (content, trailer) = data.split_at_checked(length).ok_or(ZipError::Invalid)?;
            (content.to_vec(), trailer)
        }
        _ => return Err(ZipError::Invalid),
    };
    let checksum = match is_streamed {
        true => field(trailer.strip_prefix(DATA_DESCRIPTOR).unwrap_or(trailer), 0)?,
        false => field(archive, 14)?,
    };
    if u32::from_le_bytes(checksum) == crc32fast::hash(&content) {
        Ok(content)
    } else {
        Err(ZipError::Invalid)
    }
}

/// Returns the length of an uncompressed, streamed member: the offset of a data descriptor that states this length.
fn streamed_length(data: &[u8]) -> Option<usize> {
    (0..data.len()).find(|&offset| {
        field(data, offset).is_ok_and(|signature: [u8; 4]| signature == DATA_DESCRIPTOR)
            && field(data, offset + 8).is_ok_and(|size| u32::from_le_bytes(size) as usize == offset)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn streamed(method: u8, data: &[u8], descriptor: &[u8]) -> Vec<u8> {
        let header =
            [b"PK\x03\x04\x14\0\x08\0".as_slice(), &[method], &[0; 17], b"\x06\0\x02\0z.dataUT"].concat();
        [&header, data, descriptor].concat()
    }

    #[test]
    fn reads_streamed_members_and_verifies_their_checksum() {
        let data = b"\xCB\x48\xCD\xC9\xC9\x57\xC8\xC0\x4E\x72\x01\x00";
        let archive = streamed(8, data, b"PK\x07\x08\x68\x02\x31\x66\x0C\0\0\0\x1E\0\0\0");
        assert_eq!(extract(archive, 30).unwrap(), b"hello hello hello hello hello\n");
        assert_eq!(extract(streamed(8, data, b"PK\x07\x08\0\0\0\0"), 30), Err(ZipError::Invalid));
        assert_eq!(extract(streamed(12, data, b""), 30), Err(ZipError::Invalid));
        let descriptor = [DATA_DESCRIPTOR, &crc32fast::hash(b"abc").to_le_bytes(), &[3, 0, 0, 0]].concat();
        assert_eq!(extract(streamed(0, b"abc", &descriptor), 30).unwrap(), b"abc");
    }

    #[test]
    fn limits_the_uncompressed_size() {
        let archive = compress("a", &vec![0; 1_000_001]).unwrap();
        assert!(archive.len() < 20_000);
        assert_eq!(extract(archive, 1_000_000), Err(ZipError::TooLarge));
    }

    proptest! {
        #[test]
        fn round_trips_and_survives_damage(content in prop::collection::vec(any::<u8>(), 0..2000), at: usize, byte: u8) {
            let mut archive = compress("a.data", &content).unwrap();
            prop_assert_eq!(extract(archive.clone(), 2000).unwrap(), content.clone());
            let at = LOCAL_HEADER.len() + at % (archive.len() - LOCAL_HEADER.len());
            archive[at] = byte;
            for damaged in [archive[..at].to_vec(), archive] {
                prop_assert!(extract(damaged, 2000).ok().is_none_or(|found| found == content));
            }
        }
    }
}
