//! Database size and free space.

pub(crate) mod api;
mod forecast;
pub(crate) mod page;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, op, operations};
use crate::http::routing::get;
use crate::ui::menu::{Menu, MenuEntry};
use elpis_access::Permission::ViewSystem;
use elpis_api::database::{DatabaseInfo, DatabaseQuery};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/storage", &SHOW, get(page::show))],
    menu: &[MenuEntry::new(Menu::Cluster, 30, "/cluster/storage", "Storage")],
    manual: "how-to/full-disk",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("database show", GET "/api/v1/database", ViewSystem, api::show, NO_PARAMS,
        "Show the database's version, size and predicted size, and the time until the disks are full")
        .query::<DatabaseQuery>().response::<DatabaseInfo>();
}
