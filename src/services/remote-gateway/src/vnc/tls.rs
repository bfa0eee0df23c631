//! The TLS handshake of VeNCrypt. Certificates of VNC servers are mostly self-signed, so the console pins their key.

use super::connection::{Connection, STEP_TIMEOUT};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use elpis_remote_protocol::{Failure, FailureKind, HostKey};
use elpis_tls::Verifier;
use rustls::pki_types::ServerName;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const READY: u8 = 1;

/// Encrypts the connection, and returns the key that the server has proved to hold. The caller must verify it.
pub(super) async fn start(mut connection: Connection) -> Result<(Connection, HostKey), Failure> {
    if connection.read().await? != [READY] {
        let what = "offers TLS, but could not start it; its certificate or key may be missing";
        return Err(connection.failure(FailureKind::Unsupported, what));
    }
    let Connection { stream, address, peer, .. } = connection;
    let fail = |reason: &dyn std::fmt::Display| {
        let requirement = "the gateway requires TLS 1.2 or later and an X.509 version 3 certificate";
        Failure::new(
            FailureKind::Unsupported,
            format!("the TLS handshake with {peer} failed: {reason}; {requirement}"),
        )
    };
    let config = elpis_tls::client::with_verifier(Verifier::accept_any()).map_err(|error| fail(&error))?;
    let handshake = TlsConnector::from(config).connect(ServerName::from(address.ip()), stream);
    let stream = timeout(STEP_TIMEOUT, handshake)
        .await
        .map_err(|error| fail(&error))?
        .map_err(|error| fail(&error))?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let key = certificate.and_then(|certificate| host_key(certificate));
    let key = key.ok_or_else(|| fail(&"the certificate cannot be parsed"))?;
    Ok((Connection { stream: Box::new(stream), address, peer, is_encrypted: true }, key))
}

/// Returns the fingerprint of a certificate's public key, which survives the renewal of the certificate.
fn host_key(certificate: &[u8]) -> Option<HostKey> {
    let digest = hex::decode(elpis_tls::spki_pin(certificate)?).ok()?;
    let fingerprint = format!("SHA256:{}", STANDARD_NO_PAD.encode(digest));
    Some(HostKey { algorithm: "tls".to_owned(), fingerprint })
}
