//! The monitoring model and its rules: evaluating values, changing states, deciding what to store, and
//! scheduling checks.
//!
//! Invariant: this crate uses no clock, socket, SQL, randomness or task. Functions take `now` and their
//! inputs, and return outcomes. Replaying the same samples, settings and times yields the same states and
//! events.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod agent_info;
pub mod alert;
mod auto_disable;
pub mod channel;
mod clock_skew;
pub mod cron;
pub mod downsample;
mod event;
mod flip_flop;
pub mod format;
mod global_settings;
pub mod graph;
mod late_samples;
mod model;
mod module_type;
mod normalize;
mod pattern;
mod process;
mod reevaluate;
mod rollup;
pub mod safe_mode;
pub mod schedule;
pub mod self_monitoring;
pub mod setting;
mod shard;
mod threshold;
mod threshold_parse;
mod threshold_preview;
mod threshold_range;
pub mod time;

pub use access::{Right, Role};
pub use agent_info::{AgentInfo, Remark, plain_name};
pub use auto_disable::auto_disable;
pub use clock_skew::{FileTime, Past, Standing};
pub use event::{heard_agent, shown_value, silent_agent};
pub use global_settings::{Context, Settings};
pub use late_samples::{At, Curve, Joined, Silence, Taken};
pub use model::*;
pub use module_type::{Kind, ModuleType};
pub use normalize::{five_decimals, parse_number};
pub use pattern::Pattern;
pub use process::{Outcome, correct, detect_unknown, interval_of, process, process_error};
pub use reevaluate::rejudge;
pub use rollup::{Counts, Shown};
pub use setting::{AgentOwn, AgentSettings, Wanted};
pub use shard::{SHARDS, Shard, data_file_prefix};
pub use threshold::status_from_word;
pub use threshold_parse::{End, limit, was_read_before};
pub use threshold_preview::{Tried, tried};
