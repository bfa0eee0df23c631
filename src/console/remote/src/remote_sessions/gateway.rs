//! Connections to the gateway of this or another node.

use super::{relay, tunnel};
use elpis_console_core::app::App;
use elpis_remote_protocol::{Failure, FailureKind, Frame, FrameReader, FrameWriter, GatewayMessage, Request};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// How long it may take to reach a gateway.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a gateway may take for its first message. Its own timeouts for the device are shorter.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// A node whose gateway can be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GatewayNode {
    pub(super) name: String,
    /// The address of the node's console; `None` for this node.
    pub(super) console: Option<String>,
}

impl GatewayNode {
    pub(super) fn local(app: &App) -> GatewayNode {
        GatewayNode { name: app.link.welcome().name.clone(), console: None }
    }
}

pub(super) type GatewayReader = FrameReader<Box<dyn AsyncRead + Send + Sync + Unpin>>;
pub(super) type GatewayWriter = FrameWriter<Box<dyn AsyncWrite + Send + Sync + Unpin>>;

/// A connection that carries one request. Dropping it ends the session at the device.
pub(super) struct GatewayConnection {
    pub(super) node: String,
    pub(super) reader: GatewayReader,
    pub(super) writer: GatewayWriter,
    /// Carries the connection to another node, or the gateway's to a site.
    pub(super) tunnel: Option<AbortOnDropHandle<()>>,
}

impl GatewayConnection {
    fn new(
        node: &GatewayNode,
        stream: impl AsyncRead + AsyncWrite + Send + Sync + 'static,
        tunnel: Option<AbortOnDropHandle<()>>,
    ) -> GatewayConnection {
        let (reader, writer) = tokio::io::split(stream);
        GatewayConnection {
            node: node.name.clone(),
            reader: FrameReader::new(Box::new(reader)),
            writer: FrameWriter::new(Box::new(writer)),
            tunnel,
        }
    }
}

pub(super) fn unavailable(node: &str, why: impl std::fmt::Display) -> Failure {
    Failure::new(
        FailureKind::GatewayUnavailable,
        format!("the remote gateway of node {node} is unavailable: {why}"),
    )
}

pub(super) fn unexpected_message(node: &str) -> Failure {
    unavailable(node, "it sent an unexpected message, so it may run another release")
}

/// Returns the next frame. [`GatewayMessage::Failed`] and the end of the connection are errors.
pub(super) async fn read(reader: &mut GatewayReader, node: &str) -> Result<Frame<GatewayMessage>, Failure> {
    match reader.read().await {
        Ok(Some(Frame::Message(GatewayMessage::Failed(failure)))) => Err(failure),
        Ok(Some(frame)) => Ok(frame),
        Ok(None) => Err(unavailable(node, "the connection to it was lost")),
        Err(error) => Err(unavailable(node, error)),
    }
}

pub(super) async fn connect_local(app: &App) -> Result<UnixStream, String> {
    let path = &app.remote.gateway_socket;
    UnixStream::connect(path).await.map_err(|error| format!("cannot connect to {}: {error}", path.display()))
}

async fn connect(app: &App, node: &GatewayNode) -> Result<GatewayConnection, String> {
    let Some(address) = &node.console else {
        return Ok(GatewayConnection::new(node, connect_local(app).await?, None));
    };
    let peer = Box::pin(relay::connect(app, address)).await?;
    let ((near, far), name) = (tokio::io::duplex(tunnel::CHUNK_BYTES), node.name.clone());
    let task = tokio::spawn(async move {
        if let Err(error) = tunnel::run(far, peer).await {
            tracing::warn!(%error, node = name, "lost the connection to another node's remote gateway");
        }
    });
    Ok(GatewayConnection::new(node, near, Some(AbortOnDropHandle::new(task))))
}

/// Sends a request to a node's gateway, and returns the connection with the gateway's first message.
pub(super) async fn request(
    app: &App,
    node: &GatewayNode,
    request: &Request,
) -> Result<(GatewayConnection, GatewayMessage), Failure> {
    let name = node.name.as_str();
    let connected = timeout(CONNECT_TIMEOUT, connect(app, node)).await;
    let connected = connected.map_err(|_| unavailable(name, "the node does not respond"))?;
    let mut connection = connected.map_err(|why| unavailable(name, why))?;
    let exchange = async {
        connection.writer.write_message(request).await.map_err(|error| unavailable(name, error))?;
        read(&mut connection.reader, name).await
    };
    let response = timeout(RESPONSE_TIMEOUT, exchange).await;
    match response.map_err(|_| unavailable(name, "it does not respond"))?? {
        Frame::Message(message) => Ok((connection, message)),
        Frame::Data(_) => Err(unexpected_message(name)),
    }
}
