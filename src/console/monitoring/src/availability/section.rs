//! Availability as a section of a generated report.

use super::request::ReportRequest;
use super::service::{calculate_report, run_blocking};
use elpis_api::availability::{
    AvailabilityMetrics, AvailabilityReport, ModuleAvailability, format_percent, format_seconds,
};
use elpis_api::reports::{ReportInterval, ReportMetric, ReportSection, ReportTable, ReportValue};
use elpis_availability::{Availability, BusinessHours, Definition};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::report_table::{
    column, count, duration, export_only, metric, number, numeric, status, table, text, time,
};
use elpis_monitor::time::{format_time_of_day, format_weekdays};
use elpis_reports::availability::report::{
    describe_subject, format_coverage, is_low_coverage, sort_by_availability, verdict_label,
};
use elpis_reports::availability::summary::style;
use elpis_store::ScopedStore;
use elpis_store::availability::SelectedModules;
use jiff::tz::TimeZone;
use std::collections::HashMap;
use std::ops::Range;

const TIMELINE_SLICES: i64 = 120;

fn availability(metrics: &AvailabilityMetrics) -> ReportValue {
    number(metrics.availability_percent, |percent| format_percent(Some(percent)))
}

fn coverage(metrics: &AvailabilityMetrics) -> ReportValue {
    number(metrics.coverage_percent, |percent| format_coverage(Some(percent)))
}

/// Returns the time down, which does not exist without measured time.
fn down_s(metrics: &AvailabilityMetrics) -> Option<i64> {
    metrics.availability_percent.map(|_| metrics.down_s)
}

fn outage_count(metrics: &AvailabilityMetrics) -> ReportValue {
    count(metrics.availability_percent.map(|_| metrics.outage_count))
}

fn verdict(metrics: &AvailabilityMetrics) -> ReportValue {
    let (state, label) = verdict_label(metrics);
    status(state, label)
}

/// Describes in sentences what counts as down, and when.
fn describe_rules(definition: &Definition, cluster_zone: &str) -> String {
    let mut down = vec![match definition.value_range.as_ref().map(|range| (*range.start(), *range.end())) {
        None => "the status critical".to_owned(),
        Some((min, f64::INFINITY)) => format!("a value below {min}"),
        Some((f64::NEG_INFINITY, max)) => format!("a value above {max}"),
        Some((min, max)) => format!("a value below {min} or above {max}"),
    }];
    down.extend(definition.warning_is_down.then(|| "warning".to_owned()));
    down.extend(definition.unknown_is_down.then(|| "missing data".to_owned()));
    let mut rules = format!("Down means {}. Scheduled downtime is excluded.", down.join(" or "));
    if definition.hours != BusinessHours::ALWAYS {
        let BusinessHours { days, hours: (from, to) } = definition.hours;
        let hours = match from == to {
            true => String::new(),
            false => format!(", {} to {}", format_time_of_day(from), format_time_of_day(to)),
        };
        rules += &format!(" Business hours: {}{hours} ({cluster_zone}).", format_weekdays(days));
    }
    rules
}

fn headline_metrics(report: &AvailabilityReport) -> Vec<ReportMetric> {
    let metrics = &report.metrics;
    let with_detail = |metric: ReportMetric, detail: String| ReportMetric { detail, ..metric };
    let warning = is_low_coverage(metrics.coverage_percent).then(|| "warning".to_owned());
    let estimated = if report.estimated { "estimated" } else { "" };
    let mut cards = vec![
        with_detail(metric("Availability", Some("%"), availability(metrics)), estimated.to_owned()),
        metric("Coverage", Some("%"), ReportValue { status: warning, ..coverage(metrics) }),
    ];
    if let Some(target) = report.target_percent {
        cards.push(metric(&format!("Target {target}%"), None, verdict(metrics)));
    }
    if let Some((budget_s, remaining_s)) = metrics.error_budget_s.zip(metrics.error_budget_remaining_s) {
        let (sign, state) = if remaining_s < 0 { ("-", " exceeded") } else { ("", "") };
        let left =
            number(Some(remaining_s as f64), |_| format!("{sign}{}", format_seconds(remaining_s.abs())));
        let budget = metric("Error budget left", Some("s"), left);
        cards.push(with_detail(budget, format!("budget {}{state}", format_seconds(budget_s))));
    }
    let recovery = metrics.mttr_s.map(|seconds| format!("MTTR {}", format_seconds(seconds)));
    cards.push(with_detail(metric("Outages", Some(""), outage_count(metrics)), recovery.unwrap_or_default()));
    cards
}

