//! Whom the log is given to: a server whose certificate is of a known authority, or is one certain certificate.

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
    /// Name or address.
    pub host: String,
    /// TCP port; 6514 by RFC 5425.
    pub port: u16,
    /// SHA-256 of its certificate, 64 small hex digits: it and no other, whoever signed it. `None` = an authority that the
    /// machine knows has signed it for this host.
    pub sha256: Option<String>,
}

impl std::fmt::Display for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// `authorities`: certificates that the machine trusts, PEM.
pub(crate) fn config(server: &Server, authorities: &Path) -> Result<Arc<ClientConfig>, Error> {
    let config = match server.sha256.clone() {
        Some(sha256) => client::that(Verifier::by(move |certificate| {
            let found: String =
                digest(&SHA256, certificate).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
            match found == sha256 {
                true => Ok(()),
                false => Err(rustls::Error::General(format!(
                    "its certificate is another one than was named: its SHA-256 is {found}"
                ))),
            }
        })),
        None => client::known_by(authorities),
    };
    config.map_err(|e| Error::Server { server: server.to_string(), why: e.to_string() })
}

pub(crate) fn name(server: &Server) -> Result<ServerName<'static>, Error> {
    ServerName::try_from(server.host.clone())
        .map_err(|e| Error::Server { server: server.to_string(), why: e.to_string() })
}
