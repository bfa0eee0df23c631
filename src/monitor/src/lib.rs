//! The monitoring model and its rules: evaluating values, changing states, deciding what to store, and
//! scheduling checks.
//!
//! Invariant: this crate uses no clock, socket, SQL, randomness or task. Functions take `now` and their
//! inputs, and return outcomes. Replaying the same samples, settings and times yields the same states and
//! events.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
pub mod alert;
mod auto_disable;
pub mod channel;
mod clean;
mod clock;
pub mod compact;
pub mod cron;
mod curve;
mod event;
mod flip_flop;
pub mod graph;
mod info;
mod judge;
mod kind;
mod limit;
mod model;
mod pattern;
mod process;
mod range;
mod rejudge;
mod rollup;
pub mod safe_mode;
pub mod schedule;
pub mod self_monitoring;
pub mod setting;
mod settings;
mod shard;
pub mod time;
mod tried;
pub mod words;

pub use access::{Right, Role};
pub use auto_disable::auto_disable;
pub use clean::{five_decimals, parse_number};
pub use clock::{FileTime, Past, Standing};
pub use curve::{At, Curve, Joined, Silence, Taken};
pub use event::{heard_agent, shown_value, silent_agent};
pub use info::{AgentInfo, Remark, plain_name};
pub use judge::status_from_word;
pub use kind::{Kind, ModuleType};
pub use limit::{End, limit, was_read_before};
pub use model::*;
pub use pattern::Pattern;
pub use process::{Outcome, correct, detect_unknown, interval_of, process, process_error};
pub use rejudge::rejudge;
pub use rollup::{Counts, Shown};
pub use setting::{AgentOwn, AgentSettings, Wanted};
pub use settings::{Context, Settings};
pub use shard::{SHARDS, Shard, data_file_prefix};
pub use tried::{Tried, tried};
