//! `elpis report …`: availability and SLA metrics, and the dispatch of the other subcommands.

use super::api::{parse, with_query};
use super::custom_reports;
use super::table::truncate_cell;
use crate::cli::{GlobalOptions, ReportCommand, SlaOptions};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::Result;
use elpis_api::availability::{
    AvailabilityMetrics, AvailabilityQuery, AvailabilityReport, ModuleAvailability, format_percent,
    format_seconds, is_low_coverage,
};
use elpis_node_api::Method;
use jiff::Timestamp;
use jiff::tz::TimeZone;

const SLA_PATH: &str = "/api/v1/availability";
/// Maximum number of outages in the text output.
const MAX_OUTAGES: usize = 20;

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: ReportCommand,
) -> Result<()> {
    match command {
        ReportCommand::Sla(options) => sla(cluster, scope, *options).await,
        ReportCommand::List(page) => custom_reports::list(cluster, scope, &page).await,
        ReportCommand::Show { report } => custom_reports::show(cluster, scope, &report).await,
        ReportCommand::Generate(options) => custom_reports::generate(cluster, scope, *options).await,
        ReportCommand::Add { name, copy_from, options } => {
            custom_reports::add(cluster, scope, name, copy_from, options).await
        }
        ReportCommand::Set { report, name, options } => {
            custom_reports::set(cluster, scope, &report, name, options).await
        }
        ReportCommand::Delete { report } => custom_reports::delete(cluster, scope, &report).await,
        ReportCommand::Schedule(command) => super::report_schedules::run(cluster, scope, *command).await,
        ReportCommand::Item(command) => custom_reports::change_item(cluster, scope, command).await,
    }
}

async fn sla(cluster: &ClusterClient, scope: &GlobalOptions, options: SlaOptions) -> Result<()> {
    let query = AvailabilityQuery {
        agent: options.agent,
        module: options.module,
        group: options.group,
        period: options.period,
        from: options.from.into(),
        to: options.to.into(),
        target: options.target,
        combination: options.combination,
        down: options.down,
        days: options.days,
        hours: options.hours,
        min: options.min,
        max: options.max,
    };
    if let Some(format) = options.output.file_format(scope.json && options.output.out.is_some())? {
        return options
            .output
            .save(cluster, scope, format, (SLA_PATH, SLA_PATH), &with_query("", &query))
            .await;
    }
    let response = cluster.call_api(Method::GET, &with_query(SLA_PATH, &query), None).await?;
    match scope.json {
        true => output::print_json(&response),
        false => print_report(&parse(&response)?),
    }
    Ok(())
}

fn verdict(metrics: &AvailabilityMetrics) -> &'static str {
    match metrics.target_met {
        Some(true) if is_low_coverage(metrics.coverage_percent) => "met, low coverage",
        Some(true) => "met",
        Some(false) => "missed",
        None => "no data",
    }
}

fn module_name(module: &ModuleAvailability) -> String {
    truncate_cell(output::sanitize(&format!("{} / {}", module.agent, module.module)))
}

fn print_report(report: &AvailabilityReport) {
    // Each time names its zone, so UTC is a safe substitute for one that this machine does not know.
    let zone = TimeZone::get(&report.timezone).unwrap_or(TimeZone::UTC);
    let time = |at: i64| match Timestamp::from_second(at) {
        Ok(time) => time.to_zoned(zone.clone()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string(),
        Err(_) => at.to_string(),
    };
    let period = ("Period", format!("{} to {}", time(report.from), time(report.to)));
    for (label, value) in std::iter::once(period).chain(summary(report)) {
        output::print_line(&format!("{:<24}{value}", format!("{label}:")));
    }
    report.notes.iter().for_each(|note| output::print_line(&output::sanitize(note)));
    if report.modules.len() > 1 {
        print_modules(report);
    }
    if report.outages.is_empty() {
        return;
    }
    let rows = report.outages.iter().take(MAX_OUTAGES).map(|outage| {
        let modules =
            outage.modules.iter().filter_map(|id| report.modules.iter().find(|module| module.id == *id));
        let end = if outage.recovered { time(outage.to) } else { "no recovery".to_owned() };
        vec![
            time(outage.from),
            end,
            format_seconds(outage.down_s),
            modules.map(module_name).collect::<Vec<_>>().join(", "),
        ]
    });
    output::print(&format!(
        "\n{}",
        output::table(&["START", "END", "DOWN", "MODULES"], &rows.collect::<Vec<_>>(), "")
    ));
    if report.outages.len() > MAX_OUTAGES {
        output::print_line(&format!("These are the latest {MAX_OUTAGES} outages; --json lists more."));
    }
}

fn summary(report: &AvailabilityReport) -> Vec<(&'static str, String)> {
    let metrics = &report.metrics;
    let modules = match report.modules.as_slice() {
        [only] => ("Module", module_name(only)),
        all => ("Modules", format!("{} (combination: {})", all.len(), report.combination)),
    };
    let [availability, coverage] =
        [metrics.availability_percent, metrics.coverage_percent].map(format_percent);
    let mut lines = vec![modules, ("Availability", format!("{availability} with {coverage} coverage"))];
    lines.extend(report.target_percent.map(|target| ("Target", format!("{target}%, {}", verdict(metrics)))));
    let durations = [
        ("Error budget", metrics.error_budget_s),
        ("Error budget left", metrics.error_budget_remaining_s),
        ("Up", Some(metrics.up_s)),
        ("Down", Some(metrics.down_s)),
        ("Unknown", Some(metrics.unknown_s)),
        ("Monitoring outage", Some(metrics.monitoring_outage_s).filter(|seconds| *seconds > 0)),
        ("Scheduled downtime", Some(metrics.downtime_s)),
        ("Outside business hours", Some(metrics.outside_hours_s).filter(|seconds| *seconds > 0)),
        ("Mean time to recovery", metrics.mttr_s),
    ];
    lines
        .extend(durations.into_iter().filter_map(|(label, seconds)| Some((label, format_seconds(seconds?)))));
    lines.push(("Outages", metrics.outage_count.to_string()));
    lines
}

fn print_modules(report: &AvailabilityReport) {
    let mut headings = vec!["MODULE", "AVAILABILITY", "COVERAGE", "DOWN", "OUTAGES"];
    headings.extend(report.target_percent.map(|_| "TARGET"));
    let rows = report.modules.iter().map(|module| {
        let metrics = &module.metrics;
        let mut row = vec![
            module_name(module),
            format_percent(metrics.availability_percent),
            format_percent(metrics.coverage_percent),
            format_seconds(metrics.down_s),
            metrics.outage_count.to_string(),
        ];
        row.extend(report.target_percent.map(|_| verdict(metrics).to_owned()));
        row
    });
    output::print(&format!("\n{}", output::table(&headings, &rows.collect::<Vec<_>>(), "")));
}
