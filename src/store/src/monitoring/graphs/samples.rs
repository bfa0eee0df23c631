//! Module history: all code that displays or counts stored samples reads them here. For events, see
//! [`crate::monitoring::graphs::module_events`]. Only the first four read methods of [`SampleReader`] know where samples are
//! stored: recent ones in the main database, archived ones in the history database. They query the main
//! database first ([`crate::admin::history`]).

use crate::admin::history::{ArchiveBoundary, PartialResult, READ_TIMEOUT, TOTAL_TIMEOUT, query_history};
use crate::db::columns::Reader;
use crate::db::pool::{Conn, run};
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::graph::{
    CountGraphBuilder, Graph, GraphBuilder, MAX_CARRY_OVER_S, Window, unknown_periods,
};
use elpis_monitor::{Module, Value};
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum number of samples held in memory at once.
const MAX_SAMPLES: u32 = 100_000;
/// Maximum size of the text samples held in memory at once, in bytes.
const MAX_TEXT_BYTES: usize = 64 << 20;
/// Maximum number of samples aggregated into one graph: one every 80 seconds for five years.
const MAX_GRAPH_SAMPLES: u32 = 2_000_000;
/// Minimum number of seconds for which a value is carried forward if no other sample follows.
const MIN_CARRY_FORWARD_S: i64 = 86_400;
/// Maximum number of state events read to determine when a module was unknown.
const MAX_STATE_EVENTS: u32 = 10_000;

statements! {
    NUMBERS = "SELECT utimestamp, data, n FROM tagent_data WHERE id_agent_module=? AND utimestamp>=? AND utimestamp<? \
        ORDER BY utimestamp, n LIMIT ?";
    NUMBER_BEFORE = "SELECT utimestamp, data, n FROM tagent_data WHERE id_agent_module=? AND utimestamp<? \
        ORDER BY utimestamp DESC, n DESC LIMIT 1";
    NUMBER_AFTER = "SELECT utimestamp, data, n FROM tagent_data WHERE id_agent_module=? AND utimestamp>=? \
        ORDER BY utimestamp, n LIMIT 1";
    NEWEST_NUMBERS = "SELECT utimestamp, data, n FROM tagent_data WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp DESC, n DESC LIMIT ?";
    TEXTS = "SELECT utimestamp, data, n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp, n LIMIT ?";
    TEXT_TIMES = "SELECT utimestamp, '', n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp, n LIMIT ?";
    TEXT_BEFORE = "SELECT utimestamp, data, n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp<? \
        ORDER BY utimestamp DESC, n DESC LIMIT 1";
    TEXT_AFTER = "SELECT utimestamp, data, n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        ORDER BY utimestamp, n LIMIT 1";
    NEWEST_TEXTS = "SELECT utimestamp, data, n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp DESC, n DESC LIMIT ?";
    INTERVAL = "SELECT `interval` FROM tagent WHERE id_agent=?";
}

/// A reader for the stored samples of modules.
#[derive(Clone, Copy, Debug)]
pub struct SampleReader<'a>(&'a Store);

/// The stored samples of a module in a time range.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Samples {
    /// The last sample before the range, regardless of its age.
    pub before: Option<(i64, Value)>,
    /// The samples in the range, in ascending order.
    pub rows: Vec<(i64, Value)>,
    /// The first sample at or after the end of the range.
    pub after: Option<(i64, Value)>,
    /// Whether the limit was exceeded, so that the latest samples are missing.
    pub truncated: bool,
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    pub history_unavailable: bool,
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
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    pub history_unavailable: bool,
}

/// A sample as ((time, ordinal), value).
type StoredSample = ((i64, u16), Value);
type Rows<'c> = BoxStream<'c, Result<MySqlRow, sqlx::Error>>;

fn read_sample(row: &MySqlRow, text: bool) -> Result<StoredSample, sqlx::Error> {
    let mut r = Reader::new(row);
    let at = r.take()?;
    let value = if text { Value::Text(r.take()?) } else { Value::Number(r.take()?) };
    Ok(((at, r.take()?), value))
}

fn without_ordinal((key, value): StoredSample) -> (i64, Value) {
    (key.0, value)
}

