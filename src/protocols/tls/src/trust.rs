//! Verification of server certificates against the system's and the cluster's certificate authorities.

use crate::client::SYSTEM_CA_BUNDLE;
use crate::{crypto_provider, read_certificates};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;

/// Trusts certificates issued by a system or private authority. A server certificate that is itself among the private
/// ones is trusted too, because self-signed certificates are common on internal servers. The host name must always match.
#[derive(Debug)]
pub struct Trust {
    roots: RootCertStore,
    private: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Loads the system's authorities, and adds those in `private_pem`.
    ///
    /// # Errors
    /// A private certificate is invalid.
    pub fn new(private_pem: &str) -> Result<Trust, String> {
        let mut roots = RootCertStore::empty();
        // SSL_CERT_FILE is OpenSSL's variable for replacing the system's authorities.
        let system = std::env::var_os("SSL_CERT_FILE").unwrap_or_else(|| SYSTEM_CA_BUNDLE.into());
        match read_certificates(Path::new(&system)) {
            Ok(system) => drop(roots.add_parsable_certificates(system)),
            // Plain HTTP and private authorities still work.
            Err(error) => tracing::warn!(%error, "the system's certificate authorities are not available"),
        }
        let invalid = |error: &dyn std::fmt::Display| format!("a CA certificate is invalid: {error}");
        let private = CertificateDer::pem_slice_iter(private_pem.as_bytes());
        let private: Vec<_> = private.collect::<Result<_, _>>().map_err(|error| invalid(&error))?;
        for certificate in &private {
            roots.add(certificate.clone()).map_err(|error| invalid(&error))?;
        }
        Ok(Trust { roots, private, algorithms: crypto_provider().signature_verification_algorithms })
    }

    pub(crate) fn client_config(self: &Arc<Trust>) -> Result<ClientConfig, String> {
        let builder =
            ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?;
        Ok(builder.dangerous().with_custom_certificate_verifier(self.clone()).with_no_client_auth())
    }

    /// Verifies the DER certificate chain that `host` presented in a completed handshake.
    ///
    /// # Errors
    /// The chain is not trusted, or is not valid for `host`.
    pub fn verify_chain(&self, chain: &[Vec<u8>], host: &str) -> Result<(), Error> {
        let name = ServerName::try_from(host).map_err(|_| Error::UnsupportedNameType)?;
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify_server_cert(leaf, intermediates, &name, &[], UnixTime::now()).map(drop)
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        if !self.private.iter().any(|private| private.as_ref() == leaf.as_ref()) {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)?;
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
