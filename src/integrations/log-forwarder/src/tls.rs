//! Authenticates the log server, either by a trusted CA or by a pinned certificate.

use crate::Error;
use aws_lc_rs::digest::{SHA256, digest};
use elpis_tls::{Verifier, client};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::path::Path;
use std::sync::Arc;

/// A log server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Host name or IP address.
    pub host: String,
    /// TCP port. RFC 5425 specifies 6514.
    pub port: u16,
    /// SHA-256 fingerprint of the only accepted certificate, as 64 lowercase hex digits; its issuer is
    /// ignored. If `None`, the certificate must be issued for this host by a CA that the machine trusts.
    pub sha256: Option<String>,
}

impl std::fmt::Display for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Creates the TLS client configuration. `ca_file` is a PEM file with the certificates that the machine
/// trusts.
pub(crate) fn config(server: &Server, ca_file: &Path) -> Result<Arc<ClientConfig>, Error> {
    let config = match server.sha256.clone() {
        Some(sha256) => client::with_verifier(Verifier::new(move |certificate| {
            let fingerprint = hex::encode(digest(&SHA256, certificate));
            match fingerprint == sha256 {
                true => Ok(()),
                false => Err(rustls::Error::General(format!(
                    "the certificate does not match the pinned fingerprint: its SHA-256 is {fingerprint}"
                ))),
            }
        })),
        None => client::with_ca_file(ca_file),
    };
    config.map_err(|e| Error::Server { server: server.to_string(), reason: e.to_string() })
}

pub(crate) fn server_name(server: &Server) -> Result<ServerName<'static>, Error> {
    ServerName::try_from(server.host.clone())
        .map_err(|e| Error::Server { server: server.to_string(), reason: e.to_string() })
}
