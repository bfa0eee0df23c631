//! Opens HTTPS connections to any node, directly or through the proxy in `HTTPS_PROXY`.

use bytes::Bytes;
use elpis_agent_protocol::messages::ErrorResponse;
use elpis_agent_protocol::{SERVER_NAME, SigningKey, request};
use elpis_source_api::poller::{
    CONNECT_PATH, ClusterAccess, ENROLL_PATH, EnrollRequest, Enrollment, UPGRADE,
};
use elpis_tls::Verifier;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::{Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

/// Time limit for reaching a node, and then for its response.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The next node is tried after this time, while the earlier attempts continue.
const STAGGER: Duration = Duration::from_millis(500);
const MAX_RESPONSE_BYTES: usize = 64 << 10;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The reason why a request has failed.
#[derive(Debug)]
pub(crate) enum DialError {
    /// The cluster will never accept it.
    Refused(String),
    /// It may succeed later.
    Failed(String),
}

fn failed(error: impl std::fmt::Display) -> DialError {
    DialError::Failed(error.to_string())
}

pub(crate) struct Dialer {
    key: SigningKey,
    configured: Vec<String>,
    proxies: Matcher,
    /// The node that was reached last, if it then failed the request. The others are tried first.
    avoided: Option<String>,
}

impl Dialer {
    pub(crate) fn new(key: SigningKey, configured: Vec<String>) -> Dialer {
        Dialer { key, configured, proxies: Matcher::from_env(), avoided: None }
    }

    pub(crate) async fn enroll(
        &mut self,
        cluster: &ClusterAccess,
        request: &EnrollRequest,
    ) -> Result<Enrollment, DialError> {
        let body = serde_json::to_vec(request).map_err(failed)?;
        let (_, response) = self.request(cluster, (Method::POST, ENROLL_PATH), body).await?;
        serde_json::from_slice(&read_body(response).await?).map_err(failed)
    }

    /// Returns the address of a node, and a stream to its gateway.
    pub(crate) async fn connect(
        &mut self,
        cluster: &ClusterAccess,
    ) -> Result<(String, TokioIo<Upgraded>), DialError> {
        let (server, response) = self.request(cluster, (Method::GET, CONNECT_PATH), Vec::new()).await?;
        Ok((server, TokioIo::new(hyper::upgrade::on(response).await.map_err(failed)?)))
    }

    /// Requests a file. The next call prefers another node.
    pub(crate) async fn get(&mut self, cluster: &ClusterAccess, path: &str) -> Result<Incoming, DialError> {
        let (server, response) = self.request(cluster, (Method::GET, path), Vec::new()).await?;
        self.avoid(server);
        Ok(response.into_body())
    }

    /// Prefers the other nodes from now on.
    pub(crate) fn avoid(&mut self, server: String) {
        self.avoided = Some(server);
    }

    /// Sends a signed request to the first node that can be reached, and returns its successful response.
    async fn request(
        &mut self,
        cluster: &ClusterAccess,
        (method, path): (Method, &str),
        body: Vec<u8>,
    ) -> Result<(String, Response<Incoming>), DialError> {
        let (server, stream) = self.reach_any(cluster).await?;
        let signature = request::authorization(&self.key, method.as_str(), path, &body);
        let mut request = Request::builder().method(method).uri(path);
        request = request.header(header::HOST, &server).header(header::AUTHORIZATION, signature);
        if path == CONNECT_PATH {
            request = request.header(header::CONNECTION, "upgrade").header(header::UPGRADE, UPGRADE);
        }
        let previously_avoided = self.avoided.replace(server.clone());
        let response = exchange(stream, request.body(Full::from(body)).map_err(failed)?).await;
        let response = response.map_err(|why| failed(format!("{server}: {why}")))?;
        let status = response.status();
        if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
            self.avoided = previously_avoided;
            return Ok((server, response));
        }
        let why = serde_json::from_slice::<ErrorResponse>(&read_body(response).await?);
        Err(match (status, why) {
            (StatusCode::GONE, Ok(why)) => DialError::Refused(why.error),
            (_, Ok(why)) => failed(format!("{server}: {}", why.error)),
            (_, Err(_)) => {
                failed(format!("{server} responds with {status}; its version may not support pollers"))
            }
        })
    }

    async fn reach_any(&self, cluster: &ClusterAccess) -> Result<(String, Box<dyn Stream>), DialError> {
        let pins = cluster.pins.clone();
        let verifier = Verifier::by_pin(move |pin| {
            match pins.iter().any(|trusted| trusted == pin) {
            true => Ok(()),
            false => Err(rustls::Error::General(
                "the server is not the cluster that issued the token; check the address, and that no proxy intercepts TLS"
                    .to_owned(),
            )),
        }
        });
        let tls = &TlsConnector::from(elpis_tls::client::with_verifier(verifier).map_err(failed)?);
        let learned = cluster.servers.iter().filter(|server| !self.configured.contains(server));
        let mut servers: Vec<String> = self.configured.iter().chain(learned).cloned().collect();
        if let Some(index) = servers.iter().position(|server| Some(server) == self.avoided.as_ref()) {
            servers.rotate_left(index + 1);
        }
        let (mut attempts, mut errors) = (FuturesUnordered::new(), Vec::new());
        for (number, server) in (0..).zip(servers) {
            attempts.push(async move {
                sleep(STAGGER * number).await;
                let result = timeout(STEP_TIMEOUT, self.reach(&server, tls)).await;
                (server, result.unwrap_or_else(|_| Err("the connection timed out".to_owned())))
            });
        }
        while let Some((server, result)) = attempts.next().await {
            match result {
                Ok(stream) => return Ok((server, stream)),
                Err(why) => errors.push(format!("{server}: {why}")),
            }
        }
        errors.sort();
        Err(failed(errors.join("; ")))
    }

    async fn reach(&self, server: &str, tls: &TlsConnector) -> Result<Box<dyn Stream>, String> {
        let uri: Uri = format!("https://{server}").parse().map_err(|_| "this is no HOST:PORT")?;
        let stream = match self.proxies.intercept(&uri) {
            None => connect_tcp(server).await?,
            Some(proxy) => {
                let tunnel = tunnel(proxy.uri(), proxy.basic_auth().cloned(), server).await;
                tunnel.map_err(|why| format!("the proxy in HTTPS_PROXY has failed: {why}"))?
            }
        };
        let name = ServerName::try_from(SERVER_NAME).map_err(|error| error.to_string())?;
        Ok(Box::new(tls.connect(name, stream).await.map_err(|error| error.to_string())?))
    }
}

