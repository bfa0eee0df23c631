//! Sources of readings: services that collect data and leave its evaluation to the data server that owns the
//! agent's shard.
//!
//! Each source is a module of this crate, and talks to the data server through `elpis-source-api`. A source
//! knows only its assigned checks, or the names of agents and modules. Invariant: this crate contains no
//! module state, no monitoring rules and no SQL.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod network;
pub mod runtime;
