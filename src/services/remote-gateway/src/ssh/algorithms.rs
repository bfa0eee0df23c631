//! The algorithms that the gateway offers, strongest first.
//!
//! SHA-1 and CBC come last, for older network devices. The host key signs both sides' offers, so they are used only
//! with a server that has nothing better.

use elpis_remote_protocol::HostKey;
use russh::keys::{Algorithm, EcdsaCurve, HashAlg};
use russh::{Preferred, cipher, kex, mac};

const KEY_EXCHANGES: &[kex::Name] = &[
    kex::MLKEM768X25519_SHA256,
    kex::CURVE25519,
    kex::CURVE25519_PRE_RFC_8731,
    kex::ECDH_SHA2_NISTP256,
    kex::ECDH_SHA2_NISTP384,
    kex::ECDH_SHA2_NISTP521,
    kex::DH_G14_SHA256,
    kex::DH_G16_SHA512,
    kex::DH_GEX_SHA256,
    kex::DH_G14_SHA1,
    // Only if the target allows it. The group exchange of such devices often yields a group that russh refuses.
    kex::DH_G1_SHA1,
    kex::DH_GEX_SHA1,
    kex::EXTENSION_SUPPORT_AS_CLIENT,
    kex::EXTENSION_OPENSSH_STRICT_KEX_AS_CLIENT,
];

const HOST_KEYS: &[Algorithm] = &[
    Algorithm::Ed25519,
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP256 },
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP384 },
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP521 },
    Algorithm::Rsa { hash: Some(HashAlg::Sha512) },
    Algorithm::Rsa { hash: Some(HashAlg::Sha256) },
    Algorithm::Rsa { hash: None },
];

const CIPHERS: &[cipher::Name] = &[
    cipher::AES_256_GCM,
    cipher::AES_128_GCM,
    cipher::CHACHA20_POLY1305,
    cipher::AES_256_CTR,
    cipher::AES_192_CTR,
    cipher::AES_128_CTR,
    cipher::AES_256_CBC,
    cipher::AES_192_CBC,
    cipher::AES_128_CBC,
];

const MACS: &[mac::Name] = &[
    mac::HMAC_SHA512_ETM,
    mac::HMAC_SHA256_ETM,
    mac::HMAC_SHA512,
    mac::HMAC_SHA256,
    mac::HMAC_SHA1_ETM,
    mac::HMAC_SHA1,
];

/// Returns the offer. The pinned key's type comes first, so that a server that gains a key still presents that one.
pub(super) fn offer(pinned_key: Option<&HostKey>, allows_legacy: bool) -> Preferred {
    let mut host_keys = HOST_KEYS.to_vec();
    host_keys.sort_by_key(|algorithm| pinned_key.is_none_or(|key| key.algorithm != key_type(algorithm)));
    Preferred {
        kex: KEY_EXCHANGES.iter().copied().filter(|name| allows_legacy || *name != kex::DH_G1_SHA1).collect(),
        key: host_keys.into(),
        cipher: CIPHERS.into(),
        mac: MACS.into(),
        ..Preferred::DEFAULT
    }
}

/// Returns the type of the keys that a signature algorithm uses.
pub(super) fn key_type(algorithm: &Algorithm) -> &str {
    match algorithm {
        Algorithm::Rsa { .. } => "ssh-rsa",
        other => other.as_str(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_rsa_key_comes_first_but_still_prefers_sha2() {
        let pinned = HostKey { algorithm: "ssh-rsa".into(), fingerprint: String::new() };
        let offer = offer(Some(&pinned), false);
        let names: Vec<&str> = offer.key.iter().map(Algorithm::as_str).collect();
        assert_eq!(names[..4], ["rsa-sha2-512", "rsa-sha2-256", "ssh-rsa", "ssh-ed25519"]);
    }
}
