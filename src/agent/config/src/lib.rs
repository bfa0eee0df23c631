//! Parser for the software agent's configuration file, whose format is that of `pandora_agent.conf`.
//!
//! The crate does no I/O. [`parse`] never fails: problems are returned as [`Diagnostic`]s, and an error drops
//! only the affected module or token. Diagnostics name tokens and modules but do not quote values, which may
//! contain passwords.

mod block;
mod case_folding;
mod condition;
mod crontab;
mod delivery;
mod diagnostic;
mod globals;
mod identity;
mod lines;
mod macros;
mod module;
mod parser;
mod pattern;
mod runtime;
mod server_options;
mod settings;
mod tokens;
mod values;
mod windows;

pub use condition::{Comparison, Condition, ConditionalCommand};
pub use crontab::Crontab;
pub use diagnostic::{Diagnostic, Severity};
pub use module::{AbsoluteInterval, Module, Source};
pub use parser::{REMOTE_FILE, ReadIncludes, parse, parse_remote, parse_with_remote};
pub use pattern::Pattern;
pub use settings::{Address, Buffer, Config, Delivery, Identity, Protocol, Runtime, SecondaryMode, Server};
pub use values::host_and_port;
pub use windows::{EventFilter, EventType};
