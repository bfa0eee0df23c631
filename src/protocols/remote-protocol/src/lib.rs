//! The protocol between a console and a remote gateway, and the rules for what a gateway may connect to.
//!
//! Each connection to the gateway's Unix socket carries one [`Request`], followed by the messages and data of that
//! session. Closing the connection ends the session. Neither side buffers more than a frame, so a stalled browser
//! slows down only its own device.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod failure;
mod frame;
mod messages;
pub mod policy;

pub use failure::{Failure, FailureKind};
pub use frame::{Frame, FrameReader, FrameWriter, MAX_DATA_BYTES};
pub use messages::{
    ConsoleMessage, Destination, GatewayMessage, HostKey, Login, Prompt, Protocol, Question, Repeater,
    Request, Secret, TerminalSize, VERSION,
};
