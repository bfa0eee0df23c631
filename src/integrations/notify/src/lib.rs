//! Notifications: their content, and their delivery to each channel type.
//!
//! ```text
//! Settings ─► Sender ─┬─ Channel ─► Transport (channels/*) ─► Outcome
//!                     │                 ▲
//!                     └─ heartbeat      Notification (pure: title, text, HTML)
//! ```
//!
//! Nothing here uses the database, so a node can also send while the database is unavailable.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[cfg(panic = "abort")]
compile_error!("a panic in a transport must not stop notifications; build with a profile that unwinds");

mod body;
mod channels;
mod http;
mod notification;
mod redact;
mod sender;
mod snmp_engine;
mod sparkline;
mod transport;

pub use channels::email::Document;
pub use elpis_tls::outbound::OutboundSettings;
pub use notification::{Cause, Item, Notification};
pub use sender::{Channel, Sender, Settings, SmtpSettings};
pub use snmp_engine::{BootCounter, SnmpEngine};
pub use sparkline::Sparkline;
pub use transport::{Outcome, Properties, Retry, Transport};