async fn connect_tcp(address: &str) -> Result<Box<dyn Stream>, String> {
    let stream =
        TcpStream::connect(address).await.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    Ok(Box::new(stream.map_err(|error| error.to_string())?))
}

async fn tunnel(
    proxy: &Uri,
    authorization: Option<http::HeaderValue>,
    server: &str,
) -> Result<Box<dyn Stream>, String> {
    let host = proxy.host().filter(|_| proxy.scheme_str() == Some("http"));
    let host = host.ok_or("only proxies of the form http://HOST:PORT are supported")?;
    let stream = connect_tcp(&format!("{host}:{}", proxy.port_u16().unwrap_or(80))).await?;
    let mut request = Request::connect(server).header(header::HOST, server);
    if let Some(authorization) = authorization {
        request = request.header(header::PROXY_AUTHORIZATION, authorization);
    }
    let response =
        exchange(stream, request.body(Full::default()).map_err(|error| error.to_string())?).await?;
    if !response.status().is_success() {
        return Err(format!("it responds with {}", response.status()));
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(|error| error.to_string())?)))
}

async fn exchange(
    stream: Box<dyn Stream>,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, String> {
    let exchange = async {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // The connection's errors also fail the request or its body. It ends with them, or with the upgrade.
        tokio::spawn(connection.with_upgrades());
        sender.send_request(request).await
    };
    let response = timeout(STEP_TIMEOUT, exchange).await.map_err(|_| "the request timed out")?;
    response.map_err(|error| error.to_string())
}

async fn read_body(response: Response<Incoming>) -> Result<Bytes, DialError> {
    let body = timeout(STEP_TIMEOUT, Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect()).await;
    Ok(body.map_err(|_| failed("the response timed out"))?.map_err(failed)?.to_bytes())
}
