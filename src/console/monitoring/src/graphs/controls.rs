//! The links and forms that set a graph's time range and overlays. `extra` holds a page's other query parameters.

use super::query::{GraphOptions, OVERLAYS, Overlay, PRESET_RANGES};
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::View;
use elpis_console_core::ui::url_encode;
use elpis_monitor::ModuleId;
use elpis_monitor::time::zone_name;
use maud::{Markup, html};

type Params<'a> = &'a [(&'static str, String)];

pub(super) fn hidden_fields(params: Params<'_>) -> Markup {
    html! { @for (name, value) in params { input type="hidden" name=(name) value=(value); } }
}

fn url(options: &GraphOptions, extra: Params<'_>) -> String {
    let extra = extra.iter().map(|(name, value)| format!("&{name}={}", url_encode(value)));
    options.query_string() + &extra.collect::<String>()
}

/// Renders links to the preset time ranges of at most `max_length_s` seconds.
pub(super) fn preset_ranges(options: &GraphOptions, max_length_s: i64, extra: Params<'_>) -> Markup {
    html! {
        nav.spans.end aria-label="Time range" { @for (seconds, label) in PRESET_RANGES { @if seconds <= max_length_s {
            a href=(url(&options.with_length(seconds), extra)) aria-current=[(options.length == Some(seconds)).then_some("true")] { (label) }
        } } }
    }
}

pub(super) fn overlay_switches(options: &GraphOptions) -> Markup {
    html! { nav.switches aria-label="Graph overlays" { @for (overlay, ..) in OVERLAYS { (switch(options, overlay, &[])) } } }
}

/// Renders a link that turns an overlay on or off, or nothing if the overlay does not apply to the time range.
pub(super) fn switch(options: &GraphOptions, overlay: Overlay, extra: Params<'_>) -> Markup {
    let (is_on, weeks) = (options.shows(overlay), options.comparison_weeks());
    let label = match overlay {
        Overlay::Thresholds => "Thresholds".to_owned(),
        Overlay::Unknown => "Unknown periods".to_owned(),
        Overlay::Events => "Events".to_owned(),
        Overlay::Alerts => "Alerts".to_owned(),
        Overlay::Percentile => "95th percentile".to_owned(),
        Overlay::Earlier if weeks == 1 => "Previous week".to_owned(),
        // Few installations retain enough data to compare ranges of more than a year.
        Overlay::Earlier if weeks > 53 && !is_on => return html! {},
        Overlay::Earlier => format!("{weeks} weeks earlier"),
        Overlay::LiveRefresh if options.length.is_none() => return html! {},
        Overlay::LiveRefresh => "Live refresh".to_owned(),
    };
    html! {
        a.on[is_on] href=(url(&options.toggled(overlay), extra)) { (label) span.vh { @if is_on { ": on" } @else { ": off" } } }
    }
}

/// Renders the form for a custom time range.
pub(super) fn range_form(options: &GraphOptions, extra: Params<'_>) -> Markup {
    let mut form = FormState::default();
    form.set_date_time("from", options.span.0, &options.zone);
    form.set_date_time("to", options.span.1, &options.zone);
    if let Some((from, to, why)) = &options.rejected_range {
        form.set("from", from);
        form.set("to", to);
        form.add_error("to", why);
    }
    html! { details #other-time open[options.rejected_range.is_some()] { summary { "Custom time range" }
        form.pad method="get" {
            (hidden_fields(&options.overlay_params())) (hidden_fields(extra))
            div.range-fields { (form.field("from", "From").required().date_time()) (form.field("to", "To").date_time()) }
            div.tools { button.button { "Apply time range" } span.muted { "Times are in " (zone_name(&options.zone)) "." } }
        }
    } }
}

pub(super) fn history_unavailable_notice() -> Markup {
    html! { p.note role="status" { strong { "The history database is unreachable. " } "Older samples or events are missing until it is available again." } }
}

pub(crate) fn join_ids(ids: &[ModuleId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Renders the link that opens the form with these modules and a time range of `range_s` seconds.
pub(crate) fn save_link(view: &View, modules: &[ModuleId], range_s: i64) -> Markup {
    html! { @if view.may_open("/graphs/new") {
        a href={"/graphs/new?modules=" (join_ids(modules)) "&range=" (range_s.max(60))} { "Save graph…" }
    } }
}
