//! Creates the cluster's keys for enrolled agents, and issues agents' certificates. Performs no I/O.

use crate::http::error::ApiError;
use elpis_agent_protocol::{Pin, PublicKey, SERVER_NAME, SigningKey, sha256_hex};
use elpis_store::Secret;
use elpis_store::enrollment::{Authority, Identity};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const DAY_S: i64 = 86_400;
const RENEWAL_INTERVAL_S: i64 = 30 * DAY_S;
const LIFETIME_S: i64 = 90 * DAY_S;

fn failed(error: impl std::fmt::Display) -> ApiError {
    ApiError::internal(format!("cannot create a key or certificate for agents: {error}"))
}

struct AgentKey(PublicKey);

impl PublicKeyData for AgentKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0.0
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

/// Returns the CA certificate's parameters and key. Changing its name would break the chain in existing clusters.
fn certificate_authority(key: &SigningKey) -> Result<(CertificateParams, KeyPair), ApiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "Elpis agent enrollment CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok((params, KeyPair::try_from(key.to_pkcs8().map_err(failed)?).map_err(failed)?))
}

/// Generates the keys of a cluster. Their certificates do not expire, because agents pin the keys.
pub fn generate_authority() -> Result<Authority, ApiError> {
    let signing_key = SigningKey::generate().map_err(failed)?;
    let (ca_params, ca_key) = certificate_authority(&signing_key)?;
    let endpoint_key = KeyPair::generate().map_err(failed)?;
    let mut params = CertificateParams::new([SERVER_NAME.to_owned()]).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, SERVER_NAME);
    let endpoint = params.self_signed(&endpoint_key).map_err(failed)?;
    Ok(Authority {
        endpoint_bundle: Secret::new(format!("{}{}", endpoint.pem(), endpoint_key.serialize_pem())),
        pin: Pin::from_spki(&endpoint_key.subject_public_key_info()).to_string(),
        ca_certificate: ca_params.self_signed(&ca_key).map_err(failed)?.pem(),
        signing_key: Arc::new(signing_key),
    })
}

/// Returns the validity, in Unix seconds, of the certificate that an agent should have at `now`.
pub fn validity(enrolled_at: i64, now: i64) -> Range<i64> {
    let issued = enrolled_at + (now - enrolled_at).max(0) / RENEWAL_INTERVAL_S * RENEWAL_INTERVAL_S;
    issued - DAY_S..issued + LIFETIME_S
}

/// Returns an agent's client certificate as PEM. Ed25519 signatures are deterministic, so every node issues the same
/// certificate for the same validity, and it need not be stored.
pub fn issue(authority: &Authority, identity: &Identity, validity: &Range<i64>) -> Result<String, ApiError> {
    let time =
        |unix_s: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(unix_s.max(0).unsigned_abs());
    let serial = sha256_hex(format!("{} {}", identity.public_key, validity.start).as_bytes());
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, identity.name.as_str());
    params.serial_number = Some(SerialNumber::from_slice(&serial.as_bytes()[..20]));
    (params.not_before, params.not_after) = (time(validity.start), time(validity.end));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let (ca_params, ca_key) = certificate_authority(&authority.signing_key)?;
    let certificate = params.signed_by(&AgentKey(identity.public_key), &Issuer::new(ca_params, ca_key));
    Ok(certificate.map_err(failed)?.pem())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renews_long_before_expiry_and_after_any_absence() {
        let first = validity(1_000_000, 1_000_000);
        assert_eq!(
            [999_000, 1_000_000 + 29 * DAY_S].map(|now| validity(1_000_000, now)),
            [first.clone(), first]
        );
        for days in [30, 59, 400] {
            let now = 1_000_000 + days * DAY_S;
            let renewed = validity(1_000_000, now);
            assert!(renewed.start < now && renewed.end > now + 60 * DAY_S, "{days}");
        }
    }
}
