//! Message framing on the socket: a four-byte length followed by the message.

use serde::{Serialize, de::DeserializeOwned};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Maximum message size, in bytes. A shard's checks are sent in one message, and one agent can have 65,535
/// checks.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The reason why a connection between a source and a data server ended.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
    /// The peer sent a message that cannot be decoded.
    #[error("cannot decode a message: {0:?}; the peer may be running a different version")]
    Malformed(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, !>),
    /// A message cannot be encoded.
    #[error("cannot encode a message: {0}")]
    Unencodable(#[from] postcard::SerializerError<!, !>),
    /// A message exceeds the maximum size.
    #[error("a message of {0} bytes exceeds the limit")]
    TooLarge(usize),
    /// The peer uses a different protocol version.
    #[error(
        "the peer uses protocol version {theirs}, but this process uses version {ours}; update both to the \
         same version"
    )]
    Version {
        /// The peer's version.
        theirs: u16,
        /// This process's version.
        ours: u16,
    },
}

/// Encodes a message as a length-prefixed frame.
pub fn encode_frame(message: &impl Serialize) -> Result<Vec<u8>, WireError> {
    let mut bytes = vec![0; 4];
    postcard::to_extend(message, &mut bytes)?;
    let length = bytes.len() - 4;
    let prefix = u32::try_from(length).ok().filter(|_| length <= MAX_MESSAGE_BYTES);
    bytes[..4].copy_from_slice(&prefix.ok_or(WireError::TooLarge(length))?.to_be_bytes());
    Ok(bytes)
}

/// Reads framed messages from a stream, reusing one buffer.
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    buffer: Vec<u8>,
    last_len: usize,
    max_bytes: usize,
    /// The longest time for which the peer may send nothing.
    max_silence: Option<Duration>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader for `stream`.
    pub fn new(stream: R) -> FrameReader<R> {
        FrameReader {
            stream,
            buffer: Vec::new(),
            last_len: 0,
            max_bytes: MAX_MESSAGE_BYTES,
            max_silence: None,
        }
    }

    /// Lowers the maximum size of a message.
    #[must_use]
    pub fn with_max_bytes(self, max_bytes: usize) -> FrameReader<R> {
        FrameReader { max_bytes, ..self }
    }

    /// Makes reading fail if no byte arrives for this long. A large message on a slow link may take longer.
    #[must_use]
    pub fn with_max_silence(self, max_silence: Duration) -> FrameReader<R> {
        FrameReader { max_silence: Some(max_silence), ..self }
    }

    /// Returns the size of the last message, in bytes.
    pub fn last_len(&self) -> usize {
        self.last_len
    }

    /// Reads the next message, or returns `None` if the peer has closed the connection. This method is not
    /// cancel safe: a partially read message would be lost.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, WireError> {
        let length = match within(self.max_silence, self.stream.read_u32()).await {
            Ok(length) => length as usize,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if length > self.max_bytes {
            return Err(WireError::TooLarge(length));
        }
        // Grow the buffer as data arrives, rather than trusting the announced length.
        self.buffer.clear();
        self.last_len = length;
        let mut content = (&mut self.stream).take(length as u64);
        while self.buffer.len() < length {
            self.buffer.reserve((length - self.buffer.len()).min(64 << 10));
            if within(self.max_silence, content.read_buf(&mut self.buffer)).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        let message = postcard::from_bytes(&self.buffer)?;
        // Release the buffer after an unusually large message.
        if self.buffer.capacity() > 1 << 20 {
            self.buffer = Vec::new();
        }
        Ok(Some(message))
    }
}

async fn within<T>(limit: Option<Duration>, read: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let Some(limit) = limit else { return read.await };
    let silence =
        || io::Error::new(io::ErrorKind::TimedOut, format!("nothing arrived for {} s", limit.as_secs()));
    tokio::time::timeout(limit, read).await.unwrap_or_else(|_| Err(silence()))
}

/// Encodes a value for the payload of a message, or for a file.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>, WireError> {
    let mut bytes = Vec::new();
    postcard::to_extend(value, &mut bytes)?;
    Ok(bytes)
}

/// Decodes the result of [`encode`].
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    Ok(postcard::from_bytes(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ToSource;

    #[tokio::test]
    async fn reads_complete_messages_and_rejects_invalid_frames() {
        let mut bytes = encode_frame(&ToSource::Committed(7)).unwrap();
        bytes.extend(encode_frame(&ToSource::Accepting(vec![1, 4095])).unwrap());
        let mut frames = FrameReader::new(&bytes[..]);
        assert_eq!(frames.next::<ToSource>().await.unwrap(), Some(ToSource::Committed(7)));
        assert_eq!(frames.next::<ToSource>().await.unwrap(), Some(ToSource::Accepting(vec![1, 4095])));
        assert_eq!(frames.next::<ToSource>().await.unwrap(), None);
        let truncated = &bytes[..bytes.len() - 1];
        let mut frames = FrameReader::new(truncated);
        frames.next::<ToSource>().await.unwrap();
        assert!(matches!(frames.next::<ToSource>().await, Err(WireError::Io(_))));
        let mut frames = FrameReader::new(&[0xff; 8][..]);
        assert!(matches!(frames.next::<ToSource>().await, Err(WireError::TooLarge(_))));
        let mut frames = FrameReader::new(&[0, 0, 0, 2, 99, 99][..]);
        assert!(matches!(frames.next::<ToSource>().await, Err(WireError::Malformed(_))));
    }
}
