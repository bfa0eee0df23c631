//! Builders for test content, and a typical report with every type of block.

use crate::poppler::Rendered;
use elpis_pdf::{
    Align, Axis, Block, Cell, Column, Document, LineChart, Metric, Series, Table, Timeline, Tone,
};

/// Builds a table. A heading that starts with `>` is right-aligned.
pub(crate) fn table(headings: &str, rows: impl IntoIterator<Item = String>) -> Table {
    let column = |heading: &str| match heading.strip_prefix('>') {
        Some(heading) => Column { heading: heading.to_owned(), align: Align::Right },
        None => Column { heading: heading.to_owned(), align: Align::Left },
    };
    let cell = |text: &str| {
        let tone = match text {
            "Met" => Tone::Good,
            "Missed" => Tone::Bad,
            _ => Tone::Plain,
        };
        Cell { text: text.to_owned(), tone }
    };
    Table {
        columns: headings.split('|').map(column).collect(),
        rows: rows.into_iter().map(|row| row.split('|').map(cell).collect()).collect(),
    }
}

pub(crate) fn axis(min: f64, max: f64, intervals: u32, label: impl Fn(f64) -> String) -> Axis {
    let values = (0..=intervals).map(|index| min + (max - min) * f64::from(index) / f64::from(intervals));
    Axis { min, max, ticks: values.map(|value| (value, label(value))).collect() }
}

fn report() -> Document {
    let days =
        axis(0.0, 30.0, 30, |day| if day < 30.0 { format!("{} Nov", day + 1.0) } else { "1 Dec".into() });
    let metric = |label: &str, value: &str, detail: &str, tone| Metric {
        label: label.into(),
        value: value.into(),
        detail: detail.into(),
        tone,
    };
    let series = |index: u32| {
        let phase = f64::from(index);
        let point = |hour: u32| {
            let x = f64::from(hour) / 24.0;
            (x, 14.0 + 15.0 * phase + 8.0 * (x * 0.9 + phase).sin() + 2.0 * (x * 6.3).sin())
        };
        Series {
            label: format!("web-0{index}.fra.example.com: CPU load (%)"),
            runs: vec![(0..300).map(point).collect(), vec![point(330)], (360..=720).map(point).collect()],
        }
    };
    let agents =
        ["web-01.fra.example.com", "東京データベース", "Βάση δεδομένων", "خادم البريد (2)", "שרת ראשי"];
    let rows = (0..40).map(|index| {
        let result = if index % 7 == 3 { "98.412 %|99.9 %|Missed" } else { "99.987 %|99.9 %|Met" };
        format!(
            "{}|HTTPS response time|{result}|{index}|11 h 26 min|2 h 0 min|14 min|100.0 %",
            agents[index % 5]
        )
    });
    let outages = (1..5).map(|day| {
        let cause = "Connection refused by the load balancer. ".repeat(day);
        format!("2026-11-0{day} 03:12:40|2026-11-0{day} 03:16:10|3 min 30 s|{cause}")
    });
    Document {
        title: "Monthly service report: Müller & Söhne".into(),
        subtitle: vec![
            "1 November 2026 to 30 November 2026 (Europe/Berlin)".into(),
            "Group: Production".into(),
        ],
        footer: "Monthly service report · created 1 December 2026, 06:00".into(),
        created_at: 1_835_481_599,
        blocks: vec![
            Block::Heading("Availability of the web shop".into()),
            Block::Paragraph(
                "The shop is available if its home page responds within two seconds. ".repeat(3),
            ),
            Block::Metrics(vec![
                metric("Availability", "99.712 %", "Target missed: 99.9 %", Tone::Bad),
                metric("Downtime", "2 h 4 min", "3 outages", Tone::Plain),
                metric("Mean time to recovery", "41 min 20 s", "", Tone::Plain),
                metric("Coverage", "96.7 %", "1 day without data", Tone::Warning),
            ]),
            Block::Timeline(Timeline {
                x: days.clone(),
                periods: vec![
                    (0.0, 30.0, Tone::Good),
                    (4.0, 4.001, Tone::Bad),
                    (9.0, 9.4, Tone::Bad),
                    (9.4, 10.5, Tone::Warning),
                    (13.0, 15.0, Tone::Muted),
                    (21.0, 22.0, Tone::Info),
                ],
                legend: [Tone::Good, Tone::Warning, Tone::Bad, Tone::Muted, Tone::Info]
                    .into_iter()
                    .zip(["Up", "Degraded", "Down", "Unknown", "Scheduled downtime"].map(String::from))
                    .collect(),
            }),
            Block::Subheading("Outages".into()),
            Block::Table(table("Start|End|>Duration|Cause", outages)),
            Block::Note("Scheduled downtimes do not count against the target.".into()),
            Block::Heading("CPU load".into()),
            Block::LineChart(LineChart {
                x: days,
                y: axis(0.0, 100.0, 4, |value| format!("{value} %")),
                series: (0..5).map(series).collect(),
            }),
            Block::Heading("Storage".into()),
            Block::Warning("This section has no data, because the module “Disk /var” was deleted.".into()),
            Block::Heading("All services".into()),
            Block::Table(table(
                "Agent|Module|>Availability|>Target|Result|>Outages|>Downtime|>Scheduled downtime|>Unknown|>Coverage",
                rows,
            )),
        ],
    }
}

#[test]
fn a_report_has_metadata_an_outline_and_numbered_pages() {
    let pdf = Rendered::new(&report());
    pdf.save("pdf-report");
    pdf.assert_legible();
    let info = pdf.info().split_whitespace().collect::<Vec<_>>().join(" ");
    let pages = format!("Pages: {}", pdf.pages);
    for expected in ["Title: Monthly service report: Müller & Söhne", "2028-02-29T23:59:59Z", "(A4)", &pages]
    {
        assert!(info.contains(expected), "{expected} is not in {info}");
    }
    let outline = pdf.outline();
    assert!(outline.contains("web shop</item>\n<outline>\n<item page=\"1\">Outages</item>"), "{outline}");
    assert!(outline.contains("<item page=\"2\">All services</item>"), "{outline}");
    for (page, number) in pdf.page_texts().iter().zip(1..) {
        assert!(page.ends_with(&format!("1 December 2026, 06:00 Page {number} of {}", pdf.pages)), "{page}");
    }
    let text = pdf.text();
    for expected in
        ["99.712 %", "Target missed", "Scheduled downtime", "web-04.fra.example.com", "was deleted"]
    {
        assert!(text.contains(expected), "{expected} is not in {text}");
    }
    assert_eq!(elpis_pdf::render(&report()).unwrap().bytes, elpis_pdf::render(&report()).unwrap().bytes);
}
