//! Single-use codes that stand in for a lost second factor. Each has 80 random bits, so a fast hash protects it.

use aws_lc_rs::{digest, rand};

const CODE_COUNT: usize = 10;
const CODE_BYTES: usize = 10;

/// Generates a set of codes. Returns `None` if the system's random number generator fails.
pub fn generate() -> Option<Vec<String>> {
    let mut bytes = [0; CODE_COUNT * CODE_BYTES];
    rand::fill(&mut bytes).ok()?;
    let format = |code: &[u8]| code.chunks(2).map(hex::encode).collect::<Vec<_>>().join("-");
    Some(bytes.chunks(CODE_BYTES).map(format).collect())
}

/// Returns the hash under which a user's code is stored, or `None` if `input` does not have the form of a code. Case
/// and separators do not matter.
pub fn hash(user: &str, input: &str) -> Option<String> {
    let code = input.replace(['-', ' '], "").to_ascii_lowercase();
    let is_code = code.len() == 2 * CODE_BYTES && code.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_code.then(|| hex::encode(digest::digest(&digest::SHA256, format!("{code} {user}").as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn hash_depends_on_code_and_user_but_not_on_formatting() {
        let codes = generate().unwrap();
        let hashes: HashSet<String> = codes.iter().filter_map(|code| hash("kim", code)).collect();
        assert_eq!(hashes.len(), CODE_COUNT);
        assert_eq!(hash("kim", &codes[0].to_uppercase().replace('-', " ")), hash("kim", &codes[0]));
        assert_ne!(hash("sam", &codes[0]), hash("kim", &codes[0]));
        assert_eq!(hash("kim", "123456"), None);
    }
}
