//! Framing: one byte for the type (0 = JSON message, 1 = data), a 32-bit big-endian length, and the payload.

use bytes::{Buf, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{Error, ErrorKind, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The maximum payload of a frame. Longer data is split, and a longer message is an error.
pub const MAX_DATA_BYTES: usize = 64 * 1024;
const HEADER_BYTES: usize = 5;
const READ_BYTES: usize = 8 * 1024;
const MESSAGE: u8 = 0;
const DATA: u8 = 1;

/// A received frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame<M> {
    /// A control message.
    Message(M),
    /// Terminal or RFB data.
    Data(Bytes),
}

/// Reads frames from a stream.
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Wraps a stream.
    pub fn new(stream: R) -> FrameReader<R> {
        FrameReader { stream, buffer: BytesMut::new() }
    }

    /// Returns the next frame, or `None` if the stream ended between frames. This method is cancel safe.
    pub async fn read<M: DeserializeOwned>(&mut self) -> Result<Option<Frame<M>>> {
        loop {
            if let Some(frame) = decode(&mut self.buffer)? {
                return Ok(Some(frame));
            }
            self.buffer.reserve(READ_BYTES);
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return match self.buffer.is_empty() {
                    true => Ok(None),
                    false => Err(Error::new(ErrorKind::UnexpectedEof, "the connection ended within a frame")),
                };
            }
        }
    }
}

/// Removes the first frame from `buffer`, if it is complete.
fn decode<M: DeserializeOwned>(buffer: &mut BytesMut) -> Result<Option<Frame<M>>> {
    let Some(&[kind, a, b, c, d]) = buffer.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if length > MAX_DATA_BYTES || kind > DATA {
        return Err(Error::new(
            ErrorKind::InvalidData,
            format!("invalid frame: type {kind}, {length} bytes"),
        ));
    }
    if buffer.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    buffer.advance(HEADER_BYTES);
    let payload = buffer.split_to(length).freeze();
    if kind == DATA {
        return Ok(Some(Frame::Data(payload)));
    }
    // The parser's own message may quote the input, which can contain a password.
    let invalid = |error: serde_json::Error| {
        Error::new(ErrorKind::InvalidData, format!("invalid message at column {}", error.column()))
    };
    serde_json::from_slice(&payload).map(|message| Some(Frame::Message(message))).map_err(invalid)
}

/// Writes frames to a stream. Its methods flush. If one is cancelled, the next call first completes the frame that was
/// being written, so the stream remains valid.
#[derive(Debug)]
pub struct FrameWriter<W> {
    stream: W,
    unwritten: Bytes,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    /// Wraps a stream.
    pub fn new(stream: W) -> FrameWriter<W> {
        FrameWriter { stream, unwritten: Bytes::new() }
    }

    /// Writes a control message.
    pub async fn write_message(&mut self, message: &impl Serialize) -> Result<()> {
        let payload = serde_json::to_vec(message)?;
        if payload.len() > MAX_DATA_BYTES {
            let text =
                format!("the message has {} bytes, but the maximum is {MAX_DATA_BYTES}", payload.len());
            return Err(Error::new(ErrorKind::InvalidInput, text));
        }
        self.write_frame(MESSAGE, &payload).await
    }

    /// Writes data of any length.
    pub async fn write_data(&mut self, data: &[u8]) -> Result<()> {
        for chunk in data.chunks(MAX_DATA_BYTES) {
            self.write_frame(DATA, chunk).await?;
        }
        Ok(())
    }

    /// Ends the stream in this direction.
    pub async fn shutdown(&mut self) -> Result<()> {
        self.stream.write_all_buf(&mut self.unwritten).await?;
        self.stream.shutdown().await
    }

    async fn write_frame(&mut self, kind: u8, payload: &[u8]) -> Result<()> {
        self.stream.write_all_buf(&mut self.unwritten).await?;
        // A single write, so that a keystroke travels in one packet.
        self.unwritten = [&[kind][..], &(payload.len() as u32).to_be_bytes(), payload].concat().into();
        self.stream.write_all_buf(&mut self.unwritten).await?;
        // Frees the frame, which may contain a password.
        self.unwritten = Bytes::new();
        self.stream.flush().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConsoleMessage, TerminalSize};

    #[tokio::test]
    async fn frames_survive_fragmentation_and_long_data_is_split() {
        let (near, far) = tokio::io::duplex(3);
        let resize = ConsoleMessage::Resize(TerminalSize { columns: 80, rows: 24 });
        let sent = resize.clone();
        tokio::spawn(async move {
            let mut writer = FrameWriter::new(near);
            writer.write_message(&sent).await.unwrap();
            writer.write_data(&vec![7; MAX_DATA_BYTES + 1]).await.unwrap();
        });
        let mut reader = FrameReader::new(far);
        let mut frames = Vec::new();
        while let Some(frame) = reader.read().await.unwrap() {
            frames.push(frame);
        }
        let data = |length| Frame::Data(vec![7; length].into());
        assert_eq!(frames, [Frame::Message(resize), data(MAX_DATA_BYTES), data(1)]);
    }

    #[tokio::test]
    async fn a_cancelled_write_leaves_the_stream_valid() {
        let (near, far) = tokio::io::duplex(8);
        let mut writer = FrameWriter::new(near);
        tokio::select! {
            biased;
            _ = writer.write_data(b"longer than the pipe") => panic!("the write should block"),
            () = std::future::ready(()) => {}
        }
        tokio::spawn(async move { writer.write_message(&ConsoleMessage::AcceptHostKey).await.unwrap() });
        let mut reader = FrameReader::new(far);
        for expected in
            [Frame::Data("longer than the pipe".into()), Frame::Message(ConsoleMessage::AcceptHostKey)]
        {
            assert_eq!(reader.read().await.unwrap(), Some(expected));
        }
    }

    #[tokio::test]
    async fn invalid_frames_are_errors_that_do_not_quote_the_input() {
        for input in
            [&b"\x01\xff\xff\xff\xff"[..], b"\x09\0\0\0\0", b"\x01\0\0\0\x05ab", b"\0\0\0\0\x09\"hunter2\""]
        {
            let error = FrameReader::new(input).read::<ConsoleMessage>().await.unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
