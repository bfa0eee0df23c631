//! Rows of the source database. Columns are read by name, and those that a version lacks are empty.

use crate::text::decode;
use std::collections::HashMap;
use std::sync::Arc;

/// The column names that the rows of a result share.
#[derive(Clone, Debug)]
pub struct Columns(Arc<HashMap<String, usize>>);

impl Columns {
    /// Creates the columns from their names, in order.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Columns {
        Columns(Arc::new(names.into_iter().map(str::to_owned).zip(0..).collect()))
    }
}

/// A row, as text. NULL is the empty text.
#[derive(Clone)]
pub struct Row {
    columns: Columns,
    cells: Box<str>,
    ends: Box<[usize]>,
}

impl std::fmt::Debug for Row {
    /// Omits the cells, which may be secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Row").finish_non_exhaustive()
    }
}

impl Row {
    /// Creates a row from its cells, in the order of the columns.
    pub fn new(columns: &Columns, values: impl IntoIterator<Item = impl AsRef<str>>) -> Row {
        let (mut cells, mut ends) = (String::new(), Vec::with_capacity(columns.0.len()));
        for value in values {
            cells.push_str(value.as_ref());
            ends.push(cells.len());
        }
        Row { columns: columns.clone(), cells: cells.into(), ends: ends.into() }
    }

    /// Returns whether the source's version has the column.
    pub fn has(&self, column: &str) -> bool {
        self.columns.0.contains_key(column)
    }

    /// Returns a cell as it is stored.
    pub fn raw(&self, column: &str) -> &str {
        match self.columns.0.get(column).and_then(|index| self.ends.get(..=*index)) {
            Some([.., start, end]) => &self.cells[*start..*end],
            Some([end]) => &self.cells[..*end],
            _ => "",
        }
    }

    /// Returns a cell with its entities decoded.
    pub fn text(&self, column: &str) -> String {
        decode(self.raw(column))
    }

    /// Returns an integer, or 0 if the cell has none.
    pub fn int(&self, column: &str) -> i64 {
        self.raw(column).trim().parse().unwrap_or(0)
    }

    /// Returns a finite number, or 0 if the cell has none.
    pub fn number(&self, column: &str) -> f64 {
        self.raw(column).trim().parse().ok().filter(|number: &f64| number.is_finite()).unwrap_or(0.0)
    }

    /// Returns whether a cell is an integer other than 0.
    pub fn flag(&self, column: &str) -> bool {
        self.int(column) != 0
    }
}

/// The rows of a table, in the order of its first column.
#[derive(Clone, Copy, Debug)]
pub struct Table<'a>(&'a [Row]);

impl<'a> Table<'a> {
    /// Returns the rows.
    pub fn rows(self) -> std::slice::Iter<'a, Row> {
        self.0.iter()
    }

    /// Builds an index on a unique integer column.
    pub fn by_id(self, column: &str) -> HashMap<i64, &'a Row> {
        self.rows().map(|row| (row.int(column), row)).collect()
    }

    /// Builds an index on any integer column.
    pub fn grouped(self, column: &str) -> HashMap<i64, Vec<&'a Row>> {
        let mut groups: HashMap<i64, Vec<&Row>> = HashMap::new();
        for row in self.0 {
            groups.entry(row.int(column)).or_default().push(row);
        }
        groups
    }
}

/// The configuration of a Pandora FMS installation, without its modules.
#[derive(Debug, Default)]
pub struct Source {
    /// Those of the [`tables`](crate::tables) that exist.
    pub tables: HashMap<&'static str, Vec<Row>>,
    /// The number of rows in those of the [`COUNTED_TABLES`](crate::unsupported::COUNTED_TABLES) that exist.
    pub counts: HashMap<&'static str, u64>,
}

impl Source {
    /// Returns a table, which is empty if the source's version lacks it.
    pub fn table(&self, name: &str) -> Table<'_> {
        Table(self.tables.get(name).map_or(&[], Vec::as_slice))
    }

    /// Returns the decoded value of a `tconfig` token. Of duplicates, the last one applies.
    pub fn setting(&self, token: &str) -> String {
        let row = self.table("tconfig").rows().rfind(|row| row.raw("token") == token);
        row.map(|row| row.text("value")).unwrap_or_default()
    }
}
