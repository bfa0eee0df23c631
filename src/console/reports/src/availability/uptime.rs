//! The report with one row for each host, URL and service. Its totals are the sums of its rows.

use crate::availability::components::Component;
use crate::availability::input::{CalculationError, Input};
use crate::availability::report::{self, Target};
use elpis_api::availability::{AvailabilityReport, Measure, ModuleAvailability, RowKind, format_seconds};
use elpis_availability::{Availability, Definition, Outage, Percent, State, Timeline, Totals};
use elpis_monitor::SERVICES_AGENT_PREFIX;
use elpis_store::ModuleRow;

/// Returns when a component got its first status, if that was within the period. Deleted history is unknown instead.
fn monitored_since(component: &Component, input: &Input, start: i64) -> Option<i64> {
    let histories = component.members.iter().filter_map(|(id, _)| input.data.histories.get(id));
    let firsts = histories.flat_map(|history| {
        [history.changes.first().map(|(at, _)| *at), history.late.first().map(|(span, _)| span.start)]
    });
    firsts.flatten().min().filter(|first| *first > start.max(input.cutoff(input.data.retention.statuses)))
}

fn was_monitored(timeline: &Timeline<State>) -> bool {
    timeline
        .spans()
        .any(|(_, state)| !matches!(state, State::NotMonitored | State::Downtime | State::OutsideHours))
}

/// Returns a row without metrics. That of a status page has only its public name.
fn describe(component: &Component, first: Option<&ModuleRow>) -> ModuleAvailability {
    let mut row = first.map(report::describe_module).unwrap_or_default();
    if let Some(name) = &component.name {
        row.name.clone_from(name);
        row.module.clear();
    } else if first
        .is_some_and(|first| first.module.is_derived && first.agent.starts_with(SERVICES_AGENT_PREFIX))
    {
        row.name.clone_from(&row.module);
    }
    if component.kind == RowKind::Component {
        row.agent.clear();
    }
    ModuleAvailability { kind: component.kind, ..row }
}

/// Says that some results describe only the end of the period.
fn late_start_note(report: &AvailabilityReport) -> Option<String> {
    let starts = Vec::from_iter(report.modules.iter().filter_map(|row| row.monitored_since));
    let shortest = format_seconds(report.to - starts.iter().max()?);
    Some(match report.modules.len() {
        1 => format!("Monitored for only {shortest} of this period; earlier time does not count."),
        total => format!(
            "Monitored for only part of this period: {} of {total}, the newest for {shortest}. Earlier time does not count.",
            starts.len()
        ),
    })
}

/// Returns the report, and the timeline of each of its rows. `end` is the requested end of the period.
pub fn build(
    definition: &Definition,
    end: i64,
    target_percent: Option<Percent>,
    input: &Input,
    components: &[Component],
) -> Result<(AvailabilityReport, Availability), CalculationError> {
    let (period, modules) = (&definition.period, input.modules_by_id());
    let target = target_percent.map(|percent| Target::new(percent, definition, end, input));
    let (mut rows, mut timelines) = (Vec::new(), Vec::new());
    for (component, timeline) in components.iter().zip(input.calculate_uptime(definition, components)?) {
        // What was asked for by name has a row even without data.
        if !matches!(component.kind, RowKind::Module | RowKind::Component) && !was_monitored(&timeline) {
            continue;
        }
        let since =
            monitored_since(component, input, period.start).filter(|_| definition.value_range.is_none());
        let totals = Totals::sum(timeline.spans_in(&(since.unwrap_or(period.start)..period.end)));
        let first = component.members.first().and_then(|(id, _)| modules.get(id).copied());
        rows.push(ModuleAvailability {
            monitored_since: since,
            metrics: report::metrics(&totals, 1, &Outage::find_all(&timeline), target),
            ..describe(component, first)
        });
        timelines.push(timeline);
    }
    let totals = Totals::sum(rows.iter().zip(&timelines).flat_map(|(row, timeline)| {
        timeline.spans_in(&(row.monitored_since.unwrap_or(period.start)..period.end))
    }));
    let outages = Vec::from_iter(timelines.iter().flat_map(Outage::find_all));
    // One row cannot spend the budget of another, so several have no common one.
    let mut overall = report::metrics(&totals, 1, &outages, target.filter(|_| rows.len() == 1));
    let has = |verdict| rows.iter().any(|row| row.metrics.target_met == verdict);
    overall.target_met =
        if has(Some(false)) { Some(false) } else { (has(Some(true)) && !has(None)).then_some(true) };

    let omitted = components.len() - rows.len();
    let availability = Availability { modules: timelines, combined: None, ignored: 0 };
    let mut report = report::assemble(definition, target_percent, input, &availability, rows, overall);
    report.measure = Measure::Uptime;
    report.combination = "sum".to_owned();
    report.notes.extend(late_start_note(&report));
    report.notes.extend((omitted > 0).then(|| {
        format!(
            "Not included: {omitted} of {} hosts, URLs and services, with no monitored time in this period.",
            components.len()
        )
    }));
    Ok((report, availability))
}
