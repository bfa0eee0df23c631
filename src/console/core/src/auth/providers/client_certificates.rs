//! Makes the TLS port ask for a client certificate while a certificate provider is enabled.

use super::{ProviderType, enabled};
use crate::app::App;
use elpis_identity::client_certificate::Config;
use elpis_store::identity_providers::ProviderRow;
use elpis_tasks::Next;
use elpis_tls::Verifier;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_secs(2);

/// The chain that a client presented, in its requests' extensions. The client has the key, but the chain is unverified.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientCertificates(pub(crate) Arc<[CertificateDer<'static>]>);

/// Accepts any certificate or none, so that a missing, foreign or expired one never prevents another way of signing in.
#[derive(Debug)]
struct OptionalCertificate {
    authorities: Vec<DistinguishedName>,
    signatures: Arc<Verifier>,
}

impl ClientCertVerifier for OptionalCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.supported_verify_schemes()
    }
}

/// Maximum size of the authorities' names. TLS allows 64 KiB, and a longer list would break every handshake.
const MAX_AUTHORITY_BYTES: usize = 16 << 10;

fn build_config(app: &App, plain: &ServerConfig, rows: &[ProviderRow]) -> Result<Arc<ServerConfig>, String> {
    let mut authorities = Vec::new();
    for ProviderRow { provider, .. } in rows {
        authorities.extend_from_slice(Config::from_settings(&provider.settings, "")?.authority_names());
    }
    if authorities.iter().map(|name| name.as_ref().len()).sum::<usize>() > MAX_AUTHORITY_BYTES {
        // Without a list, browsers offer all of their certificates.
        authorities.clear();
    }
    let verifier = Arc::new(OptionalCertificate { authorities, signatures: Verifier::accept_any() });
    let builder = ServerConfig::builder_with_provider(elpis_tls::crypto_provider())
        .with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?.with_client_cert_verifier(verifier);
    let mut config = builder.with_cert_resolver(app.cert_resolver.clone());
    config.alpn_protocols.clone_from(&plain.alpn_protocols);
    Ok(Arc::new(config))
}

/// Keeps the TLS port's configuration in line with the enabled providers. Its initial value is the one
/// that asks for no certificate.
pub(crate) async fn request_client_certificates(app: &App, tls: watch::Sender<Arc<ServerConfig>>) {
    let (plain, mut applied) = (tls.borrow().clone(), Vec::new());
    let mut task = app.essential_tasks.start("request client certificates", INTERVAL);
    loop {
        // While the database is unavailable, the configuration stays as it is.
        let result = enabled(app).await.map_err(|error| error.message).and_then(|mut rows| {
            rows.retain(|row| row.provider.provider_type == ProviderType::Certificate);
            let settings: Vec<_> = rows.iter().map(|row| row.provider.settings.clone()).collect();
            if settings != applied {
                tls.send_replace(if rows.is_empty() {
                    plain.clone()
                } else {
                    build_config(app, &plain, &rows)?
                });
                applied = settings;
            }
            Ok(Next::OnChange)
        });
        task.finish_step(result).await;
    }
}
