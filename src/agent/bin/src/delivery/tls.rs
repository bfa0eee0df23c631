//! TLS settings, and verification of the server by certificate authority or by pin.

use crate::enrollment::Enrolled;
use anyhow::{Context, Result, bail, ensure};
use elpis_agent_config::Server;
use elpis_agent_protocol::Pin;
use elpis_agent_system::paths::from_config;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;

pub(crate) fn pin_of(certificate: &CertificateDer<'_>) -> Result<Pin, Error> {
    Ok(Pin::from_spki(&ParsedCertificate::try_from(certificate)?.subject_public_key_info()))
}

fn parse_pin(pin: &str) -> Result<Pin> {
    pin.parse().ok().with_context(|| {
        format!(
            "the server_pin {pin} is invalid; it must be sha256// and 44 characters, as `elpis-agent check` prints it"
        )
    })
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let certificates: Vec<_> = CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .with_context(|| format!("cannot read certificates from {}", path.display()))?;
    ensure!(!certificates.is_empty(), "{} contains no certificate in PEM format", path.display());
    Ok(certificates)
}

/// Requires the server to satisfy the authorities and the pins, as far as they are configured.
#[derive(Debug)]
struct Verifier {
    authorities: Option<Arc<WebPkiServerVerifier>>,
    pins: Vec<Pin>,
    is_cluster: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pin = pin_of(certificate)?;
        if !self.pins.is_empty() && !self.pins.contains(&pin) {
            return Err(Error::General(match self.is_cluster {
                true => format!(
                    "the server's key {pin} does not match the cluster's pin; check the address, and that no proxy \
                     intercepts TLS, or enroll with a new command from Setup > Agent deployment"
                ),
                false => format!(
                    "the server's key {pin} is not in server_pin; add it only if you know that the certificate was replaced"
                ),
            }));
        }
        match &self.authorities {
            Some(authorities) => authorities.verify_server_cert(certificate, intermediates, name, ocsp, now),
            None => Ok(ServerCertVerified::assertion()),
        }
    }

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
}

#[derive(Debug)]
pub(crate) struct TlsSettings {
    pub(crate) config: Arc<ClientConfig>,
    verifies_server: bool,
    /// Whether the server must present the cluster's agent endpoint certificate.
    pub(super) is_cluster: bool,
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn builder(
    authorities: Option<Arc<WebPkiServerVerifier>>,
    pins: Vec<Pin>,
    is_cluster: bool,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>> {
    let verifier =
        Verifier { authorities, pins, is_cluster, algorithms: provider().signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
}

impl TlsSettings {
    /// Reads the certificates and the key that a server's settings name. Where they name none, `cluster_pins` verify
    /// the server, and `client` provides the client certificate.
    pub(super) fn load(
        server: &Server,
        home: &Path,
        cluster_pins: &[Pin],
        client: Option<&Enrolled>,
    ) -> Result<TlsSettings> {
        let is_cluster = !cluster_pins.is_empty() && server.ca_file.is_none() && server.pins.is_empty();
        let pins = server
            .pins
            .iter()
            .map(|pin| parse_pin(pin))
            .chain(cluster_pins.iter().filter(|_| is_cluster).copied().map(Ok))
            .collect::<Result<Vec<_>>>()?;
        let load_authorities = |file: &String| -> Result<_> {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(read_certificates(&home.join(from_config(file)))?);
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider())
                .build()
                .with_context(|| format!("{file} contains no usable certificate"))
        };
        let authorities = server.ca_file.as_ref().map(load_authorities).transpose()?;
        let verifies_server = authorities.is_some() || !pins.is_empty();
        let builder = builder(authorities, pins, is_cluster)?;
        let config = match (&server.client_cert, &server.client_key) {
            (None, None) => match client {
                None => builder.with_no_client_auth(),
                Some(client) => {
                    const UNUSABLE: &str =
                        "the enrollment's certificate is unusable; run `elpis-agent enroll` again";
                    let chain = CertificateDer::pem_slice_iter(client.registration().certificate.as_bytes())
                        .collect::<Result<_, _>>()
                        .context(UNUSABLE)?;
                    let key = PrivateKeyDer::Pkcs8(client.key.to_pkcs8()?.into());
                    builder.with_client_auth_cert(chain, key).context(UNUSABLE)?
                }
            },
            (None, Some(_)) => bail!("server_opts names a key (-k) but no certificate; add -e FILE"),
            (Some(certificate), key) => {
                let key_file = home.join(from_config(key.as_ref().unwrap_or(certificate)));
                let key = PrivateKeyDer::from_pem_file(&key_file).with_context(|| {
                    format!("cannot read an unencrypted private key from {}", key_file.display())
                })?;
                builder
                    .with_client_auth_cert(read_certificates(&home.join(from_config(certificate)))?, key)
                    .with_context(|| {
                    format!("cannot use the client certificate {certificate}; check that the key matches it")
                })?
            }
        };
        Ok(TlsSettings { config: Arc::new(config), verifies_server, is_cluster })
    }

    /// Returns settings that accept only the cluster with these pins.
    pub(crate) fn cluster(pins: &[Pin]) -> Result<TlsSettings> {
        TlsSettings::load(&Server::default(), Path::new(""), pins, None)
    }

    /// Returns settings that accept any server, for requests that carry and return nothing confidential.
    pub(crate) fn unverified() -> Result<TlsSettings> {
        Ok(TlsSettings {
            config: Arc::new(builder(None, Vec::new(), false)?.with_no_client_auth()),
            verifies_server: false,
            is_cluster: false,
        })
    }

    pub(crate) fn verifies_server(&self) -> bool {
        self.verifies_server
    }
}
