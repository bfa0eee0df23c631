//! Frames on the socket: a length of four bytes, then the message.

use serde::{Serialize, de::DeserializeOwned};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Largest message. A shard's checks travel whole, and an agent may have 65,535 of them.
const LARGEST: usize = 64 << 20;

/// Why a connection between a source and its judge ended.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The connection.
    #[error("the connection broke: {0}")]
    Io(#[from] io::Error),
    /// Its other end.
    #[error("a message cannot be read: {0}; is the other end of another version?")]
    Malformed(#[from] postcard::Error),
    /// A length that no message has.
    #[error("a message of {0} bytes was announced, {LARGEST} are possible")]
    TooLarge(usize),
    /// Another version.
    #[error("the other end speaks version {theirs}, this program version {ours}; update both")]
    Version {
        /// Of the other end.
        theirs: u16,
        /// Of this program.
        ours: u16,
    },
}

/// A message as bytes for the socket.
pub fn frame(message: &impl Serialize) -> Result<Vec<u8>, WireError> {
    let mut bytes = postcard::to_extend(message, vec![0; 4])?;
    let length = bytes.len() - 4;
    let announced = u32::try_from(length).ok().filter(|_| length <= LARGEST);
    bytes[..4].copy_from_slice(&announced.ok_or(WireError::TooLarge(length))?.to_be_bytes());
    Ok(bytes)
}

/// Reads messages from a stream, with one buffer for all.
#[derive(Debug)]
pub struct Frames<R> {
    stream: R,
    buffer: Vec<u8>,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// Of this stream.
    pub fn new(stream: R) -> Frames<R> {
        Frames { stream, buffer: Vec::new() }
    }

    /// The next message; `None` = the other end has closed. Not to be cancelled: half a message would be lost.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, WireError> {
        let length = match self.stream.read_u32().await {
            Ok(length) => length as usize,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if length > LARGEST {
            return Err(WireError::TooLarge(length));
        }
        // Grows with what really comes, not with what was announced.
        self.buffer.clear();
        (&mut self.stream).take(length as u64).read_to_end(&mut self.buffer).await?;
        if self.buffer.len() < length {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        let message = postcard::from_bytes(&self.buffer)?;
        // One large message must not keep its room for ever.
        if self.buffer.capacity() > 1 << 20 {
            self.buffer = Vec::new();
        }
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ToSource;

    #[tokio::test]
    async fn messages_come_whole_or_are_refused() {
        let mut bytes = frame(&ToSource::Taken(7)).unwrap();
        bytes.extend(frame(&ToSource::Judges(vec![1, 4095])).unwrap());
        let mut frames = Frames::new(&bytes[..]);
        assert_eq!(frames.next::<ToSource>().await.unwrap(), Some(ToSource::Taken(7)));
        assert_eq!(frames.next::<ToSource>().await.unwrap(), Some(ToSource::Judges(vec![1, 4095])));
        assert_eq!(frames.next::<ToSource>().await.unwrap(), None);
        let torn = &bytes[..bytes.len() - 1];
        let mut frames = Frames::new(torn);
        frames.next::<ToSource>().await.unwrap();
        assert!(matches!(frames.next::<ToSource>().await, Err(WireError::Io(_))));
        let mut frames = Frames::new(&[0xff; 8][..]);
        assert!(matches!(frames.next::<ToSource>().await, Err(WireError::TooLarge(_))));
        let mut frames = Frames::new(&[0, 0, 0, 2, 99, 99][..]);
        assert!(matches!(frames.next::<ToSource>().await, Err(WireError::Malformed(_))));
    }
}
