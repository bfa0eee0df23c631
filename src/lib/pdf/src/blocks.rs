//! The layout of each type of block.

mod axis;
mod legend;
pub(crate) mod line_chart;
mod logo;
pub(crate) mod metrics;
mod polyline;
pub(crate) mod prose;
pub(crate) mod table;
pub(crate) mod timeline;
