//! Links to the pages of templates.

use elpis_console_core::ui::url_encode;
use maud::{Markup, html};

pub(crate) const PAGE: &str = "/templates";

pub(crate) fn page_url(name: &str) -> String {
    format!("{PAGE}/{}", url_encode(name))
}

/// Renders a link to a template's page.
pub(crate) fn link(name: &str) -> Markup {
    html! { a href=(page_url(name)) { (name) } }
}
