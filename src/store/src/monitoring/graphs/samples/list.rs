//! Lists the oldest or newest samples of one numeric or text module.

use super::archived_value_may_last;
use super::losses::in_effect;
use crate::admin::history::{PartialResult, query_history};
use crate::db::pool::read;
use crate::db::samples::{self, Key};
use crate::db::statements::statements;
use crate::{SampleReader, Store, StoreError, boxed};
use elpis_monitor::graph::{CountGraphBuilder, Graph, Window};
use elpis_monitor::{Module, Value};
use futures_util::TryStreamExt;
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeSet;
use std::ops::Range;

/// Maximum number of samples held in memory at once. It exceeds the number that a module can have in one second.
const MAX_SAMPLES: u32 = 100_000;
/// Maximum size of the text samples held in memory at once, in bytes.
const MAX_TEXT_BYTES: usize = 64 << 20;
/// Maximum number of text samples counted for one graph.
const MAX_COUNTED_TEXTS: u32 = 2_000_000;

statements! {
    TEXTS = "SELECT utimestamp, data, n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp, n LIMIT ?";
    TEXT_TIMES = "SELECT utimestamp, '', n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp, n LIMIT ?";
    NEWEST_TEXTS = "SELECT utimestamp, data, n FROM tagent_data_string WHERE id_agent_module=? AND utimestamp>=? \
        AND utimestamp<? ORDER BY utimestamp DESC, n DESC LIMIT ?";
}

/// The stored samples of a module in a time range.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Samples {
    /// The last sample before the range, regardless of its age, unless later ones before the range are lost.
    pub before: Option<(i64, Value)>,
    /// The samples in the range, in ascending order unless the newest were requested.
    pub rows: Vec<(i64, Value)>,
    /// The first sample at or after the end of the range.
    pub after: Option<(i64, Value)>,
    /// Whether the limit was exceeded, so that the latest samples are missing.
    pub truncated: bool,
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    pub history_unavailable: bool,
    /// Whether samples are missing because their block is damaged.
    pub is_damaged: bool,
    /// Whether samples are missing because their damaged block was discarded.
    pub is_discarded: bool,
    /// The times from which the value is unknown for either reason, until the next sample. In ascending order.
    pub losses: Vec<i64>,
}

