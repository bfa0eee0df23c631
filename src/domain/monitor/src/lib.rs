//! The monitoring model and its rules: evaluating values, changing states, deciding what to store, and
//! scheduling checks.
//!
//! Invariant: this crate uses no clock, socket, SQL, randomness or task. Functions take `now` and their
//! inputs, and return outcomes. Replaying the same samples, settings and times yields the same states and
//! events.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod agent_info;
pub mod alert;
mod auto_disable;
pub mod channel;
pub mod check;
pub mod clock;
mod clock_skew;
mod counter;
pub mod coverage;
pub mod cron;
pub mod custom_field;
pub mod delay;
mod discarded;
pub mod downsample;
mod event;
pub mod export;
mod flip_flop;
pub mod format;
mod global_settings;
pub mod graph;
pub mod host;
pub mod host_list;
mod late_samples;
pub mod missing_data;
mod model;
mod module_group;
mod module_type;
mod normalize;
mod pattern;
pub mod pinning;
pub mod plugin;
mod process;
mod reevaluate;
mod rollup;
pub mod safe_mode;
mod sample_sink;
pub mod schedule;
pub mod secret_url;
pub mod self_monitoring;
pub mod setting;
mod shard;
pub mod site;
pub mod state;
pub mod stored_text;
pub mod tags;
mod threshold;
mod threshold_parse;
mod threshold_preview;
mod threshold_range;
pub mod time;
pub mod trap;
pub mod usm;

pub use agent_info::{AgentInfo, Remark, normalize_name};
pub use auto_disable::auto_disable;
pub use clock_skew::{CLOCK_SKEW_WARNING_S, ClockSkewTracker, ReportTime, ReportTiming};
pub use counter::PolledCounter;
pub use event::{MAX_SAMPLE_AGE_S, agent_no_data_event, agent_resumed_event, format_with_precision};
pub use global_settings::{Context, GlobalSettings, NewAgentPolicy};
pub use late_samples::{
    AcceptedSample, DataGap, GapTracker, LateSampleChanges, RecentSeries, SampleKey, SampleMark, StoredSeries,
};
pub use missing_data::MissingData;
pub use model::*;
pub use module_type::{ModuleType, ValueKind};
pub use normalize::{format_five_decimals, parse_number};
pub use pattern::Pattern;
pub use process::{
    Outcome, UNCHANGED_STORE_INTERVAL_S, detect_unknown, effective_interval, process, process_error,
    process_polled, reevaluate_counter,
};
pub use reevaluate::reevaluate_thresholds;
pub use rollup::{RollupStatus, StatusCounts};
pub use sample_sink::{SampleRun, SampleSink};
pub use setting::{AgentOverrides, AgentSettings, SettingValues};
pub use shard::{SHARDS, Shard, data_file_prefix};
pub use threshold::{evaluate as evaluate_thresholds, parse_status_tag};
pub use threshold_parse::{RangeBound, is_legacy_parsable, parse_threshold_bound};
pub use threshold_preview::{ThresholdPreview, preview_counts};
