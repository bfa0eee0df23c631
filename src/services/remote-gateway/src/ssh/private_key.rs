//! Reads private keys in OpenSSH, PEM and PuTTY format.

use super::key_cost;
use elpis_remote_protocol::{Failure, FailureKind, Secret};
use russh::keys::ssh_encoding::base64::{Base64, Encoding};
use russh::keys::{Algorithm, PrivateKey, decode_secret_key, pkcs8};
use tokio::sync::Semaphore;

const MAX_KEY_BYTES: usize = 16 * 1024;
/// Signing runs on an async thread, and its cost grows with the cube of the key size.
const MAX_RSA_BITS: u32 = 8192;
const DAMAGED: &str = "is incomplete, damaged or of an unsupported type";

/// Key derivation is designed to use much CPU time and memory, so keys are decrypted one at a time.
static DECRYPTION_SLOT: Semaphore = Semaphore::const_new(1);

/// Decodes a key on a blocking thread. Returns `None` if the passphrase is missing or incorrect.
pub(super) async fn load(text: Secret, passphrase: Option<Secret>) -> Result<Option<PrivateKey>, Failure> {
    let slot = match passphrase {
        Some(_) => DECRYPTION_SLOT.acquire().await.ok(),
        None => None,
    };
    let task = tokio::task::spawn_blocking(move || {
        let _slot = slot;
        decode(&text.0, passphrase.as_ref().map(|passphrase| passphrase.0.as_str()))
    });
    let result = task.await.unwrap_or_else(|error| Err(format!("could not be read: {error}")));
    result.map_err(|problem| Failure::new(FailureKind::Authentication, format!("the private key {problem}")))
}

/// Returns the key, `None` if it needs another passphrase, or the problem as the predicate of a sentence.
fn decode(text: &str, passphrase: Option<&str>) -> Result<Option<PrivateKey>, String> {
    if text.len() > MAX_KEY_BYTES {
        return Err(format!("has {} bytes, but the maximum is {MAX_KEY_BYTES}", text.len()));
    }
    let text = text.trim_start_matches('\u{feff}').trim();
    let key = match text.starts_with("PuTTY-User-Key-File-") {
        true => decode_putty(text, passphrase)?,
        false => decode_pem(text, passphrase)?,
    };
    key.as_ref().map(check_type).transpose()?;
    Ok(key)
}

fn decode_putty(text: &str, passphrase: Option<&str>) -> Result<Option<PrivateKey>, String> {
    key_cost::check_putty(text)?;
    if text.lines().any(|line| line == "Encryption: aes256-cbc") {
        return Ok(passphrase.and_then(|passphrase| PrivateKey::from_ppk(text, Some(passphrase.into())).ok()));
    }
    PrivateKey::from_ppk(text, None).map(Some).map_err(|_| DAMAGED.to_owned())
}

fn decode_pem(text: &str, passphrase: Option<&str>) -> Result<Option<PrivateKey>, String> {
    let Pem { label, encryption, body } = Pem::parse(text)?;
    let der = Base64::decode_vec(&body).map_err(|_| DAMAGED)?;
    let key = match (label, encryption) {
        ("OPENSSH PRIVATE KEY", None) => {
            let key = PrivateKey::from_bytes(&der).map_err(|_| DAMAGED)?;
            if key.is_encrypted() {
                check_type(&key)?;
                key_cost::check_openssh(key.kdf())?;
                return Ok(passphrase.and_then(|passphrase| key.decrypt(passphrase).ok()));
            }
            Ok(key)
        }
        ("ENCRYPTED PRIVATE KEY", None) => {
            key_cost::check_pkcs8(&der)?;
            return Ok(
                passphrase.and_then(|passphrase| pkcs8::decode_pkcs8(&der, Some(passphrase.as_bytes())).ok())
            );
        }
        ("PRIVATE KEY" | "EC PRIVATE KEY", None) => pkcs8::decode_pkcs8(&der, None),
        ("RSA PRIVATE KEY", None) => decode_secret_key(&format!("-----BEGIN {label}-----\n{body}"), None),
        ("RSA PRIVATE KEY", Some(encryption)) if encryption.starts_with("AES-128-CBC,") => {
            let pem = format!("-----BEGIN {label}-----\nDEK-Info: {encryption}\n{body}");
            return Ok(passphrase.and_then(|passphrase| decode_secret_key(&pem, Some(passphrase)).ok()));
        }
        (_, Some(_)) => return Err("uses an unsupported legacy PEM encryption".to_owned()),
        (_, None) => return Err("is not an Ed25519, ECDSA or RSA key".to_owned()),
    };
    key.map(Some).map_err(|_| DAMAGED.to_owned())
}

