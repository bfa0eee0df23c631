//! TLS 1.3 between nodes. Both sides present a self-signed certificate and are identified by the pin of its
//! key.
//!
//! A client requires one specific pin. A server accepts any key in the handshake, because a joining node is
//! not known yet. The network layer then closes the connection before reading a frame, unless the key is
//! pinned or the peer negotiated one of the two protocols that authenticate by join code.

use crate::identity::Identity;
use elpis_tls::{Verifier, crypto_provider};
use rustls::{ClientConfig, Error, ServerConfig};
use std::sync::Arc;

/// ALPN protocol between members.
pub const ALPN_PEER: &[u8] = b"elpis-peer/1";
/// ALPN protocol of a joining node.
pub const ALPN_JOIN: &[u8] = b"elpis-join/1";
/// ALPN protocol of a member that invites a waiting machine.
pub const ALPN_ACCEPT: &[u8] = b"elpis-accept/1";

fn pin(expected_pin: Option<&str>) -> Arc<Verifier> {
    let expected_pin = expected_pin.map(str::to_owned);
    Verifier::by_pin(move |pin| match &expected_pin {
        Some(expected_pin) if expected_pin != pin => Err(Error::General(format!(
            "the peer's key has pin {pin}, but {expected_pin} was expected: this address now belongs to \
             another machine"
        ))),
        _ => Ok(()),
    })
}

/// Returns the client configuration for a connection to the node with this pin. Pass `None` only for a join,
/// which authenticates by join code instead.
///
/// # Errors
/// If rustls rejects the key.
pub fn client_config(
    identity: &Identity,
    expected_pin: Option<&str>,
    alpn: &[u8],
) -> Result<Arc<ClientConfig>, Error> {
    let mut config = ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(pin(expected_pin))
        .with_client_auth_cert(vec![identity.certificate.clone()], identity.key.clone_key())?;
    config.alpn_protocols = vec![alpn.to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the server configuration of the cluster port.
///
/// # Errors
/// If rustls rejects the key.
pub fn server_config(identity: &Identity) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(pin(None))
        .with_single_cert(vec![identity.certificate.clone()], identity.key.clone_key())?;
    config.alpn_protocols = vec![ALPN_PEER.to_vec(), ALPN_JOIN.to_vec(), ALPN_ACCEPT.to_vec()];
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
