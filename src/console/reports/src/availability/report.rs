//! Converts calculated timelines to a report.

use crate::availability::input::Input;
pub use elpis_api::availability::is_low_coverage;
use elpis_api::availability::{
    AvailabilityMetrics, AvailabilityReport, Measure, ModuleAvailability, OutageEntry, format_percent,
};
use elpis_availability::{Availability, Definition, Outage, Percent, Totals, mean_time_to_recovery};
use elpis_i18n::tr;
use elpis_monitor::downsample::can_downsample;
use elpis_monitor::format::{count_of, ellipsize};
use elpis_monitor::time::zone_name;
use elpis_store::ModuleRow;

pub(super) const MAX_OUTAGES: usize = 1000;
const MAX_MODULES_PER_OUTAGE: usize = 5;

/// Describes the modules that a combination leaves out.
pub fn ignored_note(count: usize) -> Option<String> {
    (count > 0)
        .then(|| format!("Not included: {} without any data in the period.", count_of(count, "module")))
}

/// Returns the sort key of a percentage.
pub fn rank(percent: Option<f64>) -> i64 {
    percent.map_or(-1, |percent| (percent * 10_000.0).round() as i64)
}

/// Puts the least available modules first, followed by those with the least data.
pub fn sort_by_availability(modules: &mut [ModuleAvailability]) {
    modules.sort_by_key(|row| {
        (rank(row.metrics.availability_percent.or(Some(100.0))), rank(row.metrics.coverage_percent))
    });
}

/// Names the modules of a report, and how they are combined.
pub fn describe_subject(report: &AvailabilityReport) -> String {
    match report.modules.as_slice() {
        [only] => ellipsize(&only.name, 200),
        _ if report.measure == Measure::Uptime => report.describe_rows(),
        all => match report.combination.as_str() {
            "all" => tr!("{} modules that must all be up", all.len()),
            "any" => tr!("{} modules of which one must be up", all.len()),
            _ => tr!("Average of {} modules", all.len()),
        },
    }
}

/// An SLA target.
#[derive(Clone, Copy)]
pub(super) struct Target {
    percent: Percent,
    /// The business hours that remain in the period, in seconds.
    future_s: i64,
}

impl Target {
    /// `end` is the requested end of the period, which may be in the future.
    pub(super) fn new(percent: Percent, definition: &Definition, end: i64, input: &Input) -> Target {
        let (settings, remaining) = (&input.data.settings, definition.period.end..end);
        let future = definition.hours.timeline(&remaining, &elpis_store::zone(settings), &settings.calendar);
        let open = future.spans().filter(|(_, is_open)| *is_open);
        Target { percent, future_s: open.map(|(span, _)| span.end - span.start).sum() }
    }
}

/// `totals` is the sum of `count` timelines, and the durations are their means.
pub(super) fn metrics(
    totals: &Totals,
    count: usize,
    outages: &[Outage],
    target: Option<Target>,
) -> AvailabilityMetrics {
    let count = i64::try_from(count).unwrap_or(i64::MAX).max(1);
    let mean = |seconds: i64| (seconds + count / 2).div_euclid(count);
    let availability = totals.availability();
    let budget_s = target
        .filter(|_| availability.is_some())
        .map(|target| totals.error_budget_s(target.percent, target.future_s * count));
    AvailabilityMetrics {
        availability_percent: availability.map(Percent::to_f64),
        coverage_percent: totals.coverage().map(Percent::to_f64),
        up_s: mean(totals.up_s),
        down_s: mean(totals.down_s),
        unknown_s: mean(totals.unknown_s),
        monitoring_outage_s: mean(totals.monitoring_outage_s),
        downtime_s: mean(totals.downtime_s),
        outside_hours_s: mean(totals.outside_hours_s),
        outage_count: outages.len() as u64,
        mttr_s: mean_time_to_recovery(outages.iter()),
        target_met: target.and_then(|target| totals.meets(target.percent, target.future_s * count)),
        error_budget_s: budget_s.map(|budget_s| budget_s / count),
        // Rounds down, so that an exceeded budget stays negative.
        error_budget_remaining_s: budget_s.map(|budget_s| (budget_s - totals.down_s).div_euclid(count)),
    }
}

/// Returns why a report by value is only an estimate; empty if it is exact.
fn estimate_notes(definition: &Definition, input: &Input) -> Vec<String> {
    let (start, downsampling) = (definition.period.start, &input.data.downsampling);
    let mut notes = Vec::new();
    if definition.value_range.is_none() {
        return notes;
    }
    let is_downsampled = downsampling.skip_reason().is_none()
        && start < input.cutoff(downsampling.days)
        && input.selected.modules.iter().any(|row| can_downsample(row.module.module_type));
    if is_downsampled {
        notes.push(format!(
            "Estimated: samples older than {} days are downsampled, which hides short violations of the range.",
            downsampling.days
        ));
    }
    if input.has_samples_without_history(start) {
        notes.push("Estimated: the status history begins later than the samples, so earlier gaps of less than a day are not detected.".to_owned());
    }
    if input.samples.is_discarded {
        notes.push("Estimated: damaged samples were discarded, so their time counts as unknown.".to_owned());
    }
    if input.samples.history_unavailable {
        notes.push(
            "Estimated: the history database is unreachable, so archived samples count as unknown."
                .to_owned(),
        );
    }
    notes
}

