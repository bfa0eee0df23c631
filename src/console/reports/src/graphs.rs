//! The series and axes of graphs.

pub mod axis;
pub mod series;
