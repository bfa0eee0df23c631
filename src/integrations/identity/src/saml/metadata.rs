//! The metadata of an identity provider. It is trusted because an administrator pasted it or it was downloaded over
//! HTTPS, so its own signature is not checked.

use super::xml::{self, Node, find_all, select};
use crate::TestStep;
use crate::sso::{format_time, parse_secure_url, quote};
use saml_rs::binding::base64_decode;
use saml_rs::constants::Binding;
use x509_parser::public_key::PublicKey;

/// Maximum number of signing certificates. Each is tried on every response.
const MAX_CERTIFICATES: usize = 10;
const MIN_RSA_BITS: usize = 2_048;

#[derive(Clone, Debug)]
pub(super) struct Certificate {
    /// The DER encoding in Base64.
    pub(super) base64: String,
    subject: String,
    expires: i64,
}

impl Certificate {
    /// Parses a certificate. Returns `None` unless it has a sufficiently long RSA key.
    fn parse(text: &str) -> Option<Certificate> {
        let der = base64_decode(text).ok()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
        let PublicKey::RSA(key) = certificate.public_key().parsed().ok()? else { return None };
        let bits = key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
        (bits >= MIN_RSA_BITS).then(|| Certificate {
            base64: text.split_whitespace().collect(),
            subject: certificate.subject().to_string(),
            expires: certificate.validity().not_after.timestamp(),
        })
    }
}

/// What Elpis needs to know about an identity provider.
#[derive(Clone, Debug)]
pub struct IdpMetadata {
    pub(super) entity_id: String,
    pub(super) sign_in_url: String,
    pub(super) certificates: Vec<Certificate>,
    pub(super) wants_signed_requests: bool,
    valid_until: Option<i64>,
}

impl IdpMetadata {
    pub(super) fn parse(text: &str) -> Result<IdpMetadata, String> {
        let root = xml::parse(text.trim_start_matches('\u{feff}'))
            .map_err(|why| format!("the metadata is not valid XML: {why}"))?;
        let providers: Vec<(&Node, &Node)> = find_all(&root, "EntityDescriptor")
            .into_iter()
            .filter_map(|entity| Some((entity, *select(entity, &["IDPSSODescriptor"]).first()?)))
            .collect();
        let [(entity, descriptor)] = providers[..] else {
            return Err(format!(
                "the metadata describes {} identity providers (IDPSSODescriptor); use the metadata of exactly one",
                providers.len()
            ));
        };
        let entity_id =
            entity.attr("entityID").filter(|id| !id.is_empty()).ok_or("the entityID is missing")?;
        let sign_in_url = select(descriptor, &["SingleSignOnService"])
            .into_iter()
            .filter(|service| service.attr("Binding") == Some(Binding::Redirect.urn()))
            .find_map(|service| service.attr("Location"))
            .ok_or(
                "there is no SingleSignOnService with the HTTP-Redirect binding; enable it at the provider",
            )?;
        let limits = [&root, entity, descriptor].into_iter().filter_map(|node| node.attr("validUntil"));
        let limits: Result<Vec<i64>, String> = limits
            .map(|text| match text.parse::<jiff::Timestamp>() {
                Ok(time) => Ok(time.as_second()),
                Err(_) => Err(format!("validUntil is not a time: {}", quote(text))),
            })
            .collect();
        Ok(IdpMetadata {
            entity_id: entity_id.to_owned(),
            sign_in_url: parse_secure_url(sign_in_url.trim())?.into(),
            certificates: signing_certificates(descriptor)?,
            wants_signed_requests: matches!(descriptor.attr("WantAuthnRequestsSigned"), Some("true" | "1")),
            valid_until: limits?.into_iter().min(),
        })
    }

    /// Returns when metadata or its newest certificate expires, in Unix seconds. A certificate that expired before
    /// `cutoff` does not count, because it is still accepted.
    pub fn expiry(text: &str, cutoff: i64) -> Result<Option<i64>, String> {
        let metadata = IdpMetadata::parse(text)?;
        let newest = metadata.certificates.iter().map(|certificate| certificate.expires).max();
        Ok(newest.filter(|expires| *expires >= cutoff).into_iter().chain(metadata.valid_until).min())
    }

    pub(super) fn check_validity(&self, now: i64) -> Result<(), String> {
        match self.valid_until.filter(|limit| *limit <= now) {
            Some(limit) => {
                Err(format!("the provider's metadata expired at {}; renew it", format_time(limit)))
            }
            None => Ok(()),
        }
    }

    /// Describes the certificates. In SAML they only carry keys, so an expired one still verifies responses.
    pub(super) fn test_certificates(&self, now: i64) -> TestStep {
        let describe = |certificate: &Certificate| {
            let (subject, time) = (quote(&certificate.subject), format_time(certificate.expires));
            match certificate.expires > now {
                true => format!("{subject} expires at {time}"),
                false => format!("{subject} is still accepted, but expired at {time}"),
            }
        };
        let detail = self.certificates.iter().map(describe).collect::<Vec<_>>().join("; ");
        TestStep::passed("Signing certificates", detail)
    }
}

fn signing_certificates(descriptor: &Node) -> Result<Vec<Certificate>, String> {
    let certificates: Vec<Certificate> = select(descriptor, &["KeyDescriptor"])
        .into_iter()
        .filter(|key| matches!(key.attr("use"), None | Some("signing")))
        // Further certificates of the same key descriptor belong to its issuers.
        .filter_map(|key| {
            Certificate::parse(&select(key, &["KeyInfo", "X509Data", "X509Certificate"]).first()?.text)
        })
        .collect();
    match certificates.len() {
        0 => Err(format!("there is no signing certificate with an RSA key of at least {MIN_RSA_BITS} bits")),
        1..=MAX_CERTIFICATES => Ok(certificates),
        _ => Err(format!("there are more than {MAX_CERTIFICATES} signing certificates; remove unused ones")),
    }
}
