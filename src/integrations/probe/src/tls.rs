//! TLS connections of probes, and the descriptions of their failures.

use elpis_tls::{Trust, Verifier, crypto_provider};
use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{AlertDescription, CertificateError, ClientConfig, Error};
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};
use x509_parser::time::ASN1Time;

/// Maximum number of cached clients. Each holds a copy of the system's authorities.
const MAX_CLIENTS: usize = 256;
/// Time after which a cached client is replaced, so that changes to the system's authorities take effect.
const CLIENT_LIFETIME: Duration = Duration::from_secs(300);

#[derive(Clone)]
struct Client {
    verifier: Arc<dyn ServerCertVerifier>,
    config: Arc<ClientConfig>,
    created: Instant,
}

/// Performs the client's handshake. If `verify` is set, the certificate must be valid for `server_name`, and
/// trusted by the system or by the PEM certificates in `ca`. The caller applies the timeout.
pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    server_name: &str,
    ca: &str,
    verify: bool,
) -> Result<TlsStream<S>, String> {
    let connector = TlsConnector::from(client(verify.then_some(ca))?.config);
    let connecting = Box::pin(connector.connect(parse_server_name(server_name)?, stream));
    connecting.await.map_err(|error| describe_io_error(&error, server_name))
}

/// Returns the verifier that trusts the system's authorities and the PEM certificates in `ca`.
pub(crate) fn verifier(ca: &str) -> Result<Arc<dyn ServerCertVerifier>, String> {
    Ok(client(Some(ca))?.verifier)
}

/// Parses a host name or an IP address, which may have brackets or a zone.
pub(crate) fn parse_server_name(name: &str) -> Result<ServerName<'static>, String> {
    let host = name.trim_matches(['[', ']']).split('%').next().unwrap_or_default();
    ServerName::try_from(host.to_owned())
        .map_err(|_| format!("{name:?} is not a valid server name for TLS; use a host name or IP address"))
}

/// Returns the client for these private authorities, or for `None` the one that accepts any certificate. Clients
/// are cached, because creating one reads the system's authorities.
fn client(ca: Option<&str>) -> Result<Client, String> {
    static CLIENTS: LazyLock<Mutex<HashMap<Option<String>, Client>>> = LazyLock::new(Mutex::default);
    let key = ca.map(str::to_owned);
    let mut clients = CLIENTS.lock();
    if let Some(client) = clients.get(&key).filter(|client| client.created.elapsed() < CLIENT_LIFETIME) {
        return Ok(client.clone());
    }
    let verifier: Arc<dyn ServerCertVerifier> = match ca {
        Some(ca) => Arc::new(Trust::new(ca).map_err(|why| format!("{why}; correct the check's ca setting"))?),
        None => Verifier::accept_any(),
    };
    let mut config = ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_no_client_auth();
    // A resumed session would not show the server's current certificate.
    config.resumption = Resumption::disabled();
    if clients.len() >= MAX_CLIENTS
        && let Some(evicted) = clients.keys().next().cloned()
    {
        clients.remove(&evicted);
    }
    let client = Client { verifier, config: Arc::new(config), created: Instant::now() };
    clients.insert(key, client.clone());
    Ok(client)
}

fn describe_io_error(error: &io::Error, server_name: &str) -> String {
    match (error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()), error.kind()) {
        (Some(error), _) => describe_error(error, server_name),
        (None, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
            "the server closed the connection during the handshake; check that the port uses TLS".to_owned()
        }
        (None, _) => format!("the connection failed during the handshake: {error}"),
    }
}

/// Describes a failed handshake or verification. The text does not depend on the current time.
pub(crate) fn describe_error(error: &Error, server_name: &str) -> String {
    use AlertDescription::{HandshakeFailure, InsufficientSecurity, ProtocolVersion, UnrecognisedName};
    match error {
        Error::InvalidCertificate(error) => describe_certificate_error(error, server_name),
        Error::InvalidMessage(_) => "the server does not speak TLS on this port; check the port".to_owned(),
        Error::PeerIncompatible(_) | Error::AlertReceived(ProtocolVersion | InsufficientSecurity) => {
            "the server has no TLS version or cipher in common with this node; enable TLS 1.2 or 1.3 with \
             ECDHE and AES-GCM on the server"
                .to_owned()
        }
        Error::AlertReceived(HandshakeFailure) => format!(
            "the server rejected the handshake: it has no TLS version or cipher in common with this node, has \
             no certificate for {server_name}, or requires a client certificate"
        ),
        Error::AlertReceived(UnrecognisedName) => {
            format!("the server has no certificate for {server_name}; check the host name")
        }
        error => format!("the handshake failed: {error}"),
    }
}

fn describe_certificate_error(error: &CertificateError, server_name: &str) -> String {
    let date = |time: &UnixTime| format_date(i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
    let untrusted = "the certificate has an unknown issuer, or the server omits an intermediate certificate; for \
        a private authority or a self-signed certificate, set the check's ca";
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("the certificate expired on {}; renew it", date(not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("the certificate is not valid until {}; check the clocks", date(not_before))
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("the certificate is not valid for the name {server_name}; use a name that it lists")
        }
        CertificateError::UnknownIssuer => untrusted.to_owned(),
        // OpenSSL marks self-signed certificates as authorities. rustls does not export this error's type.
        CertificateError::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            untrusted.to_owned()
        }
        CertificateError::BadSignature => {
            "the certificate's signature does not match its issuer or key; check the server's certificate \
             chain and the check's ca"
                .to_owned()
        }
        error => format!("the certificate is invalid: {error}"),
    }
}

/// Formats Unix seconds as a date in UTC.
pub(crate) fn format_date(seconds: i64) -> String {
    ASN1Time::from_timestamp(seconds)
        .map_or_else(|_| "an invalid date".to_owned(), |time| time.to_datetime().date().to_string())
}
