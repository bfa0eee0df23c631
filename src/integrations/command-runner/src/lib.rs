//! Runs programs that users uploaded or root installed, on behalf of a process that is not allowed to run them
//! itself.
//!
//! ```text
//! client ── request ─► elpis run-command: one process per request, under a dedicated user
//!        ◄── ready ─── the program may be run
//!        ──── go ────► the program starts
//!        ◄── exit ──── or the program was killed after its time limit
//! ```
//!
//! Nothing starts before `go`, and a client that only checks a program never sends it. If the connection
//! breaks, the client therefore knows whether the program may have run.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod allowlist;
mod client;
mod server;

pub use allowlist::{InstalledCommand, installed, uploaded_hash};
pub use client::{RunOutcome, Runner, check, run};
pub use server::{RunPolicy, serve};

use serde::{Deserialize, Serialize};

/// Maximum size of a request or response, in bytes.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

/// A request to run a program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRequest {
    /// File name of the program.
    pub program: String,
    /// Command-line arguments.
    pub arguments: Vec<String>,
    /// Data for standard input.
    pub input: String,
    /// `ELPIS_IDEMPOTENCY_KEY`: stays the same when the same request is retried.
    pub key: String,
    /// `ELPIS_POSSIBLE_REPEAT`: whether the program may already have run for this request.
    pub is_repeat: bool,
}

/// The line that tells the runner to start the program.
const GO: &str = "go\n";

/// A response from the runner, sent as one line of JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Response {
    /// The program was not run, for this reason.
    Refused(String),
    /// The program can start, and will be killed after this many seconds.
    Ready(u64),
    /// The program exited with this code. Includes the end of its output.
    Exit(i32, String),
    /// The program was killed by this signal. Includes the end of its output.
    Killed(i32, String),
    /// The program exceeded this time limit, in seconds. Includes the end of its output.
    Late(u64, String),
}
