//! Tests of the gateway against real servers, through its Unix socket.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers may panic")]

mod scripted_sshd;
mod server;
mod ssh_expired_password;
mod ssh_flow;
mod ssh_keys;
mod ssh_login;
mod ssh_session;
mod support;
mod telnet;
mod vnc;
