//! Links to the pages of templates.

use elpis_console_core::ui::url_encode;
use elpis_i18n::{html, tr};
use maud::Markup;

pub(crate) const PAGE: &str = "/templates";

pub(crate) fn page_url(name: &str) -> String {
    // `/templates/apply` is another page, and names ignore case.
    format!("{PAGE}/{}", url_encode(if name == "apply" { tr("Apply") } else { name }))
}

/// Renders a link to a template's page.
pub(crate) fn link(name: &str) -> Markup {
    html! { a href=(page_url(name)) { (name) } }
}
