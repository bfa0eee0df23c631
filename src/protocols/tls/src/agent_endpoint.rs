//! The certificate that all nodes present to enrolled agents, so that one pin is valid for the whole cluster and
//! survives a change of the machine's own certificate. A client selects it by its TLS server name.

use crate::custom_cert::{self, CertBundle};
use parking_lot::RwLock;
use rustls::sign::CertifiedKey;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

/// The certificate in [`custom_cert::AGENT_ENDPOINT_FILE`], which does not exist before the first enrollment token.
pub(crate) struct AgentEndpointCert {
    path: PathBuf,
    /// The file's content at the last reload, and the certificate if that content is valid.
    loaded: RwLock<(Vec<u8>, Option<CertBundle>)>,
}

impl AgentEndpointCert {
    pub(crate) fn new(path: PathBuf) -> AgentEndpointCert {
        AgentEndpointCert { path, loaded: RwLock::default() }
    }

    /// Reloads the file if it has changed. While it is unreadable, the previous certificate stays in use.
    pub(crate) fn reload(&self) {
        let path = self.path.display();
        let pem = match custom_cert::read(&self.path) {
            Ok(pem) => pem,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                return tracing::warn!(%path, %error, "cannot read the certificate for enrolled agents");
            }
        };
        if self.loaded.read().0 == pem {
            return;
        }
        let bundle = custom_cert::parse(&pem);
        if let Err(why) = &bundle
            && !pem.is_empty()
        {
            tracing::error!(%path, why, "enrolled agents cannot connect, because their server certificate is invalid");
        }
        *self.loaded.write() = (pem, bundle.ok());
    }

    /// Returns the certificate if it is issued for `server_name`.
    pub(crate) fn resolve(&self, server_name: &str) -> Option<Arc<CertifiedKey>> {
        let loaded = self.loaded.read();
        let bundle = loaded.1.as_ref()?;
        bundle
            .info
            .names
            .iter()
            .any(|name| name.eq_ignore_ascii_case(server_name))
            .then(|| bundle.key.clone())
    }
}
