//! Sources of readings: servers that find something out and leave the rest to the judge of the agent's shard.
//!
//! A source is a folder here. It gets the judge's side from `elpis-source-api`: checks that it was given, or agents' and
//! modules' names, are all it knows. Invariant: no state of a module, no rule of monitoring, no SQL in this crate.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod network;
