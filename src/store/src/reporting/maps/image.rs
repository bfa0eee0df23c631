//! Background images. Only raster formats are accepted, because an SVG file can contain scripts.

use crate::StoreError;
use crate::db::named_object::invalid;
use elpis_agent_protocol::sha256_hex;

/// Maximum size of a background image.
pub const MAX_IMAGE_BYTES: usize = 2 << 20;
/// Maximum width and height in pixels, which limits the memory that a browser needs to decode the image.
const MAX_PIXELS: u32 = 6000;

/// An image whose header has been validated.
#[derive(Clone)]
pub struct Image {
    pub(crate) media_type: &'static str,
    pub(crate) sha256: String,
    pub(crate) content: Vec<u8>,
}

impl std::fmt::Debug for Image {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Image").field("sha256", &self.sha256).finish_non_exhaustive()
    }
}

impl Image {
    /// Determines the type and the dimensions from the content.
    ///
    /// # Errors
    /// If it is not a PNG or JPEG image, or is truncated or too large.
    pub fn new(content: Vec<u8>) -> Result<Image, StoreError> {
        if content.len() > MAX_IMAGE_BYTES {
            let why = format!("the image is larger than {} MiB; reduce its size", MAX_IMAGE_BYTES >> 20);
            return Err(invalid("file", &why));
        }
        let why = "this is not a PNG or JPEG image that browsers can show; convert other formats, such as SVG or \
            12-bit JPEG, to PNG";
        let Header { media_type, size: (width, height), is_complete } =
            png_header(&content).or_else(|| jpeg_header(&content)).ok_or_else(|| invalid("file", why))?;
        if ![width, height].iter().all(|side| (1..=MAX_PIXELS).contains(side)) {
            let why =
                format!("the image has {width} × {height} pixels; each side must have 1 to {MAX_PIXELS}");
            return Err(invalid("file", &why));
        }
        if !is_complete {
            return Err(invalid("file", "the image is truncated; export or copy it again"));
        }
        Ok(Image { media_type, sha256: sha256_hex(&content), content })
    }
}

struct Header {
    media_type: &'static str,
    size: (u32, u32),
    /// Whether the format's end marker follows the header.
    is_complete: bool,
}

fn contains(bytes: &[u8], marker: &[u8]) -> bool {
    bytes.windows(marker.len()).any(|window| window == marker)
}

/// Reads a big-endian number of `length` bytes.
fn read_number(bytes: &[u8], at: usize, length: usize) -> Option<u32> {
    Some(bytes.get(at..at + length)?.iter().fold(0, |number, byte| (number << 8) | u32::from(*byte)))
}

fn png_header(content: &[u8]) -> Option<Header> {
    let header = content.strip_prefix(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR")?;
    let size = read_number(header, 0, 4).zip(read_number(header, 4, 4))?;
    Some(Header { media_type: "image/png", size, is_complete: contains(header, b"\0\0\0\0IEND") })
}

/// Skips segments up to the first frame header, which must have a precision of 8 bits.
fn jpeg_header(content: &[u8]) -> Option<Header> {
    let mut rest = content.strip_prefix(b"\xff\xd8")?;
    loop {
        rest = match rest {
            [0xff, 0xff, ..] => rest.get(1..)?,
            [0xff, 0xc0..=0xc2, _, _, 8, frame @ ..] => {
                let size = read_number(frame, 2, 2).zip(read_number(frame, 0, 2))?;
                // The skipped segments may contain a thumbnail with its own end marker.
                return Some(Header {
                    media_type: "image/jpeg",
                    size,
                    is_complete: contains(frame, b"\xff\xd9"),
                });
            }
            [0xff, 0xc4 | 0xdb | 0xdd | 0xe0..=0xef | 0xfe, segment @ ..] => {
                segment.get(usize::try_from(read_number(segment, 0, 2)?).ok()?..)?
            }
            _ => return None,
        };
    }
}
