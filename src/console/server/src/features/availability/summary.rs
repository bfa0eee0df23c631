//! The availability by status of several sets of modules, from one read.

use super::chart::{SLICES, style};
use super::panel::format_coverage;
use super::report::{ignored_note, is_low_coverage};
use super::service::{Input, LoadedSamples, run_blocking};
use crate::http::error::ApiError;
use elpis_availability::{BusinessHours, Combination, Definition, Percent};
use elpis_store::availability::SelectedModules;
use elpis_store::{AgentFilter, ModuleRow, ScopedStore};
use std::ops::Range;

/// Dashboards refresh every few seconds, so this limit is far below that of a report.
const MAX_STATUS_CHANGES: u32 = 100_000;

/// The main metrics of an availability report with its default settings.
#[derive(Clone, Debug)]
pub(crate) struct AvailabilitySummary {
    /// In percent; `None` = nothing was measured.
    pub(crate) availability: Option<f64>,
    /// The formatted share of the time that was measured.
    pub(crate) coverage: String,
    pub(crate) is_low_coverage: bool,
    /// Describes the modules that were left out.
    pub(crate) note: Option<String>,
    /// For each of the period's equal intervals: the name of a state, and the height of its bar in percent.
    pub(crate) slices: Vec<(&'static str, u8)>,
}

fn summarize(input: &Input, period: &Range<i64>) -> Result<AvailabilitySummary, ApiError> {
    let is_one_agent =
        input.selected.modules.windows(2).all(|pair| pair[0].module.agent == pair[1].module.agent);
    let result = input.calculate(&Definition {
        period: period.clone(),
        hours: BusinessHours::ALWAYS,
        value_range: None,
        warning_is_down: false,
        unknown_is_down: false,
        combination: if is_one_agent { Combination::All } else { Combination::Average },
    })?;
    let totals = result.totals(period);
    let coverage = totals.coverage().map(Percent::to_f64);
    let boundary = |index: i64| period.start + (period.end - period.start) * index / SLICES;
    let slice = |index| {
        let (_, class, height) = style(&result.totals(&(boundary(index)..boundary(index + 1))));
        (class, height)
    };
    Ok(AvailabilitySummary {
        availability: totals.availability().map(Percent::to_f64),
        coverage: format_coverage(coverage),
        is_low_coverage: is_low_coverage(coverage),
        note: ignored_note(result.ignored),
        slices: (0..SLICES).map(slice).collect(),
    })
}

/// Returns a summary of each set, in the same order.
pub(crate) async fn calculate_all(
    store: &ScopedStore,
    sets: Vec<Vec<ModuleRow>>,
    period: Range<i64>,
    now: i64,
) -> Result<Vec<Result<AvailabilitySummary, ApiError>>, ApiError> {
    let mut modules: Vec<ModuleRow> = sets.concat();
    modules.sort_by_key(|row| row.module.id);
    modules.dedup_by_key(|row| row.module.id);
    let data = store.availability_data(&modules, &period, MAX_STATUS_CHANGES).await?;
    let agents = store.agents(&AgentFilter::default(), now).await?;
    let agents = agents.into_iter().map(|row| (row.agent.id, row.agent)).collect();
    let mut input = Input {
        selected: SelectedModules { modules: Vec::new(), agents },
        data,
        samples: LoadedSamples::default(),
        now,
    };
    run_blocking(move || {
        let summarize_set = |set| {
            input.selected.modules = set;
            summarize(&input, &period)
        };
        Ok(sets.into_iter().map(summarize_set).collect())
    })
    .await
}
