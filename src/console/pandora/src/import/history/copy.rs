//! Copies samples in batches, each of which is one query per database and one transaction.

use super::modules::{Job, Stretch};
use super::tally::{Data, Fate, Tally};
use super::{Importer, check_disk_space};
use crate::import::run::Run;
use elpis_console_core::http::error::ApiError;
use elpis_i18n::mark;
use elpis_monitor::Value;
use elpis_pandora::history::{Happening, spans, timeout_s};
use elpis_pandora_reader::{ReadError, Sample, Selection};
use elpis_store::pandora::history::ImportedSeries;
use std::collections::{HashMap, HashSet};
use std::ops::Range;

const NUMBERS_PER_BATCH: u64 = 20_000;
const TEXTS_PER_BATCH: u64 = 4_000;
const MODULES_PER_BATCH: usize = 100;
/// A batch with more rows was underestimated, and is divided. This also keeps the ordinals of a second within 16 bits.
const MAX_ROWS: usize = 32_000;

/// A period of one module that remains to be read.
struct Piece {
    job: usize,
    period: Range<i64>,
    /// The expected number of samples.
    size: u64,
}

/// The samples and status events of a batch, by the module's ID in the source.
#[derive(Default)]
struct Found {
    samples: HashMap<i64, Vec<Sample>>,
    events: HashMap<i64, Vec<Sample>>,
    duplicates: u64,
}

impl Importer<'_> {
    pub(super) async fn copy_samples(
        &mut self,
        data: Data,
        jobs: &mut [Job],
        total: u64,
    ) -> Result<(), ApiError> {
        let (run, period) = (self.run, self.period(data));
        let (mut expected, mut pending, mut measured) = (self.tally.total(data), Vec::new(), Vec::new());
        for (index, job) in jobs.iter().enumerate() {
            if job.data() == data {
                expected += job.extent.count;
                pending.extend(pieces(index, job, period.end));
                let own = job.mark.own_since.map(|since| since.max(period.start)..period.end);
                measured.extend(job.source_ids.iter().filter_map(|id| Some((*id, own.clone()?))));
            }
        }
        for selection in measured.chunks(MODULES_PER_BATCH) {
            self.count(data, Fate::Measured, selection).await?;
        }
        let max_size = if data == Data::Texts { TEXTS_PER_BATCH } else { NUMBERS_PER_BATCH };
        pending.reverse();
        while !pending.is_empty() {
            run.progress(mark("samples"), self.sample_count(), total).await?;
            let batch = next_batch(&mut pending, max_size);
            let selection = selection(&batch, jobs, period.start, run.dry_run);
            if run.dry_run {
                self.count(data, Fate::Imported, &selection).await?;
                continue;
            }
            let mut found = match self.read(data, &selection).await {
                Err(ReadError::TooLarge(..)) if batch.len() > 1 || batch[0].is_divisible() => {
                    let size = 2 * max_size / batch.len() as u64;
                    pending.extend(batch.into_iter().rev().map(|piece| Piece { size, ..piece }));
                    continue;
                }
                found => found.map_err(Run::read_error)?,
            };
            self.tally.add(data, Fate::Duplicate, found.duplicates);
            let mut series = Vec::new();
            for piece in batch {
                series.push(translate(&mut jobs[piece.job], piece.period, &mut found, &mut self.tally));
            }
            check_disk_space(run).await?;
            let series = &series;
            run.write(|store, writer| async move { store.import_samples(&writer, series).await }).await?;
        }
        let earlier = expected.saturating_sub(self.tally.total(data));
        self.tally.add_earlier(data, Fate::Covered, earlier);
        Ok(())
    }

    async fn count(&mut self, data: Data, fate: Fate, selection: &Selection) -> Result<(), ApiError> {
        for database in &mut self.databases {
            let count = database.count_samples(data.table(), selection).await.map_err(Run::read_error)?;
            self.tally.add(data, fate, count);
        }
        Ok(())
    }

    async fn read(&mut self, data: Data, selection: &Selection) -> Result<Found, ReadError> {
        let (mut found, mut all) = (Found::default(), Vec::<Sample>::new());
        for database in &mut self.databases {
            let mut samples = database.samples(data.table(), selection, MAX_ROWS).await?;
            let (count, known): (_, HashSet<&Sample>) = (samples.len(), all.iter().collect());
            samples.retain(|sample| !known.contains(sample));
            found.duplicates += (count - samples.len()) as u64;
            all.append(&mut samples);
            for event in database.status_events(selection, MAX_ROWS).await? {
                found.events.entry(event.module).or_default().push(event);
            }
        }
        for sample in all {
            found.samples.entry(sample.module).or_default().push(sample);
        }
        Ok(found)
    }
}

impl Piece {
    fn is_divisible(&self) -> bool {
        self.period.end - self.period.start > 1
    }
}

