//! Builds the values and tables of generated reports.

use elpis_api::availability::format_seconds;
use elpis_api::reports::{ReportColumn, ReportMetric, ReportTable, ReportValue};
use elpis_i18n::{mark, tr};
use elpis_reports::labels::format_in_zone;
use jiff::tz::TimeZone;

/// The text of a value that does not exist.
const NO_VALUE: &str = mark("n/a");

pub fn text(text: impl Into<String>) -> ReportValue {
    ReportValue { text: text.into(), ..ReportValue::default() }
}

pub fn status(state: &str, label: &str) -> ReportValue {
    ReportValue { status: Some(state.to_owned()), ..text(label) }
}

pub fn number(number: Option<f64>, format: impl FnOnce(f64) -> String) -> ReportValue {
    ReportValue { number, ..text(number.map_or_else(|| tr(NO_VALUE).to_owned(), format)) }
}

pub fn count(count: Option<u64>) -> ReportValue {
    number(count.map(|count| count as f64), |count| count.to_string())
}

pub fn duration(seconds: Option<i64>) -> ReportValue {
    number(seconds.map(|seconds| seconds as f64), |seconds| format_seconds(seconds as i64))
}

pub fn time(at: i64, zone: &TimeZone) -> ReportValue {
    number(Some(at as f64), |_| format_in_zone(at, zone, "%Y-%m-%d %H:%M:%S"))
}

/// `unit` is `None` unless the value is a quantity.
pub fn metric(label: &str, unit: Option<&str>, value: ReportValue) -> ReportMetric {
    ReportMetric { label: label.to_owned(), unit: unit.map(str::to_owned), value, detail: String::new() }
}

pub fn column(name: &str) -> ReportColumn {
    ReportColumn { name: name.to_owned(), ..ReportColumn::default() }
}

pub fn numeric(name: &str, unit: &str) -> ReportColumn {
    ReportColumn { unit: Some(unit.to_owned()), ..column(name) }
}

/// Limits a column to CSV and JSON, which have room for more than a page.
pub fn export_only(column: ReportColumn) -> ReportColumn {
    ReportColumn { export_only: true, ..column }
}

/// Returns a table with some of `total` rows. `selection` describes those rows, as in `latest events`.
pub fn table(
    columns: Vec<ReportColumn>,
    rows: Vec<Vec<ReportValue>>,
    total: u64,
    selection: &str,
    if_empty: &str,
) -> ReportTable {
    let truncated = total > rows.len() as u64;
    let note = match rows.len() {
        shown if truncated => tr!("Showing {shown} of {total}: the {selection}."),
        0 => if_empty.to_owned(),
        _ => String::new(),
    };
    ReportTable { title: String::new(), columns, rows, truncated, note }
}
