//! Writes a generated report as CSV: its tables one below the other, with unformatted numbers. Performs no I/O.

use super::load::LoadedReport;
use elpis_api::reports::{ReportSection, ReportValue};
use elpis_console_core::http::csv::{BYTE_ORDER_MARK, cell};
use elpis_reports::labels::format_in_zone;

fn heading(name: &str, unit: Option<&str>) -> String {
    cell(
        &unit
            .filter(|unit| !unit.is_empty())
            .map_or_else(|| name.to_owned(), |unit| format!("{name} ({unit})")),
    )
}

/// Writes a quantity as a plain number, which is empty if it does not exist, and anything else as text.
fn value(value: &ReportValue, unit: Option<&str>) -> String {
    match unit {
        Some(_) => value.number.map(|number| number.to_string()).unwrap_or_default(),
        None => cell(&value.text),
    }
}

fn add_section(lines: &mut Vec<Vec<String>>, section: &ReportSection, time: impl Fn(i64) -> String) {
    let labelled = |label: &str, text: &String| vec![cell(label), cell(text)];
    lines.extend([Vec::new(), labelled("Section", &section.title)]);
    lines.extend(section.error.iter().map(|error| labelled("Error", error)));
    lines.extend((!section.text.is_empty()).then(|| labelled("Text", &section.text)));
    lines.extend(section.notes.iter().map(|note| labelled("Note", note)));
    for metric in &section.metrics {
        let unit = metric.unit.as_deref();
        let mut line = vec![heading(&metric.label, unit), value(&metric.value, unit)];
        line.extend((!metric.detail.is_empty()).then(|| cell(&metric.detail)));
        lines.push(line);
    }
    if !section.charts.is_empty() {
        let columns = ["Agent", "Module", "From", "To", "Minimum", "Average", "Maximum", "Unit"];
        lines.extend([Vec::new(), columns.map(cell).into()]);
    }
    for (chart, series) in
        section.charts.iter().flat_map(|chart| chart.series.iter().map(move |series| (chart, series)))
    {
        lines.extend(series.points.iter().map(|point| {
            let mut line = vec![cell(&series.agent), cell(&series.module), time(point.from), time(point.to)];
            line.extend([point.min, point.average, point.max].map(|number| number.to_string()));
            line.push(cell(&chart.unit));
            line
        }));
    }
    for table in &section.tables {
        lines.push(Vec::new());
        lines.extend((!table.title.is_empty()).then(|| labelled("Table", &table.title)));
        lines.extend((!table.note.is_empty()).then(|| labelled("Note", &table.note)));
        lines
            .push(table.columns.iter().map(|column| heading(&column.name, column.unit.as_deref())).collect());
        for row in &table.rows {
            lines.push(
                row.iter()
                    .zip(&table.columns)
                    .map(|(one, column)| value(one, column.unit.as_deref()))
                    .collect(),
            );
        }
    }
}

pub(super) fn render(LoadedReport { report, zone, .. }: &LoadedReport) -> String {
    let time = |at: i64| cell(&format_in_zone(at, zone, "%Y-%m-%d %H:%M:%S"));
    let header = [
        ("Report", cell(&report.name)),
        ("Description", cell(&report.description)),
        ("From", time(report.from)),
        ("To", time(report.to)),
        ("Time zone", cell(&report.timezone)),
        ("Generated", time(report.generated_at)),
    ];
    let mut lines = Vec::from(header.map(|(label, value)| vec![cell(label), value]));
    for section in &report.sections {
        add_section(&mut lines, section, time);
    }
    lines.iter().fold(String::from(BYTE_ORDER_MARK), |file, line| file + &line.join(",") + "\r\n")
}
