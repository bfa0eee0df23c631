//! x

pub(crate) mod availability;
pub(crate) mod graphs;
pub(crate) mod labels;
pub(crate) mod storage;
pub(crate) mod value;
pub(crate) mod widgets;
