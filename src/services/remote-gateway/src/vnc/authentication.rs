//! Sends the credentials to a VNC server and reads its verdict.

use super::connection::Connection;
use super::greeting::Version;
use super::security::{Authentication, Security};
use des::Des;
use des::cipher::{BlockCipherEncrypt, KeyInit};
use elpis_remote_protocol::Failure;

const RESULT_OK: u32 = 0;
/// An extension of TightVNC and UltraVNC.
const RESULT_TOO_MANY_ATTEMPTS: u32 = 2;

#[derive(Debug)]
pub(super) enum Verdict {
    Accepted,
    /// The reason is empty if the server gave none.
    Rejected {
        reason: String,
        is_locked_out: bool,
    },
}

pub(super) async fn authenticate(
    connection: &mut Connection,
    version: Version,
    security: Security,
    user: &str,
    password: &str,
) -> Result<Verdict, Failure> {
    match security.authentication {
        Authentication::None if version != Version::V3_8 && !security.uses_tls => {
            return Ok(Verdict::Accepted);
        }
        Authentication::None => {}
        Authentication::Password => {
            let challenge = connection.read().await?;
            connection.write(&encrypt_challenge(challenge, password)).await?;
        }
        Authentication::Plain => {
            let lengths = [user, password].map(|text| (text.len() as u32).to_be_bytes());
            connection
                .write(&[lengths.as_flattened(), user.as_bytes(), password.as_bytes()].concat())
                .await?;
        }
    }
    let result = connection.read_u32().await?;
    let reason = match (result, version) {
        (RESULT_OK, _) => return Ok(Verdict::Accepted),
        (RESULT_TOO_MANY_ATTEMPTS, _) => "too many attempts".to_owned(),
        (_, Version::V3_8) => connection.read_reason().await,
        _ => String::new(),
    };
    Ok(Verdict::Rejected { is_locked_out: reason.to_ascii_lowercase().contains("too many"), reason })
}

/// Encrypts the challenge with DES. The key is the first 8 bytes of the password, each with its bits reversed.
fn encrypt_challenge(mut challenge: [u8; 16], password: &str) -> [u8; 16] {
    let mut key = [0; 8];
    key.iter_mut().zip(password.bytes()).for_each(|(key, byte)| *key = byte.reverse_bits());
    let cipher = Des::new(&key.into());
    for block in challenge.as_chunks_mut::<8>().0 {
        cipher.encrypt_block(block.into());
    }
    challenge
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_padded_or_truncated_to_eight_bytes() {
        let encrypt = |password| u128::from_be_bytes(encrypt_challenge(*b"0123456789abcdef", password));
        // From `openssl enc -des-ecb -nopad -K 8646c60000000000`.
        assert_eq!(encrypt("abc"), 0xc26d0c7e75fc43b1f9ee37f56318cd39);
        assert_eq!(encrypt("12345678"), encrypt("123456789"));
        assert_ne!(encrypt("12345678"), encrypt("1234567"));
    }
}
