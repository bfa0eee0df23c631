//! Inserts events.

pub(crate) mod validation;
