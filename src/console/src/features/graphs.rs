//! Module history.

pub(crate) mod api;
pub(crate) mod chart;
pub(crate) mod page;
pub(crate) mod query;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{MODULE_ID, op, operations, query};
use axum::routing::get;
use elpis_monitor::Permission::Read;
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/modules/{id}/graph.svg", &DATA, get(page::download_svg))],
    ..Feature::EMPTY
};

operations! {
    DATA = op!("module data", GET "/api/v1/modules/{id}/data", Read, api::show,
        || vec![MODULE_ID, query("from", FieldType::Time, "Start time, as Unix seconds or a time such as 2h ago. Defaults to one day before the end"),
            query("to", FieldType::Time, "End time, in the same format as the start time. Defaults to now"),
            query("points", FieldType::Number, "Maximum number of points, from 1 to 5000"),
            query("format", FieldType::Text, "Output format: json (default) or csv")],
        "Show a module's history as a time series, with the minimum, average and maximum of each \
         interval");
}
