//! Console features for remote sessions.
#![forbid(unsafe_code)]
#![allow(missing_debug_implementations)] // only the console uses these types

mod remote_access;
mod remote_sessions;
mod remote_viewer;

use elpis_console_core::feature::Feature;

pub static FEATURES: &[&Feature] =
    &[&remote_access::FEATURE, &remote_sessions::FEATURE, &remote_viewer::FEATURE];
