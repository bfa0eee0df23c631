//! The tabs that link the trap pages.

use super::{LIST_FILTERS, LIST_RULES, LIST_SERVERS, LIST_USERS, SHOW_SETTINGS};
use elpis_console_core::ui::layout::View;
use maud::{Markup, html};

/// The label of the feature's entry in the main navigation.
pub(super) const NAV_ENTRY: &str = "Traps";

/// Renders the tabs that the user may open. `current` is the path of the selected one.
pub(super) fn render(view: &View, current: &str) -> Markup {
    let others = [
        ("/trap-rules", "Rules", &LIST_RULES),
        ("/trap-filters", "Filters", &LIST_FILTERS),
        ("/trap-users", "SNMPv3 users", &LIST_USERS),
        ("/trap-servers", "Servers", &LIST_SERVERS),
        ("/trap-settings", "Settings", &SHOW_SETTINGS),
    ];
    let others = others.into_iter().filter(|(_, _, operation)| view.caller.may_in_all_groups(operation));
    let tabs: Vec<_> =
        std::iter::once(("/traps", "Traps")).chain(others.map(|(path, label, _)| (path, label))).collect();
    html! {
        @if tabs.len() > 1 {
            nav.tabs.wrapping aria-label="Trap pages" {
                @for (path, label) in tabs { a href=(path) aria-current=[(path == current).then_some("page")] { (label) } }
            }
        }
    }
}
