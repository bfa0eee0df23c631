//! The system's legacy code pages.

use windows_sys::Win32::Globalization::{CP_ACP, CP_OEMCP, MultiByteToWideChar};

/// Decodes the code page of console programs, such as 437 or 850.
pub(crate) fn decode_oem(bytes: &[u8]) -> String {
    decode(CP_OEMCP, bytes)
}

/// Decodes the code page of other programs, such as 1252.
pub(crate) fn decode_ansi(bytes: &[u8]) -> String {
    decode(CP_ACP, bytes)
}

/// If Windows cannot convert the text, its non-ASCII bytes become replacement characters.
fn decode(code_page: u32, bytes: &[u8]) -> String {
    // No code page yields more UTF-16 units than it has bytes.
    let mut units = vec![0; bytes.len()];
    let count = i32::try_from(bytes.len()).map_or(0, |length| {
        // SAFETY: both buffers have `length` elements.
        unsafe { MultiByteToWideChar(code_page, 0, bytes.as_ptr(), length, units.as_mut_ptr(), length) }
    });
    match units.get(..count as usize) {
        None | Some([]) => String::from_utf8_lossy(bytes).into_owned(),
        Some(units) => String::from_utf16_lossy(units),
    }
}
