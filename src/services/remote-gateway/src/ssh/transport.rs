//! The stream on which `russh` runs.

use super::greeting::CLIENT_ID;
use bytes::Bytes;
use std::io::{ErrorKind, Result};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// A connection on which the identification strings have already been exchanged.
///
/// `russh` insists on performing that exchange, so the server's part is replayed and the client's is discarded. It
/// also owns the stream in a task that cannot be aborted, so all I/O fails once a token is cancelled.
pub(super) struct Transport {
    stream: TcpStream,
    replay: Bytes,
    bytes_to_discard: usize,
    aborted: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Set whenever data arrives from the server.
    has_input: watch::Sender<bool>,
}

impl Transport {
    pub(super) fn new(
        stream: TcpStream,
        received: Bytes,
        abort: CancellationToken,
        has_input: watch::Sender<bool>,
    ) -> Transport {
        let bytes_to_discard = CLIENT_ID.len() + "\r\n".len();
        Transport {
            stream,
            replay: received,
            bytes_to_discard,
            aborted: Box::pin(abort.cancelled_owned()),
            has_input,
        }
    }

    fn check_aborted(&mut self, context: &mut Context<'_>) -> Result<()> {
        match self.aborted.as_mut().poll(context) {
            Poll::Ready(()) => Err(ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        self.check_aborted(context)?;
        if self.replay.is_empty() {
            let filled = buffer.filled().len();
            let result = Pin::new(&mut self.stream).poll_read(context, buffer);
            if buffer.filled().len() > filled {
                self.has_input.send_if_modified(|has_input| !std::mem::replace(has_input, true));
            }
            return result;
        }
        let length = self.replay.len().min(buffer.remaining());
        buffer.put_slice(&self.replay.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<Result<usize>> {
        self.check_aborted(context)?;
        if self.bytes_to_discard == 0 {
            return Pin::new(&mut self.stream).poll_write(context, data);
        }
        let length = self.bytes_to_discard.min(data.len());
        self.bytes_to_discard -= length;
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        // This fails if the server has reset the connection, and `russh` would then drop the server's reason.
        Pin::new(&mut self.stream).poll_shutdown(context).map(|_| Ok(()))
    }
}