/// Streams the samples of a time range in ascending order. Requests `max_rows` plus one, to detect
/// truncation.
fn stream_range<'c>(
    c: &'c mut MySqlConnection,
    sql: &'static str,
    module: &Module,
    (from, to): (i64, i64),
    max_rows: u32,
) -> Rows<'c> {
    sqlx::query(sql).bind(module.id.0).bind(from).bind(to).bind(max_rows.saturating_add(1)).fetch(c)
}

/// Reads the next sample from a result stream.
async fn next_sample(rows: &mut Rows<'_>, text: bool) -> Result<Option<StoredSample>, sqlx::Error> {
    rows.try_next().await?.map(|row| read_sample(&row, text)).transpose()
}

async fn fetch_samples(
    c: &mut MySqlConnection,
    sql: &'static str,
    text: bool,
    binds: &[i64],
) -> Result<Vec<StoredSample>, StoreError> {
    let query = binds.iter().fold(sqlx::query(sql), |query, bind| query.bind(*bind));
    let (mut rows, mut samples, mut bytes) = (query.fetch(c), Vec::new(), 0);
    while let Some(sample) = next_sample(&mut rows, text).await? {
        bytes += text_bytes(&sample.1);
        if bytes <= MAX_TEXT_BYTES {
            samples.push(sample);
        }
    }
    if bytes > MAX_TEXT_BYTES {
        let (fit, mib) = (samples.len(), MAX_TEXT_BYTES >> 20);
        return Err(StoreError::invalid(format!(
            "these text samples exceed {mib} MiB; request at most {fit} values"
        )));
    }
    Ok(samples)
}

fn text_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Number(_) => 0,
    }
}

