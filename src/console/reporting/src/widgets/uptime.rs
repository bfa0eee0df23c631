//! Reads what all `uptime` widgets of a dashboard depend on, in a fixed number of queries.

use elpis_console_core::http::error::ApiError;
use elpis_console_monitoring::availability::service::run_blocking;
use elpis_i18n::mark;
use elpis_monitor::format::count_of;
use elpis_monitor::{AgentId, ModuleId};
use elpis_reports::availability::components::{self, Component};
use elpis_reports::availability::input::{Input, LoadedSamples};
use elpis_reports::widgets::uptime::{Uptime, summarize};
use elpis_store::ScopedStore;
use elpis_store::availability::SelectedModules;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

/// Dashboards refresh every few seconds, so these limits are far below those of a report.
const MAX_AGENTS: usize = 500;
const MAX_MODULES: usize = 5000;
const MAX_STATUS_CHANGES: u32 = 100_000;

pub(super) struct Request {
    /// The index of the widget.
    pub(super) index: usize,
    pub(super) agents: Vec<AgentId>,
    pub(super) target: Option<f64>,
}

fn check_count(count: usize, max: usize, objects: &str) -> Result<(), ApiError> {
    let text = format!(
        "the availability widgets need {count} {objects}, but can use at most {max}; select fewer agents"
    );
    if count > max { Err(ApiError::bad_request(text)) } else { Ok(()) }
}

/// Returns the rows of each widget, by its index.
pub(super) async fn load(
    store: &ScopedStore,
    requests: Vec<Request>,
    period: Range<i64>,
    now: i64,
) -> Result<HashMap<usize, Uptime>, ApiError> {
    let ids: HashSet<AgentId> = requests.iter().flat_map(|one| &one.agents).copied().collect();
    check_count(ids.len(), MAX_AGENTS, mark("agents"))?;
    let ids = Vec::from_iter(ids);
    let agents = store.agent_settings_by_id(&ids, now).await?;
    let outlines = store.availability_outlines(&ids).await?;
    let mut by_agent: HashMap<AgentId, Vec<Component>> = agents
        .iter()
        .filter_map(|(id, agent)| Some((*id, components::of_agent(agent, outlines.get(id)?))))
        .collect();
    by_agent.retain(|_, components| !components.is_empty());
    let members: BTreeSet<ModuleId> =
        by_agent.values().flatten().flat_map(|one| &one.members).map(|(id, _)| *id).collect();
    check_count(members.len(), MAX_MODULES, mark("modules"))?;
    let modules = store.modules_by_id(&Vec::from_iter(members)).await?;
    let data = store.availability_data(&modules, &period, MAX_STATUS_CHANGES).await?;
    let input =
        Input { selected: SelectedModules { modules, agents }, data, samples: LoadedSamples::default(), now };
    run_blocking(move || {
        let mut results = HashMap::new();
        for Request { index, agents, target } in requests {
            let components: Vec<Component> =
                agents.iter().filter_map(|id| by_agent.get(id)).flatten().cloned().collect();
            let mut uptime = summarize(&input, &components, &period, target)?;
            let unmeasured = agents.iter().filter(|id| !by_agent.contains_key(*id)).count();
            if unmeasured > 0 {
                uptime.notes.push(format!(
                    "Not shown: {} without regular reports or a ping.",
                    count_of(unmeasured, "agent")
                ));
            }
            results.insert(index, uptime);
        }
        Ok(results)
    })
    .await
}
