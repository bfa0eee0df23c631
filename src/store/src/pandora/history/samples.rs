//! Writes imported samples with their status history.

use super::marks::{self, ImportMark};
use crate::db::bulk::{Binder, Bulk, truncate};
use crate::db::pool::read;
use crate::db::samples::{self, Layout, Sample};
use crate::db::statements::statements;
use crate::db::states::write::MAX_TEXT_CHARS;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::{ModuleId, Status, Value};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::ops::Range;

macro_rules! triples {
    () => {
        "JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]', x BIGINT PATH '$[2]')) v"
    };
}

statements! {
    STATUS_AT_END = concat!("SELECT v.id, v.x, (SELECT CAST(s.status AS SIGNED) FROM tstatus_change s \
        WHERE s.id_agent_module=v.id AND s.utimestamp<=v.x ORDER BY s.utimestamp DESC LIMIT 1) FROM ", triples!());
    DELETE_STATUSES = concat!("DELETE s FROM ", triples!(), " STRAIGHT_JOIN tstatus_change s FORCE INDEX (PRIMARY) \
        ON s.id_agent_module=v.id AND s.utimestamp>=v.t AND s.utimestamp<v.x");
    INSERT_STATUSES = concat!("INSERT IGNORE INTO tstatus_change (id_agent_module, utimestamp, status) \
        SELECT v.id, v.t, v.x FROM ", triples!());
}
pub(super) const INSERT_TEXTS: Bulk = Bulk {
    head: "INSERT IGNORE INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: "",
    idempotent: true,
};

/// A period of a module's history.
#[derive(Clone, Debug)]
pub struct ImportedSeries {
    /// The module.
    pub module: ModuleId,
    /// The period.
    pub period: Range<i64>,
    /// The new samples in ascending order, with all of each second.
    pub samples: Vec<(i64, Value)>,
    /// The status changes, which replace those of the period.
    pub statuses: Vec<(i64, Status)>,
    /// The module's mark with these samples.
    pub mark: ImportMark,
}

impl ImportedSeries {
    /// A longer text sample is shortened.
    pub const MAX_TEXT_CHARS: usize = MAX_TEXT_CHARS;
}

impl Store {
    /// Returns whether numeric samples are stored in blocks, which importing them requires.
    #[boxed]
    pub async fn has_sample_blocks(&self) -> Result<bool, StoreError> {
        read!(self, "reading the sample layout", |c| Ok(samples::layout(c).await? != Layout::Rows))
    }

    /// Stores history in one transaction, which may be repeated.
    #[boxed]
    pub async fn import_samples(&self, w: &Writer, series: &[ImportedSeries]) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "importing samples", |c| write(c, series).await)?)
    }
}

async fn write(c: &mut MySqlConnection, series: &[ImportedSeries]) -> Result<(), TxAbort> {
    let (mut numbers, mut texts, mut marks) = (Vec::new(), Vec::new(), Vec::new());
    for one in series {
        for second in one.samples.chunk_by(|a, b| a.0 == b.0) {
            for ((at, value), n) in second.iter().zip(0..=u16::MAX) {
                match value {
                    Value::Number(value) => numbers.push((one.module, Sample { at: *at, n, value: *value })),
                    Value::Text(text) => texts.push((one.module, *at, n, truncate(text, MAX_TEXT_CHARS))),
                }
            }
        }
        marks.push((one.module, one.mark.clone()));
    }
    samples::backfill(c, numbers).await?;
    INSERT_TEXTS.run(c, &texts, text_bytes, bind_text).await?;
    replace_statuses(c, series).await?;
    Ok(marks::save(c, &marks).await?)
}

type TextRow<'a> = (ModuleId, i64, u16, &'a str);

fn text_bytes(row: &TextRow<'_>) -> usize {
    row.3.len() + 32
}

fn bind_text(q: &mut Binder, (module, at, n, text): &TextRow<'_>) {
    q.add(module.0);
    q.add(*at);
    q.add(*n);
    q.add(*text);
}

async fn replace_statuses(c: &mut MySqlConnection, series: &[ImportedSeries]) -> Result<(), sqlx::Error> {
    let (mut periods, mut own_starts, mut rows) = (Vec::new(), Vec::new(), Vec::new());
    for one in series {
        periods.push((one.module.0, one.period.start, one.period.end));
        own_starts.extend(one.mark.own_since.map(|since| (one.module.0, 0, since)));
        rows.extend(one.statuses.iter().map(|(at, status)| (one.module.0, *at, *status as i64)));
    }
    if !own_starts.is_empty() {
        // Elpis's first sample recorded no change if it confirmed an imported status, which may now be replaced.
        let found: Vec<(u32, i64, Option<i64>)> =
            sqlx::query_as(STATUS_AT_END).bind(json!(own_starts).to_string()).fetch_all(&mut *c).await?;
        rows.extend(found.into_iter().filter_map(|(id, at, status)| Some((id, at, status?))));
    }
    sqlx::query(DELETE_STATUSES).bind(json!(periods).to_string()).execute(&mut *c).await?;
    sqlx::query(INSERT_STATUSES).bind(json!(rows).to_string()).execute(c).await.map(drop)
}
