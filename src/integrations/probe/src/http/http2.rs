//! One request in HTTP/2. The connection is driven by the check's own task, so it ends with the check.

use super::body::Body;
use super::head::{Head, MAX_HEAD_BYTES};
use super::request::Message;
use crate::tls::Stream;
use h2::{Reason, RecvStream, client};
use http::{Uri, header};
use std::io;

/// Large enough that flow control does not add round trips to the measured time.
const WINDOW_BYTES: u32 = 1024 * 1024;
/// Headers that HTTP/2 forbids, or replaces by a pseudo-header.
const HTTP1_HEADERS: [&str; 5] = ["connection", "host", "keep-alive", "proxy-connection", "upgrade"];

/// A connection, until it has ended.
struct Connection(Option<Box<client::Connection<Box<dyn Stream>>>>);

/// A response whose body has not been read.
pub(super) struct Incoming {
    connection: Connection,
    data: RecvStream,
}

pub(super) async fn send(stream: Box<dyn Stream>, message: &Message) -> io::Result<(Head, Incoming)> {
    let request = encode(message).map_err(io::Error::other)?;
    let mut builder = client::Builder::new();
    builder.enable_push(false).max_header_list_size(MAX_HEAD_BYTES);
    builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
    let (mut sender, connection) = builder.handshake(stream).await.map_err(to_io_error)?;
    let mut connection = Connection(Some(Box::new(connection)));
    let (response, mut upload) =
        sender.send_request(request, message.body.is_empty()).map_err(to_io_error)?;
    if !message.body.is_empty() {
        upload.send_data(message.body.clone(), true).map_err(to_io_error)?;
    }
    let (parts, data) = connection.drive(response).await?.into_parts();
    let reason = parts.status.canonical_reason().unwrap_or_default().to_owned();
    let head = Head { version: "HTTP/2".to_owned(), status: parts.status, reason, headers: parts.headers };
    Ok((head, Incoming { connection, data }))
}

fn encode(message: &Message) -> http::Result<http::Request<()>> {
    let host = message.headers.get(header::HOST).map(header::HeaderValue::as_bytes).unwrap_or_default();
    let uri =
        Uri::builder().scheme("https").authority(host).path_and_query(message.target.as_str()).build()?;
    let mut request = http::Request::builder().method(&message.method).uri(uri);
    for (name, value) in &message.headers {
        if !HTTP1_HEADERS.contains(&name.as_str()) && (name != header::TE || value == "trailers") {
            request = request.header(name, value);
        }
    }
    request.body(())
}

impl Connection {
    /// Reads and writes frames until `work` is complete.
    async fn drive<T>(&mut self, work: impl Future<Output = Result<T, h2::Error>>) -> io::Result<T> {
        let mut work = std::pin::pin!(work);
        let ended = match &mut self.0 {
            Some(connection) => tokio::select! {
                biased;
                ended = connection => ended,
                result = &mut work => return result.map_err(to_io_error),
            },
            None => Ok(()),
        };
        self.0 = None;
        // What arrived before the end is still readable.
        work.await.map_err(|error| match ended {
            Err(cause) if error.is_io() => to_io_error(cause),
            _ => to_io_error(error),
        })
    }
}

impl Incoming {
    /// Reads until the body ends or is full.
    pub(super) async fn read_into(&mut self, body: &mut Body) -> io::Result<()> {
        let Incoming { connection, data } = self;
        let reading = async {
            while !body.is_cut()
                && !data.is_end_stream()
                && let Some(bytes) = data.data().await.transpose()?
            {
                body.push(&bytes);
                data.flow_control().release_capacity(bytes.len())?;
            }
            Ok(())
        };
        connection.drive(reading).await
    }
}

fn to_io_error(error: h2::Error) -> io::Error {
    if error.is_io() {
        error.into_io().unwrap_or_else(|| io::ErrorKind::Other.into())
    } else {
        io::Error::other(error)
    }
}

/// Returns whether the server declined the request without acting on it.
pub(super) fn is_declined(error: &io::Error) -> bool {
    let reason = error.get_ref().and_then(|inner| inner.downcast_ref::<h2::Error>()?.reason());
    matches!(reason, Some(Reason::HTTP_1_1_REQUIRED | Reason::REFUSED_STREAM | Reason::INADEQUATE_SECURITY))
}