/// Returns the reasons for missing data.
fn coverage_notes(definition: &Definition, input: &Input, overall: &AvailabilityMetrics) -> Vec<String> {
    let (start, retention) = (definition.period.start, input.data.retention);
    let mut notes = Vec::new();
    if is_low_coverage(overall.coverage_percent) {
        notes.push(
            "Coverage is low: the metrics describe only the part of the period that has data.".to_owned(),
        );
    }
    if start < input.cutoff(retention.statuses) {
        notes.push(format!(
            "Status history is retained for {} days; earlier time is unknown.",
            retention.statuses
        ));
    }
    if definition.value_range.is_some() && overall.unknown_s > 0 && start < input.cutoff(retention.samples) {
        notes.push(format!(
            "Samples older than {} days may have been deleted; their time is unknown. A report by status is not affected.",
            retention.samples
        ));
    }
    notes
}

/// `end` is the requested end of the period, which may be in the future.
pub fn build(
    definition: &Definition,
    end: i64,
    target_percent: Option<Percent>,
    input: &Input,
    availability: &Availability,
) -> AvailabilityReport {
    let target = target_percent.map(|percent| Target::new(percent, definition, end, input));
    let rows =
        input.selected.modules.iter().zip(&availability.modules).map(|(row, timeline)| ModuleAvailability {
            metrics: metrics(&Totals::sum(timeline.spans()), 1, &Outage::find_all(timeline), target),
            ..describe_module(row)
        });
    let outages = Vec::from_iter(availability.overall().iter().flat_map(Outage::find_all));
    let overall =
        metrics(&availability.totals(&definition.period), availability.overall().len(), &outages, target);
    assemble(definition, target_percent, input, availability, rows.collect(), overall)
}

/// Returns a module's row without metrics.
pub(super) fn describe_module(row: &ModuleRow) -> ModuleAvailability {
    let (module, agent) = (&row.module.name, &row.agent_alias);
    ModuleAvailability {
        id: row.module.id.0,
        name: tr!("{module} on {agent}"),
        agent_id: row.module.agent.0,
        agent: agent.clone(),
        module: module.clone(),
        ..ModuleAvailability::default()
    }
}

fn latest_outages(availability: &Availability, rows: &[ModuleAvailability]) -> Vec<OutageEntry> {
    let entries = availability.outages().into_iter().take(MAX_OUTAGES).map(|(outage, owner)| {
        let down: Vec<usize> = match owner {
            Some(index) => vec![index],
            None => availability.down_at(outage.span.start).take(MAX_MODULES_PER_OUTAGE).collect(),
        };
        let (modules, names) = down
            .into_iter()
            .filter_map(|index| rows.get(index))
            .map(|row| (row.id, row.name.clone()))
            .unzip();
        OutageEntry {
            from: outage.span.start,
            to: outage.span.end,
            down_s: outage.down_s,
            recovered: outage.has_recovered,
            modules,
            names,
        }
    });
    entries.collect()
}

/// Adds the outages and the notes to the metrics. `rows` are in the order of the timelines.
pub(super) fn assemble(
    definition: &Definition,
    target: Option<Percent>,
    input: &Input,
    availability: &Availability,
    rows: Vec<ModuleAvailability>,
    overall: AvailabilityMetrics,
) -> AvailabilityReport {
    let mut notes = estimate_notes(definition, input);
    let estimated = !notes.is_empty();
    notes.extend(ignored_note(availability.ignored));
    notes.extend(coverage_notes(definition, input, &overall));
    let is_inconclusive =
        |one: &AvailabilityMetrics| one.error_budget_s.is_some() && one.target_met.is_none();
    if is_inconclusive(&overall) || rows.iter().any(|row| is_inconclusive(&row.metrics)) {
        notes.push("Inconclusive means that the time without data exceeds the error budget.".to_owned());
    }
    AvailabilityReport {
        from: definition.period.start,
        to: definition.period.end,
        timezone: zone_name(&elpis_store::zone(&input.data.settings)).to_owned(),
        target_percent: target.map(Percent::to_f64),
        measure: Measure::Modules,
        met_count: target.map(|_| rows.iter().filter(|row| row.metrics.target_met == Some(true)).count()),
        combination: definition.combination.name().to_owned(),
        estimated,
        notes,
        metrics: overall,
        outages: latest_outages(availability, &rows),
        modules: rows,
        left_out: Vec::new(),
        left_out_count: 0,
    }
}

/// Formats a coverage with one decimal, rounded down.
pub fn format_coverage(percent: Option<f64>) -> String {
    match percent {
        Some(percent) if percent > 0.0 && percent < 0.1 => format!("<{}", format_percent(Some(0.1))),
        _ => format_percent(percent.map(|percent| (percent * 10.0 + 1e-6).floor() / 10.0)),
    }
}
