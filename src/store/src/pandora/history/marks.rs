//! How much of each module's history has been imported, and where Elpis's own begins.

use crate::db::bulk::{Binder, Bulk};
use crate::db::pool::read;
use crate::db::samples;
use crate::db::statements::statements;
use crate::{ModuleRow, Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap};

statements! {
    READ = "SELECT m.id_agent_module, m.spans, m.own_since, m.state_at FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN timport_module m ON m.id_agent_module=v.id";
    /// The first text sample, and the first status that came from a value. The latter remains when samples are archived.
    FIRST_OWN = "SELECT v.id, (SELECT MIN(d.utimestamp) FROM tagent_data_string d WHERE d.id_agent_module=v.id \
        AND d.utimestamp>=v.t), (SELECT MIN(s.utimestamp) FROM tstatus_change s WHERE s.id_agent_module=v.id \
        AND s.utimestamp>=v.t AND s.status<3) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', \
        t BIGINT PATH '$[1]')) v";
}
pub(super) const ORPHANED: &str = "DELETE d FROM (SELECT i.id_agent_module AS id FROM timport_module i \
    LEFT JOIN tagent_module m ON m.id_agent_module=i.id_agent_module WHERE m.id_agent_module IS NULL LIMIT ?) gone \
    STRAIGHT_JOIN timport_module d ON d.id_agent_module=gone.id";
pub(super) const SAVE: Bulk = Bulk {
    head: "INSERT INTO timport_module (id_agent_module, spans, own_since, state_at) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE spans=VALUES(spans), own_since=VALUES(own_since), state_at=VALUES(state_at)",
    idempotent: true,
};

/// What has been imported of a module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportMark {
    /// The times of the first and the last sample of each imported stretch, in ascending order.
    pub spans: Vec<(i64, i64)>,
    /// The time of Elpis's first own sample. Nothing is imported from then on.
    pub own_since: Option<i64>,
    /// The time of the source's last value, up to which the status history is complete.
    pub state_at: i64,
}

/// A module that receives history.
#[derive(Clone, Debug)]
pub struct ImportTarget {
    /// The module.
    pub row: ModuleRow,
    /// What it already has.
    pub mark: ImportMark,
}

impl Store {
    /// Returns those of the modules that exist, in the same order.
    #[boxed]
    pub async fn import_targets(&self, ids: &[ModuleId]) -> Result<Vec<ImportTarget>, StoreError> {
        let rows = self.modules_by_id(ids).await?;
        let mut marks = read!(self, "reading the progress of the import", |c| read_marks(c, &rows).await)?;
        let target =
            |row: ModuleRow| ImportTarget { mark: marks.remove(&row.module.id).unwrap_or_default(), row };
        Ok(rows.into_iter().map(target).collect())
    }
}

async fn read_marks(
    c: &mut MySqlConnection,
    rows: &[ModuleRow],
) -> Result<HashMap<ModuleId, ImportMark>, StoreError> {
    let ids = serde_json::Value::from_iter(rows.iter().map(|row| row.module.id.0)).to_string();
    let stored: Vec<(u32, String, Option<i64>, i64)> =
        sqlx::query_as(READ).bind(ids).fetch_all(&mut *c).await?;
    let mut marks = HashMap::new();
    for (id, spans, own_since, state_at) in stored {
        let spans = serde_json::from_str(&spans).map_err(|error| sqlx::Error::Decode(error.into()))?;
        marks.insert(ModuleId(id), ImportMark { spans, own_since, state_at });
    }
    // Whatever follows the imported data is Elpis's own.
    let mut starts = BTreeMap::new();
    for row in rows {
        let mark = marks.entry(row.module.id).or_default();
        if mark.own_since.is_none() && row.state.is_measured() {
            starts.insert(row.module.id, mark.spans.last().map_or(0, |span| span.1).max(mark.state_at) + 1);
        }
    }
    if starts.is_empty() {
        return Ok(marks);
    }
    let numbers = samples::first_time_each(c, &starts).await?;
    let list = json!(Vec::from_iter(starts.iter().map(|(id, at)| (id.0, *at)))).to_string();
    let others: Vec<(u32, Option<i64>, Option<i64>)> =
        sqlx::query_as(FIRST_OWN).bind(list).fetch_all(c).await?;
    let others: HashMap<_, _> = others.into_iter().map(|(id, text, status)| (id, (text, status))).collect();
    for ModuleRow { module, state, .. } in rows {
        let Some(&(text, status)) = others.get(&module.id.0) else { continue };
        // An asynchronous module also returns to normal without a value.
        let status = status.filter(|_| module.is_synchronous());
        let latest = Some(state.timestamp).filter(|at| *at >= starts[&module.id]);
        let times = [numbers.get(&module.id).copied(), text, status, latest];
        marks.entry(module.id).or_default().own_since = times.into_iter().flatten().min();
    }
    Ok(marks)
}

pub(super) async fn save(
    c: &mut MySqlConnection,
    marks: &[(ModuleId, ImportMark)],
) -> Result<(), sqlx::Error> {
    let bind = |q: &mut Binder, (module, mark): &(ModuleId, ImportMark)| {
        q.add(module.0);
        q.add(json!(mark.spans).to_string());
        q.add(mark.own_since);
        q.add(mark.state_at);
    };
    SAVE.run(c, marks, |_| 256, bind).await
}
