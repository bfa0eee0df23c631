//! Sends one request on an open connection and reads the response.

use super::body::{Body, MAX_BODY_BYTES};
use super::connection::Stream;
use super::error::Error;
use super::timing::Timer;
use bytes::Bytes;
use elpis_monitor::check::http::Phase;
use http_body_util::{BodyExt, Full};
use hyper::{StatusCode, body::Incoming, ext::ReasonPhrase, header, http::response::Parts};
use hyper_util::rt::TokioIo;
use std::{error::Error as _, io};

const MAX_HEADERS: usize = 256;
const MAX_HEAD_BYTES: usize = 128 * 1024;

/// What to do with the body of a response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyUse {
    /// Close the connection without reading it.
    Skip,
    /// Read it to verify and time the transfer.
    Discard,
    Retain,
}

/// Sends the request. `body_use` decides from the head of the response whether its body is needed.
pub(super) async fn send(
    stream: Box<dyn Stream>,
    request: hyper::Request<Full<Bytes>>,
    timer: &mut Timer,
    body_use: impl FnOnce(&Parts) -> BodyUse,
) -> Result<(Parts, Body), Error> {
    let (mut sender, connection) = hyper::client::conn::http1::Builder::new()
        .title_case_headers(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .max_headers(MAX_HEADERS)
        .max_buf_size(MAX_HEAD_BYTES)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| head_error(&error))?;
    let mut exchange = std::pin::pin!(async {
        let response = timer.measure(Phase::Wait, sender.send_request(request)).await?;
        let (head, incoming) = response.map_err(|error| head_error(&error))?.into_parts();
        let body = match body_use(&head) {
            BodyUse::Skip => Body::new(&head.headers),
            body_use => timer.measure(Phase::Transfer, read_body(&head, incoming, body_use)).await??,
        };
        Ok((head, body))
    });
    tokio::select! {
        biased;
        result = &mut exchange => return result,
        // The connection passes its errors on to the response or its body.
        _ = connection => {}
    }
    exchange.await
}

async fn read_body(head: &Parts, mut incoming: Incoming, body_use: BodyUse) -> Result<Body, Error> {
    let is_framed = [header::CONTENT_LENGTH, header::TRANSFER_ENCODING]
        .iter()
        .any(|name| head.headers.contains_key(name));
    let (mut body, mut room) = (Body::new(&head.headers), MAX_BODY_BYTES);
    while let Some(frame) = incoming.frame().await {
        let data = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            Err(error)
                if io_error(&error).is_some_and(|error| error.kind() == io::ErrorKind::UnexpectedEof) =>
            {
                // Many servers end an unframed body by closing the connection without a TLS `close_notify`.
                if !is_framed {
                    break;
                }
                return Err(Error::target(
                    "response",
                    "the server closed the connection before the end of the body",
                ));
            }
            Err(error) => {
                return Err(Error::target("response", format!("cannot read the body: {}", cause(&error))));
            }
        };
        let length = data.len().min(room);
        if body_use == BodyUse::Retain {
            body.bytes.extend_from_slice(&data[..length]);
        }
        room -= length;
        if length < data.len() {
            body.is_truncated = true;
            break;
        }
    }
    Ok(body)
}

fn head_error(error: &hyper::Error) -> Error {
    let io_error = io_error(error);
    if io_error.is_some_and(crate::tcp::is_local_error) {
        return Error::local(format!("cannot send the request: {} on this node", cause(error)));
    }
    // With TLS 1.3, a server that rejects the client says so only after the handshake.
    if io_error.and_then(io::Error::get_ref).is_some_and(|inner| inner.is::<rustls::Error>()) {
        return Error::target("TLS", cause(error));
    }
    if error.is_incomplete_message()
        || io_error.is_some_and(|error| error.kind() == io::ErrorKind::UnexpectedEof)
    {
        Error::target("response", "the server closed the connection without a response")
    } else if error.is_parse() {
        Error::target("response", format!("not valid HTTP ({error}); check the URL's scheme and port"))
    } else {
        Error::target("response", cause(error))
    }
}

fn io_error(error: &hyper::Error) -> Option<&io::Error> {
    std::iter::successors(error.source(), |error| (*error).source()).find_map(|error| error.downcast_ref())
}

fn cause(error: &hyper::Error) -> String {
    io_error(error).map_or_else(|| error.to_string(), io::Error::to_string)
}

/// Returns a status code with its standard reason phrase, if it has one.
pub(super) fn describe_status(status: StatusCode) -> String {
    format!("{} {}", status.as_u16(), status.canonical_reason().unwrap_or_default()).trim_end().to_owned()
}

/// Returns the first line of a response, such as `HTTP/1.1 200 OK`.
pub(super) fn status_line(head: &Parts) -> String {
    let status = match head.extensions.get::<ReasonPhrase>() {
        Some(reason) => format!("{} {}", head.status.as_u16(), crate::pattern::text(reason.as_bytes())),
        None => describe_status(head.status),
    };
    format!("{:?} {}", head.version, status.trim_end())
}
