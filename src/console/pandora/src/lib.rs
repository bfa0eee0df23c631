//! Console features for moving from Pandora FMS.
#![forbid(unsafe_code)]
#![allow(missing_debug_implementations)] // only the console uses these types

mod compare;
mod import;
mod pandora_api;

use elpis_console_core::feature::Feature;

pub static FEATURES: &[&Feature] = &[&import::FEATURE, &compare::FEATURE, &pandora_api::FEATURE];
