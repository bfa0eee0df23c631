//! Compares what Pandora FMS and Elpis observe while both run.

pub mod alerts;
pub mod modules;