impl SampleReader<'_> {
    pub(crate) fn store(&self) -> &Store {
        self.0
    }

    /// Passes the samples in `[from, to)` to `visit` one at a time, in ascending order. Returns whether there
    /// were more than `max_rows`.
    async fn for_each_sample(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        max_rows: u32,
        times_only: bool,
        visit: &mut (dyn FnMut(i64, Value) + Send),
    ) -> PartialResult<bool> {
        let text = module.is_text();
        let sql = match (text, times_only) {
            (true, true) => TEXT_TIMES,
            (true, false) => TEXTS,
            (false, _) => NUMBERS,
        };
        let boundary = self.0.sample_boundary(text).await?;
        if from < boundary.archived_before {
            // Boxed, like everything that only a few reads need, to keep the future small for all others.
            return Box::pin(self.for_each_merged_sample(
                module,
                sql,
                (from, to),
                max_rows,
                &boundary,
                visit,
            ))
            .await;
        }
        let mut conn = self.0.acquire().await?;
        let truncated = run!(conn, "reading samples", |c| {
            let mut rows = stream_range(c, sql, module, (from, to), max_rows);
            let mut left = max_rows;
            let mut truncated = false;
            while let Some(row) = next_sample(&mut rows, text).await? {
                match left.checked_sub(1) {
                    Some(decremented) => left = decremented,
                    None => {
                        truncated = true;
                        continue;
                    }
                }
                let (at, value) = without_ordinal(row);
                visit(at, value);
            }
            Ok(truncated)
        })?;
        drop(conn);
        if from < self.0.sample_boundary(text).await?.archived_before {
            // Some samples may just have been archived. The caller retries, and the retry reads both
            // databases.
            return Err(StoreError::Moved);
        }
        Ok((truncated, false))
    }

    /// Like [`Self::for_each_sample`], but merges both databases by time and ordinal. A sample that is in
    /// both is visited once.
    async fn for_each_merged_sample(
        &self,
        module: &Module,
        sql: &'static str,
        window: (i64, i64),
        max_rows: u32,
        boundary: &ArchiveBoundary,
        visit: &mut (dyn FnMut(i64, Value) + Send),
    ) -> PartialResult<bool> {
        let text = module.is_text();
        let mut conn = self.0.acquire().await?;
        let mut history_error = None;
        let found = run!(conn, "reading samples", |c| {
            let mut main_rows = stream_range(c, sql, module, window, max_rows);
            let mut main_next = next_sample(&mut main_rows, text).await?;
            let until = Instant::now() + TOTAL_TIMEOUT;
            let mut history_conn = self.0.history_connection(boundary).await;
            let mut history_unavailable = history_conn.is_none();
            let mut history_rows = history_conn
                .as_mut()
                .map(Conn::start_work)
                .transpose()?
                .map(|(c, _)| stream_range(c, sql, module, window, max_rows));
            let (mut history_next, mut advance_history) = (None, true);
            let (mut left, mut truncated) = (max_rows, false);
            loop {
                if let (true, Some(rows)) = (advance_history, &mut history_rows) {
                    let timed_out = |limit: Duration| StoreError::Timeout {
                        seconds: limit.as_secs(),
                        activity: "reading archived samples",
                    };
                    // `timeout` lets a buffered row through even after the deadline, so check the deadline
                    // explicitly.
                    let response = match until.saturating_duration_since(Instant::now()) {
                        Duration::ZERO => Err(timed_out(TOTAL_TIMEOUT)),
                        left => match timeout(READ_TIMEOUT.min(left), next_sample(rows, text)).await {
                            Ok(row) => row.map_err(StoreError::from),
                            Err(_) => Err(timed_out(READ_TIMEOUT.min(left))),
                        },
                    };
                    history_next = response.unwrap_or_else(|error| {
                        (history_unavailable, history_error) = (true, Some(error));
                        None
                    });
                }
                if history_error.is_some() {
                    history_rows = None;
                }
                let (from_history, from_main) = match (&history_next, &main_next) {
                    (None, None) => break,
                    (Some(history_next), Some(main_next)) => {
                        (history_next.0 <= main_next.0, main_next.0 <= history_next.0)
                    }
                    (history_next, main_next) => (history_next.is_some(), main_next.is_some()),
                };
                let row = if from_main { main_next.take() } else { history_next.take() };
                if from_main {
                    main_next = next_sample(&mut main_rows, text).await?;
                }
                advance_history = from_history;
                if from_history {
                    history_next = None;
                }
                match (left.checked_sub(1), row) {
                    (Some(decremented), Some(row)) => {
                        left = decremented;
                        let (at, value) = without_ordinal(row);
                        visit(at, value);
                    }
                    _ => truncated = true,
                }
            }
            drop(history_rows);
            if let (Some(history_conn), false) = (&mut history_conn, history_unavailable) {
                history_conn.mark_idle(None);
            }
            Ok((truncated, history_unavailable))
        })?;
        if let Some(error) = history_error {
            self.0.mark_history_unreachable(boundary, &error).await;
        }
        Ok(found)
    }

    /// Queries the main database, and also the history database unless `is_complete` returns true for the
    /// rows found and the archive boundary.
    async fn query_both(
        &self,
        module: &Module,
        [numeric_sql, text_sql]: [&'static str; 2],
        params: &[i64],
        is_complete: impl Fn(&[StoredSample], i64) -> bool,
    ) -> PartialResult<Vec<StoredSample>> {
        let text = module.is_text();
        let sql = if text { text_sql } else { numeric_sql };
        let binds = [&[i64::from(module.id.0)], params].concat();
        let mut conn = self.0.acquire().await?;
        let main_rows = run!(conn, "reading samples", |c| fetch_samples(c, sql, text, &binds).await)?;
        drop(conn);
        let boundary = self.0.sample_boundary(text).await?;
        if boundary.archived_before == 0 || is_complete(&main_rows, boundary.archived_before) {
            return Ok((main_rows, false));
        }
        let Some(history_rows) =
            query_history!(self.0, &boundary, |c| fetch_samples(c, sql, text, &binds).await)
        else {
            return Ok((main_rows, true));
        };
        let mut merged = main_rows;
        merged.extend(history_rows);
        merged.sort_by_key(|row| row.0);
        merged.dedup_by_key(|row| row.0);
        Ok((merged, false))
    }

    /// Finds the last sample before `at`. A sample older than `oldest` may be missed.
    async fn find_before(
        &self,
        module: &Module,
        at: i64,
        oldest: i64,
    ) -> PartialResult<Option<(i64, Value)>> {
        let is_newer = |rows: &[StoredSample], archived_before| {
            archived_before <= oldest || rows.iter().any(|row| row.0.0 >= archived_before)
        };
        let (mut rows, mut history_unavailable) =
            self.query_both(module, [NUMBER_BEFORE, TEXT_BEFORE], &[at], is_newer).await?;
        if history_unavailable && !module.module_type.is_async() {
            // A module that reports regularly counts as having no data after this long, so older samples are
            // irrelevant.
            let validity_s = MIN_CARRY_FORWARD_S + 2 * i64::from(module.interval_s);
            history_unavailable =
                at < self.0.sample_boundary(module.is_text()).await?.archived_before + validity_s;
        }
        Ok((rows.pop().map(without_ordinal), history_unavailable))
    }

    async fn find_after(&self, module: &Module, at: i64) -> PartialResult<Option<(i64, Value)>> {
        let (rows, history_unavailable) = self
            .query_both(module, [NUMBER_AFTER, TEXT_AFTER], &[at], |_, archived_before| at >= archived_before)
            .await?;
        Ok((rows.into_iter().next().map(without_ordinal), history_unavailable))
    }

    /// Returns the last sample before a time, regardless of its age.
    #[boxed]
    pub async fn before(&self, module: &Module, at: i64) -> Result<Option<(i64, Value)>, StoreError> {
        Ok(self.find_before(module, at, 0).await?.0)
    }

    /// Returns the first sample at or after a time.
    #[boxed]
    pub async fn after(&self, module: &Module, at: i64) -> Result<Option<(i64, Value)>, StoreError> {
        Ok(self.find_after(module, at).await?.0)
    }

    /// Returns up to `max_rows` samples in `[from, to)`, newest first.
    #[boxed]
    pub async fn newest(
        &self,
        module: &Module,
        range: (i64, i64),
        max_rows: u32,
    ) -> Result<Vec<(i64, Value)>, StoreError> {
        Ok(self.newest_with_status(module, range, max_rows).await?.0)
    }

    /// Like [`Self::newest`], and also returns whether older samples may be missing because the history
    /// database is unreachable.
    #[boxed]
    pub async fn newest_with_status(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        max_rows: u32,
    ) -> Result<(Vec<(i64, Value)>, bool), StoreError> {
        let max_rows = max_rows.min(MAX_SAMPLES);
        let is_complete = |rows: &[StoredSample], archived_before| {
            from >= archived_before
                || (rows.len() >= max_rows as usize
                    && rows.last().is_some_and(|row| row.0.0 >= archived_before))
        };
        let params = [from, to, max_rows.into()];
        let (mut rows, history_unavailable) =
            self.query_both(module, [NEWEST_NUMBERS, NEWEST_TEXTS], &params, is_complete).await?;
        rows.sort_by_key(|row| std::cmp::Reverse(row.0));
        rows.truncate(max_rows as usize);
        Ok((rows.into_iter().map(without_ordinal).collect(), history_unavailable))
    }

    /// Returns up to `max_rows` samples in `[from, to)`, plus the last one before the range and the first one
    /// at or after its end.
    #[boxed]
    pub async fn samples(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        max_rows: u32,
    ) -> Result<Samples, StoreError> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let mut visit = |at, value| {
            bytes += text_bytes(&value);
            if bytes <= MAX_TEXT_BYTES {
                rows.push((at, value));
            }
        };
        let (truncated, history_unavailable) =
            self.for_each_sample(module, (from, to), max_rows.min(MAX_SAMPLES), false, &mut visit).await?;
        let truncated = truncated || bytes > MAX_TEXT_BYTES;
        let (before, after) = (self.find_before(module, from, 0).await?, self.find_after(module, to).await?);
        Ok(Samples {
            before: before.0,
            rows,
            after: after.0,
            truncated,
            history_unavailable: history_unavailable || before.1 || after.1,
        })
    }

    /// Streams a numeric module's samples to `visit` in ascending order: the last one before `[from, to)`, then
    /// those in it. Returns whether the latest are missing because there are too many, and whether the oldest are
    /// missing because the history database is unreachable.
    #[boxed]
    pub async fn for_each_number(
        &self,
        module: &Module,
        range: (i64, i64),
        visit: &mut (dyn FnMut(i64, f64) + Send),
    ) -> Result<(bool, bool), StoreError> {
        let mut visit_number = |at, value| {
            if let Value::Number(number) = value {
                visit(at, number);
            }
        };
        let (before, before_unavailable) = self.find_before(module, range.0, 0).await?;
        if let Some((at, value)) = before {
            visit_number(at, value);
        }
        let (truncated, history_unavailable) =
            self.for_each_sample(module, range, MAX_GRAPH_SAMPLES, false, &mut visit_number).await?;
        Ok((truncated, history_unavailable || before_unavailable))
    }

    /// Aggregates a module's history into the buckets of `window`. The samples are streamed, so they are
    /// never all in memory, however long the window is.
    #[boxed]
    pub async fn module_history(&self, module: &Module, window: Window) -> Result<ModuleHistory, StoreError> {
        let range = window.span();
        let (events, events_unavailable) = self.0.state_events_in(module.id, range, MAX_STATE_EVENTS).await?;
        let (outages, outages_unavailable) =
            Box::pin(self.0.agent_outages(module.agent, &[module], range)).await?;
        let (outages, events_unavailable) =
            (outages.unknown_periods(module), events_unavailable || outages_unavailable);
        if module.is_text() {
            let mut count = CountGraphBuilder::new(window);
            let (truncated, history_unavailable) = self
                .for_each_sample(module, range, MAX_GRAPH_SAMPLES, true, &mut |at, _| count.push(at))
                .await?;
            let (graph, unknown) = (count.finish(), unknown_periods(&events, &outages, range));
            return Ok(ModuleHistory {
                graph,
                unknown,
                is_downsampled: false,
                truncated,
                history_unavailable: history_unavailable || events_unavailable,
            });
        }
        let number = |(at, value)| match value {
            Value::Number(number) => Some((at, number)),
            Value::Text(_) => None,
        };
        let before = self.find_before(module, range.0, range.0 - MAX_CARRY_OVER_S).await?;
        let mut fold =
            GraphBuilder::new(window, before.0.and_then(number), self.regular_interval_s(module).await?);
        let mut visit = |at, value| {
            if let Value::Number(number) = value {
                fold.push(at, number);
            }
        };
        let (truncated, history_unavailable) =
            self.for_each_sample(module, range, MAX_GRAPH_SAMPLES, false, &mut visit).await?;
        let after = self.find_after(module, range.1).await?;
        let graph = fold.finish(after.0.and_then(number));
        let unknown = unknown_periods(&events, &[graph.gaps.clone(), outages].concat(), range);
        let is_downsampled = match graph.buckets.first() {
            Some(first) => self.0.is_downsampled(module, first.from).await?,
            None => false,
        };
        Ok(ModuleHistory {
            graph,
            unknown,
            is_downsampled,
            truncated,
            history_unavailable: history_unavailable || before.1 || after.1 || events_unavailable,
        })
    }

    /// Returns the module's interval in seconds if it stores a sample at least once a day.
    async fn regular_interval_s(&self, module: &Module) -> Result<Option<i64>, StoreError> {
        if !module.is_synchronous() || !module.cron.is_empty() || !module.history_data {
            return Ok(None);
        }
        if module.interval_s > 0 {
            return Ok(Some(i64::from(module.interval_s)));
        }
        let mut conn = self.0.acquire().await?;
        run!(conn, "reading an agent's interval", |c| {
            let agent_interval: Option<u32> =
                sqlx::query_scalar(INTERVAL).bind(module.agent.0).fetch_optional(&mut *c).await?;
            Ok(agent_interval.map(i64::from))
        })
    }
}

impl Store {
    /// Returns a reader for stored samples.
    pub fn sample_reader(&self) -> SampleReader<'_> {
        SampleReader(self)
    }

    /// Returns a module's stored samples in `[from, to)`, newest first.
    #[boxed]
    pub async fn history(
        &self,
        module: &Module,
        from: i64,
        to: i64,
        limit: u32,
    ) -> Result<Vec<(i64, Value)>, StoreError> {
        self.sample_reader().newest(module, (from, to), limit).await
    }

    /// Returns up to `max` stored samples of a module in `[from, to)`, plus the last one before the range and
    /// the first one at or after its end.
    #[boxed]
    pub async fn samples(
        &self,
        module: &Module,
        from: i64,
        to: i64,
        max: u32,
    ) -> Result<Samples, StoreError> {
        self.sample_reader().samples(module, (from, to), max).await
    }
}
