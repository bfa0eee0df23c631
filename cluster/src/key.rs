//! The cluster key: 32 random bytes that every member holds and that never appear in the Raft log.
//!
//! The first node generates it, and a new node receives it at the end of its join. It encrypts the secrets in
//! the log. The passwords of the nodes' database accounts are derived from it, so they are not stored
//! anywhere.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use elpis_node_api::{NodeId, Role};
use std::fmt;

/// Prefix of an encrypted value. The digit is the format version.
const ENCRYPTED_PREFIX: &str = "sealed1:";

/// The secret that all members of a cluster share.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey([u8; 32]);

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

impl ClusterKey {
    /// Generates a key. Returns `None` if the system's random number generator fails.
    #[must_use]
    pub fn random() -> Option<ClusterKey> {
        let mut bytes = [0; 32];
        aws_lc_rs::rand::fill(&mut bytes).ok()?;
        Some(ClusterKey(bytes))
    }

    /// Returns the key in hex, as it is stored on disk and sent to a joining node.
    pub(crate) fn text(&self) -> String {
        hex::encode(self.0)
    }

    /// Parses a key from hex. Returns `None` if the text is not a valid key.
    pub(crate) fn from_hex(text: &str) -> Option<ClusterKey> {
        hex::FromHex::from_hex(text.trim()).ok().map(ClusterKey)
    }

    /// Derives a subkey for one purpose.
    fn subkey(&self, purpose: &str) -> [u8; 32] {
        mac(&self.0, purpose.as_bytes())
    }

    /// Encrypts a text for the field of the state that `context` names. The nonce is derived from both
    /// arguments, so encryption is deterministic and a repeated command is recognized as a duplicate.
    #[must_use]
    pub fn encrypt(&self, context: &str, text: &str) -> Option<String> {
        let message =
            [&(context.len() as u64).to_be_bytes()[..], context.as_bytes(), text.as_bytes()].concat();
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&mac(&self.subkey("seal nonce"), &message)[..NONCE_LEN]);
        let mut encrypted = text.as_bytes().to_vec();
        self.aead()?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(context.as_bytes()),
                &mut encrypted,
            )
            .ok()?;
        Some(format!("{ENCRYPTED_PREFIX}{}{}", hex::encode(nonce), hex::encode(&encrypted)))
    }

    /// Decrypts a value that was encrypted for `context`. Returns `None` if it was encrypted with another key
    /// or is corrupt. An unencrypted value is returned unchanged, because earlier versions stored plain text.
    #[must_use]
    pub fn decrypt(&self, context: &str, encrypted: &str) -> Option<String> {
        let Some(body) = encrypted.strip_prefix(ENCRYPTED_PREFIX) else { return Some(encrypted.to_owned()) };
        let mut body = hex::decode(body).ok()?;
        let mut text = body.split_off(NONCE_LEN.min(body.len()));
        let nonce = Nonce::try_assume_unique_for_key(&body).ok()?;
        let text = self.aead()?.open_in_place(nonce, Aad::from(context.as_bytes()), &mut text).ok()?;
        String::from_utf8(text.to_vec()).ok()
    }

    fn aead(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, &self.subkey("seal")).ok().map(LessSafeKey::new)
    }

    /// Derives the key with which the cluster decrypts its own backups.
    #[must_use]
    pub fn backup_key(&self) -> [u8; 32] {
        self.subkey("backup")
    }

    /// Derives the key that wraps the data keys, with which the database's credentials are encrypted.
    #[must_use]
    pub fn wrapping_key(&self) -> [u8; 32] {
        self.subkey("data key wrapping")
    }

    /// Derives the password of a node's database account.
    #[must_use]
    pub fn account_password(&self, node: NodeId, role: Role, generation: u64) -> String {
        let account = format!("{node}/{}/{generation}", role.as_str());
        hex::encode(mac(&self.subkey("database account"), account.as_bytes()))
    }

    /// Derives the account password of the history database that the nodes run. It is also stored in the main
    /// database, and does not change when the cluster is recovered on one node.
    #[must_use]
    pub fn history_password(&self) -> String {
        hex::encode(mac(&self.subkey("database account"), b"history"))
    }

    /// Derives the password of the replication account of a node's database server.
    #[must_use]
    pub fn replication_password(&self, node: NodeId, generation: u64) -> String {
        let account = format!("{node}/replication/{generation}");
        hex::encode(mac(&self.subkey("database account"), account.as_bytes()))
    }
}

/// Generates a random password of hex digits.
pub(crate) fn random_password() -> Option<String> {
    let mut bytes = [0; 24];
    aws_lc_rs::rand::fill(&mut bytes).ok()?;
    Some(hex::encode(bytes))
}

fn mac(key: &[u8], message: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message).as_ref());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decrypts_only_with_same_key_and_context() {
        let (key, other) = (ClusterKey([1; 32]), ClusterKey([2; 32]));
        for text in ["", "very secret", "pässwört \u{0}"] {
            let encrypted = key.encrypt("database", text).unwrap();
            assert!(text.is_empty() || !encrypted.contains(text), "{encrypted}");
            assert_eq!(key.decrypt("database", &encrypted).as_deref(), Some(text));
            assert_eq!(key.encrypt("database", text).unwrap(), encrypted);
            assert_eq!(key.decrypt("elsewhere", &encrypted), None);
            assert_eq!(other.decrypt("database", &encrypted), None);
            let mut tampered = encrypted.clone();
            let last = if tampered.pop() == Some('0') { '1' } else { '0' };
            tampered.push(last);
            assert_eq!(key.decrypt("database", &tampered), None);
        }
        assert_ne!(key.encrypt("database", "a"), key.encrypt("database", "b"));
        for corrupt in ["sealed1:", "sealed1:00", "sealed1:zz", "sealed1:ä"] {
            assert_eq!(key.decrypt("database", corrupt), None, "{corrupt}");
        }
        assert_eq!(key.decrypt("database", "from before").as_deref(), Some("from before"));
    }

    #[test]
    fn account_passwords_are_distinct_and_stable() {
        let key = ClusterKey([7; 32]);
        let one = key.account_password(2, Role::DataServer, 1);
        // Existing accounts depend on this value, so it must never change.
        assert_eq!(one, "4e1ec5be19b702de071509c32e13cc6821234eebd711e9e29f536f30761df140");
        assert_ne!(one, key.account_password(3, Role::DataServer, 1));
        assert_ne!(one, key.account_password(2, Role::Console, 1));
        assert_ne!(one, key.account_password(2, Role::DataServer, 2));
        assert_ne!(one, ClusterKey([8; 32]).account_password(2, Role::DataServer, 1));
        assert_ne!(key.history_password(), ClusterKey([8; 32]).history_password());
    }

    #[test]
    fn backup_key_is_stable() {
        let key = ClusterKey([7; 32]).backup_key();
        assert_eq!(hex::encode(key), "3a024c5efec34dd0e030a793a5f3cd25e843709ca6aeb77fa5095612a384a6a3");
    }

    #[test]
    fn wrapping_key_is_stable() {
        let key = ClusterKey([7; 32]).wrapping_key();
        assert_eq!(hex::encode(key), "6446e80a90dd213a0876521946ca5cf391ec06f442a8adfdfd6205333c6b7fa0");
    }

    #[test]
    fn key_round_trips_and_is_redacted_in_debug() {
        let key = ClusterKey::random().unwrap();
        assert_eq!(ClusterKey::from_hex(&format!("{}\n", key.text())), Some(key.clone()));
        assert_eq!(ClusterKey::from_hex("abcd"), None);
        assert!(!format!("{key:?}").contains(&key.text()));
    }
}
