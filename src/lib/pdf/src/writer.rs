//! Serializes pages as PDF.

use crate::flow::Page;
use crate::shape::{Pen, Point, Shape};
use crate::text::{Line, Word, single_line};
use crate::theme::{Colour, MARGIN, PAGE_HEIGHT, PAGE_WIDTH};
use crate::{Document, PdfError};
use elpis_i18n::Language;
use krilla::color::rgb;
use krilla::destination::XyzDestination;
use krilla::geom::{self, PathBuilder};
use krilla::metadata::{DateTime, Metadata};
use krilla::outline::{Outline, OutlineNode};
use krilla::page::PageSettings;
use krilla::paint::{Fill, LineJoin, Stroke, StrokeDash};
use krilla::surface::Surface;
use krilla::text::{GlyphId, KrillaGlyph};
use std::rc::Rc;

pub(crate) fn write(document: &Document, pages: Vec<Page>) -> Result<Vec<u8>, PdfError> {
    let settings = PageSettings::from_wh(PAGE_WIDTH, PAGE_HEIGHT)
        .ok_or_else(|| PdfError::Write("the page size is invalid".to_owned()))?;
    let mut pdf = krilla::Document::new();
    pdf.set_metadata(
        Metadata::new()
            .title(single_line(&document.title))
            .language(Language::current().code().to_owned())
            .creator("Elpis".to_owned())
            .creation_date(utc_date(document.created_at)),
    );
    if let Some(outline) = outline(&pages) {
        pdf.set_outline(outline);
    }
    for bands in pages {
        let mut page = pdf.start_page_with(settings.clone());
        let mut surface = page.surface();
        for (top, band) in bands {
            for shape in &band.shapes {
                draw(&mut surface, (MARGIN, MARGIN + top), shape);
            }
        }
    }
    pdf.finish().map_err(|error| PdfError::Write(error.to_string()))
}

fn outline(pages: &[Page]) -> Option<Outline> {
    let mut sections: Vec<OutlineNode> = Vec::new();
    let mut has_parent = false;
    for (index, page) in pages.iter().enumerate() {
        for (top, bookmark) in page.iter().filter_map(|(top, band)| Some((top, band.bookmark.as_ref()?))) {
            let position = geom::Point::from_xy(0.0, MARGIN + top - 10.0);
            let node = OutlineNode::new(bookmark.title.clone(), XyzDestination::new(index, position));
            match sections.last_mut() {
                Some(section) if bookmark.is_nested && has_parent => section.push_child(node),
                _ => sections.push(node),
            }
            has_parent |= !bookmark.is_nested;
        }
    }
    (!sections.is_empty()).then(|| {
        let mut outline = Outline::new();
        sections.into_iter().for_each(|section| outline.push_child(section));
        outline
    })
}

fn draw(surface: &mut Surface<'_>, origin: Point, shape: &Shape) {
    // Hundredths of a point are precise enough for printing, and make the file smaller.
    let round = |value: f32| (value * 100.0).round() / 100.0;
    let absolute = |&(x, y): &Point| (round(origin.0 + x), round(origin.1 + y));
    match shape {
        Shape::Text((x, y), line) => draw_line(surface, absolute(&(*x, y + line.style.ascent())), line),
        Shape::Rect(rect, colour) => {
            let (right, bottom) = (rect.right(), rect.bottom());
            let corners = [(rect.x, rect.y), (right, rect.y), (right, bottom), (rect.x, bottom)];
            draw_path(surface, corners.iter().map(absolute), Some(*colour), None);
        }
        Shape::Polyline(points, pen) => draw_path(surface, points.iter().map(absolute), None, Some(*pen)),
        Shape::Polygon(points, colour, pen) => {
            draw_path(surface, points.iter().map(absolute), Some(*colour), Some(*pen));
        }
    }
}

/// Draws a path, which is closed if it has a fill.
fn draw_path(
    surface: &mut Surface<'_>,
    mut points: impl Iterator<Item = Point>,
    colour: Option<Colour>,
    pen: Option<Pen>,
) {
    let Some((x, y)) = points.next() else { return };
    let mut builder = PathBuilder::new();
    builder.move_to(x, y);
    points.for_each(|(x, y)| builder.line_to(x, y));
    if colour.is_some() {
        builder.close();
    }
    // A path without segments has nothing to draw.
    let Some(path) = builder.finish() else { return };
    surface.set_fill(colour.map(fill));
    surface.set_stroke(pen.map(|pen| Stroke {
        paint: rgb(pen.colour).into(),
        width: pen.width,
        line_join: LineJoin::Round,
        dash: (!pen.dash.is_empty()).then(|| StrokeDash { array: pen.dash.to_vec(), offset: 0.0 }),
        ..Stroke::default()
    }));
    surface.draw_path(&path);
}

fn draw_line(surface: &mut Surface<'_>, (mut x, baseline): Point, line: &Line) {
    surface.set_fill(Some(fill(line.style.colour)));
    surface.set_stroke(None);
    for run in line.words.chunk_by(|a, b| std::ptr::eq(a.font, b.font) && a.is_rtl == b.is_rtl) {
        let (text, glyphs) = join(run);
        let start = geom::Point::from_xy(x, baseline);
        surface.draw_glyphs(start, &glyphs, run[0].font.pdf.clone(), &text, line.style.size, false);
        x += run.iter().map(|word| word.width).sum::<f32>() * line.style.size;
    }
}

/// Joins words of one direction. Returns their text in logical order, and their glyphs in visual order.
fn join(words: &[Rc<Word>]) -> (String, Vec<KrillaGlyph>) {
    let mut texts: Vec<&str> = words.iter().map(|word| &*word.text).collect();
    if words.iter().any(|word| word.is_rtl) {
        texts.reverse();
    }
    let text = texts.concat();
    let mut glyphs = Vec::with_capacity(text.len());
    let mut bytes_to_the_left = 0;
    for word in words {
        let start =
            if word.is_rtl { text.len() - bytes_to_the_left - word.text.len() } else { bytes_to_the_left };
        glyphs.extend(word.glyphs.iter().map(|glyph| KrillaGlyph {
            glyph_id: GlyphId::new(glyph.id),
            text_range: start + glyph.cluster.start as usize..start + glyph.cluster.end as usize,
            x_advance: glyph.advance,
            x_offset: glyph.x_offset,
            y_offset: glyph.y_offset,
            y_advance: 0.0,
            location: None,
        }));
        bytes_to_the_left += word.text.len();
    }
    (text, glyphs)
}

fn rgb(colour: Colour) -> rgb::Color {
    let [_, red, green, blue] = colour.0.to_be_bytes();
    rgb::Color::new(red, green, blue)
}

fn fill(colour: Colour) -> Fill {
    Fill { paint: rgb(colour).into(), ..Fill::default() }
}

/// Converts Unix seconds, limited to the years 1970 to 9999.
fn utc_date(unix_seconds: i64) -> DateTime {
    let seconds = unix_seconds.clamp(0, 253_402_300_799);
    let (mut year, mut month, mut days) = (1970, 1, seconds / 86_400);
    loop {
        let length = match month {
            2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
            2 => 28,
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if days < length {
            break;
        }
        days -= length;
        (year, month) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
    }
    DateTime::new(year)
        .month(month)
        .day(days as u8 + 1)
        .hour((seconds / 3600 % 24) as u8)
        .minute((seconds / 60 % 60) as u8)
        .second((seconds % 60) as u8)
        .utc_offset_hour(0)
}
