//! The gateway's end of a connection from a console.

use elpis_remote_protocol::{
    ConsoleMessage, Failure, FailureKind, Frame, FrameReader, FrameWriter, GatewayMessage, HostKey, Prompt,
    Secret, TerminalSize,
};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio_util::sync::CancellationToken;

const HANG_UP_INTERVAL: Duration = Duration::from_secs(1);

/// A connection from a console. The halves are separate fields, so that a session can use both at once.
#[derive(Debug)]
pub(crate) struct ConsoleLink {
    pub(crate) reader: FrameReader<OwnedReadHalf>,
    pub(crate) writer: FrameWriter<OwnedWriteHalf>,
    /// The terminal's new size, if it changed while the gateway waited for the console during login.
    pub(crate) resized: Option<TerminalSize>,
    /// Cancelled when [`GatewayMessage::Connected`] is sent, which ends the login timeout.
    pub(crate) logging_in: CancellationToken,
}

impl ConsoleLink {
    pub(crate) fn new(stream: UnixStream) -> ConsoleLink {
        let (reader, writer) = stream.into_split();
        ConsoleLink {
            reader: FrameReader::new(reader),
            writer: FrameWriter::new(writer),
            resized: None,
            logging_in: CancellationToken::new(),
        }
    }

    /// Sends a message. [`GatewayMessage::Connected`] must be sent with this method.
    pub(crate) async fn send(&mut self, message: GatewayMessage) -> Result<(), Failure> {
        if matches!(message, GatewayMessage::Connected { .. }) {
            self.logging_in.cancel();
        }
        self.writer.write_message(&message).await.map_err(console_lost)
    }

    /// Asks the user, and returns exactly one response for each question.
    pub(crate) async fn prompt(&mut self, prompt: Prompt) -> Result<Vec<Secret>, Failure> {
        let expected = prompt.questions.len();
        self.send(GatewayMessage::Prompt(prompt)).await?;
        match self.receive_reply().await? {
            ConsoleMessage::Answer { responses } if responses.len() == expected => Ok(responses),
            ConsoleMessage::Answer { responses } => {
                Err(unexpected(&format!("{} responses to {expected} questions", responses.len())))
            }
            _ => Err(unexpected("another message instead of an answer")),
        }
    }

    /// Presents the device's key to the console, and returns `Ok` only if the console accepts it.
    pub(crate) async fn verify_host_key(&mut self, key: HostKey) -> Result<(), Failure> {
        self.send(GatewayMessage::HostKey(key)).await?;
        match self.receive_reply().await? {
            ConsoleMessage::AcceptHostKey => Ok(()),
            _ => Err(unexpected("another message instead of a decision on the host key")),
        }
    }

    /// Returns the next message other than a resize.
    async fn receive_reply(&mut self) -> Result<ConsoleMessage, Failure> {
        loop {
            match self.reader.read().await.map_err(console_lost)? {
                Some(Frame::Message(ConsoleMessage::Resize(size))) => self.resized = Some(size),
                Some(Frame::Message(message)) => return Ok(message),
                Some(Frame::Data(_)) => return Err(unexpected("data before the session was open")),
                None => return Err(console_closed()),
            }
        }
    }
}

/// Detects that a console has closed its connection, even while the session is not reading from it: when it waits for
/// a device that does not respond, or that accepts no more input.
#[derive(Debug)]
pub(crate) struct HangUpWatch(OwnedFd);

impl HangUpWatch {
    pub(crate) fn new(stream: &UnixStream) -> std::io::Result<HangUpWatch> {
        stream.as_fd().try_clone_to_owned().map(HangUpWatch)
    }

    /// Returns when the console has gone.
    pub(crate) async fn wait(self) {
        // With no events requested, `poll` reports only a hang-up or a socket error.
        while poll(&mut [PollFd::new(self.0.as_fd(), PollFlags::empty())], PollTimeout::ZERO) != Ok(1) {
            tokio::time::sleep(HANG_UP_INTERVAL).await;
        }
    }
}

/// Describes an error in reading from or writing to the console.
pub(crate) fn console_lost(error: impl std::fmt::Display) -> Failure {
    Failure::new(FailureKind::ConnectionLost, format!("the connection to the console failed: {error}"))
}

/// Describes the end of the console's stream.
pub(crate) fn console_closed() -> Failure {
    Failure::new(FailureKind::ConnectionLost, "the console closed the connection")
}

fn unexpected(what: &str) -> Failure {
    Failure::new(FailureKind::Other, format!("the console sent {what}"))
}
