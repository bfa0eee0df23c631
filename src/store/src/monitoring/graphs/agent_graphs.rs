//! Small graphs for many modules, which are read in batches of 50.
//!
//! The database aggregates the samples. Minimum and maximum are exact, but within a bucket each sample has the same
//! weight in the average, however long it lasted.

use crate::admin::history::{PartialResult, query_history};
use crate::db::pool::run;
use crate::db::statements::statements;
use crate::monitoring::graphs::module_events::newest;
use crate::monitoring::graphs::unknown_periods::AgentOutages;
use crate::{ModuleHistory, SampleReader, StoreError, boxed};
use elpis_monitor::graph::{Graph, GraphBuilder, MAX_CARRY_OVER_S, Window, unknown_periods};
use elpis_monitor::{AgentId, Module};
use std::collections::HashMap;

/// Number of placeholders in `id_list!`.
const MAX_MODULES: usize = 50;
const BUCKETS: u32 = 72;
/// The number of buckets in the larger graphs of widgets.
const WIDGET_BUCKETS: u32 = 144;
/// Maximum number of state events read for all modules together.
const MAX_STATE_EVENTS: u32 = 50_000;

/// A list of constants lets MariaDB read one index range per module. A join would read all samples of each module.
macro_rules! id_list {
    () => {
        " IN (?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,\
         ?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)"
    };
}

statements! {
    SUMMARIES = concat!("SELECT v.id, v.first_at, v.last_at, v.low, v.mean, v.high, d.data FROM (SELECT id_agent_module id, \
        MIN(utimestamp) first_at, MAX(utimestamp) last_at, MIN(data) low, AVG(data) mean, MAX(data) high FROM tagent_data WHERE id_agent_module",
        id_list!(), " AND utimestamp>=? AND utimestamp<? GROUP BY id_agent_module, (utimestamp-?)*? DIV ?) v \
        STRAIGHT_JOIN tagent_data d ON d.id_agent_module=v.id AND d.utimestamp=v.last_at ORDER BY v.id, v.last_at, d.n");
    CARRIED_VALUES = concat!("SELECT v.id, v.last_at, v.last_at, d.data, d.data, d.data, d.data FROM (SELECT id_agent_module id, \
        MAX(utimestamp) last_at FROM tagent_data WHERE id_agent_module", id_list!(), " AND utimestamp>=? AND utimestamp<? \
        GROUP BY id_agent_module) v \
        STRAIGHT_JOIN tagent_data d ON d.id_agent_module=v.id AND d.utimestamp=v.last_at ORDER BY v.id, d.n");
    MANY_STATE_EVENTS = concat!("SELECT utimestamp, id_event, event_type, id_agent_module FROM tevent WHERE id_agent_module", id_list!(),
        " AND utimestamp<? AND event_type LIKE 'going\\_%' ORDER BY id_event DESC LIMIT ?");
    MANY_AGENT_EVENTS = concat!("SELECT utimestamp, id_event, event_type, id_agent FROM tevent WHERE id_agent", id_list!(),
        " AND id_agent_module=0 AND utimestamp<? AND event_type LIKE 'going\\_%' ORDER BY id_event DESC LIMIT ?");
}

/// The samples of one bucket: module ID, first and last time, minimum, average, maximum, and the last value.
type Summary = (u32, i64, i64, f64, f64, f64, f64);
/// Time, event ID, event type and module or agent ID.
type EventRow = (i64, u64, String, u32);

