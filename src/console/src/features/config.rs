//! Configuration export and import.

pub(crate) mod api;

use crate::feature::Feature;
use crate::http::operation::{NO_PARAMS, op, operations};
use elpis_api::common::Changes;
use elpis_api::config::{ConfigExport, Document, ExportQuery};
use elpis_monitor::Permission::{Change, Read};

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    EXPORT = op!("config export", GET "/api/v1/config", Read, api::export, NO_PARAMS,
        "Export groups, agents, checks and thresholds as one document")
        .query::<ExportQuery>().response::<ConfigExport>();
    APPLY = op!("config apply", POST "/api/v1/config", Change, api::apply, NO_PARAMS,
        "Apply a configuration document; anything that it omits is left unchanged")
        .body::<Document>().response::<Changes>();
}
