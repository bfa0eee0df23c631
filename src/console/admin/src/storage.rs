//! Database size and free space.

pub(crate) mod api;
mod forecast;
pub(crate) mod page;
pub(crate) mod service;

use elpis_access::Permission::ViewSystem;
use elpis_api::database::{DatabaseInfo, DatabaseQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/storage", &SHOW, get(page::show))],
    manual: "how-to/full-disk",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("database show", GET "/api/v1/database", ViewSystem, api::show, NO_PARAMS,
        "Show the database's version, size and predicted size, and the time until the disks are full")
        .query::<DatabaseQuery>().response::<DatabaseInfo>();
}
