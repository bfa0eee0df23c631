//! The result of a call, and its formats.

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use elpis_console_core::auth::sign_in::encode_entities;

const HTML: &str = "text/html; charset=UTF-8";
const JSON: &str = "application/json";

/// The values of `return_type`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    String,
    Csv,
    CsvWithHeader,
    Json,
}

impl Format {
    pub(super) fn parse(name: &str) -> Format {
        match name {
            "csv" => Format::Csv,
            "csv_head" => Format::CsvWithHeader,
            "json" => Format::Json,
            _ => Format::String,
        }
    }
}

pub(super) enum Cell {
    /// Text that Pandora FMS stores with HTML entities, which some formats show.
    Text(String),
    /// A sample, or a number that is a string in JSON.
    Raw(String),
    Number(u64),
    Null,
}

pub(super) fn text(text: &str) -> Cell {
    Cell::Text(text.to_owned())
}

pub(super) fn raw(value: impl std::fmt::Display) -> Cell {
    Cell::Raw(format!("{value}"))
}

impl Cell {
    fn decoded(&self) -> String {
        match self {
            Cell::Text(text) | Cell::Raw(text) => text.clone(),
            Cell::Number(number) => number.to_string(),
            Cell::Null => String::new(),
        }
    }

    fn encoded(&self) -> String {
        if let Cell::Text(text) = self { encode_entities(text) } else { self.decoded() }
    }

    fn json(&self) -> String {
        match self {
            Cell::Text(text) | Cell::Raw(text) => json_string(text),
            Cell::Number(number) => number.to_string(),
            Cell::Null => "null".to_owned(),
        }
    }
}

/// Quotes like PHP, which also escapes slashes and everything beyond ASCII.
fn json_string(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len() + 2);
    for unit in serde_json::Value::from(text).to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(b'/') => escaped.push_str("\\/"),
            Ok(byte) if byte.is_ascii() => escaped.push(char::from(byte)),
            _ => escaped.push_str(&format!("\\u{unit:04x}")),
        }
    }
    escaped
}

fn join(texts: impl Iterator<Item = String>, separator: &str) -> String {
    texts.collect::<Vec<_>>().join(separator)
}

/// Cells with their names. A row without names is an array in JSON.
pub(super) type Row = Vec<(&'static str, Cell)>;

pub(super) fn unnamed(cells: impl IntoIterator<Item = Cell>) -> Row {
    cells.into_iter().map(|cell| ("", cell)).collect()
}

fn json_row(row: &Row) -> String {
    match row.first() {
        Some(("", _)) => format!("[{}]", join(row.iter().map(|(_, cell)| cell.json()), ",")),
        _ => {
            format!("{{{}}}", join(row.iter().map(|(name, cell)| format!("\"{name}\":{}", cell.json())), ","))
        }
    }
}

pub(super) struct Table {
    pub(super) rows: Vec<Row>,
    pub(super) separator: String,
    /// The `type` in JSON.
    pub(super) json_type: &'static str,
    /// The columns of a table whose rows differ. Its CSV keeps the entities.
    pub(super) columns: Option<Vec<String>>,
}

impl Table {
    pub(super) fn new(rows: impl IntoIterator<Item = Row>, separator: impl Into<String>) -> Table {
        Table {
            rows: rows.into_iter().collect(),
            separator: separator.into(),
            json_type: "array",
            columns: None,
        }
    }

    /// Formats one row, without what separates it from the next.
    pub(super) fn line(&self, row: &Row, format: Format) -> String {
        let cells = row.iter().map(|(_, cell)| cell);
        let named = |column: &String| {
            row.iter()
                .find(|(name, _)| *name == column.as_str())
                .map(|(_, cell)| cell.encoded())
                .unwrap_or_default()
        };
        match (format, &self.columns) {
            (Format::Json, _) => json_row(row),
            (Format::String, _) => join(cells.map(Cell::encoded), &self.separator),
            (_, Some(columns)) => join(columns.iter().map(named), &self.separator),
            (_, None) => {
                join(cells.map(|cell| cell.decoded().replace([';', '\r', '\n'], " ")), &self.separator)
            }
        }
    }

    pub(super) fn csv(&self) -> String {
        self.rows.iter().map(|row| self.line(row, Format::Csv) + "\n").collect()
    }

    fn header(&self) -> String {
        let names = || self.rows.iter().take(1).flatten().map(|(name, _)| (*name).to_owned()).collect();
        self.columns.clone().unwrap_or_else(names).join(&self.separator)
    }

    /// Returns the content type and the body for the results of [`Table::line`].
    fn body(&self, lines: Vec<String>, format: Format) -> (&'static str, String) {
        let csv = |lines: Vec<String>| lines.into_iter().map(|line| line + "\n").collect::<String>();
        match format {
            Format::String => (HTML, lines.join(&self.separator)),
            Format::Csv => (HTML, csv(lines)),
            Format::CsvWithHeader => ("text/csv;charset=UTF-8", format!("{}\n{}", self.header(), csv(lines))),
            Format::Json => {
                let index = self.columns.as_ref().map(|names| {
                    format!(",\"list_index\":[{}]", join(names.iter().map(|name| json_string(name)), ","))
                });
                let (rows, index) = (join(lines.into_iter(), ","), index.unwrap_or_default());
                (JSON, format!("{{\"type\":\"{}\",\"data\":[{rows}]{index}}}", self.json_type))
            }
        }
    }
}

pub(super) enum Reply {
    /// A body that is the same in every format.
    Plain(String),
    Scalar(Cell),
    Table(Table),
    /// A large table whose rows are already in the requested format, which takes much less memory than cells.
    Lines(Table, Vec<String>),
}

impl Reply {
    pub(super) fn text(text: impl Into<String>) -> Reply {
        Reply::Scalar(Cell::Raw(text.into()))
    }

    pub(super) fn number(number: u64) -> Reply {
        Reply::Scalar(Cell::Number(number))
    }

    /// Nothing is escaped for HTML; the route's content security policy makes that safe.
    pub(super) fn respond(self, format: Format) -> Response {
        let (content_type, body) = match (self, format) {
            (Reply::Plain(body), _) => (HTML, body),
            (Reply::Scalar(cell), Format::Json) => {
                (JSON, format!("{{\"type\":\"string\",\"data\":{}}}", cell.json()))
            }
            (Reply::Scalar(cell), _) => (HTML, cell.decoded()),
            (Reply::Table(table), _) => {
                table.body(table.rows.iter().map(|row| table.line(row, format)).collect(), format)
            }
            (Reply::Lines(table, lines), _) => table.body(lines, format),
        };
        ([(CONTENT_TYPE, content_type)], body).into_response()
    }
}
