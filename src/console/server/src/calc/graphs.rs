//! The series and axes of graphs.

pub(crate) mod axis;
pub(crate) mod series;
