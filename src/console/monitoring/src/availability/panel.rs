//! The recent availability on the pages of an agent and of a module.

use super::service::run_blocking;
use elpis_api::availability::format_percent;
use elpis_availability::{BusinessHours, Combination, Definition, Percent, Totals};
use elpis_console_core::app::App;
use elpis_console_core::expiring_cache::ExpiringCache;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::{Agent, ModuleId, Status};
use elpis_reports::availability::input::{Input, LoadedSamples};
use elpis_reports::availability::report::{format_coverage, ignored_note, is_low_coverage};
use elpis_store::availability::{ModuleSelection, SelectedModules};
use elpis_store::{ModuleRow, ScopedStore};
use maud::{Markup, html};
use std::ops::Range;

/// Number of availability panels that are cached, and for how many seconds.
const MAX_CACHED_PANELS: usize = 128;

const PANEL_TTL_S: i64 = 60;

/// The metrics of availability panels, by their modules: ID, status, time of the last change, and whether it is disabled.
type PanelCache = ExpiringCache<Vec<(ModuleId, Status, i64, bool)>, [(Totals, usize); 3]>;

struct Panels(PanelCache);

impl Default for Panels {
    fn default() -> Panels {
        Panels(PanelCache::new(MAX_CACHED_PANELS, PANEL_TTL_S))
    }
}

/// The label, the report's parameter and the number of days of each period, ascending.
const PERIODS: [(&str, &str, i64); 3] = [("24 hours", "24h", 1), ("7 days", "7d", 7), ("30 days", "30d", 30)];
/// These pages refresh every few seconds, so their limits are far below those of a report.
const MAX_MODULES: usize = 600;
const MAX_STATUS_CHANGES: u32 = 30_000;

/// For each period: the times, and the number of modules that were left out because they had no data.
type Metrics = [(Totals, usize); 3];

/// Renders the panel for all modules of an agent.
pub(crate) async fn for_agent(
    app: &App,
    store: &ScopedStore,
    agent: &Agent,
    modules: &[ModuleRow],
    now: i64,
) -> Markup {
    let totals = match modules.len() {
        0 => return html! {},
        1..=MAX_MODULES => {
            let selected =
                SelectedModules { modules: modules.to_vec(), agents: [(agent.id, agent.clone())].into() };
            load(app, store, selected, now).await
        }
        _ => Err(ApiError::bad_request("the agent has too many modules to calculate it on this page")),
    };
    render(&format!("/availability?agent=id:{}", agent.id), totals)
}

/// Renders the panel for one module.
pub(crate) async fn for_module(app: &App, store: &ScopedStore, module: ModuleId, now: i64) -> Markup {
    let selection = ModuleSelection { modules: format!("id:{module}"), ..ModuleSelection::default() };
    let totals = match store.select_modules(&selection, now).await {
        Ok(selected) => load(app, store, selected, now).await,
        Err(error) => Err(error.into()),
    };
    render(&format!("/availability?module=id:{module}"), totals)
}

/// Returns cached metrics if the same modules are still in the same states. The key consists of rows that the caller has
/// just read within its scope, and the metrics depend on nothing else about the caller, so all users can share them.
async fn load(
    app: &App,
    store: &ScopedStore,
    selected: SelectedModules,
    now: i64,
) -> Result<Metrics, ApiError> {
    let key_of = |ModuleRow { module, state, .. }: &ModuleRow| {
        (module.id, state.status, state.last_status_change, module.disabled)
    };
    let key = selected.modules.iter().map(key_of).collect();
    if let Some(metrics) = app.state::<Panels>().0.get(&key, now) {
        return Ok(metrics);
    }
    let metrics = calculate(store, selected, now).await?;
    app.state::<Panels>().0.insert(key, metrics, now);
    Ok(metrics)
}

async fn calculate(store: &ScopedStore, selected: SelectedModules, now: i64) -> Result<Metrics, ApiError> {
    let [day, week, month] = PERIODS.map(|(.., days)| now - days * 86_400..now);
    let data = store.availability_data(&selected.modules, &month, MAX_STATUS_CHANGES).await?;
    let input = Input { selected, data, samples: LoadedSamples::default(), now };
    run_blocking(move || {
        let metrics = |period: Range<i64>| {
            let definition = Definition {
                period,
                hours: BusinessHours::ALWAYS,
                value_range: None,
                warning_is_down: false,
                unknown_is_down: false,
                combination: Combination::All,
            };
            input.calculate(&definition).map(|result| (result.totals(&definition.period), result.ignored))
        };
        Ok([metrics(day)?, metrics(week)?, metrics(month)?])
    })
    .await
}

/// Shows an error within the panel, because the rest of the page is still useful.
fn render(report_url: &str, totals: Result<Metrics, ApiError>) -> Markup {
    html! {
        section.panel.availability-panel {
            header { h2 { "Availability" } a.end href=(report_url) { "Report" } }
            @match totals {
                Ok(totals) => {
                    dl { @for ((label, period, _), (totals, ignored)) in PERIODS.iter().zip(totals) {
                        @let coverage = totals.coverage().map(Percent::to_f64);
                        div {
                            dt { (label) }
                            dd {
                                a href={(report_url) "&period=" (period)} { (format_percent(totals.availability().map(Percent::to_f64))) }
                                small.low[is_low_coverage(coverage)] { (format_coverage(coverage)) " coverage" }
                                @if let Some(note) = ignored_note(ignored) { small.low title=(note) { "without " (ignored) " unknown" } }
                            }
                        }
                    } }
                }
                Err(error) => { p.pad.muted { "Not shown: " (error.message) "." } }
            }
        }
    }
}
