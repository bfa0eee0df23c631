//! HTTP/1.1 requests over a Unix socket, with size limits and timeouts. Used by the services' client and the
//! CLI.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::types::ErrorResponse;

/// Maximum size of a buffered response, in bytes.
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Timeout for a request by a service.
pub(crate) const SERVICE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a request by the CLI, which may have to wait for a Raft commit.
const CLI_TIMEOUT: Duration = Duration::from_secs(30);

/// A failed request to the node daemon.
#[derive(Debug, thiserror::Error)]
pub enum NodeApiError {
    #[error("cannot reach the node daemon at {path}: {source}; is `elpis node` running on this machine?")]
    Connect { path: PathBuf, source: std::io::Error },
    #[error(
        "timed out after {seconds} s waiting for the node daemon ({what}); it is hung or the machine is \
         overloaded"
    )]
    Timeout { what: String, seconds: u64 },
    #[error("the connection to the node daemon was interrupted: {0}; it may be restarting, so try again")]
    Interrupted(String),
    #[error("the node daemon rejected the request ({status}): {error}")]
    Refused { status: u16, error: String },
    #[error("cannot parse the node daemon's response: {0}; run the same version of both programs")]
    Malformed(String),
    #[error("this process has been superseded and must exit: {0}")]
    Superseded(String),
}

/// Sends a JSON request to `node.sock` and returns the JSON response.
pub async fn request<A: DeserializeOwned>(
    socket: &Path,
    method: Method,
    path: &str,
    body: Option<&(impl Serialize + Sync)>,
) -> Result<A, NodeApiError> {
    request_with_timeout(socket, method, path, body, CLI_TIMEOUT).await
}

/// Sends a POST request whose response may take up to `limit`.
pub async fn long_post<A: DeserializeOwned>(
    socket: &Path,
    path: &str,
    body: &(impl Serialize + Sync),
    limit: Duration,
) -> Result<A, NodeApiError> {
    request_with_timeout(socket, Method::POST, path, Some(body), limit).await
}

/// Sends a GET request and returns the response as unparsed text.
pub async fn request_text(socket: &Path, path: &str) -> Result<String, NodeApiError> {
    let work = async {
        let bytes = read_all(send(socket, Method::GET, path, None::<&()>).await?).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    match timeout(CLI_TIMEOUT, work).await {
        Ok(result) => result,
        Err(_) => Err(NodeApiError::Timeout { what: format!("GET {path}"), seconds: CLI_TIMEOUT.as_secs() }),
    }
}

/// Fetches a file of up to `max_bytes`, with the response headers. `limit` is the timeout for the whole request.
pub async fn download(
    socket: &Path,
    path: &str,
    max_bytes: usize,
    limit: Duration,
) -> Result<(HeaderMap, Bytes), NodeApiError> {
    let work = async {
        let response = send(socket, Method::GET, path, None::<&()>).await?;
        Ok((response.headers().clone(), read_up_to(response, max_bytes).await?))
    };
    match timeout(limit, work).await {
        Ok(result) => result,
        Err(_) => Err(NodeApiError::Timeout { what: format!("GET {path}"), seconds: limit.as_secs() }),
    }
}

/// Streams a large body, such as a file, and returns the JSON response. `limit` is the timeout for the whole
/// request.
pub async fn upload<A, B>(socket: &Path, path: &str, body: B, limit: Duration) -> Result<A, NodeApiError>
where
    A: DeserializeOwned,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let work = async {
        let response = send_body(socket, Method::PUT, path, body).await?;
        let bytes = read_all(response).await?;
        serde_json::from_slice(&bytes).map_err(|e| NodeApiError::Malformed(e.to_string()))
    };
    match timeout(limit, work).await {
        Ok(result) => result,
        Err(_) => Err(NodeApiError::Timeout { what: format!("PUT {path}"), seconds: limit.as_secs() }),
    }
}

/// Wraps a file as a streaming request body.
pub fn file_body(file: tokio::fs::File) -> impl Body<Data = Bytes, Error = std::io::Error> + Send + Unpin {
    use futures_util::TryStreamExt;
    http_body_util::StreamBody::new(tokio_util::io::ReaderStream::new(file).map_ok(Frame::data))
}

pub(crate) async fn request_with_timeout<A: DeserializeOwned>(
    socket: &Path,
    method: Method,
    path: &str,
    body: Option<&(impl Serialize + Sync)>,
    limit: Duration,
) -> Result<A, NodeApiError> {
    let what = format!("{method} {path}");
    let work = async {
        let response = send(socket, method, path, body).await?;
        let bytes = read_all(response).await?;
        serde_json::from_slice(&bytes).map_err(|e| NodeApiError::Malformed(e.to_string()))
    };
    match timeout(limit, work).await {
        Ok(result) => result,
        Err(_) => Err(NodeApiError::Timeout { what, seconds: limit.as_secs() }),
    }
}

