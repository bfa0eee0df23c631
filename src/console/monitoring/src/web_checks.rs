//! Monitored URLs: their list, and a page for each.

pub(crate) mod list_page;
pub(crate) mod page;
pub(crate) mod period;
pub(crate) mod site;

use crate::modules::{LIST, SHOW};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    pages: &[
        page!("/web-checks", &LIST, get(list_page::show)),
        page!("/web-checks/{id}", &SHOW, get(page::show)),
    ],
    manual: "how-to/web-checks",
    ..Feature::EMPTY
};
