//! Builds the graphs of modules from their samples and state events.

use super::samples::scan::{ScanLimits, Scanned, scan_timeout};
use crate::admin::history::{PartialResult, TOTAL_TIMEOUT};
use crate::db::command::json_ids;
use crate::db::pool::{QUERY_TIMEOUT, read};
use crate::db::statements::statements;
use crate::{SampleReader, StoreError, boxed};
use elpis_monitor::graph::{Graph, GraphBuilder, MAX_CARRY_OVER_S, Window, unknown_periods};
use elpis_monitor::{Module, SampleRun, SampleSink};
use std::collections::HashMap;

/// The number of buckets in graphs of which a page has several.
const SMALL_GRAPH_BUCKETS: u32 = 144;

statements! {
    AGENT_INTERVALS = "SELECT a.id_agent, a.`interval` FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id";
}

/// A module's history, aggregated for a graph.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModuleHistory {
    /// The aggregated values.
    pub graph: Graph,
    /// The periods within the window in which the module was unknown, in ascending order.
    pub unknown: Vec<(i64, i64)>,
    /// Whether the values may include downsampled ones, which makes the percentile an estimate.
    pub is_downsampled: bool,
    /// Whether there were too many samples, so that the latest ones are missing.
    pub truncated: bool,
    /// Whether samples are missing because their block is damaged.
    pub is_damaged: bool,
    /// Whether samples are missing because their damaged block was discarded.
    pub is_discarded: bool,
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    pub history_unavailable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Full,
    /// Without `last` and `p95`.
    Lines,
}

/// Builds a graph, and notes the first sample after its window.
struct GraphSink {
    builder: GraphBuilder,
    window_end: i64,
    after: Option<(i64, f64)>,
}

impl SampleSink for GraphSink {
    fn push(&mut self, at: i64, value: f64) {
        if at < self.window_end {
            self.builder.push(at, value);
        } else if self.after.is_none() {
            self.after = Some((at, value));
        }
    }

    fn push_run(&mut self, run: &SampleRun) -> bool {
        self.builder.push_run(run)
    }

    fn interrupt(&mut self, at: i64) {
        self.builder.interrupt(at);
    }
}