impl SampleReader<'_> {
    /// Returns the history of each of up to 50 numeric modules of `agent`, in the same order. `last` and `p95` are not
    /// set.
    #[boxed]
    pub async fn agent_graphs(
        &self,
        agent: AgentId,
        modules: &[&Module],
        (from, to): (i64, i64),
        now: i64,
    ) -> Result<Vec<ModuleHistory>, StoreError> {
        if modules.len() > MAX_MODULES {
            return Err(StoreError::invalid(format!("at most {MAX_MODULES} graphs can be read at once")));
        }
        let (outages, history_unavailable) = self.store().agent_outages(agent, modules, (from, to)).await?;
        let outages = (HashMap::from([(agent, outages)]), history_unavailable);
        Box::pin(self.batch_graphs(modules, &outages, (from, to), now, BUCKETS)).await
    }

    /// Like [`SampleReader::agent_graphs`], for any number of modules of any agents.
    pub(crate) async fn module_graphs(
        &self,
        modules: &[&Module],
        (from, to): (i64, i64),
        now: i64,
    ) -> Result<Vec<ModuleHistory>, StoreError> {
        let mut histories = Vec::new();
        for batch in modules.chunks(MAX_MODULES) {
            let agents = batch.iter().map(|module| i64::from(module.agent.0));
            let binds: Vec<i64> = agents.cycle().take(MAX_MODULES).chain([to]).collect();
            let sort_key = |row: &EventRow| (row.0, row.1);
            let (events, history_unavailable) =
                newest(self.store(), (MANY_AGENT_EVENTS, &binds), from, MAX_STATE_EVENTS, sort_key).await?;
            let states = self.store().current_states(batch).await?;
            let of_agent = |module: &&Module| {
                let own = events.iter().rev().filter(|row| row.3 == module.agent.0);
                let own: Vec<_> = own.map(|row| (row.0, row.2.clone())).collect();
                (module.agent, AgentOutages::new(&own, states.clone()))
            };
            let outages = (batch.iter().map(of_agent).collect(), history_unavailable);
            histories
                .extend(Box::pin(self.batch_graphs(batch, &outages, (from, to), now, WIDGET_BUCKETS)).await?);
        }
        Ok(histories)
    }

    /// Reads up to 50 graphs. `outages` has those of each module's agent, and whether archived ones are missing.
    async fn batch_graphs(
        &self,
        modules: &[&Module],
        outages: &(HashMap<AgentId, AgentOutages>, bool),
        (from, to): (i64, i64),
        now: i64,
        bucket_count: u32,
    ) -> Result<Vec<ModuleHistory>, StoreError> {
        let window = Window::new((from, to), now, bucket_count).map_err(StoreError::invalid)?;
        let Some(first) = modules.first() else { return Ok(Vec::new()) };
        let mut ids: Vec<i64> = modules.iter().map(|module| module.id.0.into()).collect();
        ids.resize(MAX_MODULES, first.id.0.into());
        let binds = |rest: &[i64]| [ids.as_slice(), rest].concat();
        let oldest = from - MAX_CARRY_OVER_S;
        let carried = self.summaries(CARRIED_VALUES, &binds(&[oldest, from]), oldest).await?;
        let buckets = self
            .summaries(SUMMARIES, &binds(&[from, to, from, bucket_count.into(), to - from]), from)
            .await?;
        let sort_key = |row: &EventRow| (row.0, row.1);
        let events =
            newest(self.store(), (MANY_STATE_EVENTS, &binds(&[to])), from, MAX_STATE_EVENTS, sort_key)
                .await?;
        let no_outages = AgentOutages::default();
        let history_unavailable = carried.1 || buckets.1 || events.1 || outages.1;
        let history = |module: &&Module| {
            let (id, outages) = (module.id.0, outages.0.get(&module.agent).unwrap_or(&no_outages));
            let before =
                carried.0.iter().filter(|row| row.0 == id).max_by_key(|row| row.2).map(|row| (row.2, row.6));
            let is_regular = module.is_synchronous() && module.cron.is_empty() && module.history_data;
            let interval_s =
                Some(module.interval_s).filter(|own| *own > 0).or(outages.agent_interval_s(module));
            let builder = GraphBuilder::new(window, before, interval_s.filter(|_| is_regular).map(i64::from));
            let graph = build_graph(builder, buckets.0.iter().filter(|row| row.0 == id));
            let own_events =
                events.0.iter().rev().filter(|row| row.3 == id).map(|row| (row.0, row.2.clone()));
            let gaps = [graph.gaps.clone(), outages.unknown_periods(module)].concat();
            let unknown = unknown_periods(&own_events.collect::<Vec<_>>(), &gaps, (from, to));
            ModuleHistory { graph, unknown, history_unavailable, ..ModuleHistory::default() }
        };
        Ok(modules.iter().map(history).collect())
    }

    /// Runs a statement on the main database, and on the history database if samples since `from` have been archived.
    async fn summaries(&self, sql: &'static str, binds: &[i64], from: i64) -> PartialResult<Vec<Summary>> {
        let store = self.store();
        let query = || binds.iter().fold(sqlx::query_as::<_, Summary>(sql), |query, bind| query.bind(*bind));
        let mut conn = store.acquire().await?;
        let mut rows = run!(conn, "reading samples", |c| Ok(query().fetch_all(&mut *c).await?))?;
        drop(conn);
        let boundary = store.sample_boundary(false).await?;
        if boundary.archived_before == 0 || from >= boundary.archived_before {
            return Ok((rows, false));
        }
        let Some(archived) = query_history!(store, &boundary, |c| Ok(query().fetch_all(&mut *c).await?))
        else {
            return Ok((rows, true));
        };
        rows.extend(archived);
        Ok((rows, false))
    }
}

/// Builds a graph from samples that stand in for each bucket: its extremes, which last no time, then its average, and
/// finally its last value.
fn build_graph<'a>(mut builder: GraphBuilder, buckets: impl Iterator<Item = &'a Summary>) -> Graph {
    let mut samples: Vec<(i64, f64)> = buckets
        .flat_map(|&(_, first_at, last_at, low, mean, high, last)| {
            [(first_at, low), (first_at, high), (first_at, mean.max(low).min(high)), (last_at, last)]
        })
        .collect();
    samples.sort_by_key(|(at, _)| *at);
    for (at, value) in samples {
        builder.push(at, value);
    }
    Graph { samples: None, last: None, p95: None, ..builder.finish(None) }
}
