//! Key derivation from a join code, and the proofs that a peer knows the code.

use super::JoinError;
use crate::join_code;
use aws_lc_rs::hmac;
use std::fmt;

/// Argon2id memory (KiB) and passes. They take a fraction of a second on a small machine, which is enough for
/// a join code of 60 random bits.
const MEMORY_KIB: u32 = 32 * 1024;
const PASSES: u32 = 3;
/// Label for the TLS exporter.
const EXPORTER_LABEL: &[u8] = b"EXPORTER-elpis-join-1";

/// The shared key: Argon2id of the join code, salted with the UUID of the cluster that created the code.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct JoinKey([u8; 32]);

impl fmt::Debug for JoinKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinKey(..)")
    }
}

/// The side that sends a proof. The role is part of the proof, which prevents reflection attacks.
#[derive(Clone, Copy, Debug)]
pub(super) enum ProofRole {
    Joiner,
    Member,
    /// The member that invites a waiting machine.
    Inviter,
    /// The waiting machine.
    Candidate,
}

/// The values that bind a proof to one role, one connection and one key.
pub(super) struct ChannelBinding<'a> {
    pub(super) role: ProofRole,
    /// Exporter of this TLS connection. With a man in the middle, the two ends have different values.
    pub(super) exporter: &'a [u8; 32],
    /// Pin of the key that the proving side presented in TLS.
    pub(super) spki: &'a str,
}

/// Generates the 60 random bits of a new join code.
pub(super) fn random_code_bits() -> Result<u64, JoinError> {
    let mut bytes = [0u8; 8];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| JoinError::Local("the system's random number generator failed".to_owned()))?;
    Ok(u64::from_be_bytes(bytes) >> 4)
}

/// Derives the key from a join code, on a blocking thread.
pub(super) async fn derive_key(bits: u64, cluster: &str) -> Result<JoinKey, JoinError> {
    let cluster = cluster.to_owned();
    let derived = tokio::task::spawn_blocking(move || {
        let parameters = argon2::Params::new(MEMORY_KIB, PASSES, 1, Some(32))?;
        let argon = argon2::Argon2::new(argon2::Algorithm::Argon2id, argon2::Version::V0x13, parameters);
        let mut key = [0u8; 32];
        argon.hash_password_into(join_code::encode(bits).as_bytes(), cluster.as_bytes(), &mut key)?;
        Ok::<_, argon2::Error>(JoinKey(key))
    });
    let failed = |why: String| JoinError::Local(format!("cannot derive a key from the join code: {why}"));
    derived.await.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))
}

impl JoinKey {
    /// Returns the key in the form that is stored in the replicated state.
    pub(super) fn verifier(&self) -> String {
        hex::encode(self.0)
    }

    /// Parses a verifier from the replicated state. Returns `None` if it is malformed.
    pub(super) fn from_verifier(verifier: &str) -> Option<JoinKey> {
        hex::FromHex::from_hex(verifier).ok().map(JoinKey)
    }

    pub(super) fn prove(&self, binding: &ChannelBinding<'_>) -> String {
        hex::encode(hmac::sign(&self.hmac(), &binding.message()))
    }

    /// Verifies a proof in constant time.
    pub(super) fn verify(&self, binding: &ChannelBinding<'_>, proof: &str) -> bool {
        hex::decode(proof).is_ok_and(|proof| hmac::verify(&self.hmac(), &binding.message(), &proof).is_ok())
    }

    fn hmac(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &self.0)
    }
}

impl ChannelBinding<'_> {
    fn message(&self) -> Vec<u8> {
        let role: &[u8] = match self.role {
            ProofRole::Joiner => b"elpis-join/1 joiner\0",
            ProofRole::Member => b"elpis-join/1 member\0",
            ProofRole::Inviter => b"elpis-accept/1 member\0",
            ProofRole::Candidate => b"elpis-accept/1 newcomer\0",
        };
        [role, self.exporter, self.spki.as_bytes()].concat()
    }
}

/// Returns the exporter value of a connection that has completed its handshake.
pub(super) fn exporter<D>(connection: &rustls::ConnectionCommon<D>) -> Result<[u8; 32], JoinError> {
    connection
        .export_keying_material([0u8; 32], EXPORTER_LABEL, None)
        .map_err(|e| JoinError::Protocol(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_is_bound_to_role_connection_and_key() {
        let key = JoinKey([7; 32]);
        let binding = |role, exporter, spki| ChannelBinding { role, exporter, spki };
        let proof = key.prove(&binding(ProofRole::Joiner, &[1; 32], "a"));
        assert!(key.verify(&binding(ProofRole::Joiner, &[1; 32], "a"), &proof));
        for other in [ProofRole::Member, ProofRole::Inviter, ProofRole::Candidate] {
            assert!(!key.verify(&binding(other, &[1; 32], "a"), &proof));
        }
        assert!(!key.verify(&binding(ProofRole::Joiner, &[2; 32], "a"), &proof));
        assert!(!key.verify(&binding(ProofRole::Joiner, &[1; 32], "b"), &proof));
        assert!(!JoinKey([8; 32]).verify(&binding(ProofRole::Joiner, &[1; 32], "a"), &proof));
        for bad in ["", "zz", "é", &"é".repeat(32), &"+1".repeat(32), &proof[1..]] {
            assert!(!key.verify(&binding(ProofRole::Joiner, &[1; 32], "a"), bad));
        }
        assert_eq!(JoinKey::from_verifier(&key.verifier()), Some(key));
        assert_eq!(JoinKey::from_verifier("no"), None);
    }

    #[test]
    fn new_code_fits_in_sixty_bits() {
        assert!((0..64).all(|_| random_code_bits().unwrap() < 1 << 60));
    }
}
