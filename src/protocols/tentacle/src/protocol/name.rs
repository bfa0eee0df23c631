//! Validation of file names.

/// Maximum name length in bytes. File systems allow 255, and the spool may append `.reason`.
const MAX_NAME_BYTES: usize = 240;

/// Decodes a file name, or returns `None` if it is invalid. Peers treat names as bytes, so a name that is not
/// UTF-8 is decoded as Latin-1.
pub fn file_name(bytes: &[u8]) -> Option<String> {
    let name = match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().map(|&byte| char::from(byte)).collect(),
    };
    is_valid_name(&name).then_some(name)
}

/// Returns whether `name` is allowed. Rejects the 15 characters that Pandora FMS forbids, as well as the
/// empty name, `.`, `..`, control characters, leading or trailing spaces, and a trailing `|` (which is
/// special to shells and legacy readers).
pub fn is_valid_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= MAX_NAME_BYTES
        && name != "."
        && name != ".."
        && !name.contains(|c: char| r"?[]/\=+<>:;',*~".contains(c) || c.is_control())
        && !name.starts_with(' ')
        && !name.ends_with([' ', '|'])
}
