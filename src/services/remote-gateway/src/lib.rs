//! The remote gateway, which opens SSH, Telnet and VNC connections on behalf of a console.
//!
//! The gateway is stateless and listens only on a Unix socket. The console does all authorization, auditing, host key
//! pinning and recording; [`elpis_remote_protocol`] describes the interface between the two.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod console_link;
mod dial;
mod server;
mod ssh;
mod telnet;
mod vnc;

pub use dial::dial;
pub use server::{GatewayConfig, serve};
