//! The time picker. It consists of links and a form, which `graphs-range.js` follows without loading the page.

use super::controls::{Params, hidden_fields, url};
use super::range::{DAY_S, TimeRange, YEAR_S, length_label};
use elpis_console_core::ui::form::FormState;
use elpis_i18n::{html, tr, tr_in};
use elpis_monitor::time::zone_name;
use maud::Markup;

/// The lengths in the toolbar, and the further ones in its menu.
const COMMON_LENGTHS_S: [i64; 4] = [3600, 6 * 3600, DAY_S, 7 * DAY_S];
const OTHER_LENGTHS_S: [i64; 6] = [900, 2 * DAY_S, 30 * DAY_S, 90 * DAY_S, YEAR_S, 5 * YEAR_S];

/// Renders the picker of a page. `other_params` are the page's other query parameters, which it keeps.
pub fn render(range: &TimeRange, other_params: &[(&'static str, String)]) -> Markup {
    let link = |to: &TimeRange, label: &str| {
        let is_current = to.query() == range.query();
        html! { a href=(url(to, other_params)) aria-current=[is_current.then_some("true")] { (label) } }
    };
    let presets = |lengths_s: &[i64]| {
        html! {
            @for length_s in lengths_s.iter().filter(|length_s| **length_s <= range.max_s) {
                (link(&TimeRange::last(*length_s, range.now, &range.zone), &length_label(*length_s)))
            }
        }
    };
    let step = |id: &str, label: &str, to: Option<TimeRange>, icon: &str| {
        html! {
            a.button id=(id) role="link" title=(label) aria-label=(label) aria-disabled=[to.is_none().then_some("true")]
                href=[to.as_ref().map(|to| url(to, other_params))] {
                svg.graph-icon viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} }
            }
        }
    };
    html! { nav.time-picker aria-label="Time range" data-range=(range.query()) {
        div.spans {
            (presets(&COMMON_LENGTHS_S))
            @if let Some(yesterday) = range.yesterday() { (link(&yesterday, tr("Yesterday"))) }
        }
        div.time-steps {
            details.menu open[range.rejected.is_some()] {
                summary #range-label.button { (range.label()) }
                div {
                    div.spans { (presets(&OTHER_LENGTHS_S)) }
                    (custom_range(range, other_params))
                    label.choice.needs-script { input #line-patterns type="checkbox"; "Draw lines with patterns" }
                }
            }
            // These follow the label, so that they stay under the pointer when its width changes.
            (step("range-earlier", tr("Earlier"), range.earlier(), "M10 3 5 8l5 5"))
            (step("range-later", tr("Later"), range.later(), "m6 3 5 5-5 5"))
            (step("range-wider", tr("Zoom out"), range.zoomed_out(), "M2 7a5 5 0 1 0 10 0A5 5 0 0 0 2 7m3 0h4m1.6 3.6L14 14"))
        }
        @if range.is_shortened {
            p.small.muted { "This page shows at most " (length_label(range.max_s)) ". For a longer range, open a module's own graph." }
        }
    } }
}

fn custom_range(range: &TimeRange, other_params: Params<'_>) -> Markup {
    let mut form = FormState::default();
    form.set_date_time("from", range.span.0, &range.zone);
    form.set_date_time("to", range.span.1, &range.zone);
    if let Some((from, to, why)) = &range.rejected {
        form.set("from", from);
        form.set("to", to);
        form.add_error("to", why);
    }
    html! { form method="get" {
        (hidden_fields(other_params))
        (form.field("from", tr_in("time range", "From")).required().date_time())
        (form.field("to", tr_in("time range", "To")).date_time())
        span.small.muted { "Times are in " (zone_name(&range.zone)) "." }
        input.button.main type="submit" value=(tr("Apply time range"));
    } }
}
