//! The pin of the cluster's agent endpoint certificate.

use crate::ProtocolError;
use crate::keys::decode_array;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "sha256//";

/// The SHA-256 digest of a certificate's public key. Its text form is that of curl's `--pinnedpubkey`: `sha256//BASE64`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pin([u8; 32]);

impl Pin {
    /// Computes the pin of a DER-encoded `SubjectPublicKeyInfo`.
    pub fn from_spki(spki: &[u8]) -> Pin {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, spki).as_ref());
        Pin(bytes)
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", STANDARD.encode(self.0))
    }
}

impl FromStr for Pin {
    type Err = ProtocolError;

    fn from_str(text: &str) -> Result<Pin, ProtocolError> {
        let text = text.trim();
        decode_array(text.strip_prefix(PREFIX).unwrap_or(text), "certificate pin").map(Pin)
    }
}

impl TryFrom<String> for Pin {
    type Error = ProtocolError;

    fn try_from(text: String) -> Result<Pin, ProtocolError> {
        text.parse()
    }
}

impl From<Pin> for String {
    fn from(pin: Pin) -> String {
        pin.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_and_parses_like_curl() {
        let text = "sha256//47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=";
        assert_eq!(Pin::from_spki(b"").to_string(), text);
        assert_eq!(format!(" {text}\n").parse(), Ok(Pin::from_spki(b"")));
        assert!("sha256//AAAA".parse::<Pin>().is_err());
    }
}
