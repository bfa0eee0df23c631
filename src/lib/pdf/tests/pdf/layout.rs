//! Tables, page breaks and limits.

use crate::poppler::Rendered;
use crate::samples::table;
use elpis_pdf::{
    Align, Block, Cell, Column, Document, MAX_COLUMNS, MAX_PAGES, Metric, PdfError, Table, render,
};

#[test]
fn a_table_across_pages_repeats_its_header_and_loses_no_row() {
    let rows = (0..1000).map(|index| format!("host-{index}|Ping|{index}.5 ms"));
    let pages = Rendered::from_blocks(vec![Block::Table(table("Agent|Module|>Mean", rows))]).page_texts();
    assert!(pages.len() > 10);
    assert!(pages.iter().all(|page| page.starts_with("Agent Module Mean\nhost-")));
    let rows = pages.iter().flat_map(|page| page.lines()).filter(|line| line.starts_with("host-"));
    assert!(rows.eq((0..1000).map(|index| format!("host-{index} Ping {index}.5 ms"))));
}

#[test]
fn a_row_can_be_taller_than_a_page() {
    let output: Vec<String> = (0..201).map(|index| format!("line-{index}")).collect();
    let rows = [format!("first|{}", output.join("\n")), "last|end|surplus".to_owned(), "short".to_owned()];
    let pdf = Rendered::from_blocks(vec![Block::Table(table("Name|Output", rows))]);
    pdf.assert_legible();
    assert!(pdf.pages > 2 && pdf.page_texts().iter().all(|page| page.starts_with("Name Output\n")));
    let text = pdf.text();
    assert!(text.split_whitespace().filter(|word| word.starts_with("line-")).eq(&output));
    assert!(text.contains("last end surplus\nshort"), "{text}");
}

#[test]
fn numbers_do_not_wrap_in_a_crowded_table() {
    let row = format!("{}|{}{}", "x".repeat(150), "some words ".repeat(20), "|-1,234,567.89 ms".repeat(8));
    let headings = format!("Agent|Description{}", "|>Longest response time".repeat(8));
    let pdf = Rendered::from_blocks(vec![Block::Table(table(&headings, [row]))]);
    pdf.save("pdf-crowded");
    pdf.assert_legible();
    let text = pdf.text();
    assert_eq!((text.matches("-1,234,567.89 ms").count(), text.matches('x').count()), (8, 150), "{text}");
}

/// The filler grows by one line per section, so the headings reach every position near the end of a page.
#[test]
fn headings_stay_with_their_content() {
    let sections = (0..60).flat_map(|index| {
        [
            Block::Heading(format!("heading-{index}.")),
            Block::Note(format!("note-{index}.")),
            Block::Subheading(format!("sub-{index}.")),
            Block::Table(table("Name", [format!("row-{index}.")])),
            Block::Paragraph("filler\n".repeat(index)),
        ]
    });
    let pages = Rendered::from_blocks(sections.collect()).page_texts();
    for index in 0..60 {
        let section = format!("heading-{index}.\nnote-{index}.\nsub-{index}.\nName\nrow-{index}.");
        assert!(pages.iter().any(|page| page.contains(&section)), "{section}");
    }
}

#[test]
fn empty_and_oversized_text_is_safe_everywhere() {
    let marks = format!("e{}", "\u{301}".repeat(500));
    let invisible = "\u{200d}\u{2067}\u{fe0f}".repeat(200);
    let mixed = "\u{301}لَا\u{200d}1é(ש\u{2066}中\u{fe0f}😀\u{0}\u{94d} ".repeat(20);
    let long = "Long words ".repeat(150);
    for text in ["", " \n\t", &marks, &invisible, &mixed, &"\n.".repeat(80), &long] {
        let metric =
            Metric { label: text.into(), value: text.into(), detail: text.into(), ..Metric::default() };
        let cells = [text; MAX_COLUMNS].join("|");
        let pdf = Rendered::new(&Document {
            title: text.into(),
            subtitle: vec![text.into(); 2],
            footer: text.into(),
            created_at: if text.is_empty() { i64::MIN } else { i64::MAX },
            blocks: vec![
                Block::Subheading(text.into()),
                Block::Paragraph(text.into()),
                Block::Warning(text.into()),
                Block::Metrics(Vec::new()),
                Block::Metrics(vec![metric; 7]),
                Block::Table(Table::default()),
                Block::Table(Table { columns: Vec::new(), rows: vec![Vec::new()] }),
                Block::Table(table(text, [])),
                Block::Table(table(&cells, [cells.clone()])),
                Block::Note("The end".into()),
                Block::Heading(text.into()),
            ],
        });
        let pages = pdf.page_texts();
        assert_eq!(pages.len(), pdf.pages);
        assert!(pages.concat().contains("The end"), "{text:?}");
        if text == long {
            pdf.save("pdf-oversized");
            pdf.assert_legible();
            assert!(pages[0].contains('…'));
        }
    }
    assert_eq!(Rendered::new(&Document::default()).text(), "Page 1 of 1");
}

#[test]
fn limits_are_explained() {
    let error = |block| render(&Document { blocks: vec![block], ..Document::default() }).unwrap_err();
    let too_many_rows = Table { columns: Vec::new(), rows: vec![vec![Cell::default()]; MAX_PAGES * 50] };
    assert!(error(Block::Table(too_many_rows)).to_string().contains("1000 pages; choose a shorter period"));
    assert!(matches!(error(Block::Paragraph("x".repeat(7_000_000))), PdfError::TooLong));
    let message = error(Block::Table(table(&"|".repeat(MAX_COLUMNS), []))).to_string();
    assert!(message.contains("17 columns, but at most 16"), "{message}");
}

#[test]
fn the_logo_is_at_the_top_right() {
    let pixels = Rendered::from_blocks(Vec::new()).pixels([0x8f, 0xe3, 0xc0]);
    assert!(!pixels.is_empty() && pixels.iter().all(|&(x, y)| x > 527.0 && y < 68.0));
}

#[test]
fn text_does_not_touch_the_numbers_before_it() {
    let columns = [("Outages", Align::Right), ("Target", Align::Left)]
        .map(|(heading, align)| Column { heading: heading.to_owned(), align });
    let pages =
        Rendered::from_blocks(vec![Block::Table(Table { columns: columns.into(), rows: Vec::new() })])
            .words();
    let find = |text: &str| pages[0].iter().find(|word| word.text == text).unwrap();
    assert!(find("Target").left - find("Outages").right > 20.0);
}
