//! Table components shared by all pages: sortable column headers, selectable rows and pagination.

use super::layout::View;
use maud::{Markup, html};

/// A column header.
pub(crate) struct Head {
    label: &'static str,
    /// The URL that sorts by this column, and whether the table is currently sorted by it.
    sorts: Option<(String, bool)>,
    less: bool,
    wide: bool,
    num: bool,
}

impl Head {
    pub(crate) fn plain(label: &'static str) -> Head {
        Head { label, sorts: None, less: false, wide: false, num: false }
    }

    pub(crate) fn sorted(label: &'static str, way: String, now: bool) -> Head {
        Head { sorts: Some((way, now)), ..Head::plain(label) }
    }

    /// Hides the column on phones.
    pub(crate) fn less(self) -> Head {
        Head { less: true, ..self }
    }

    /// Hides the column in narrow windows.
    pub(crate) fn wide(self) -> Head {
        Head { wide: true, ..self }
    }

    pub(crate) fn num(self) -> Head {
        Head { num: true, ..self }
    }

    fn show(&self) -> Markup {
        let sort = self.sorts.as_ref().and_then(|(_, now)| now.then_some("descending"));
        html! {
            th.less[self.less].wide[self.wide].num[self.num] aria-sort=[sort] {
                @if let Some((way, _)) = &self.sorts { a href=(way) { (self.label) } } @else { (self.label) }
            }
        }
    }
}

/// Renders a table with selectable rows. Submitting the selection opens the bulk edit page at `edit_url`.
pub(crate) fn marked(view: &View, change: &str, what: &str, heads: &[Head], rows: &Markup) -> Markup {
    html! {
        form method="get" action=(change) {
            div.scroll { table {
                thead { tr { @if view.may_change() { th.mark { span.vh { "Select" } } } @for head in heads { (head.show()) } } }
                tbody { (rows) }
            } }
            @if view.may_change() {
                div.several role="group" aria-label={"Actions for the selected " (what)} { strong { "Selected:" } button.button { "Bulk edit…" } }
            }
        }
    }
}

/// Renders the checkbox cell at the start of a row.
pub(crate) fn mark_cell(view: &View, id: u32, name: &str) -> Markup {
    html! { @if view.may_change() { td.mark { input type="checkbox" name="id" value=(id) aria-label={"Select " (super::short(name, 80))}; } } }
}

/// Links to the previous and the next page.
pub(crate) struct Pager<'a> {
    pub(crate) page: u32,
    pub(crate) more: bool,
    pub(crate) way: &'a dyn Fn(u32) -> String,
}

impl Pager<'_> {
    pub(crate) fn show(&self) -> Markup {
        html! {
            @if self.more || self.page > 0 {
                nav.pager aria-label="Pagination" {
                    span { "Page " (self.page + 1) } span.end {}
                    @if self.page > 0 { a.button href=((self.way)(self.page - 1)) rel="prev" { "Previous" } }
                    @if self.more { a.button href=((self.way)(self.page + 1)) rel="next" { "Next" } }
                }
            }
        }
    }
}
