//! Module history: all code that displays or counts stored samples reads them here. For events, see
//! [`crate::module_events`]. Only the first four read methods of [`SampleReader`] know where samples are
//! stored: recent ones in the main database, archived ones in the history database. They query the main
//! database first ([`crate::history`]).

use crate::columns::Reader;
use crate::history::{ANSWER, Found, Seam, TOTAL, old};
use crate::pool::{Conn, run};
use crate::statements::statements;
use crate::{Store, StoreError};
use elpis_monitor::graph::{CARRY_S, Count, Fold, Graph, Window, unknown};
use elpis_monitor::{Module, Value};
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum number of samples held in memory at once.
const MOST: u32 = 100_000;
/// Maximum size of the text samples held in memory at once, in bytes.
const MAX_TEXT_BYTES: usize = 64 << 20;
/// Maximum number of samples aggregated into one graph: one every 80 seconds for five years.
const MOST_FOLDED: u32 = 2_000_000;
/// Minimum number of seconds for which a value is carried forward if no other sample follows.
const CARRIED_S: i64 = 86_400;
/// Maximum number of state events read to determine when a module was unknown.
const MOST_EVENTS: u32 = 10_000;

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
    pub cut: bool,
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    pub away: bool,
}

/// A module's history, aggregated for a graph.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Past {
    /// The aggregated values.
    pub graph: Graph,
    /// The periods within the window in which the module was unknown, in ascending order.
    pub unknown: Vec<(i64, i64)>,
    /// Whether there were too many samples, so that the latest ones are missing.
    pub cut: bool,
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    pub away: bool,
}

/// A sample as ((time, ordinal), value).
type Stored = ((i64, u16), Value);
type Rows<'c> = BoxStream<'c, Result<MySqlRow, sqlx::Error>>;

fn stored(row: &MySqlRow, text: bool) -> Result<Stored, sqlx::Error> {
    let mut r = Reader::new(row);
    let at = r.take()?;
    let value = if text { Value::Text(r.take()?) } else { Value::Number(r.take()?) };
    Ok(((at, r.take()?), value))
}

fn shown((key, value): Stored) -> (i64, Value) {
    (key.0, value)
}

/// Streams the samples of a time range in ascending order. Requests `max_rows` plus one, to detect
/// truncation.
fn span<'c>(
    c: &'c mut MySqlConnection,
    sql: &'static str,
    module: &Module,
    (from, to): (i64, i64),
    most: u32,
) -> Rows<'c> {
    sqlx::query(sql).bind(module.id.0).bind(from).bind(to).bind(most.saturating_add(1)).fetch(c)
}

/// Reads the next sample from a result stream.
async fn next(rows: &mut Rows<'_>, text: bool) -> Result<Option<Stored>, sqlx::Error> {
    rows.try_next().await?.map(|row| stored(&row, text)).transpose()
}

