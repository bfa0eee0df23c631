//! PURE: Reads the columns of a walk, and decides how a check addresses a row.

use elpis_monitor::check::snmp::parse_row;
use elpis_monitor::{SettingValues, parse_number};
use elpis_probe::{SnmpColumn, SnmpWalk};
use std::collections::HashMap;

static EMPTY: SnmpColumn = SnmpColumn::new();

/// The objects below one OID. It is empty if the device does not have them.
#[derive(Clone, Copy)]
pub(super) struct Column<'a> {
    pub(super) oid: &'a str,
    values: &'a SnmpColumn,
}

impl<'a> Column<'a> {
    pub(super) fn of(walk: &'a SnmpWalk, oid: &'a str) -> Column<'a> {
        Column { oid, values: walk.columns.get(oid).unwrap_or(&EMPTY) }
    }

    pub(super) fn text(self, index: &[u32]) -> &'a str {
        self.values.get(index).map_or("", String::as_str)
    }

    /// Returns a text as one line.
    pub(super) fn label(self, index: &[u32]) -> String {
        let words = self.text(index).split(|c: char| c.is_whitespace() || c.is_control());
        words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
    }

    pub(super) fn number(self, index: &[u32]) -> Option<f64> {
        parse_number(self.text(index))
    }

    /// Returns the index and value of each row that has a number.
    pub(super) fn numbers(self) -> impl Iterator<Item = (&'a [u32], f64)> {
        self.values.iter().filter_map(|(index, text)| Some((index.as_slice(), parse_number(text)?)))
    }

    /// Returns the settings of a check that reads a fixed index.
    pub(super) fn at(self, index: &[u32]) -> SettingValues {
        [("oid".to_owned(), format!("{}.{}", self.oid, format_index(index)))].into()
    }
}

pub(super) fn format_index(index: &[u32]) -> String {
    index.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
}

/// The columns that may name a table's rows, in order of preference, each with the number of rows per name.
pub(super) struct RowNames<'a>(Vec<(Column<'a>, HashMap<&'a str, usize>)>);

impl<'a> RowNames<'a> {
    pub(super) fn new(columns: &[Column<'a>]) -> RowNames<'a> {
        let count = |column: &Column<'a>| {
            let mut counts = HashMap::new();
            for name in column.values.values() {
                *counts.entry(name.as_str()).or_insert(0) += 1;
            }
            (*column, counts)
        };
        RowNames(columns.iter().map(count).collect())
    }

    /// Returns the first column in which the row has a unique name that a check can follow.
    fn unique_column(&self, index: &[u32]) -> Option<Column<'a>> {
        let is_unique = |(column, counts): &&(Column<'a>, HashMap<&'a str, usize>)| {
            let name = column.text(index);
            let is_valid = !name.is_empty() && !name.contains("[redacted]") && parse_row(name).is_ok();
            is_valid && counts.get(name) == Some(&1)
        };
        self.0.iter().find(is_unique).map(|(column, _)| *column)
    }

    /// Returns the name of a row for display. It includes the index if the row has no unique name.
    pub(super) fn label(&self, index: &[u32], noun: &str) -> String {
        match self.unique_column(index) {
            Some(column) => column.label(index),
            None => {
                let name = self.0.iter().map(|(column, _)| column.label(index)).find(|name| !name.is_empty());
                format!("{} #{}", name.as_deref().unwrap_or(noun), format_index(index))
            }
        }
    }

    /// Returns the settings of a check that reads a row of `values`: by name if possible, and otherwise by index.
    pub(super) fn locate(&self, values: Column<'_>, index: &[u32]) -> SettingValues {
        let Some(names) = self.unique_column(index) else { return values.at(index) };
        let settings = [("oid", values.oid), ("row", names.text(index)), ("row_column", names.oid)];
        settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }
}