/// A connection for requests that recur, because connecting costs both processes more than such a request.
#[derive(Default)]
pub(crate) struct KeptConnection(Option<http1::SendRequest<Full<Bytes>>>);

impl KeptConnection {
    /// Sends a service's request, and ignores the body of the response. After a failure, the next one connects again.
    pub(crate) async fn post(
        &mut self,
        socket: &Path,
        path: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<(), NodeApiError> {
        let work = async {
            let mut sender = match self.0.take().filter(http1::SendRequest::is_ready) {
                Some(sender) => sender,
                None => connect(socket).await?,
            };
            read_all(send_on(&mut sender, Method::POST, path, json_body(body)?).await?).await?;
            self.0 = Some(sender);
            Ok(())
        };
        timeout(SERVICE_TIMEOUT, work).await.unwrap_or_else(|_| {
            Err(NodeApiError::Timeout { what: format!("POST {path}"), seconds: SERVICE_TIMEOUT.as_secs() })
        })
    }
}

/// Opens a streaming response, such as the stream of lease updates. An error response is read and returned as
/// an error.
pub(crate) async fn open_stream(socket: &Path, path: &str) -> Result<Response<Incoming>, NodeApiError> {
    match timeout(SERVICE_TIMEOUT, send(socket, Method::GET, path, None::<&()>)).await {
        Ok(response) => response,
        Err(_) => {
            Err(NodeApiError::Timeout { what: format!("GET {path}"), seconds: SERVICE_TIMEOUT.as_secs() })
        }
    }
}

async fn send(
    socket: &Path,
    method: Method,
    path: &str,
    body: Option<&(impl Serialize + Sync)>,
) -> Result<Response<Incoming>, NodeApiError> {
    send_body(socket, method, path, body.map(json_body).transpose()?.unwrap_or_default()).await
}

fn json_body(body: &impl Serialize) -> Result<Full<Bytes>, NodeApiError> {
    serde_json::to_vec(body).map(Full::from).map_err(|e| NodeApiError::Malformed(e.to_string()))
}

async fn send_body<B>(
    socket: &Path,
    method: Method,
    path: &str,
    body: B,
) -> Result<Response<Incoming>, NodeApiError>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    send_on(&mut connect(socket).await?, method, path, body).await
}

async fn connect<B>(socket: &Path) -> Result<http1::SendRequest<B>, NodeApiError>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let stream = UnixStream::connect(socket)
        .await
        .map_err(|source| NodeApiError::Connect { path: socket.to_path_buf(), source })?;
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(interrupted)?;
    // The task ends when the sender and the response are dropped.
    tokio::spawn(async move {
        if let Err(e) = connection.await {
            tracing::debug!(error = %e, "connection to the node daemon closed");
        }
    });
    Ok(sender)
}

async fn send_on<B: Body + 'static>(
    sender: &mut http1::SendRequest<B>,
    method: Method,
    path: &str,
    body: B,
) -> Result<Response<Incoming>, NodeApiError> {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, "node")
        .header(CONTENT_TYPE, "application/json")
        .body(body)
        .map_err(|e| NodeApiError::Malformed(e.to_string()))?;
    let response = sender.send_request(request).await.map_err(interrupted)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let bytes = read_all(response).await?;
    let error = match serde_json::from_slice::<ErrorResponse>(&bytes) {
        Ok(parsed) => parsed.error,
        Err(_) => String::from_utf8_lossy(&bytes).chars().take(500).collect(),
    };
    if status == StatusCode::CONFLICT {
        return Err(NodeApiError::Superseded(error));
    }
    Err(NodeApiError::Refused { status: status.as_u16(), error })
}

async fn read_all(response: Response<Incoming>) -> Result<Bytes, NodeApiError> {
    read_up_to(response, MAX_RESPONSE_BYTES).await
}

async fn read_up_to(response: Response<Incoming>, max_bytes: usize) -> Result<Bytes, NodeApiError> {
    match Limited::new(response.into_body(), max_bytes).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(e) => Err(NodeApiError::Interrupted(e.to_string())),
    }
}

#[allow(clippy::needless_pass_by_value)] // `map_err` passes the error by value
fn interrupted(e: hyper::Error) -> NodeApiError {
    NodeApiError::Interrupted(e.to_string())
}
