//! The rustls verifier for Tentacle peers.

use super::Authorities;
use super::chain::{self, Purpose, is_signed_by, parse};
use elpis_tls::crypto_provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::prelude::X509Version;

/// Verifies clients or servers. The peer must always prove that it has the private key.
#[derive(Debug)]
pub(super) struct PeerVerifier {
    /// `None` accepts any certificate.
    trusted: Option<Authorities>,
    /// A server's certificate must be valid for one of these names.
    server_names: Vec<String>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    pub(super) fn new(trusted: Option<Authorities>, server_names: Vec<String>) -> PeerVerifier {
        PeerVerifier {
            trusted,
            server_names,
            algorithms: crypto_provider().signature_verification_algorithms,
        }
    }
}

/// The methods that both verifier traits share: they verify that the peer has the certificate's private key.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let certificate = parse(der)?;
            if certificate.version() != X509Version::V1 {
                return verify_tls12_signature(message, der, signed, &self.algorithms);
            }
            let algorithms = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
            match algorithms.is_some_and(|(_, algorithms)| {
                is_signed_by(&certificate, message, signed.signature(), algorithms)
            }) {
                true => Ok(HandshakeSignatureValid::assertion()),
                false => Err(CertificateError::BadSignature.into()),
            }
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature_with_raw_key(
                message,
                &parse(der)?.public_key().raw.into(),
                signed,
                &self.algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trusted) = &self.trusted {
            chain::verify(der, intermediates, trusted, Purpose::Server(&self.server_names), now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.trusted.is_some()
    }

    /// Names no authorities, because the peer has not authenticated yet.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(trusted) = &self.trusted {
            chain::verify(der, intermediates, trusted, Purpose::Client, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    signatures!();
}