async fn all(
    c: &mut MySqlConnection,
    sql: &'static str,
    text: bool,
    binds: &[i64],
) -> Result<Vec<Stored>, StoreError> {
    let query = binds.iter().fold(sqlx::query(sql), |query, bind| query.bind(*bind));
    let (mut rows, mut samples, mut bytes) = (query.fetch(c), Vec::new(), 0);
    while let Some(sample) = next(&mut rows, text).await? {
        bytes += text_bytes(&sample.1);
        if bytes <= MAX_TEXT_BYTES {
            samples.push(sample);
        }
    }
    if bytes > MAX_TEXT_BYTES {
        let (fit, mib) = (samples.len(), MAX_TEXT_BYTES >> 20);
        return Err(StoreError::Invalid(format!(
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
    async fn each(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        most: u32,
        times_only: bool,
        take: &mut (dyn FnMut(i64, Value) + Send),
    ) -> Found<bool> {
        let text = module.is_text();
        let sql = match (text, times_only) {
            (true, true) => TEXT_TIMES,
            (true, false) => TEXTS,
            (false, _) => NUMBERS,
        };
        let seam = self.0.seam(text).await?;
        if from < seam.moved {
            // Boxed, like everything that only a few reads need, to keep the future small for all others.
            return Box::pin(self.each_of_both(module, sql, (from, to), most, &seam, take)).await;
        }
        let mut conn = self.0.acquire().await?;
        let cut = run!(conn, "reading samples", |c| {
            let mut rows = span(c, sql, module, (from, to), most);
            let mut left = most;
            let mut cut = false;
            while let Some(row) = next(&mut rows, text).await? {
                match left.checked_sub(1) {
                    Some(less) => left = less,
                    None => {
                        cut = true;
                        continue;
                    }
                }
                let (at, value) = shown(row);
                take(at, value);
            }
            Ok(cut)
        })?;
        drop(conn);
        if from < self.0.seam(text).await?.moved {
            // Some samples may just have been archived. The caller retries, and the retry reads both
            // databases.
            return Err(StoreError::Moved);
        }
        Ok((cut, false))
    }

    /// Like [`Self::for_each_sample`], but merges both databases by time and ordinal. A sample that is in
    /// both is visited once.
    async fn each_of_both(
        &self,
        module: &Module,
        sql: &'static str,
        window: (i64, i64),
        most: u32,
        seam: &Seam,
        take: &mut (dyn FnMut(i64, Value) + Send),
    ) -> Found<bool> {
        let text = module.is_text();
        let mut conn = self.0.acquire().await?;
        let mut broken = None;
        let found = run!(conn, "reading samples", |c| {
            let mut here = span(c, sql, module, window, most);
            let mut new = next(&mut here, text).await?;
            let until = Instant::now() + TOTAL;
            let mut side = self.0.old_side(seam).await;
            let mut away = side.is_none();
            let mut there =
                side.as_mut().map(Conn::parts).transpose()?.map(|(c, _)| span(c, sql, module, window, most));
            let (mut old, mut old_is_next) = (None, true);
            let (mut left, mut cut) = (most, false);
            loop {
                if let (true, Some(rows)) = (old_is_next, &mut there) {
                    let late = |limit: Duration| StoreError::Timeout {
                        seconds: limit.as_secs(),
                        doing: "reading archived samples",
                    };
                    // `timeout` lets a buffered row through even after the deadline, so check the deadline
                    // explicitly.
                    let answer = match until.saturating_duration_since(Instant::now()) {
                        Duration::ZERO => Err(late(TOTAL)),
                        left => match timeout(ANSWER.min(left), next(rows, text)).await {
                            Ok(row) => row.map_err(StoreError::from),
                            Err(_) => Err(late(ANSWER.min(left))),
                        },
                    };
                    old = answer.unwrap_or_else(|error| {
                        (away, broken) = (true, Some(error));
                        None
                    });
                }
                if broken.is_some() {
                    there = None;
                }
                let (of_old, of_new) = match (&old, &new) {
                    (None, None) => break,
                    (Some(old), Some(new)) => (old.0 <= new.0, new.0 <= old.0),
                    (old, new) => (old.is_some(), new.is_some()),
                };
                let row = if of_new { new.take() } else { old.take() };
                if of_new {
                    new = next(&mut here, text).await?;
                }
                old_is_next = of_old;
                if of_old {
                    old = None;
                }
                match (left.checked_sub(1), row) {
                    (Some(less), Some(row)) => {
                        left = less;
                        let (at, value) = shown(row);
                        take(at, value);
                    }
                    _ => cut = true,
                }
            }
            drop(there);
            if let (Some(side), false) = (&mut side, away) {
                side.done(Ok(()))?;
            }
            Ok((cut, away))
        })?;
        if let Some(error) = broken {
            self.0.old_side_is_away(seam, &error).await;
        }
        Ok(found)
    }

    /// Queries the main database, and also the history database unless `is_complete` returns true for the
    /// rows found and the archive boundary.
    async fn ask(
        &self,
        module: &Module,
        [of_numbers, of_texts]: [&'static str; 2],
        rest: &[i64],
        knows: impl Fn(&[Stored], i64) -> bool,
    ) -> Found<Vec<Stored>> {
        let text = module.is_text();
        let sql = if text { of_texts } else { of_numbers };
        let binds = [&[i64::from(module.id.0)], rest].concat();
        let mut conn = self.0.acquire().await?;
        let here = run!(conn, "reading samples", |c| all(c, sql, text, &binds).await)?;
        drop(conn);
        let seam = self.0.seam(text).await?;
        if seam.moved == 0 || knows(&here, seam.moved) {
            return Ok((here, false));
        }
        let Some(there) = old!(self.0, &seam, |c| all(c, sql, text, &binds).await) else {
            return Ok((here, true));
        };
        let mut both = here;
        both.extend(there);
        both.sort_by_key(|row| row.0);
        both.dedup_by_key(|row| row.0);
        Ok((both, false))
    }

    /// Finds the last sample before `at`. A sample older than `oldest` may be missed.
    async fn found_before(&self, module: &Module, at: i64, oldest: i64) -> Found<Option<(i64, Value)>> {
        let is_newer = |rows: &[Stored], moved| moved <= oldest || rows.iter().any(|row| row.0.0 >= moved);
        let (mut rows, mut away) = self.ask(module, [NUMBER_BEFORE, TEXT_BEFORE], &[at], is_newer).await?;
        if away && !module.module_type.is_async() {
            // A module that reports regularly counts as having no data after this long, so older samples are
            // irrelevant.
            let counts = CARRIED_S + 2 * i64::from(module.interval_s);
            away = at < self.0.seam(module.is_text()).await?.moved + counts;
        }
        Ok((rows.pop().map(shown), away))
    }

    async fn found_after(&self, module: &Module, at: i64) -> Found<Option<(i64, Value)>> {
        let (rows, away) =
            self.ask(module, [NUMBER_AFTER, TEXT_AFTER], &[at], |_, moved| at >= moved).await?;
        Ok((rows.into_iter().next().map(shown), away))
    }

    /// Returns the last sample before a time, regardless of its age.
    pub async fn before(&self, module: &Module, at: i64) -> Result<Option<(i64, Value)>, StoreError> {
        Ok(self.found_before(module, at, 0).await?.0)
    }

    /// Returns the first sample at or after a time.
    pub async fn after(&self, module: &Module, at: i64) -> Result<Option<(i64, Value)>, StoreError> {
        Ok(self.found_after(module, at).await?.0)
    }

    /// Returns up to `max_rows` samples in `[from, to)`, newest first.
    pub async fn newest(
        &self,
        module: &Module,
        span: (i64, i64),
        most: u32,
    ) -> Result<Vec<(i64, Value)>, StoreError> {
        Ok(self.newest_known(module, span, most).await?.0)
    }

    /// Like [`Self::newest`], and also returns whether older samples may be missing because the history
    /// database is unreachable.
    pub async fn newest_known(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        most: u32,
    ) -> Result<(Vec<(i64, Value)>, bool), StoreError> {
        let most = most.min(MOST);
        let is_all = |rows: &[Stored], moved| {
            from >= moved || (rows.len() >= most as usize && rows.last().is_some_and(|row| row.0.0 >= moved))
        };
        let rest = [from, to, most.into()];
        let (mut rows, away) = self.ask(module, [NEWEST_NUMBERS, NEWEST_TEXTS], &rest, is_all).await?;
        rows.sort_by_key(|row| std::cmp::Reverse(row.0));
        rows.truncate(most as usize);
        Ok((rows.into_iter().map(shown).collect(), away))
    }

    /// Returns up to `max_rows` samples in `[from, to)`, plus the last one before the range and the first one
    /// at or after its end.
    pub async fn samples(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        most: u32,
    ) -> Result<Samples, StoreError> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let mut take = |at, value| {
            bytes += text_bytes(&value);
            if bytes <= MAX_TEXT_BYTES {
                rows.push((at, value));
            }
        };
        let (cut, away) = self.each(module, (from, to), most.min(MOST), false, &mut take).await?;
        let cut = cut || bytes > MAX_TEXT_BYTES;
        let (before, after) =
            (self.found_before(module, from, 0).await?, self.found_after(module, to).await?);
        Ok(Samples { before: before.0, rows, after: after.0, cut, away: away || before.1 || after.1 })
    }

    /// Aggregates a module's history into the buckets of `window`. The samples are streamed, so they are
    /// never all in memory, however long the window is.
    pub async fn past(&self, module: &Module, window: Window) -> Result<Past, StoreError> {
        let span = window.span();
        let (events, no_events) = self.0.states_in(module.id, span, MOST_EVENTS).await?;
        if module.is_text() {
            let mut count = Count::new(window);
            let (cut, away) = self.each(module, span, MOST_FOLDED, true, &mut |at, _| count.take(at)).await?;
            let (graph, unknown) = (count.end(), unknown(&events, &[], span));
            return Ok(Past { graph, unknown, cut, away: away || no_events });
        }
        let number = |(at, value)| match value {
            Value::Number(number) => Some((at, number)),
            Value::Text(_) => None,
        };
        let before = self.found_before(module, span.0, span.0 - CARRY_S).await?;
        let mut fold = Fold::new(window, before.0.and_then(number), self.regular(module).await?);
        let mut take = |at, value| {
            if let Value::Number(number) = value {
                fold.take(at, number);
            }
        };
        let (cut, away) = self.each(module, span, MOST_FOLDED, false, &mut take).await?;
        let after = self.found_after(module, span.1).await?;
        let graph = fold.end(after.0.and_then(number));
        let unknown = unknown(&events, &graph.silent, span);
        Ok(Past { graph, unknown, cut, away: away || before.1 || after.1 || no_events })
    }

    /// Returns the module's interval in seconds if it stores a sample at least once a day.
    async fn regular(&self, module: &Module) -> Result<Option<i64>, StoreError> {
        if !module.is_synchronous() || !module.cron.is_empty() || !module.history_data {
            return Ok(None);
        }
        if module.interval_s > 0 {
            return Ok(Some(i64::from(module.interval_s)));
        }
        let mut conn = self.0.acquire().await?;
        run!(conn, "reading an agent's interval", |c| {
            let own: Option<u32> =
                sqlx::query_scalar(INTERVAL).bind(module.agent.0).fetch_optional(&mut *c).await?;
            Ok(own.map(i64::from))
        })
    }
}

impl Store {
    /// Returns a reader for stored samples.
    pub fn past(&self) -> SampleReader<'_> {
        SampleReader(self)
    }

    /// Returns a module's stored samples in `[from, to)`, newest first.
    pub async fn history(
        &self,
        module: &Module,
        from: i64,
        to: i64,
        limit: u32,
    ) -> Result<Vec<(i64, Value)>, StoreError> {
        self.past().newest(module, (from, to), limit).await
    }

    /// Returns up to `max` stored samples of a module in `[from, to)`, plus the last one before the range and
    /// the first one at or after its end.
    pub async fn samples(
        &self,
        module: &Module,
        from: i64,
        to: i64,
        max: u32,
    ) -> Result<Samples, StoreError> {
        self.past().samples(module, (from, to), max).await
    }
}
