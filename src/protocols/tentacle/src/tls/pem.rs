//! Parses certificates and private keys, with errors that name the usual mistakes.

use elpis_tls::crypto_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::sync::Arc;
use x509_parser::parse_x509_certificate;

/// The reason why PEM text cannot be used. Each message continues a sentence that names the file or setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// There is no valid certificate.
    #[error(
        "contains no valid certificate; it must be in PEM format, starting with -----BEGIN CERTIFICATE-----"
    )]
    NoCertificate,
    /// There is a public key or a certificate instead of a private key.
    #[error(
        "contains a public key or a certificate; specify the private key that belongs to the certificate"
    )]
    PublicKey,
    /// The private key needs a passphrase.
    #[error("is protected by a passphrase; decrypt it with `openssl pkey -in KEY -out NEW_KEY`")]
    EncryptedKey,
    /// There is no usable private key.
    #[error(
        "contains no usable private key; it must be RSA with at least 2048 bits, ECDSA or Ed25519, in PEM format"
    )]
    NoKey,
    /// The private key belongs to another certificate.
    #[error("is not the private key of the certificate; specify the key that the certificate was issued for")]
    WrongKey,
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    // Editors on Windows add a byte order mark.
    let pem = pem.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(pem);
    let all: Vec<_> =
        CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|_| PemError::NoCertificate)?;
    let is_valid = !all.is_empty() && all.iter().all(|der| parse_x509_certificate(der).is_ok());
    if is_valid { Ok(all) } else { Err(PemError::NoCertificate) }
}

/// Trusted certificate authorities. The default is an empty set.
#[derive(Clone, Debug, Default)]
pub struct Authorities(pub(super) Arc<[CertificateDer<'static>]>);

impl Authorities {
    /// Parses one or more certificates.
    pub fn from_pem(pem: &[u8]) -> Result<Authorities, PemError> {
        Ok(Authorities(certificates(pem)?.into()))
    }
}

/// A certificate chain with its private key.
#[derive(Clone, Debug)]
pub struct Identity(Arc<CertifiedKey>);

impl Identity {
    /// Parses a certificate chain and its key. Every error except [`PemError::NoCertificate`] concerns the key.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Identity, PemError> {
        let chain = certificates(chain)?;
        let text = String::from_utf8_lossy(key);
        let text = text.trim_start_matches('\u{feff}');
        if text.contains("BEGIN ENCRYPTED") || text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(PemError::EncryptedKey);
        }
        let is_public =
            ["PUBLIC KEY-----", "BEGIN CERTIFICATE", "ssh-rsa "].iter().any(|mark| text.contains(mark));
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| if is_public { PemError::PublicKey } else { PemError::NoKey })?;
        let key = crypto_provider().key_provider.load_private_key(key).map_err(|_| PemError::NoKey)?;
        // rustls's own comparison rejects version 1 certificates.
        let (_, leaf) =
            chain.first().and_then(|der| parse_x509_certificate(der).ok()).ok_or(PemError::NoCertificate)?;
        if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
            return Err(PemError::WrongKey);
        }
        Ok(Identity(Arc::new(CertifiedKey::new(chain, key))))
    }

    /// Returns a resolver that always presents this certificate.
    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.0.clone().into())
    }
}