/// Returns the periods before `end` that have samples or statuses to import, in ascending order.
fn pieces(index: usize, job: &Job, end: i64) -> Vec<Piece> {
    let Some((first, last)) = job.extent.span else { return Vec::new() };
    let mut gaps = spans::gaps(&job.mark.spans, &(first..job.mark.own_since.unwrap_or(end).min(end)));
    if spans::contains(&job.mark.spans, last) && job.new_state_time().is_none() {
        gaps.retain(|gap| gap.start < last);
    }
    let piece = |period: Range<i64>| {
        let share = (period.end.min(last + 1) - period.start).max(0) as f64 / (last + 1 - first) as f64;
        Piece { job: index, period, size: (job.extent.count as f64 * share) as u64 }
    };
    gaps.into_iter().filter(|gap| gap.start <= last).map(piece).collect()
}

/// Takes pieces of different modules from the top of the stack, and halves those that are too large.
fn next_batch(pending: &mut Vec<Piece>, max_size: u64) -> Vec<Piece> {
    let (mut batch, mut total) = (Vec::<Piece>::new(), 0);
    while batch.len() < MODULES_PER_BATCH
        && let Some(piece) = pending.pop()
    {
        if piece.size > max_size && piece.is_divisible() {
            let Piece { job, period: Range { start, end }, size } = piece;
            let middle = start.midpoint(end);
            pending.extend([middle..end, start..middle].map(|period| Piece { job, period, size: size / 2 }));
        } else if batch.last().is_some_and(|last| last.job == piece.job || total + piece.size > max_size) {
            pending.push(piece);
            break;
        } else {
            total += piece.size;
            batch.push(piece);
        }
    }
    batch
}

/// Returns what to ask the source for. With `only_new`, that excludes the imported sample with which a piece may begin.
fn selection(batch: &[Piece], jobs: &[Job], since: i64, only_new: bool) -> Vec<(i64, Range<i64>)> {
    let mut selection = Vec::new();
    for Piece { job, period, .. } in batch {
        let job = &jobs[*job];
        let start = match period.start {
            start if spans::contains(&job.mark.spans, start) => start + i64::from(only_new),
            // No sample precedes it, and the query is much faster if the modules have the same period.
            start if job.extent.span.is_some_and(|span| span.0 == start) => since,
            start => start,
        };
        selection.extend(job.source_ids.iter().map(|id| (*id, start..period.end)));
    }
    selection
}

/// Takes a module's rows, and advances its job as if they were stored.
fn translate(job: &mut Job, period: Range<i64>, found: &mut Found, tally: &mut Tally) -> ImportedSeries {
    let [rows, events] = [&mut found.samples, &mut found.events].map(|by_module| {
        let rows = job.source_ids.iter().filter_map(|id| by_module.remove(id)).flatten();
        let mut rows: Vec<Sample> = rows.filter(|row| period.contains(&row.at)).collect();
        rows.sort_by_key(|row| row.at);
        rows
    });
    if job.stretch.end != period.start {
        job.stretch = Stretch::default();
    }
    job.stretch.end = period.end;
    job.stretch.first_sample = job.stretch.first_sample.or(rows.first().map(|row| row.at));
    let next_span = Some(period.end).filter(|end| spans::contains(&job.mark.spans, *end));
    let span = job.stretch.first_sample.zip(next_span.or(rows.last().map(|row| row.at)));
    let (data, mut samples) = (job.data(), Vec::with_capacity(rows.len()));
    for Sample { at, value, .. } in rows {
        let (fate, value) = parse(data, value);
        if !spans::contains(&job.mark.spans, at) {
            tally.add(data, fate, 1);
        }
        samples.extend(value.map(|value| (at, value)));
    }
    let (last_value, interval_s) = match &job.state {
        Some(state) => (state.timestamp, state.current_interval),
        None => (job.extent.span.map_or(0, |span| span.1), job.row.interval_s),
    };
    let timeout = Some(last_value + timeout_s(interval_s)).filter(|at| period.contains(at));
    let mut happenings: Vec<_> = samples.iter().map(|(at, value)| (*at, Happening::Sample(value))).collect();
    happenings.extend(events.iter().map(|event| (event.at, Happening::Event(&event.value))));
    happenings.extend(timeout.map(|at| (at, Happening::Timeout)));
    let statuses = job.stretch.replay.advance(&job.row.module, interval_s, happenings, period.end);
    samples.retain(|(at, _)| !spans::contains(&job.mark.spans, *at));
    if let Some(span) = span {
        spans::add(&mut job.mark.spans, span);
    }
    ImportedSeries { module: job.row.module.id, period, samples, statuses, mark: job.mark.clone() }
}

fn parse(data: Data, stored: String) -> (Fate, Option<Value>) {
    if data == Data::Texts {
        let is_long = stored.chars().count() > ImportedSeries::MAX_TEXT_CHARS;
        return (if is_long { Fate::Shortened } else { Fate::Imported }, Some(Value::Text(stored)));
    }
    stored.parse().map_or((Fate::NoValue, None), |number| (Fate::Imported, Some(Value::Number(number))))
}
