//! Performs a handshake without authentication with the browser, and then forwards RFB in both directions at once.

use super::connection::Connection;
use super::greeting::Version;
use super::security;
use crate::console_link::{ConsoleLink, console_closed, console_lost};
use bytes::{Bytes, BytesMut};
use elpis_remote_protocol::{ConsoleMessage, Failure, FailureKind, Frame, FrameReader, MAX_DATA_BYTES};
use std::io::{Error, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::oneshot;
use tokio::time::timeout;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the server may accept no input. While input is backed up, the gateway cannot notice that the user has left.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs until either side ends the session.
pub(super) async fn run(connection: Connection, link: &mut ConsoleLink) -> Result<String, Failure> {
    let first_input = timeout(HANDSHAKE_TIMEOUT, greet_browser(link)).await.map_err(|_| {
        let message = format!(
            "the browser did not complete the VNC handshake within {} s",
            HANDSHAKE_TIMEOUT.as_secs()
        );
        Failure::new(FailureKind::ConnectionLost, message)
    })??;
    let peer = connection.peer;
    let (mut from_server, to_server) = tokio::io::split(connection.stream);
    let (report_failure, mut input_failure) = oneshot::channel();
    let input = async {
        let failure = forward_input(first_input, &mut link.reader, to_server, &peer).await;
        // The output ends the session, so that it is never cancelled within a frame.
        report_failure.send(failure).ok();
        std::future::pending().await
    };
    let output = async {
        let mut buffer = vec![0; MAX_DATA_BYTES];
        loop {
            let result = tokio::select! {
                result = from_server.read(&mut buffer) => result,
                Ok(failure) = &mut input_failure => return Err(failure),
            };
            match result {
                Ok(length @ 1..) => link.writer.write_data(&buffer[..length]).await.map_err(console_lost)?,
                // Servers often close without ending TLS, or with pointer events unread.
                Err(error) if !is_closed(&error) => return Err(server_lost(&peer, &error)),
                _ => return Ok("the VNC server closed the connection".to_owned()),
            }
        }
    };
    tokio::select! {
        result = output => result,
        result = input => result,
    }
}

/// Offers RFB 3.8 with the security type None. Returns the bytes that the browser sent after the handshake.
async fn greet_browser(link: &mut ConsoleLink) -> Result<Bytes, Failure> {
    let (version, none) = (Version::V3_8.greeting(), security::NONE as u8);
    let mut received = BytesMut::new();
    for (offer, expected) in [(&version[..], &version[..]), (&[1, none], &[none])] {
        link.writer.write_data(offer).await.map_err(console_lost)?;
        while received.len() < expected.len() {
            received.extend_from_slice(&read_data(&mut link.reader).await?);
        }
        if received.split_to(expected.len()) != expected {
            let message = "the browser did not accept RFB 3.8 with the security type None";
            return Err(Failure::new(FailureKind::Other, message));
        }
    }
    let success = 0_u32.to_be_bytes();
    link.writer.write_data(&success).await.map_err(console_lost)?;
    Ok(received.freeze())
}

/// Forwards the browser's messages, and returns why that has ended.
async fn forward_input(
    mut data: Bytes,
    console: &mut FrameReader<OwnedReadHalf>,
    mut server: impl AsyncWrite + Unpin,
    peer: &str,
) -> Failure {
    loop {
        let write = async {
            server.write_all(&data).await?;
            server.flush().await
        };
        match timeout(WRITE_TIMEOUT, write).await {
            Ok(Err(error)) if !is_closed(&error) => return server_lost(peer, &error),
            // If the server has closed the connection, reading delivers its last output and then ends the session.
            Ok(_) => {}
            Err(_) => {
                let message = format!("{peer} accepted no input for {} s", WRITE_TIMEOUT.as_secs());
                return Failure::new(FailureKind::ConnectionLost, message);
            }
        }
        data = match read_data(console).await {
            Ok(data) => data,
            Err(failure) => return failure,
        };
    }
}

/// Returns the next data from the browser. Control messages, such as a terminal's size, do not apply to VNC.
async fn read_data(console: &mut FrameReader<OwnedReadHalf>) -> Result<Bytes, Failure> {
    loop {
        let frame = console.read::<ConsoleMessage>().await.map_err(console_lost)?;
        if let Frame::Data(data) = frame.ok_or_else(console_closed)? {
            return Ok(data);
        }
    }
}

fn is_closed(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}

fn server_lost(peer: &str, error: &Error) -> Failure {
    Failure::new(FailureKind::ConnectionLost, format!("the connection to {peer} failed: {error}"))
}
