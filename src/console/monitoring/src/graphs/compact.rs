//! A chart of several modules without controls, which fills its container. Performs no I/O.

use super::chart::Chart;
use super::page::swatch;
use elpis_monitor::Status;
use elpis_reports::graphs::axis::AxisUnit;
use elpis_reports::graphs::series::{Series, first_value_at, threshold_range};
use elpis_reports::labels::module_label;
use elpis_store::{ModuleHistory, ModuleRow};
use jiff::tz::TimeZone;
use maud::{Markup, html};

/// Renders numeric modules with a legend. Thresholds and unknown periods are shaded only for a single module; otherwise
/// an unknown period is a gap in its module's line. The line of a disabled module ends at its last sample.
pub fn render(modules: &[(ModuleRow, ModuleHistory)], span: (i64, i64), zone: &TimeZone) -> Markup {
    let Some((first, first_history)) = modules.first() else { return html! {} };
    let unit = AxisUnit::of(&first.module);
    let right_unit = modules.iter().map(|(row, _)| AxisUnit::of(&row.module)).find(|other| *other != unit);
    let has_one_name = modules.iter().all(|(row, _)| row.module.name == first.module.name);
    let has_one_agent = modules.iter().all(|(row, _)| row.module.agent == first.module.agent);
    let (mut lines, mut legend) = (Vec::new(), Vec::new());
    for (index, (row, history)) in modules.iter().enumerate() {
        let class = if index == 0 { String::new() } else { format!("with-{index}") };
        let own_unit = AxisUnit::of(&row.module);
        let line = Series { is_on_right_axis: own_unit != unit, ..Series::of_row(&class, row, history) };
        let is_drawn = own_unit == unit || Some(&own_unit) == right_unit.as_ref();
        let remark = match row.state.status {
            _ if !is_drawn => " (not drawn: third unit)",
            _ if row.module.disabled => " (disabled)",
            _ if line.points.is_empty() => " (no data)",
            Status::Unknown => " (unknown)",
            _ if line.is_on_right_axis => " (right axis)",
            _ => "",
        };
        let label = match (has_one_name, has_one_agent) {
            (true, false) => row.agent_alias.clone(),
            (false, true) => row.module.name.clone(),
            _ => module_label(&row.module.name, &row.agent_alias),
        };
        legend.push((class, row.module.id, label, remark));
        lines.extend(is_drawn.then_some(line));
    }
    let is_single = modules.len() == 1;
    let range = |threshold| threshold_range(&first.module, threshold).filter(|_| is_single);
    let title =
        format!("Graph of {}", legend.iter().map(|entry| entry.2.as_str()).collect::<Vec<_>>().join(", "));
    let chart = Chart {
        lines: &lines,
        span,
        zone,
        unit,
        right_unit,
        unknown: if is_single { &first_history.unknown } else { &[] },
        first_value_at: first_value_at(&first.module, first_history, span.0).filter(|_| is_single),
        warning: range(&first.module.warning),
        critical: range(&first.module.critical),
        p95: None,
        is_p95_estimated: false,
        marks: &[],
        title: &title,
        is_small: true,
    };
    let is_empty = lines.iter().all(|line| line.points.is_empty()) && chart.unknown.is_empty();
    html! { figure.compact-graph {
        @if is_empty { div.no-graph { "No data in this time range" } } @else { div { (chart.draw()) } }
        figcaption.keys { @for (class, id, label, remark) in &legend {
            a href={"/modules/" (id) "?span=" (span.1 - span.0)} { (swatch(class)) (label) (remark) }
        } }
    } }
}
