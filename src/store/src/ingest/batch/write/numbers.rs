//! Divides a batch's numeric samples into appends and edits. An append is far cheaper, but replaces nothing.

use crate::db::bulk::finite;
use crate::db::samples::{self, Edit, Key, Sample};
use crate::{Batch, Row};
use elpis_monitor::{ModuleId, Value};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;

/// No key is both appended and edited.
pub(super) struct NumericWrites {
    appended: Vec<(ModuleId, Sample)>,
    /// The keys that may be stored already; `None` = the sample is removed.
    edited: BTreeMap<(ModuleId, Key), Option<Sample>>,
}

fn number(row: &Row) -> Option<(ModuleId, Sample)> {
    let Value::Number(value) = row.value else { return None };
    Some((row.module, Sample { at: row.utimestamp, n: row.n, value: finite(value) }))
}

impl NumericWrites {
    pub(super) fn new(b: &Batch) -> NumericWrites {
        let key = |(module, sample): &(ModuleId, Sample)| (*module, sample.key());
        // A batch without a key may be committed again, and all further samples of a second share the last ordinal.
        let (mut appended, repeatable): (Vec<_>, Vec<_>) =
            b.rows.iter().filter_map(number).partition(|(_, sample)| b.is_keyed() && sample.n < u16::MAX);
        let replacing = repeatable.into_iter().chain(b.late_rows.iter().filter_map(number));
        let mut edited = BTreeMap::new();
        edited.extend(replacing.map(|row| (key(&row), Some(row.1))));
        edited.extend(b.redundant_samples.iter().map(|(module, at, n)| ((*module, (*at, *n)), None)));
        appended.retain(|row| !edited.contains_key(&key(row)));
        NumericWrites { appended, edited }
    }

    pub(super) async fn write(&self, c: &mut MySqlConnection) -> Result<(), sqlx::Error> {
        samples::write(c, &self.appended, self.edits()).await
    }

    fn edits(&self) -> Vec<Edit> {
        let mut edits = BTreeMap::new();
        for (&(module, key), sample) in &self.edited {
            let edit = edits.entry(module).or_insert(Edit { module, remove: Vec::new(), insert: Vec::new() });
            match sample {
                Some(sample) => edit.insert.push(*sample),
                None => edit.remove.push(key..=key),
            }
        }
        edits.into_values().collect()
    }
}
