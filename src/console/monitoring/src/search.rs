//! Global search and keyboard shortcuts.

mod destinations;
pub(crate) mod page;
mod saved_objects;

use elpis_access::Permission::{SignedIn, View};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::Operation;
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    pages: &[page!("/search", &SEARCH, get(page::show)), page!("/keys", &SHORTCUTS, get(page::keys))],
    manual: "getting-started/console#search",
    ..Feature::EMPTY
};

static SEARCH: Operation = Operation::without_api("search", View);
static SHORTCUTS: Operation = Operation::without_api("keys", SignedIn);