impl Samples {
    /// Adds the losses in `range`, given the starts of all damaged and discarded blocks. `carried_at` is the time of the
    /// last sample before the range.
    fn with_losses(
        mut self,
        [damaged, discarded]: [&BTreeSet<i64>; 2],
        carried_at: Option<i64>,
        range: Range<i64>,
    ) -> Samples {
        let (damaged, mut discarded) =
            (in_effect(damaged, carried_at, &range), in_effect(discarded, carried_at, &range));
        if damaged.iter().chain(&discarded).any(|at| *at < range.start) {
            self.before = None;
        }
        if !discarded.is_empty() {
            let sampled = BTreeSet::from_iter(self.rows.iter().map(|row| row.0));
            discarded.retain(|at| !sampled.contains(&range.start.max(*at)));
        }
        (self.is_damaged, self.is_discarded) = (!damaged.is_empty(), !discarded.is_empty());
        let losses = BTreeSet::from_iter(damaged.into_iter().chain(discarded).map(|at| range.start.max(at)));
        Samples { losses: losses.into_iter().collect(), ..self }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Selection {
    Oldest,
    /// Like `Oldest`, but all texts are empty.
    OldestTimes,
    Newest,
}

struct Page {
    rows: Vec<(i64, Value)>,
    /// Whether further texts were omitted because of their size.
    is_oversized: bool,
    /// The starts of the damaged blocks among the rows, and perhaps of some beyond them.
    damaged: BTreeSet<i64>,
    history_unavailable: bool,
}

/// Reads from one database. Texts end with the first one that exceeds [`MAX_TEXT_BYTES`] in total. Also returns
/// [`Page::damaged`].
async fn fetch(
    c: &mut MySqlConnection,
    module: &Module,
    selection: Selection,
    (from, to): (i64, i64),
    limit: u32,
) -> Result<(Vec<(Key, Value)>, BTreeSet<i64>), StoreError> {
    if !module.is_text() {
        let (numbers, damaged) = match selection {
            Selection::Oldest | Selection::OldestTimes => {
                samples::first_with_damage(c, module.id, from..to, limit).await?
            }
            Selection::Newest => samples::last(c, module.id, from..to, limit).await?,
        };
        return Ok((
            numbers.iter().map(|sample| (sample.key(), Value::Number(sample.value))).collect(),
            damaged,
        ));
    }
    let query = sqlx::query_as::<_, (i64, String, u16)>(match selection {
        Selection::Oldest => TEXTS,
        Selection::OldestTimes => TEXT_TIMES,
        Selection::Newest => NEWEST_TEXTS,
    });
    let mut rows = query.bind(module.id.0).bind(from).bind(to).bind(limit).fetch(c);
    let (mut texts, mut bytes) = (Vec::new(), 0);
    while let Some((at, text, n)) = rows.try_next().await? {
        if bytes <= MAX_TEXT_BYTES {
            bytes += text.len();
            texts.push(((at, n), Value::Text(text)));
        }
    }
    Ok((texts, BTreeSet::new()))
}

impl SampleReader<'_> {
    /// Reads up to `limit` samples from both databases. Of a sample that is in both, the main database's copy is used.
    #[boxed]
    async fn page(
        &self,
        module: &Module,
        selection: Selection,
        range: (i64, i64),
        limit: u32,
    ) -> Result<Page, StoreError> {
        let (mut rows, mut damaged) =
            read!(self.0, "reading samples", |c| fetch(c, module, selection, range, limit).await)?;
        let boundary = self.0.sample_boundary(module.is_text()).await?;
        let oldest_needed = match rows.last() {
            Some(((at, _), _)) if selection == Selection::Newest && rows.len() >= limit as usize => *at,
            _ => range.0,
        };
        let mut history_unavailable = false;
        if oldest_needed.max(0) < boundary.archived_before {
            let archived =
                query_history!(self.0, &boundary, |c| fetch(c, module, selection, range, limit).await);
            history_unavailable = archived.is_none();
            let (archived, damaged_in_archive) = archived.unwrap_or_default();
            rows.extend(archived);
            damaged.extend(damaged_in_archive);
            rows.sort_by_key(|(key, _)| *key);
            rows.dedup_by_key(|(key, _)| *key);
            if selection == Selection::Newest {
                rows.reverse();
            }
            rows.truncate(limit as usize);
        }
        let mut bytes = 0;
        rows.retain(|(_, value)| {
            if let Value::Text(text) = value {
                bytes += text.len();
            }
            bytes <= MAX_TEXT_BYTES
        });
        let rows = rows.into_iter().map(|((at, _), value)| (at, value)).collect();
        Ok(Page { rows, is_oversized: bytes > MAX_TEXT_BYTES, damaged, history_unavailable })
    }

    /// Returns the starts of a module's discarded blocks.
    async fn discarded(&self, module: &Module) -> Result<BTreeSet<i64>, StoreError> {
        if module.is_text() {
            return Ok(BTreeSet::new());
        }
        Ok(self.losses(&[module.id]).await?.remove(&module.id).unwrap_or_default())
    }

    /// Returns up to `max_rows` samples in `[from, to)`, newest first.
    #[boxed]
    pub async fn newest(
        &self,
        module: &Module,
        range: (i64, i64),
        max_rows: u32,
    ) -> Result<Vec<(i64, Value)>, StoreError> {
        Ok(self.newest_with_status(module, range, max_rows).await?.rows)
    }

    /// Like [`Self::newest`], and also says why samples may be missing.
    #[boxed]
    pub async fn newest_with_status(
        &self,
        module: &Module,
        (from, to): (i64, i64),
        max_rows: u32,
    ) -> Result<Samples, StoreError> {
        let max_rows = max_rows.min(MAX_SAMPLES);
        let page = self.page(module, Selection::Newest, (from, to), max_rows).await?;
        if page.is_oversized {
            let (fit, mib) = (page.rows.len(), MAX_TEXT_BYTES >> 20);
            return Err(StoreError::invalid(format!(
                "these text samples exceed {mib} MiB; request at most {fit} values"
            )));
        }
        let (Page { rows, damaged, history_unavailable, .. }, discarded) =
            (page, self.discarded(module).await?);
        let (start, carried_at) = match rows.last().filter(|_| rows.len() >= max_rows as usize) {
            Some((oldest, _)) => (*oldest, Some(*oldest)),
            None if in_effect(&discarded, None, &(from..from)).is_empty() => (from, None),
            // A block that began before the range may have had samples in it.
            None => {
                let before = self.page(module, Selection::Newest, (i64::MIN, from), 1).await?;
                (from, before.rows.first().map(|row| row.0))
            }
        };
        let samples = Samples { rows, history_unavailable, ..Samples::default() };
        Ok(samples.with_losses([&damaged, &discarded], carried_at, start..to))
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
        let max_rows = max_rows.min(MAX_SAMPLES);
        let mut within = self.page(module, Selection::Oldest, (from, to), max_rows + 1).await?;
        let truncated = within.is_oversized || within.rows.len() > max_rows as usize;
        within.rows.truncate(max_rows as usize);
        let mut before = self.page(module, Selection::Newest, (i64::MIN, from), 1).await?;
        if before.history_unavailable {
            let boundary = self.0.sample_boundary(module.is_text()).await?;
            before.history_unavailable = archived_value_may_last(module, boundary.archived_before, from);
        }
        let mut after = self.page(module, Selection::Oldest, (to, i64::MAX), 1).await?;
        let end = within.rows.last().filter(|_| truncated).map_or(to, |last| last.0);
        let (damaged, discarded) = (&before.damaged | &within.damaged, self.discarded(module).await?);
        let samples = Samples {
            history_unavailable: [&before, &within, &after].iter().any(|page| page.history_unavailable),
            before: before.rows.pop(),
            rows: within.rows,
            after: after.rows.pop(),
            truncated,
            ..Samples::default()
        };
        let carried_at = samples.before.as_ref().map(|row| row.0);
        Ok(samples.with_losses([&damaged, &discarded], carried_at, from..end))
    }

    /// Returns the graph of a text module, and whether its end is missing because there are too many samples.
    pub(crate) async fn count_graph(&self, module: &Module, window: Window) -> PartialResult<(Graph, bool)> {
        let (mut builder, (mut from, to)) = (CountGraphBuilder::new(window), window.span());
        let mut history_unavailable = false;
        for _ in 0..MAX_COUNTED_TEXTS / MAX_SAMPLES {
            let page = self.page(module, Selection::OldestTimes, (from, to), MAX_SAMPLES + 1).await?;
            history_unavailable |= page.history_unavailable;
            // A full page may end within a second, so the next page reads that second again.
            from = page.rows.get(MAX_SAMPLES as usize).map_or(to, |(at, _)| *at);
            page.rows.iter().filter(|(at, _)| *at < from).for_each(|(at, _)| builder.push(*at));
            if from == to {
                break;
            }
        }
        Ok(((builder.finish(), from < to), history_unavailable))
    }
}

impl Store {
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