fn check_type(key: &PrivateKey) -> Result<(), String> {
    match (key.algorithm(), key.public_key().key_data().rsa()) {
        (_, Some(rsa)) if rsa.key_size() > MAX_RSA_BITS => {
            Err(format!("has {} bits, but the maximum is {MAX_RSA_BITS}", rsa.key_size()))
        }
        (Algorithm::Ed25519 | Algorithm::Ecdsa { .. } | Algorithm::Rsa { .. }, _) => Ok(()),
        _ => Err("is not an Ed25519, ECDSA or RSA key".to_owned()),
    }
}

/// The first private key block of a PEM file.
struct Pem<'a> {
    label: &'a str,
    /// The value of the `DEK-Info` header.
    encryption: Option<&'a str>,
    /// The Base64 text, without white space.
    body: String,
}

impl Pem<'_> {
    /// Tolerates indentation, and line breaks that pasting has turned into spaces.
    fn parse(text: &str) -> Result<Pem<'_>, &'static str> {
        let blocks = text.split("-----BEGIN ").skip(1);
        let mut blocks = blocks.filter_map(|block| block.split_once("-----"));
        let Some((label, rest)) = blocks.find(|(label, _)| label.ends_with("PRIVATE KEY")) else {
            let is_public =
                text.contains("PUBLIC KEY") || text.starts_with("ssh-") || text.starts_with("ecdsa-");
            return Err(if is_public { "is a public key" } else { "is not in OpenSSH, PEM or PuTTY format" });
        };
        let (contents, _) = rest.split_once("-----END ").ok_or(DAMAGED)?;
        let mut pem = Pem { label, encryption: None, body: String::new() };
        let mut words = contents.split_whitespace();
        while let Some(word) = words.next() {
            match word {
                "DEK-Info:" => pem.encryption = words.next(),
                "Proc-Type:" => _ = words.next(),
                _ => pem.body.push_str(word),
            }
        }
        Ok(pem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use russh::keys::HashAlg;

    /// A panic aborts the process, which would end every session on the node.
    #[test]
    fn damaged_keys_never_panic() {
        for options in
            ["-t ed25519", "-t ecdsa", "-t ecdsa -m PEM", "-t rsa -b 1024", "-t rsa -b 1024 -m PEM"]
        {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("key");
            let mut command = std::process::Command::new("ssh-keygen");
            assert!(
                command
                    .args(options.split(' '))
                    .args(["-q", "-N", "", "-f"])
                    .arg(&path)
                    .status()
                    .unwrap()
                    .success()
            );
            let text = std::fs::read_to_string(path).unwrap();
            assert!(decode(&text, None).unwrap().is_some());
            let Pem { label, body, .. } = Pem::parse(&text).unwrap();
            let original = Base64::decode_vec(&body).unwrap();
            let mut refused = 0;
            for (index, mask) in (0..original.len()).flat_map(|index| [(index, 0x01), (index, 0x80)]) {
                let mut der = original.clone();
                der[index] ^= mask;
                let text = format!(
                    "-----BEGIN {label}-----\n{}\n-----END {label}-----",
                    Base64::encode_string(&der)
                );
                match decode(&text, None) {
                    Ok(Some(key)) if key.sign("test", HashAlg::Sha256, b"message").is_ok() => {}
                    _ => refused += 1,
                }
            }
            assert!(refused > 0, "{options}");
        }
    }
}
