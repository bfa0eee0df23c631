//! Limits the time and memory that decrypting a private key may take. The key file itself sets these parameters.

use russh::keys::ssh_key::Kdf;

/// `ssh-keygen` uses 16 to 32 by default.
const MAX_BCRYPT_ROUNDS: u64 = 512;
/// OpenSSL uses 2,048 by default.
const MAX_PBKDF2_ITERATIONS: u64 = 2_000_000;
/// PuTTYgen uses 8 MiB by default, and as many passes as take a tenth of a second.
const ARGON2_LIMITS: [(&str, u64); 3] =
    [("Argon2-Memory", 32 * 1024), ("Argon2-Passes", 256), ("Argon2-Parallelism", 16)];

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
/// 1.2.840.113549.1.5.12
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0c];

/// Checks a key in OpenSSH format. Like the other checks, it returns the problem as the predicate of a sentence.
pub(super) fn check_openssh(kdf: &Kdf) -> Result<(), String> {
    match kdf {
        Kdf::None => Ok(()),
        Kdf::Bcrypt { rounds, .. } => check("bcrypt rounds", u64::from(*rounds), MAX_BCRYPT_ROUNDS),
        _ => Err("uses an unsupported key derivation function".to_owned()),
    }
}

/// Checks a key in PuTTY format.
pub(super) fn check_putty(text: &str) -> Result<(), String> {
    for (name, value) in text.lines().filter_map(|line| line.split_once(": ")) {
        if let Some(&(_, limit)) = ARGON2_LIMITS.iter().find(|(limited, _)| *limited == name) {
            check(name, value.parse().map_err(|_| format!("has an invalid {name}"))?, limit)?;
        }
    }
    Ok(())
}

/// Checks an encrypted PKCS #8 key.
pub(super) fn check_pkcs8(der: &[u8]) -> Result<(), String> {
    let iterations = read_pbkdf2_iterations(der).ok_or("is damaged, or is not encrypted with PBKDF2")?;
    check("PBKDF2 iterations", iterations, MAX_PBKDF2_ITERATIONS)
}

fn check(parameter: &str, value: u64, limit: u64) -> Result<(), String> {
    if value > limit {
        return Err(format!("is too costly to decrypt ({parameter}: {value}, maximum: {limit})"));
    }
    Ok(())
}

/// Reads the iteration count of an `EncryptedPrivateKeyInfo` (RFC 5958) with PBES2 (RFC 8018).
fn read_pbkdf2_iterations(der: &[u8]) -> Option<u64> {
    let (key_info, _) = split_element(der, SEQUENCE)?;
    let (scheme, _) = split_element(key_info, SEQUENCE)?;
    let (_, scheme_parameters) = split_element(scheme, OBJECT_IDENTIFIER)?;
    let (scheme_parameters, _) = split_element(scheme_parameters, SEQUENCE)?;
    let (kdf, _) = split_element(scheme_parameters, SEQUENCE)?;
    let (_, parameters) = split_element(kdf, OBJECT_IDENTIFIER).filter(|(id, _)| *id == PBKDF2)?;
    let (parameters, _) = split_element(parameters, SEQUENCE)?;
    let (_, after_salt) = split_element(parameters, OCTET_STRING)?;
    let (count, _) = split_element(after_salt, INTEGER)?;
    count.iter().try_fold(0u64, |value, &byte| Some(value.checked_mul(256)? | u64::from(byte)))
}

/// Returns the contents of the first DER element, which must have `tag`, and the bytes after it.
fn split_element(der: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match der.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (usize::from(*length), rest),
        [0x82, high, low, rest @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), rest),
        _ => return None,
    };
    rest.split_at_checked(length)
}
