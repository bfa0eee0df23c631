//! Finds the line ends of a log, which is in UTF-16 if it starts with that byte order mark.

use std::borrow::Cow;
use std::io::{self, BufRead, ErrorKind, Read, Seek};

use crate::encoding;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Bytes,
    Utf16,
}

impl Encoding {
    pub(super) fn detect(mut file: impl Read + Seek) -> io::Result<Self> {
        let mut start = Vec::new();
        file.rewind()?;
        file.take(2).read_to_end(&mut start)?;
        Ok(if start == encoding::UTF16_MARK { Self::Utf16 } else { Self::Bytes })
    }

    pub(super) fn newline(self) -> &'static [u8] {
        if self == Self::Utf16 { b"\n\0" } else { b"\n" }
    }

    /// Rounds an offset down to the start of a code unit.
    pub(super) fn align(self, offset: u64) -> u64 {
        offset - offset % self.newline().len() as u64
    }

    /// Replaces `line` with the bytes up to and including the next line end, but at most `limit`.
    pub(super) fn read_line(self, reader: impl BufRead, limit: u64, line: &mut Vec<u8>) -> io::Result<()> {
        line.clear();
        let mut reader = reader.take(limit);
        if self == Self::Bytes {
            return reader.read_until(b'\n', line).map(drop);
        }
        let mut unit = [0; 2];
        while unit != self.newline() {
            match reader.read_exact(&mut unit) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                result => result?,
            }
            line.extend(unit);
        }
        Ok(())
    }

    pub(super) fn decode(self, line: &[u8]) -> Cow<'_, str> {
        if self == Self::Utf16 { encoding::utf16(line).into() } else { encoding::file_text(line) }
    }
}
