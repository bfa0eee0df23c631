//! The links that set a graph's overlays, or add it to other pages. `extra` holds a page's other query parameters.

use super::picker::{Params, url};
use super::query::{GraphOptions, OVERLAYS, Overlay};
use elpis_console_core::ui::layout::View;
use elpis_i18n::{html, tr, tr_in};
use elpis_monitor::ModuleId;
use maud::Html;

pub(super) fn overlay_switches(options: &GraphOptions, has_state_bars: bool) -> Html {
    let overlays = OVERLAYS.into_iter().filter(|(overlay, ..)| {
        !(has_state_bars && matches!(overlay, Overlay::Thresholds | Overlay::Percentile))
    });
    html! { nav.switches aria-label="Graph overlays" { @for (overlay, ..) in overlays { (switch(options, overlay, &[])) } } }
}

/// Renders a link that turns an overlay on or off, or nothing if the overlay does not apply to the time range.
pub(super) fn switch(options: &GraphOptions, overlay: Overlay, extra: Params<'_>) -> Html {
    let (is_on, weeks) = (options.shows(overlay), options.comparison_weeks());
    let label = match overlay {
        Overlay::Thresholds => tr("Thresholds").to_owned(),
        Overlay::Unknown => tr("Unknown periods").to_owned(),
        Overlay::Events => tr("Events").to_owned(),
        Overlay::Alerts => tr("Alerts").to_owned(),
        Overlay::Percentile => tr("95th percentile").to_owned(),
        Overlay::Earlier if weeks == 1 => tr("Previous week").to_owned(),
        // Few installations retain enough data to compare ranges of more than a year.
        Overlay::Earlier if weeks > 53 && !is_on => return html! {},
        Overlay::Earlier => tr!("{weeks} weeks earlier"),
        Overlay::LiveRefresh if !options.range.is_ongoing() => return html! {},
        Overlay::LiveRefresh => tr("Live refresh").to_owned(),
    };
    let params = [options.toggled(overlay).overlay_params().as_slice(), extra].concat();
    html! {
        a.on[is_on] id={"overlay-" (overlay as u8)} href=(url(&options.range, &params)) { (label) span.vh { ": " (if is_on { tr_in("switch", "on") } else { tr_in("switch", "off") }) } }
    }
}

pub(super) fn damage_notice() -> Html {
    html! { p.note role="status" { "Some values are missing: their stored samples are damaged." } }
}

pub(super) fn discard_notice() -> Html {
    html! { p.note role="status" { "Some values are missing: their stored samples were damaged and discarded." } }
}

pub(super) fn history_unavailable_notice() -> Html {
    html! { p.note role="status" { strong { "The history database is unreachable. " } "Older samples or events are missing until it is available again." } }
}

pub(crate) fn join_ids(ids: &[ModuleId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Renders the link that opens the form with these modules and a time range of `range_s` seconds.
pub(crate) fn save_link(view: &View, modules: &[ModuleId], range_s: i64) -> Html {
    html! { @if view.may_open("/graphs/new") {
        a href={"/graphs/new?modules=" (join_ids(modules)) "&range=" (range_s.max(60))} { "Save graph…" }
    } }
}

/// Returns the URL of the dialog that adds the saved graph, or else these modules, to a dashboard, if the user may.
pub(super) fn add_to_dashboard_url(
    view: &View,
    saved_graph: Option<u32>,
    modules: &[ModuleId],
) -> Option<String> {
    let path = "/dashboards/add-graph";
    view.may_open(path).then(|| match saved_graph {
        Some(id) => format!("{path}?graph={id}"),
        None => format!("{path}?module={}", join_ids(modules)),
    })
}
