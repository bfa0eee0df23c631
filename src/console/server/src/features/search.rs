//! Global search and keyboard shortcuts.

pub(crate) mod page;
mod saved_objects;

use crate::feature::{Feature, page};
use crate::http::operation::Operation;
use crate::http::routing::get;
use elpis_access::Permission::{SignedIn, View};

pub(super) static FEATURE: Feature = Feature {
    pages: &[page!("/search", &SEARCH, get(page::show)), page!("/keys", &SHORTCUTS, get(page::keys))],
    manual: "getting-started/console#search",
    ..Feature::EMPTY
};

static SEARCH: Operation = Operation::without_api("search", View);
static SHORTCUTS: Operation = Operation::without_api("keys", SignedIn);
