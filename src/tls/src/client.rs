//! TLS client configurations for external servers.

use crate::{TlsError, Verifier, certificates, crypto, file_error};
use rustls::client::WantsClientCert;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use std::path::Path;
use std::sync::Arc;

/// Path of Debian's bundle of certificate authorities.
pub const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    Ok(ClientConfig::builder_with_provider(crypto()).with_safe_default_protocol_versions()?)
}

fn done(builder: ConfigBuilder<ClientConfig, WantsClientCert>) -> Arc<ClientConfig> {
    Arc::new(builder.with_no_client_auth())
}

/// Returns a configuration that trusts servers whose certificate is valid for their name and issued by one of
/// the authorities in this PEM file. Unparsable authorities are skipped.
///
/// # Errors
/// If the file cannot be read or contains no usable certificate.
pub fn known_by(authorities: &Path) -> Result<Arc<ClientConfig>, TlsError> {
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(certificates(authorities)?).0 == 0 {
        return Err(file_error(authorities, &"the file contains no usable certificate"));
    }
    Ok(done(builder()?.with_root_certificates(roots)))
}

/// Returns a configuration that trusts servers whose certificate passes `verifier`, regardless of its issuer.
///
/// # Errors
/// If rustls rejects the configuration.
pub fn that(verifier: Arc<Verifier>) -> Result<Arc<ClientConfig>, TlsError> {
    Ok(done(builder()?.dangerous().with_custom_certificate_verifier(verifier)))
}
