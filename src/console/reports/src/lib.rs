//! The calculations behind reports, dashboards and graphs. They are pure: this crate uses the store's row types, but
//! has no runtime with which to query it.
#![forbid(unsafe_code)]
#![allow(missing_debug_implementations)] // only the console uses these types

pub mod availability;
pub mod graphs;
pub mod labels;
pub mod storage;
pub mod value;
pub mod widgets;
