//! The node daemon's warnings on the Cluster page.

use elpis_console_core::ui::View;
use elpis_console_core::ui::format::with_code;
use elpis_console_core::ui::outage::join_names;
use elpis_i18n::{html, localize, trn};
use maud::Markup;

/// Returns the node and the profile if this is a warning that a node is too slow for the timing profile.
fn parse_slow_node(warning: &str) -> Option<(&str, &str)> {
    let (node, rest) = warning.split_once(" is too slow for profile ")?;
    Some((node, rest.split_once(':')?.0))
}

/// Renders the warnings. Those about slow nodes may last for a machine's whole life, so they share one line, which
/// can be dismissed until the profile changes.
pub(super) fn render(view: &View, warnings: &[String]) -> Markup {
    let (slow, others): (Vec<_>, Vec<_>) = warnings.iter().partition(|text| parse_slow_node(text).is_some());
    let (nodes, profiles): (Vec<_>, Vec<_>) = slow.iter().filter_map(|text| parse_slow_node(text)).unzip();
    let key =
        profiles.first().map(|profile| format!("slow nodes {profile}")).filter(|key| !view.is_dismissed(key));
    html! {
        @if !others.is_empty() { ul.note { @for text in others { li { (with_code(&localize(text))) } } } }
        @if let Some(key) = key {
            div.note.foldable {
                details #slow-nodes {
                    summary #slow-nodes-toggle { (trn!(nodes.len(), "{names} is too slow for the timing profile", "{names} are too slow for the timing profile", names = join_names(&nodes))) }
                    ul { @for text in slow { li { (with_code(&localize(text))) } } }
                }
                (view.dismiss_button(&key))
            }
        }
    }
}
