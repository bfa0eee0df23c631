//! SNMP tables, and the rows that a walk yields.

use crate::variables::{placeholders, to_one_line};
use crate::{CheckItem, Values};
use elpis_monitor::check::snmp::parse_row;
use elpis_monitor::{normalize_name, parse_number};
use elpis_regex::Regex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Maximum number of rows in a table, before its filters.
const MAX_ROWS: usize = 5000;

/// The values below each walked OID, by index.
pub type WalkedColumns = BTreeMap<String, BTreeMap<Vec<u32>, String>>;

/// Checks that repeat for each row of an SNMP table.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    /// The table's name within the template.
    pub name: String,
    /// The OIDs of the columns that may name a row, in order of preference; empty = rows are named by their index.
    pub name_columns: Vec<String>,
    /// A regular expression that shortens the row names that it matches to its first group; empty = none.
    pub name_pattern: String,
    /// The OIDs of further columns, by name.
    pub columns: Values,
    /// The conditions that a row must meet for as long as it is monitored.
    pub filter: Values,
    /// The conditions that a row must meet when it is added.
    pub add_when: Values,
    /// Whether a device may have no rows. Otherwise an empty table is reported.
    pub is_optional: bool,
    /// The checks of each row.
    pub checks: Vec<CheckItem>,
}

/// A row of a device's table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableRow {
    /// The name, which is unique within the table.
    pub name: String,
    /// The index, such as `3` or `1.2`.
    pub index: String,
    /// The OID of the column in which checks find the row; empty = they use its index.
    pub name_column: String,
    /// The row's value in that column.
    pub raw_name: String,
    /// The values of the table's further columns, by name. Numbers are capped where only their magnitude matters.
    pub values: Values,
}

impl Table {
    /// Returns the OIDs to walk.
    pub fn oids(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        self.name_columns
            .iter()
            .chain(self.columns.values())
            .filter(|oid| seen.insert(*oid))
            .cloned()
            .collect()
    }

    /// Explains why a device that responds has no rows, and what to do.
    pub(crate) fn describe_emptiness(&self) -> String {
        format!(
            "the table is empty, so its checks are missing; the device's SNMP view probably hides {} (in Net-SNMP's \
             snmpd.conf, remove `-V systemonly`). If the device has no such table, exclude it for this agent",
            self.oids().first().map_or("it", String::as_str)
        )
    }

    /// If a column is only tested for presence or with `above`, returns a number from which on all values are equivalent.
    fn ceiling(&self, column: &str) -> Option<f64> {
        let mut texts = self.checks.iter().flat_map(CheckItem::texts);
        if texts.any(|text| placeholders(text).any(|name| name == column)) {
            return None;
        }
        let filters =
            [&self.filter, &self.add_when].into_iter().chain(self.checks.iter().map(|one| &one.filter));
        filters.filter_map(|filter| filter.get(column)).try_fold(1.0, |ceiling: f64, condition| {
            match condition.trim_start_matches("not ") {
                "present" | "absent" => Some(ceiling),
                other => Some(ceiling.max(parse_number(other.strip_prefix("above ")?)? + 1.0)),
            }
        })
    }

    /// Returns a text that changes whenever [`Table::rows`] would give another result for the same device.
    pub(crate) fn signature(&self) -> String {
        let columns: Vec<_> =
            self.columns.iter().map(|(name, oid)| (name, oid, self.ceiling(name))).collect();
        serde_json::json!([self.name_columns, self.name_pattern, columns]).to_string()
    }

    /// Returns the rows of a walk, before filtering.
    ///
    /// # Errors
    /// If the walk lacks one of [`Table::oids`], or has too many rows.
    pub fn rows(&self, walked: &WalkedColumns) -> Result<Vec<TableRow>, String> {
        let column = |oid: &String| walked.get(oid).ok_or_else(|| format!("the column {oid} was not read"));
        let pattern =
            Regex::for_first_group(&self.name_pattern).map_err(|error| format!("name_pattern: {error}"))?;
        let shorten = |raw: &str| match pattern.find(raw) {
            Ok(Some(part)) if !part.trim().is_empty() => to_one_line(part),
            // The full name is also correct, so a pattern that exceeds its step limit need not fail the table.
            _ => to_one_line(raw),
        };
        let (mut names, mut others) = (Vec::new(), Vec::new());
        for oid in &self.name_columns {
            let (values, mut counts) = (column(oid)?, HashMap::new());
            for name in values.values() {
                *counts.entry(normalize_name(&shorten(name))).or_insert(0) += 1;
            }
            names.push((oid, values, counts));
        }
        for (name, oid) in &self.columns {
            others.push((name, column(oid)?, self.ceiling(name)));
        }
        let indexes: BTreeSet<&Vec<u32>> = match names.is_empty() {
            true => others.iter().flat_map(|(_, values, _)| values.keys()).collect(),
            false => names.iter().flat_map(|(_, values, _)| values.keys()).collect(),
        };
        if indexes.len() > MAX_ROWS {
            return Err(format!("the table has {} rows; the maximum is {MAX_ROWS}", indexes.len()));
        }
        let row = |arcs: &Vec<u32>| {
            let index = arcs.iter().map(u32::to_string).collect::<Vec<_>>().join(".");
            let mut row = TableRow { name: index.clone(), index, ..TableRow::default() };
            let candidates = names.iter().filter_map(|(oid, values, counts)| {
                let raw = values.get(arcs)?;
                let name = Some(shorten(raw)).filter(|name| !name.is_empty())?;
                let is_unique = counts.get(&normalize_name(&name)) == Some(&1);
                Some((*oid, raw, name, is_unique && !raw.contains("[redacted]") && parse_row(raw).is_ok()))
            });
            match candidates.min_by_key(|(.., can_follow)| !can_follow) {
                Some((oid, raw, name, true)) => {
                    (row.name, row.name_column, row.raw_name) = (name, oid.clone(), raw.clone());
                }
                Some((_, _, name, false)) => row.name = format!("{name} #{}", row.index),
                None => {}
            }
            for (name, values, ceiling) in &others {
                let Some(value) = values.get(arcs) else { continue };
                // Without the cap, a counter would make every walk differ from the last.
                let capped =
                    ceiling.filter(|ceiling| parse_number(value).is_some_and(|number| number > *ceiling));
                row.values.insert(
                    (*name).clone(),
                    capped.map_or_else(|| to_one_line(value), |cap| cap.to_string()),
                );
            }
            row
        };
        Ok(indexes.into_iter().map(row).collect())
    }
}
