//! Loads the data of an availability report and calculates it, for the API and the pages.

use super::report;
use super::request::ReportRequest;
use crate::http::error::ApiError;
use crate::http::time_input::ClusterClock;
use elpis_api::availability::{AvailabilityQuery, AvailabilityReport};
use elpis_availability::{Availability, Combination, Definition, Environment, ModuleHistory, TooManyChanges};
use elpis_monitor::{ModuleId, Value};
use elpis_store::availability::{AvailabilityData, SelectedModules};
use elpis_store::{ModuleRow, ScopedStore};
use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(super) const MAX_STATUS_CHANGES: u32 = 1_000_000;
/// Limits of a report by value, which reads every sample.
const MAX_VALUE_MODULES: usize = 10;
const MAX_SAMPLES_PER_MODULE: u32 = 100_000;
/// A console calculates one report at a time, so that reports leave it a core and database connections.
static REPORT_SLOT: Semaphore = Semaphore::const_new(1);
const SLOT_TIMEOUT: Duration = Duration::from_secs(20);

/// The input of a calculation.
pub(super) struct Input {
    pub(super) selected: SelectedModules,
    pub(super) data: AvailabilityData,
    pub(super) samples: LoadedSamples,
    pub(super) now: i64,
}

/// The samples of a report by value.
#[derive(Default)]
pub(super) struct LoadedSamples {
    by_module: HashMap<ModuleId, Vec<(i64, f64)>>,
    /// Whether archived samples are missing.
    pub(super) history_unavailable: bool,
}

impl Input {
    /// Returns the time `days` ago; 0 days means never.
    pub(super) fn cutoff(&self, days: u32) -> i64 {
        if days == 0 { i64::MIN } else { self.now - i64::from(days) * 86_400 }
    }

    /// Returns whether, at or after `from`, a module has values but no status history yet.
    pub(super) fn has_samples_without_history(&self, from: i64) -> bool {
        self.samples.by_module.iter().any(|(module, samples)| {
            let first_change = self.data.histories.get(module).and_then(|history| history.changes.first());
            samples
                .first()
                .is_some_and(|(at, _)| first_change.is_none_or(|(since, _)| *since > from.max(*at)))
        })
    }

    pub(super) fn history<'a>(&'a self, row: &'a ModuleRow) -> Result<ModuleHistory<'a>, ApiError> {
        let ModuleRow { module, state, .. } = row;
        let agent = self.selected.agents.get(&module.agent);
        let recorded = self.data.histories.get(&module.id);
        Ok(ModuleHistory {
            agent: agent.ok_or_else(|| ApiError::internal(format!("module {} has no agent", module.id)))?,
            module,
            state,
            changes: recorded.map_or(&[], |recorded| &recorded.changes[..]),
            late: recorded.map_or(&[], |recorded| &recorded.late[..]),
            disabled: recorded.map_or(&[], |recorded| &recorded.disabled[..]),
            samples: self.samples.by_module.get(&module.id).map_or(&[], Vec::as_slice),
        })
    }

    /// Can take a second, so call it through [`run_blocking`].
    pub(super) fn calculate(&self, definition: &Definition) -> Result<Availability, ApiError> {
        let histories: Vec<_> =
            self.selected.modules.iter().map(|row| self.history(row)).collect::<Result<_, _>>()?;
        let environment = Environment {
            zone: &elpis_store::zone(&self.data.settings),
            holidays: &self.data.settings.calendar,
            unknown_interval: self.data.settings.unknown_interval,
            monitoring_outages: &self.data.monitoring_outages,
            downtimes: &self.data.downtimes,
            retained_since: self.cutoff(self.data.retention.statuses),
        };
        elpis_availability::calculate(definition, &environment, &histories).map_err(|TooManyChanges| {
            ApiError::bad_request(
                "these modules and their downtimes change too often in this period; select fewer modules or a shorter period",
            )
        })
    }
}

/// Runs a calculation outside the threads that serve requests.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| ApiError::internal(format!("the calculation failed: {error}")))?
}

async fn load_samples(
    store: &ScopedStore,
    modules: &[ModuleRow],
    period: &Range<i64>,
) -> Result<LoadedSamples, ApiError> {
    if modules.len() > MAX_VALUE_MODULES {
        return Err(ApiError::bad_request(format!(
            "module: {} modules match, but a value range can apply to at most {MAX_VALUE_MODULES}; select fewer, or set \
             thresholds and report by status",
            modules.len()
        )));
    }
    let mut loaded = LoadedSamples::default();
    for ModuleRow { module, .. } in modules {
        let refuse = |why: &str| Err(ApiError::bad_request(format!("module: {} {why}", module.name)));
        if module.is_text() || !module.history_data {
            return refuse(
                "stores no numeric history, so a value range cannot apply to it; report by status",
            );
        }
        let stored = store.samples(module, period.start, period.end, MAX_SAMPLES_PER_MODULE).await?;
        if stored.truncated {
            return refuse(&format!(
                "has more than {MAX_SAMPLES_PER_MODULE} samples in this period; select a shorter one"
            ));
        }
        let numbers = stored.before.into_iter().chain(stored.rows).filter_map(|(at, value)| match value {
            Value::Number(number) => Some((at, number)),
            Value::Text(_) => None,
        });
        loaded.by_module.insert(module.id, numbers.collect());
        loaded.history_unavailable |= stored.history_unavailable;
    }
    Ok(loaded)
}

/// Returns a report, and the timelines behind it.
pub(super) async fn build_report(
    store: &ScopedStore,
    query: &AvailabilityQuery,
    now: i64,
) -> Result<(AvailabilityReport, Availability), ApiError> {
    let request =
        ReportRequest::parse(query, &ClusterClock::read(store, now).await?, &store.groups().await?)?;
    Box::pin(calculate_report(store, request, None, now)).await
}

/// Calculates a report for the given modules, or otherwise for those that the request selects.
pub(super) async fn calculate_report(
    store: &ScopedStore,
    mut request: ReportRequest,
    modules: Option<SelectedModules>,
    now: i64,
) -> Result<(AvailabilityReport, Availability), ApiError> {
    let Ok(Ok(slot)) = tokio::time::timeout(SLOT_TIMEOUT, REPORT_SLOT.acquire()).await else {
        return Err(ApiError::too_many_requests("this console is busy with other reports", SLOT_TIMEOUT));
    };
    let selected = match modules {
        Some(modules) => modules,
        None => store.select_modules(&request.selection, now).await?,
    };
    let Some(agent) = selected.modules.first().map(|row| row.module.agent) else {
        return Err(ApiError::not_found(
            "no module matches; check the names of the agent, the module and the group",
        ));
    };
    let is_one_agent = selected.modules.iter().all(|row| row.module.agent == agent);
    request.definition.combination =
        request.combination.unwrap_or(if is_one_agent { Combination::All } else { Combination::Average });
    let period = &request.definition.period;
    let samples = match request.definition.value_range {
        Some(_) => Box::pin(load_samples(store, &selected.modules, period)).await?,
        None => LoadedSamples::default(),
    };
    let data = store.availability_data(&selected.modules, period, MAX_STATUS_CHANGES).await?;
    let input = Input { selected, data, samples, now };
    run_blocking(move || {
        // The calculation continues if the client disconnects, so it must hold the slot itself.
        let _slot = slot;
        let availability = input.calculate(&request.definition)?;
        Ok((report::build(&request, &input, &availability), availability))
    })
    .await
}
