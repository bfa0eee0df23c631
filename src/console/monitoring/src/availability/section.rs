//! Availability as a section of a generated report.

use super::request::ReportRequest;
use super::service::{calculate_report, run_blocking};
use elpis_api::availability::{
    AvailabilityMetrics, AvailabilityReport, Measure, ModuleAvailability, RowKind, format_for_target,
    format_seconds,
};
use elpis_api::reports::{ReportInterval, ReportMetric, ReportSection, ReportTable, ReportValue};
use elpis_availability::{Availability, BusinessHours, Definition, Totals};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::report_table::{
    column, count, duration, export_only, metric, number, numeric, status, table, text, time,
};
use elpis_monitor::time::{format_time_of_day, format_weekdays};
use elpis_reports::availability::report::{
    describe_subject, format_coverage, is_low_coverage, sort_by_availability,
};
use elpis_reports::availability::summary::style;
use elpis_reports::labels::format_in_zone;
use elpis_store::ScopedStore;
use elpis_store::availability::SelectedModules;
use jiff::tz::TimeZone;

const TIMELINE_SLICES: i64 = 120;

fn availability(metrics: &AvailabilityMetrics, target: Option<f64>) -> ReportValue {
    number(metrics.availability_percent, |percent| format_for_target(Some(percent), target))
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
    let (state, label) = metrics.verdict();
    status(state, label)
}

/// Describes in sentences what counts as down, and when.
fn describe_rules(definition: &Definition, report: &AvailabilityReport) -> String {
    let cluster_zone = &report.timezone;
    let mut down = vec![match definition.value_range.as_ref().map(|range| (*range.start(), *range.end())) {
        None => "the status critical".to_owned(),
        Some((min, f64::INFINITY)) => format!("a value below {min}"),
        Some((f64::NEG_INFINITY, max)) => format!("a value above {max}"),
        Some((min, max)) => format!("a value below {min} or above {max}"),
    }];
    down.extend(definition.warning_is_down.then(|| "warning".to_owned()));
    down.extend(definition.unknown_is_down.then(|| "missing data".to_owned()));
    let down = down.join(" or ");
    let mut rules =
        match report.modules.iter().any(|row| matches!(row.kind, RowKind::Host | RowKind::Component)) {
            true => {
                format!("A host is down while it neither responds nor reports. Otherwise, down means {down}.")
            }
            false => format!("Down means {down}."),
        };
    rules += " Scheduled downtime is excluded.";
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
        with_detail(
            metric("Availability", Some("%"), availability(metrics, report.target_percent)),
            estimated.to_owned(),
        ),
        metric("Coverage", Some("%"), ReportValue { status: warning, ..coverage(metrics) }),
    ];
    if let Some((target, (met, others))) = report.target_percent.zip(report.score()) {
        let score = metric(&format!("Met the {target}% target"), None, status(metrics.verdict().0, &met));
        cards.insert(0, with_detail(score, others));
    } else if let Some(target) = report.target_percent {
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

/// The report's rows must be in the order of the timelines. Time before a row was monitored is excluded, as in its metrics.
fn timeline(report: &AvailabilityReport, availability: &Availability) -> Vec<ReportInterval> {
    let period = report.from..report.to;
    let slices = TIMELINE_SLICES.min(period.end - period.start);
    let boundary = |index: i64| period.start + (period.end - period.start) * index / slices;
    let mut intervals: Vec<ReportInterval> = Vec::new();
    for (from, to) in (0..slices).map(|index| (boundary(index), boundary(index + 1))) {
        let rows = report.modules.iter().zip(availability.overall());
        let spans = rows
            .flat_map(|(row, one)| one.spans_in(&(row.monitored_since.unwrap_or(from).clamp(from, to)..to)));
        let (_, state, _) = style(&Totals::sum(spans));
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
    let title = match report.combination.as_str() {
        "average" if report.modules.len() > 1 => "Time, on average per module",
        _ if report.is_per_row() => "Time, summed over all rows",
        _ => "Time",
    };
    ReportTable {
        title: title.to_owned(),
        columns: parts.map(|(label, _)| numeric(label, "s")).into(),
        rows: vec![parts.map(|(_, seconds)| duration(seconds)).into()],
        ..ReportTable::default()
    }
}

/// Returns a row's type, and when its monitoring began if that was within the period.
pub(super) fn describe_kind(row: &ModuleAvailability, zone: &TimeZone) -> String {
    let since = row.monitored_since.map(|at| format_in_zone(at, zone, ", since %-d %b %H:%M"));
    format!("{}{}", row.kind.noun(), since.unwrap_or_default())
}

fn rows(report: &AvailabilityReport, limit: usize, zone: &TimeZone) -> ReportTable {
    let is_uptime = report.measure == Measure::Uptime;
    let (title, [first, second], selection) = match is_uptime {
        true => ("Results", ["Name", "Type"], "least available"),
        false => ("Modules", ["Agent", "Module"], "least available modules"),
    };
    let has_target = report.target_percent.is_some();
    let mut columns = vec![
        column(first),
        column(second),
        numeric("Availability", "%"),
        numeric("Coverage", "%"),
        numeric("Down", "s"),
        numeric("Outages", ""),
    ];
    columns.extend(has_target.then(|| column("Target")));
    let exported =
        ["Up", "Unknown", "Monitoring outage", "Scheduled downtime", "Outside business hours", "MTTR"];
    columns.extend(exported.map(|name| export_only(numeric(name, "s"))));
    let row = |row: &ModuleAvailability| {
        let metrics = &row.metrics;
        let mut cells = match is_uptime {
            true => vec![text(&row.name), text(describe_kind(row, zone))],
            false => vec![text(&row.agent), text(&row.module)],
        };
        cells.extend([availability(metrics, report.target_percent), coverage(metrics)]);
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
    let modules = table(columns, rows, report.modules.len() as u64, selection, "");
    ReportTable { title: title.to_owned(), ..modules }
}

fn outages(report: &AvailabilityReport, limit: usize, zone: &TimeZone) -> ReportTable {
    let rows = report.outages.iter().take(limit).map(|outage| {
        let end = if outage.recovered { time(outage.to, zone) } else { text("No recovery in this period") };
        vec![time(outage.from, zone), end, duration(Some(outage.down_s)), text(outage.names.join(", "))]
    });
    let subject = if report.measure == Measure::Uptime { "Name" } else { "Modules" };
    let columns = vec![column("Start"), column("End"), numeric("Down", "s"), column(subject)];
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
        let timeline = timeline(&report, &availability);
        sort_by_availability(&mut report.modules);
        let mut tables = vec![breakdown(&report)];
        match (report.measure, report.modules.len()) {
            (Measure::Uptime, 1..) => tables.insert(0, rows(&report, limit, &zone)),
            (Measure::Modules, 2..) => tables.push(rows(&report, limit, &zone)),
            _ => {}
        }
        tables.push(outages(&report, limit, &zone));
        Ok(ReportSection {
            text: format!("{}. {}", describe_subject(&report), describe_rules(&definition, &report)),
            metrics: headline_metrics(&report),
            timeline,
            tables,
            notes: report.notes,
            ..ReportSection::default()
        })
    })
    .await
}
