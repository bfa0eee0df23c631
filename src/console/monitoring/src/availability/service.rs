//! Loads the data of an availability report and calculates it, for the API and the pages.

use super::request::ReportRequest;
use super::uptime::Rows;
use elpis_api::availability::{AvailabilityQuery, AvailabilityReport, Measure};
use elpis_availability::{Availability, Combination};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_i18n::Language;
use elpis_monitor::{ModuleId, SampleSink};
use elpis_reports::availability::input::{Input, LoadedSamples};
use elpis_reports::availability::left_out::{LeftOut, other_verdict};
use elpis_reports::availability::{report, uptime};
use elpis_store::availability::SelectedModules;
use elpis_store::{ModuleRow, Scanned, ScopedStore};
use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(super) const MAX_STATUS_CHANGES: u32 = 1_000_000;
/// Maximum number of modules whose critical problems are examined.
const MAX_CRITICAL_MODULES: u32 = 2_000;
/// Limits of a report by value, which reads every sample.
const MAX_VALUE_MODULES: usize = 10;
const MAX_SAMPLES_PER_MODULE: usize = 100_000;
/// A console calculates one report at a time, so that reports leave it a core and database connections.
static REPORT_SLOT: Semaphore = Semaphore::const_new(1);
const SLOT_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a calculation outside the threads that serve requests.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let language = Language::current();
    let result = tokio::task::spawn_blocking(move || language.with(work)).await;
    result.map_err(|error| ApiError::internal(format!("the calculation failed: {error}")))?
}

/// Collects the last sample before a period and those in it.
#[derive(Clone, Default)]
struct SampleList(Vec<(i64, f64)>);

impl SampleSink for SampleList {
    fn push(&mut self, at: i64, value: f64) {
        if !self.has_overflowed() {
            self.0.push((at, value));
        }
    }

    fn interrupt(&mut self, at: i64) {
        self.push(at, f64::NAN);
    }

    fn has_overflowed(&self) -> bool {
        self.0.len() > 1 + MAX_SAMPLES_PER_MODULE
    }
}

