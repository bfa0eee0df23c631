//! The key that signs heads and checkpoints. It never reaches the database. Performs no I/O.

use super::link::{Position, digest};
use crate::StoreError;
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use std::sync::Arc;

/// The cluster's Ed25519 key for the audit log.
#[derive(Clone)]
pub struct ChainKey(Arc<Ed25519KeyPair>);

impl std::fmt::Debug for ChainKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ChainKey").field(&self.public_key()).finish()
    }
}

impl ChainKey {
    /// Derives the key from the cluster's wrapping key.
    ///
    /// # Errors
    /// If the node has no wrapping key, or the cryptographic library fails.
    pub fn derive(wrapping_key: Option<[u8; 32]>) -> Result<ChainKey, StoreError> {
        let failed =
            |why: &str| StoreError::Conflict(format!("cannot derive the audit log's signing key: {why}"));
        let wrapping_key =
            wrapping_key.ok_or_else(|| failed("this node has no cluster key; see `elpis cluster status`"))?;
        let seed =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &wrapping_key), b"elpis audit chain signing key");
        let pair =
            Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).map_err(|error| failed(&error.to_string()))?;
        Ok(ChainKey(Arc::new(pair)))
    }

    /// Returns the public key, in hex.
    pub fn public_key(&self) -> String {
        hex::encode(self.0.public_key())
    }

    pub(super) fn sign(&self, hash: &str) -> String {
        hex::encode(self.0.sign(hash.as_bytes()))
    }

    /// Signs a head.
    pub fn sign_head(&self, position: Position, settled_id: u64, now: i64) -> SignedHead {
        let Position { sequence, hash } = position;
        let (public_key, signature) = (self.public_key(), String::new());
        let head = SignedHead { sequence, hash, settled_id, signed_at: now, public_key, signature };
        SignedHead { signature: self.sign(&head.digest()), ..head }
    }
}

pub(super) fn is_valid_signature(public_key: &str, hash: &str, signature: &str) -> bool {
    let decode = |text: &str| hex::decode(text).ok();
    decode(public_key).zip(decode(signature)).is_some_and(|(key, signature)| {
        UnparsedPublicKey::new(&ED25519, key).verify(hash.as_bytes(), &signature).is_ok()
    })
}

/// A signed statement of how far the chain reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignedHead {
    /// The sequence number of the last link; 0 = the chain was empty.
    pub sequence: u64,
    /// The hash of that link.
    pub hash: String,
    /// Every record with an ID up to this one was in the chain, and no transaction could still add one.
    pub settled_id: u64,
    /// When the head was signed, in Unix seconds.
    pub signed_at: i64,
    /// The signer's public key, in hex.
    pub public_key: String,
    /// The signature, in hex.
    pub signature: String,
}

impl SignedHead {
    pub(super) fn digest(&self) -> String {
        let (sequence, settled_id) = (self.sequence.to_be_bytes(), self.settled_id.to_be_bytes());
        digest(&[b"head", &sequence, self.hash.as_bytes(), &settled_id, &self.signed_at.to_be_bytes()])
    }

    /// Returns the position of the last link.
    pub fn position(&self) -> Position {
        Position { sequence: self.sequence, hash: self.hash.clone() }
    }
}
