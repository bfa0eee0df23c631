//! TLS between nodes, which identify each other by pinned keys.

use crate::server::Cluster;
use elpis_tls::{TlsError, Verifier, certificate_for_key, crypto_provider, file_error};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::{ClientConfig, Error, ServerConfig};
use std::path::Path;
use std::sync::Arc;

/// This node's identity for TLS connections between nodes.
#[derive(Debug)]
pub(crate) struct NodeKey {
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
}

impl NodeKey {
    /// Loads the key from `node.key`, which the node daemon creates.
    pub(crate) fn open(path: &Path) -> Result<NodeKey, TlsError> {
        let pem = std::fs::read_to_string(path).map_err(|e| file_error(path, &e))?;
        let pair = rcgen::KeyPair::from_pem(&pem).map_err(|e| file_error(path, &e))?;
        let certificate = certificate_for_key(&pair).map_err(|e| file_error(path, &e))?;
        Ok(NodeKey { certificate, key: PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pair.serialize_der())) })
    }

    /// Returns a client configuration that accepts only the node with the key pin `spki`.
    pub(crate) fn client_config(&self, spki: &str) -> Result<Arc<ClientConfig>, TlsError> {
        let expected_pin = spki.to_owned();
        let verifier = Verifier::by_pin(move |pin| match pin == expected_pin {
            true => Ok(()),
            false => Err(Error::General("the peer's key does not match the node's pinned key".into())),
        });
        let config = ClientConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_auth_cert(vec![self.certificate.clone()], self.key.clone_key())?;
        Ok(Arc::new(config))
    }

    /// Returns a server configuration that accepts only nodes in the cluster map.
    pub(crate) fn server_config(&self, cluster: &Cluster) -> Result<Arc<ServerConfig>, TlsError> {
        let cluster = cluster.clone();
        let members =
            Verifier::by_pin(move |pin| match cluster.map().nodes.values().any(|node| node.spki == pin) {
                true => Ok(()),
                false => {
                    Err(Error::General("the peer's key does not belong to any node of this cluster".into()))
                }
            });
        let config = ServerConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(members)
            .with_single_cert(vec![self.certificate.clone()], self.key.clone_key())?;
        Ok(Arc::new(config))
    }
}