fn timeline(availability: &Availability, period: &Range<i64>) -> Vec<ReportInterval> {
    let slices = TIMELINE_SLICES.min(period.end - period.start);
    let boundary = |index: i64| period.start + (period.end - period.start) * index / slices;
    let mut intervals: Vec<ReportInterval> = Vec::new();
    for (from, to) in (0..slices).map(|index| (boundary(index), boundary(index + 1))) {
        let (_, state, _) = style(&availability.totals(&(from..to)));
        match intervals.last_mut().filter(|last| last.status == state) {
            Some(last) => last.to = to,
            None => intervals.push(ReportInterval { from, to, status: state.to_owned() }),
        }
    }
    intervals
}

fn breakdown(report: &AvailabilityReport) -> ReportTable {
    let metrics = &report.metrics;
    let parts = [
        ("Up", Some(metrics.up_s)),
        ("Down", down_s(metrics)),
        ("Unknown", Some(metrics.unknown_s)),
        ("Monitoring outage", Some(metrics.monitoring_outage_s)),
        ("Scheduled downtime", Some(metrics.downtime_s)),
        ("Outside business hours", Some(metrics.outside_hours_s)),
    ];
    let is_mean = report.combination == "average" && report.modules.len() > 1;
    ReportTable {
        title: if is_mean { "Time, on average per module" } else { "Time" }.to_owned(),
        columns: parts.map(|(label, _)| numeric(label, "s")).into(),
        rows: vec![parts.map(|(_, seconds)| duration(seconds)).into()],
        ..ReportTable::default()
    }
}

fn modules(report: &AvailabilityReport, limit: usize) -> ReportTable {
    let has_target = report.target_percent.is_some();
    let mut columns = vec![
        column("Agent"),
        column("Module"),
        numeric("Availability", "%"),
        numeric("Coverage", "%"),
        numeric("Down", "s"),
        numeric("Outages", ""),
    ];
    columns.extend(has_target.then(|| column("Target")));
    let exported =
        ["Up", "Unknown", "Monitoring outage", "Scheduled downtime", "Outside business hours", "MTTR"];
    columns.extend(exported.map(|name| export_only(numeric(name, "s"))));
    let row = |ModuleAvailability { agent, module, metrics, .. }: &ModuleAvailability| {
        let mut cells = vec![text(agent), text(module), availability(metrics), coverage(metrics)];
        cells.extend([duration(down_s(metrics)), outage_count(metrics)]);
        cells.extend(has_target.then(|| verdict(metrics)));
        let times = [
            metrics.up_s,
            metrics.unknown_s,
            metrics.monitoring_outage_s,
            metrics.downtime_s,
            metrics.outside_hours_s,
        ];
        cells.extend(times.map(Some).into_iter().chain([metrics.mttr_s]).map(duration));
        cells
    };
    let rows = report.modules.iter().take(limit).map(row).collect();
    let modules = table(columns, rows, report.modules.len() as u64, "least available modules", "");
    ReportTable { title: "Modules".to_owned(), ..modules }
}

fn outages(report: &AvailabilityReport, limit: usize, zone: &TimeZone) -> ReportTable {
    let name = |row: &ModuleAvailability| (row.id, format!("{} on {}", row.module, row.agent));
    let names: HashMap<u32, String> = report.modules.iter().map(name).collect();
    let rows = report.outages.iter().take(limit).map(|outage| {
        let modules: Vec<&str> =
            outage.modules.iter().filter_map(|id| names.get(id).map(String::as_str)).collect();
        let end = if outage.recovered { time(outage.to, zone) } else { text("No recovery in this period") };
        vec![time(outage.from, zone), end, duration(Some(outage.down_s)), text(modules.join(", "))]
    });
    let columns = vec![column("Start"), column("End"), numeric("Down", "s"), column("Modules")];
    let if_empty = "No outage was recorded in this period.";
    let outages = table(columns, rows.collect(), report.metrics.outage_count, "latest outages", if_empty);
    ReportTable { title: "Outages".to_owned(), ..outages }
}

/// Calculates a section without a title, for the given modules or otherwise for those that the request selects. Each table
/// has at most `limit` rows, with times in `zone`.
pub async fn load(
    store: &ScopedStore,
    request: ReportRequest,
    selected: Option<SelectedModules>,
    limit: usize,
    zone: TimeZone,
    now: i64,
) -> Result<ReportSection, ApiError> {
    let definition = request.definition.clone();
    let (mut report, availability) = Box::pin(calculate_report(store, request, selected, now)).await?;
    run_blocking(move || {
        sort_by_availability(&mut report.modules);
        let mut tables = vec![breakdown(&report)];
        tables.extend((report.modules.len() > 1).then(|| modules(&report, limit)));
        tables.push(outages(&report, limit, &zone));
        Ok(ReportSection {
            text: format!("{}. {}", describe_subject(&report), describe_rules(&definition, &report.timezone)),
            metrics: headline_metrics(&report),
            timeline: timeline(&availability, &definition.period),
            tables,
            notes: report.notes,
            ..ReportSection::default()
        })
    })
    .await
}