impl SampleReader<'_> {
    /// Aggregates a module's history into the buckets of `window`.
    #[boxed]
    pub async fn module_history(&self, module: &Module, window: Window) -> Result<ModuleHistory, StoreError> {
        let graphs = if module.is_text() {
            let ((sink, truncated), history_unavailable) = self.count_graph(module, window).await?;
            (vec![Scanned { sink, truncated, is_damaged: false, is_discarded: false }], history_unavailable)
        } else {
            self.numeric_graphs(&[module], window, Detail::Full).await?
        };
        let mut history =
            self.add_unknown_periods(&[module], window, graphs).await?.pop().unwrap_or_default();
        if let Some(first) = history.graph.buckets.first().filter(|_| !module.is_text()) {
            history.is_downsampled = self.store().is_downsampled(module, first.from).await?;
        }
        Ok(history)
    }

    /// Returns the history of each numeric module, in the same order. `last`, `p95` and `is_downsampled` are not set.
    #[boxed]
    pub async fn module_histories(
        &self,
        modules: &[&Module],
        window: Window,
    ) -> Result<Vec<ModuleHistory>, StoreError> {
        if modules.is_empty() {
            return Ok(Vec::new());
        }
        let graphs = self.numeric_graphs(modules, window, Detail::Lines).await?;
        self.add_unknown_periods(modules, window, graphs).await
    }

    /// Returns small graphs of numeric modules. They have no room to say that their end is missing, so that is an error.
    pub(crate) async fn module_graphs(
        &self,
        modules: &[&Module],
        span: (i64, i64),
        now: i64,
    ) -> Result<Vec<ModuleHistory>, StoreError> {
        let window = Window::new(span, now, SMALL_GRAPH_BUCKETS).map_err(StoreError::invalid)?;
        let histories = self.module_histories(modules, window).await?;
        if histories.iter().any(|history| history.truncated) {
            return Err(scan_timeout());
        }
        Ok(histories)
    }

    /// Returns each module's graph.
    #[boxed]
    async fn numeric_graphs(
        &self,
        modules: &[&Module],
        window: Window,
        detail: Detail,
    ) -> PartialResult<Vec<Scanned<Graph>>> {
        let (from, to) = window.span();
        let intervals = self.regular_intervals_s(modules).await?;
        let (carried, carried_unavailable) =
            self.carried_samples(modules, from - MAX_CARRY_OVER_S..from).await?;
        let (mut sinks, mut end) = (Vec::new(), to);
        for (module, interval_s) in modules.iter().zip(intervals) {
            let before = carried.get(&module.id).copied().flatten().map(|sample| (sample.at, sample.value));
            let mut builder = GraphBuilder::new(window, before, interval_s);
            match detail {
                // A sample up to one interval after the window is its last value.
                Detail::Full => end = end.max(to.saturating_add(interval_s.unwrap_or(0) + 1)),
                Detail::Lines => builder = builder.without_percentile(),
            }
            sinks.push((module.id, GraphSink { builder, window_end: to, after: None }));
        }
        let limits = ScanLimits { total: QUERY_TIMEOUT + TOTAL_TIMEOUT, history: Some(TOTAL_TIMEOUT) };
        let (scanned, history_unavailable) = self.scan(sinks, &carried, from..end, limits).await?;
        let graphs = scanned.into_iter().map(|Scanned { sink, truncated, is_damaged, is_discarded }| {
            let graph = sink.builder.finish(sink.after);
            // The loss may be just after the window.
            let is_discarded = is_discarded && !graph.gaps.is_empty();
            let sink = Graph { last: graph.last.filter(|_| detail == Detail::Full), ..graph };
            Scanned { sink, truncated, is_damaged, is_discarded }
        });
        Ok((graphs.collect(), history_unavailable || carried_unavailable))
    }

    async fn add_unknown_periods(
        &self,
        modules: &[&Module],
        window: Window,
        (graphs, samples_unavailable): (Vec<Scanned<Graph>>, bool),
    ) -> Result<Vec<ModuleHistory>, StoreError> {
        let (recorded, events_unavailable) =
            self.store().recorded_unknown_periods(modules, window.span()).await?;
        let histories = graphs.into_iter().zip(recorded).map(
            |(Scanned { sink: graph, truncated, is_damaged, is_discarded }, recorded)| ModuleHistory {
                unknown: unknown_periods(&[], &[graph.gaps.clone(), recorded].concat(), window.span()),
                graph,
                is_downsampled: false,
                truncated,
                is_damaged,
                is_discarded,
                history_unavailable: samples_unavailable || events_unavailable,
            },
        );
        Ok(histories.collect())
    }

    /// Returns the interval in seconds of each module that stores a sample at least once a day.
    async fn regular_intervals_s(&self, modules: &[&Module]) -> Result<Vec<Option<i64>>, StoreError> {
        let mut of_agents = HashMap::<u32, u32>::new();
        if modules.iter().any(|module| module.interval_s == 0) {
            let agents = json_ids(modules.iter().map(|module| module.agent.0));
            let rows: Vec<(u32, u32)> = read!(self.store(), "reading the intervals of agents", |c| {
                Ok(sqlx::query_as(AGENT_INTERVALS).bind(agents).fetch_all(&mut *c).await?)
            })?;
            of_agents.extend(rows);
        }
        let intervals = modules.iter().map(|module| match module.interval_s {
            _ if !module.is_synchronous() || !module.cron.is_empty() || !module.history_data => None,
            0 => of_agents.get(&module.agent.0).copied().map(i64::from),
            own => Some(i64::from(own)),
        });
        Ok(intervals.collect())
    }
}
