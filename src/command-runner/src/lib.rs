//! Programs that root put into a folder, run on behalf of a process that may not run them itself.
//!
//! ```text
//! who wants it run ── order ──► elpis run-command: a process of its own for each, as a user of its own
//!                  ◄─ ready ──  it may be run
//!                  ─── go ────► it begins
//!                  ◄─ exit ───  or it was killed after its time
//! ```
//!
//! Nothing begins before `go`, and whoever only wants to know does not say it. So whoever asked knows, when the connection
//! breaks, whether the program may have done its work.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod ask;
mod find;
mod serve;

pub use ask::{Ran, Runner, look, run};
pub use find::{Installed, installed};
pub use serve::{Rules, serve};

use serde::{Deserialize, Serialize};

/// Bytes of an order and of an answer.
const LONGEST: u64 = 1 << 20;

/// What is to be run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Name of the program's file.
    pub program: String,
    /// What it is given.
    pub arguments: Vec<String>,
    /// Its standard input.
    pub input: String,
    /// `ELPIS_IDEMPOTENCY_KEY`: the same when it is run again for the same.
    pub key: String,
    /// `ELPIS_POSSIBLE_REPEAT`: it may have been run for this before.
    pub is_repeat: bool,
}

/// What it begins at.
const GO: &str = "go\n";

/// One a line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    /// Nothing is run; why.
    Refused(String),
    /// It can begin, and will be killed after so many seconds.
    Ready(u64),
    /// With this code, and the end of what it said.
    Exit(i32, String),
    /// By this signal.
    Killed(i32, String),
    /// Its time was up, in seconds.
    Late(u64, String),
}
