//! What the software agent and the cluster exchange: keys, signatures, the messages of the agents' HTTPS API, and
//! encrypted remote configurations. No I/O, and it builds for every platform of the agent.
//!
//! Agents are updated independently of the cluster, so everything here is a released interface: add optional fields,
//! and never change a format.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod keys;
pub mod messages;
mod pin;
pub mod remote_config;
pub mod report;
pub mod request;
pub mod update;

pub use keys::{DecryptionKey, EncryptionKey, PublicKey, SigningKey, sha256_hex};
pub use pin::Pin;

/// The TLS server name for which every node presents the cluster's agent endpoint certificate, on the console's port
/// and on the Tentacle port. It is never resolved.
pub const SERVER_NAME: &str = "agents.elpis.internal";

/// An error in creating or verifying a key, signature or encrypted message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The named item does not have the expected format.
    #[error("the {0} is malformed")]
    Malformed(&'static str),
    /// The content was changed after signing, or another key signed it.
    #[error("the signature does not match the content")]
    BadSignature,
    /// The message is encrypted to another key.
    #[error("the content is encrypted to another key; enroll the agent again")]
    WrongRecipient,
    /// The cryptography library failed, for example for lack of random numbers.
    #[error("a cryptographic operation failed")]
    Crypto,
}

impl From<aws_lc_rs::error::Unspecified> for ProtocolError {
    fn from(_: aws_lc_rs::error::Unspecified) -> ProtocolError {
        ProtocolError::Crypto
    }
}
