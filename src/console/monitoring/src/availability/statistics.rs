//! The minimum, maximum, average and sum of modules over a period.

use super::service::{MAX_STATUS_CHANGES, run_blocking};
use elpis_api::reports::ReportValue;
use elpis_availability::{Statistics, StatisticsBuilder};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::report_table::number;
use elpis_console_core::ui::{count_of, ellipsize};
use elpis_i18n::tr;
use elpis_reports::availability::input::{Input, LoadedSamples};
use elpis_reports::availability::report::format_coverage;
use elpis_store::availability::SelectedModules;
use elpis_store::{ModuleRow, Scanned, ScopedStore};
use std::ops::Range;

/// Returns the share of the period that the statistics describe.
pub fn coverage(statistics: &Statistics, period: &Range<i64>) -> ReportValue {
    let percent = (statistics.covered_s * 1_000_000 / (period.end - period.start).max(1)) as f64 / 10_000.0;
    number(Some(percent), |percent| format_coverage(Some(percent)))
}

fn builders(input: &Input, period: &Range<i64>) -> Result<Vec<StatisticsBuilder>, ApiError> {
    let (unknown_interval, outages) = (input.data.settings.unknown_interval, &input.data.monitoring_outages);
    let rows = input.selected.modules.iter();
    rows.map(|row| Ok(StatisticsBuilder::new(&input.history(row)?, period, unknown_interval, outages)))
        .collect()
}

/// Returns the statistics of numeric modules in the same order, and remarks about missing data. A module with too many
/// samples has no values.
pub async fn calculate(
    store: &ScopedStore,
    selected: SelectedModules,
    period: &Range<i64>,
    now: i64,
) -> Result<(Vec<(ModuleRow, Statistics)>, Vec<String>), ApiError> {
    let data = store.availability_data(&selected.modules, period, MAX_STATUS_CHANGES).await?;
    let input = Input { selected, data, samples: LoadedSamples::default(), now };
    let builder_period = period.clone();
    let (builders, input) = run_blocking(move || Ok((builders(&input, &builder_period)?, input))).await?;
    let (scanned, history_unavailable) =
        store.scan_period(&input.selected.modules, builders, period.clone()).await?;
    let (mut results, mut oversized) = (Vec::new(), Vec::new());
    let is_damaged = scanned.iter().any(|one| one.is_damaged);
    let is_discarded = scanned.iter().any(|one| one.is_discarded);
    for (row, Scanned { sink, truncated, .. }) in input.selected.modules.iter().zip(scanned) {
        oversized.extend(truncated.then_some(row));
        results.push(if truncated { Statistics::default() } else { sink.finish() });
    }
    let mut notes = Vec::new();
    if !oversized.is_empty() {
        let names = oversized
            .iter()
            .map(|row| tr!("{module} on {agent}", module = row.module.name, agent = row.agent_alias));
        notes.push(tr!(
            "Not calculated: {} with too many samples ({}). Select a shorter period.",
            count_of(oversized.len(), "module"),
            ellipsize(&Vec::from_iter(names).join(", "), 300)
        ));
    }
    if is_damaged {
        notes.push(tr("Some values are missing: their stored samples are damaged.").to_owned());
    }
    if is_discarded {
        notes
            .push(tr("Some values are missing: their stored samples were damaged and discarded.").to_owned());
    }
    if history_unavailable {
        notes.push(tr("Older values are missing: the history database is unreachable.").to_owned());
    }
    let days = input.data.retention.samples;
    if period.start < input.cutoff(days)
        && results.iter().any(|one| one.covered_s < period.end - period.start)
    {
        notes.push(tr!("Samples older than {} may have been deleted.", count_of(days, "day")));
    }
    Ok((input.selected.modules.into_iter().zip(results).collect(), notes))
}