async fn load_samples(
    store: &ScopedStore,
    modules: &[ModuleRow],
    period: &Range<i64>,
) -> Result<LoadedSamples, ApiError> {
    if modules.len() > MAX_VALUE_MODULES {
        return Err(ApiError::field(
            "module",
            format!(
                "{} modules match, but a value range can apply to at most {MAX_VALUE_MODULES}; select fewer, or set \
             thresholds and report by status",
                modules.len()
            ),
        ));
    }
    let refuse = |why: String| Err(ApiError::field("module", why));
    if let Some(row) = modules.iter().find(|row| row.module.is_text() || !row.module.history_data) {
        return refuse(format!(
            "{} stores no numeric history, so a value range cannot apply to it; report by status",
            row.module.name
        ));
    }
    let lists = vec![SampleList::default(); modules.len()];
    let (scanned, history_unavailable) = store.scan_period(modules, lists, period.clone()).await?;
    let mut loaded = LoadedSamples { history_unavailable, ..LoadedSamples::default() };
    for (row, Scanned { sink, truncated, is_damaged, is_discarded }) in modules.iter().zip(scanned) {
        if is_damaged {
            return refuse(format!(
                "{} has damaged samples in this period; report by status",
                row.module.name
            ));
        }
        if truncated {
            return refuse(format!(
                "{} has more than {MAX_SAMPLES_PER_MODULE} samples in this period; select a shorter one",
                row.module.name
            ));
        }
        loaded.is_discarded |= is_discarded;
        loaded.by_module.insert(row.module.id, sink.0);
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

async fn select_rows(
    store: &ScopedStore,
    request: &ReportRequest,
    given: Option<SelectedModules>,
    now: i64,
) -> Result<Rows, ApiError> {
    let (selection, is_uptime) = (&request.selection, request.measure == Measure::Uptime);
    let selected = match (&request.status_page, given) {
        (Some(name), _) => return Rows::of_status_page(store, name, now).await,
        (None, Some(given)) if is_uptime && given.modules.is_empty() => {
            return Rows::of_agents(store, given.agents).await;
        }
        (None, Some(given)) => given,
        (None, None) if is_uptime && selection.modules.is_empty() => {
            let (agents, _) = store.select_agents(&selection.agents, selection.group, now).await?;
            if agents.is_empty() {
                return Err(ApiError::not_found(
                    "no agent matches; check the names of the agent and the group",
                ));
            }
            return Rows::of_agents(store, agents).await;
        }
        (None, None) => store.select_modules(selection, now).await?,
    };
    if selected.modules.is_empty() {
        return Err(ApiError::not_found(
            "no module matches; check the names of the agent, the module and the group",
        ));
    }
    Ok(Rows::of_modules(selected))
}

/// Adds the modules of the selected agents that had a critical problem. Returns them, and a note if some are missing.
async fn add_critical_modules(
    store: &ScopedStore,
    selected: &mut SelectedModules,
    period: &Range<i64>,
) -> Result<(HashSet<ModuleId>, Option<String>), ApiError> {
    let agents = Vec::from_iter(selected.agents.keys().copied());
    let ids = store.critical_modules(&agents, period, MAX_CRITICAL_MODULES).await?;
    let known: HashSet<ModuleId> = selected.modules.iter().map(|row| row.module.id).collect();
    let missing = Vec::from_iter(ids.iter().copied().filter(|id| !known.contains(id)));
    selected.modules.extend(store.modules_by_id(&missing).await?);
    let note = (ids.len() >= MAX_CRITICAL_MODULES as usize).then(|| {
        format!("Only the critical problems of {MAX_CRITICAL_MODULES} modules were examined; select fewer agents to see all.")
    });
    Ok((ids.into_iter().collect(), note))
}

/// Calculates the same agents by uptime, to compare with a report by modules.
async fn calculate_by_uptime(
    store: &ScopedStore,
    request: &ReportRequest,
    selected: &SelectedModules,
    now: i64,
) -> Result<AvailabilityReport, ApiError> {
    let ids: HashSet<_> = selected.modules.iter().map(|row| row.module.agent).collect();
    let agents = ids.into_iter().filter_map(|id| Some((id, selected.agents.get(&id)?.clone()))).collect();
    let Rows { components, selected, .. } = Box::pin(Rows::of_agents(store, agents)).await?;
    let data =
        store.availability_data(&selected.modules, &request.definition.period, MAX_STATUS_CHANGES).await?;
    let (input, request) =
        (Input { selected, data, samples: LoadedSamples::default(), now }, request.clone());
    run_blocking(move || {
        Ok(uptime::build(&request.definition, request.end, request.target, &input, &components)?.0)
    })
    .await
}

/// Calculates a report for the given modules, or otherwise for what the request selects. Agents that are given without
/// modules stand for their hosts, URLs and services.
pub(super) async fn calculate_report(
    store: &ScopedStore,
    mut request: ReportRequest,
    modules: Option<SelectedModules>,
    now: i64,
) -> Result<(AvailabilityReport, Availability), ApiError> {
    let Ok(Ok(slot)) = tokio::time::timeout(SLOT_TIMEOUT, REPORT_SLOT.acquire()).await else {
        return Err(ApiError::too_many_requests("this console is busy with other reports", SLOT_TIMEOUT));
    };
    let Rows { mut components, mut selected, note } =
        Box::pin(select_rows(store, &request, modules, now)).await?;
    let is_one_agent = selected.modules.windows(2).all(|pair| pair[0].module.agent == pair[1].module.agent);
    request.definition.combination =
        request.combination.unwrap_or(if is_one_agent { Combination::All } else { Combination::Average });
    let period = &request.definition.period;
    let samples = match request.definition.value_range {
        Some(_) => Box::pin(load_samples(store, &selected.modules, period)).await?,
        None => LoadedSamples::default(),
    };
    let (mut critical, mut by_uptime) = ((HashSet::new(), None), None);
    match request.measure {
        _ if !request.is_about_agents || request.definition.value_range.is_some() => {}
        Measure::Uptime => critical = Box::pin(add_critical_modules(store, &mut selected, period)).await?,
        Measure::Modules => {
            by_uptime = Some(Box::pin(calculate_by_uptime(store, &request, &selected, now)).await);
        }
    }
    let data = store.availability_data(&selected.modules, period, MAX_STATUS_CHANGES).await?;
    let input = Input { selected, data, samples, now };
    run_blocking(move || {
        // The calculation continues if the client disconnects, so it must hold the slot itself.
        let _slot = slot;
        if request.measure == Measure::Uptime {
            let (critical, limit_note) = critical;
            let mut left_out = LeftOut::find(&request.definition, &input, &components, &critical)?;
            if request.includes_problems {
                components.extend(std::mem::take(&mut left_out).components);
            }
            let (mut report, availability) =
                uptime::build(&request.definition, request.end, request.target, &input, &components)?;
            left_out.add_to(&mut report);
            report.notes.extend(note.into_iter().chain(limit_note));
            return Ok((report, availability));
        }
        let availability = input.calculate(&request.definition)?;
        let mut report =
            report::build(&request.definition, request.end, request.target, &input, &availability);
        let comparison = by_uptime.and_then(|other| match other {
            Ok(other) => other_verdict(&report, &other),
            Err(error) => Some(format!("Not compared with the measure uptime: {}.", error.message)),
        });
        report.notes.extend(comparison);
        Ok((report, availability))
    })
    .await
}
