//! Verifiers that apply a custom check to the peer's certificate, and leave the proof of key possession to
//! rustls.

use aws_lc_rs::digest::{SHA256, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// A check of whether a certificate belongs to the expected peer.
type CertCheck = dyn Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync;

/// A certificate verifier for clients and servers. The peer must always prove possession of the certificate's
/// key. The issuer, names and validity period are not checked.
pub struct Verifier {
    check: Box<CertCheck>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Creates a verifier that accepts peers whose certificate passes `check`.
    pub fn new(
        check: impl Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Arc<Verifier> {
        let algorithms = crate::crypto_provider().signature_verification_algorithms;
        Arc::new(Verifier { check: Box::new(check), algorithms })
    }

    /// Creates a verifier that accepts any certificate.
    #[must_use]
    pub fn accept_any() -> Arc<Verifier> {
        Verifier::new(|_| Ok(()))
    }

    /// Creates a verifier that accepts peers whose key pin ([`spki_pin`]) passes `check`.
    pub fn by_pin(check: impl Fn(&str) -> Result<(), Error> + Send + Sync + 'static) -> Arc<Verifier> {
        Verifier::new(move |certificate| {
            let pin = spki_pin(certificate)
                .ok_or(Error::InvalidCertificate(rustls::CertificateError::BadEncoding))?;
            check(&pin)
        })
    }
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

/// The methods that both verifier traits share: they verify that the peer holds the certificate's key.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signed, &self.algorithms)
        }
        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signed, &self.algorithms)
        }
        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.check)(certificate).map(|()| ServerCertVerified::assertion())
    }
    signatures!();
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        (self.check)(certificate).map(|()| ClientCertVerified::assertion())
    }
    signatures!();
}

/// Returns the pin of a certificate: the SHA-256 of its public key, in hex. Returns `None` if the certificate
/// cannot be parsed.
#[must_use]
pub fn spki_pin(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let digest = digest(&SHA256, parsed.public_key().raw);
    Some(hex::encode(digest))
}

/// Creates a certificate that only wraps a node's key. Nodes ignore its names and validity period.
///
/// # Errors
/// If the certificate cannot be signed.
pub fn certificate_for_key(pair: &rcgen::KeyPair) -> Result<CertificateDer<'static>, rcgen::Error> {
    let mut parameters = rcgen::CertificateParams::new(vec!["elpis".to_owned()])?;
    parameters.not_after = rcgen::date_time_ymd(4096, 1, 1);
    Ok(parameters.self_signed(pair)?.der().clone())
}
