//! Decompresses a body. Like browsers, it ignores what follows the compressed data, and a missing checksum.

use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};
use std::io::{self, ErrorKind, Read};

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
const GZIP_TRAILER_BYTES: usize = 8;
/// The first seven bits of a Brotli stream with a window of up to 1 GiB, which HTTP does not allow.
const BROTLI_LARGE_WINDOW: u8 = 0x11;

#[derive(Clone, Copy)]
pub(super) enum Coding {
    Gzip,
    Deflate,
    Brotli,
    Unsupported,
}

impl Coding {
    /// Returns `None` for a name that means no compression. Servers send such names as `none` and `utf-8`.
    pub(super) fn from_name(name: &str) -> Option<Coding> {
        match name {
            "gzip" | "x-gzip" => Some(Coding::Gzip),
            "deflate" => Some(Coding::Deflate),
            "br" => Some(Coding::Brotli),
            "zstd" | "compress" | "x-compress" | "dcb" | "dcz" => Some(Coding::Unsupported),
            _ => None,
        }
    }
}

/// Fills `output` with at most `limit` bytes. After an error, it holds what preceded the error.
pub(super) fn decompress(coding: Coding, input: &[u8], output: &mut Vec<u8>, limit: usize) -> io::Result<()> {
    match coding {
        Coding::Gzip | Coding::Deflate if input.starts_with(GZIP_MAGIC) => gunzip(input, output, limit),
        Coding::Gzip | Coding::Deflate if has_zlib_header(input) => {
            match read(ZlibDecoder::new(input), output, limit) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    output.clear();
                    read(DeflateDecoder::new(&input[2..]), output, limit)
                }
                result => result,
            }
        }
        Coding::Gzip => Err(io::Error::other("it is not in the gzip format")),
        Coding::Deflate => read(DeflateDecoder::new(input), output, limit),
        Coding::Brotli if input.first().is_some_and(|byte| byte & 0x7f == BROTLI_LARGE_WINDOW) => {
            Err(io::Error::other("its Brotli window is too large"))
        }
        Coding::Brotli => read(brotli_decompressor::Decompressor::new(input, 4096), output, limit),
        Coding::Unsupported => Err(io::Error::other(
            "its encoding is not gzip, deflate or br; list only these in an Accept-Encoding header",
        )),
    }
}

fn has_zlib_header(input: &[u8]) -> bool {
    input
        .first_chunk::<2>()
        .is_some_and(|header| header[0] & 0x0f == 8 && u16::from_be_bytes(*header).is_multiple_of(31))
}

/// `MultiGzDecoder` would report a missing trailer and missing data as the same error.
fn gunzip(mut input: &[u8], output: &mut Vec<u8>, limit: usize) -> io::Result<()> {
    while input.starts_with(GZIP_MAGIC) && output.len() < limit {
        if GzDecoder::new(&mut input).header().is_none() {
            return Err(io::Error::other("its gzip header is not valid"));
        }
        let mut member = flate2::CrcReader::new(DeflateDecoder::new(&mut input));
        read(&mut member, output, limit)?;
        let checksum = member.crc().sum().to_le_bytes();
        let Some((trailer, rest)) = input.split_at_checked(GZIP_TRAILER_BYTES) else { break };
        if output.len() < limit && !trailer.starts_with(&checksum) {
            return Err(io::Error::other("its checksum is wrong"));
        }
        input = rest;
    }
    Ok(())
}

fn read(decoder: impl Read, output: &mut Vec<u8>, limit: usize) -> io::Result<()> {
    decoder.take((limit - output.len()) as u64).read_to_end(output).map(drop)
}
