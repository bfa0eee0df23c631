//! TLS client configurations for external servers.

use crate::{TlsError, Verifier, crypto_provider, file_error, read_certificates};
use rustls::client::WantsClientCert;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use std::path::Path;
use std::sync::Arc;

/// Path of Debian's bundle of certificate authorities.
pub const SYSTEM_CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    Ok(ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions()?)
}

fn finish(builder: ConfigBuilder<ClientConfig, WantsClientCert>) -> Arc<ClientConfig> {
    Arc::new(builder.with_no_client_auth())
}

/// Returns a configuration that trusts servers whose certificate is valid for their name and issued by one of
/// the authorities in this PEM file. Unparsable authorities are skipped.
///
/// # Errors
/// If the file cannot be read or contains no usable certificate.
pub fn with_ca_file(authorities: &Path) -> Result<Arc<ClientConfig>, TlsError> {
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(read_certificates(authorities)?).0 == 0 {
        return Err(file_error(authorities, &"the file contains no usable certificate"));
    }
    Ok(finish(builder()?.with_root_certificates(roots)))
}

/// Returns a configuration that trusts servers whose certificate passes `verifier`, regardless of its issuer.
///
/// # Errors
/// If rustls rejects the configuration.
pub fn with_verifier(verifier: Arc<Verifier>) -> Result<Arc<ClientConfig>, TlsError> {
    Ok(finish(builder()?.dangerous().with_custom_certificate_verifier(verifier)))
}
