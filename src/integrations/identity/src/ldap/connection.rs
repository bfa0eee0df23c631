//! A connection to one directory server. Every operation has a timeout and a size limit.

use super::config::{Encryption, Server};
use super::message::{self, Entry, Outcome, Response, tag};
use super::result_code::SUCCESS;
use elpis_tls::outbound::{Stream, describe};
use elpis_tls::{Trust, Verifier};
use ldap3::asn1::StructureTag;
use rustls::pki_types::ServerName;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const OPERATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of all responses to one request.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const NOT_LDAP: &str = "the response is not valid LDAP; check the port, and whether it needs ldaps://";

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    last_id: u32,
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let result = tokio::time::timeout(limit, work).await;
    result
        .map_err(|_| format!("no response within {} s; check the server and the firewall", limit.as_secs()))?
}

fn describe_io(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::UnexpectedEof | std::io::ErrorKind::ConnectionReset => {
            "the server closed the connection; check that the port matches ldaps:// or ldap://".to_owned()
        }
        _ => describe(error),
    }
}

impl Connection {
    /// Connects, and verifies the server's certificate unless the server is used without encryption.
    pub(super) async fn open(server: &Server, trust: &Trust) -> Result<Connection, String> {
        let open = async {
            let stream = TcpStream::connect((server.host.as_str(), server.port)).await;
            let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
            let stream = stream.map_err(|error| {
                format!("cannot connect: {}; check the address and the firewall", describe(&error))
            })?;
            let mut connection = Connection { stream: Box::new(stream), last_id: 0 };
            if server.encryption == Encryption::StartTls {
                let (_, outcome) =
                    connection.request(message::start_tls_request(), tag::EXTENDED_RESPONSE).await?;
                if outcome.code != SUCCESS {
                    return Err(format!("StartTLS failed: {}; enable TLS on the server", outcome.explain()));
                }
            }
            match server.encryption {
                Encryption::None => Ok(connection),
                Encryption::Tls | Encryption::StartTls => connection.encrypt(&server.host, trust).await,
            }
        };
        within(CONNECT_TIMEOUT, Box::pin(open)).await
    }

    async fn encrypt(self, host: &str, trust: &Trust) -> Result<Connection, String> {
        let name = ServerName::try_from(host.to_owned()).map_err(|error| describe(&error))?;
        // The handshake proves that the server has the certificate's key. The chain is verified below, before anything
        // is sent.
        let config =
            elpis_tls::client::with_verifier(Verifier::accept_any()).map_err(|error| describe(&error))?;
        let stream = TlsConnector::from(config).connect(name, self.stream).await;
        let stream = stream.map_err(|error| format!("the TLS handshake failed: {}", describe_io(&error)))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let chain: Vec<Vec<u8>> = chain.iter().map(|certificate| certificate.to_vec()).collect();
        trust.verify_chain(&chain, host).map_err(|error| {
            format!(
                "its certificate is not trusted ({error}); enter the issuer in the provider's CA certificates, and \
                 use a server name that is among the certificate's subject alternative names"
            )
        })?;
        Ok(Connection { stream: Box::new(stream), last_id: self.last_id })
    }

    pub(super) async fn bind(&mut self, dn: &str, password: &str) -> Result<Outcome, String> {
        Ok(self.request(message::bind_request(dn, password), tag::BIND_RESPONSE).await?.1)
    }

    /// Searches a subtree for at most `limit` entries. Referrals are not followed.
    pub(super) async fn search(
        &mut self,
        base: &str,
        filter: &str,
        attributes: &[&str],
        limit: u16,
    ) -> Result<(Vec<Entry>, Outcome), String> {
        let request = message::search_request(base, filter, attributes, limit);
        self.request(request.ok_or("the search filter is invalid")?, tag::SEARCH_DONE).await
    }

    /// Sends a request, and reads responses up to the one with `final_tag`.
    async fn request(
        &mut self,
        request: StructureTag,
        final_tag: u8,
    ) -> Result<(Vec<Entry>, Outcome), String> {
        self.last_id += 1;
        let exchange = async {
            let bytes = message::encode(self.last_id, request).map_err(|error| describe(&error))?;
            self.stream.write_all(&bytes).await.map_err(|error| describe_io(&error))?;
            self.stream.flush().await.map_err(|error| describe_io(&error))?;
            let (mut entries, mut allowance) = (Vec::new(), MAX_RESPONSE_BYTES);
            loop {
                let content = self.read_message(allowance).await?;
                allowance -= content.len();
                match message::decode(&content).ok_or(NOT_LDAP)? {
                    (0, Response::Done(_, notice)) => {
                        return Err(format!("the server ended the connection: {}", notice.explain()));
                    }
                    (id, _) if id != self.last_id => return Err(NOT_LDAP.to_owned()),
                    (_, Response::Done(tag, outcome)) if tag == final_tag => return Ok((entries, outcome)),
                    (_, Response::Done(..)) => return Err(NOT_LDAP.to_owned()),
                    (_, Response::Entry(entry)) => entries.push(entry),
                    (_, Response::Reference) => {}
                }
            }
        };
        within(OPERATION_TIMEOUT, exchange).await
    }

    /// Reads exactly one message, so that no unencrypted input remains buffered after StartTLS.
    async fn read_message(&mut self, max_bytes: usize) -> Result<Vec<u8>, String> {
        let header = self.read(2).await?;
        let length = match header[..] {
            [tag::SEQUENCE, length @ 0..=0x7f] => Some(length.into()),
            [tag::SEQUENCE, first @ 0x81..=0x84] => {
                message::parse_number(&self.read((first - 0x80).into()).await?)
            }
            _ => None,
        };
        match usize::try_from(length.ok_or(NOT_LDAP)?) {
            Ok(length) if length <= max_bytes => self.read(length).await,
            _ => Err(format!("the response exceeds {MAX_RESPONSE_BYTES} bytes; use a narrower base DN")),
        }
    }

    async fn read(&mut self, length: usize) -> Result<Vec<u8>, String> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes).await.map_err(|error| describe_io(&error))?;
        Ok(bytes)
    }
}
