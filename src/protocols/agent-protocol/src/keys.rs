//! Ed25519 keys for signatures and X25519 keys for encryption.

use crate::ProtocolError;
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use aws_lc_rs::{agreement, digest, rand};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Decodes Base64 text of exactly `N` bytes. `what` names the value in the error.
pub(crate) fn decode_array<const N: usize>(text: &str, what: &'static str) -> Result<[u8; N], ProtocolError> {
    STANDARD.decode(text).ok().and_then(|bytes| bytes.try_into().ok()).ok_or(ProtocolError::Malformed(what))
}

/// Returns the SHA-256 digest of `bytes` in lowercase hex.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes))
}

macro_rules! public_key {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(pub [u8; 32]);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&STANDARD.encode(self.0))
            }
        }

        impl TryFrom<String> for $name {
            type Error = ProtocolError;
            fn try_from(text: String) -> Result<$name, ProtocolError> {
                decode_array(&text, "public key").map($name)
            }
        }

        impl From<$name> for String {
            fn from(key: $name) -> String {
                key.to_string()
            }
        }
    };
}

public_key! {
    /// The public half of a [`SigningKey`]. Its text form is Base64.
    PublicKey
}
public_key! {
    /// The public half of a [`DecryptionKey`]. Its text form is Base64.
    EncryptionKey
}

/// Returns the bytes that are signed. The context keeps a signature for one purpose from being valid for another.
fn signed_message(context: &str, content: &[u8]) -> Vec<u8> {
    [context.as_bytes(), b"\0", digest::digest(&digest::SHA256, content).as_ref()].concat()
}

impl PublicKey {
    pub(crate) fn verify(&self, context: &str, content: &[u8], signature: &str) -> Result<(), ProtocolError> {
        let signature: [u8; 64] = decode_array(signature, "signature")?;
        UnparsedPublicKey::new(&ED25519, self.0)
            .verify(&signed_message(context, content), &signature)
            .map_err(|_| ProtocolError::BadSignature)
    }
}

/// A private Ed25519 key.
pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    /// Generates a key.
    pub fn generate() -> Result<SigningKey, ProtocolError> {
        Ok(SigningKey(Ed25519KeyPair::generate()?))
    }

    /// Loads a key from PKCS #8 DER.
    pub fn from_pkcs8(der: &[u8]) -> Result<SigningKey, ProtocolError> {
        Ed25519KeyPair::from_pkcs8(der).map(SigningKey).map_err(|_| ProtocolError::Malformed("signing key"))
    }

    /// Returns the key as PKCS #8 DER, which TLS libraries accept too.
    pub fn to_pkcs8(&self) -> Result<Vec<u8>, ProtocolError> {
        Ok(self.0.to_pkcs8v1()?.as_ref().to_vec())
    }

    /// Returns the public key.
    pub fn public_key(&self) -> PublicKey {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(self.0.public_key().as_ref());
        PublicKey(bytes)
    }

    /// Returns the signature in Base64. Signing the same content again gives the same result.
    pub(crate) fn sign(&self, context: &str, content: &[u8]) -> String {
        STANDARD.encode(self.0.sign(&signed_message(context, content)))
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SigningKey({})", self.public_key())
    }
}

/// A private X25519 key.
pub struct DecryptionKey(pub [u8; 32]);

impl DecryptionKey {
    /// Generates a key.
    pub fn generate() -> Result<DecryptionKey, ProtocolError> {
        let mut bytes = [0; 32];
        rand::fill(&mut bytes)?;
        Ok(DecryptionKey(bytes))
    }

    fn load(&self) -> Result<agreement::PrivateKey, ProtocolError> {
        agreement::PrivateKey::from_private_key(&agreement::X25519, &self.0)
            .map_err(|_| ProtocolError::Crypto)
    }

    /// Returns the public key.
    pub fn public_key(&self) -> Result<EncryptionKey, ProtocolError> {
        let public = self.load()?.compute_public_key()?;
        public.as_ref().try_into().map(EncryptionKey).map_err(|_| ProtocolError::Crypto)
    }

    /// Returns the secret that this key shares with the owner of `peer`.
    pub(crate) fn agree(&self, peer: &EncryptionKey) -> Result<Vec<u8>, ProtocolError> {
        let peer = agreement::UnparsedPublicKey::new(&agreement::X25519, peer.0);
        agreement::agree(&self.load()?, peer, ProtocolError::Malformed("encryption key"), |secret| {
            Ok(secret.to_vec())
        })
    }
}

impl fmt::Debug for DecryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DecryptionKey")
    }
}
