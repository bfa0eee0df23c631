//! Line charts and timelines, checked in rasterized pages.

use crate::poppler::Rendered;
use crate::samples::axis;
use elpis_pdf::{Axis, Block, LineChart, Series, Timeline, Tone};

const FIRST_SERIES: [u8; 3] = [0x0a, 0x5c, 0xad];
const OUTAGE: [u8; 3] = [0xa8, 0x1e, 0x29];
const LEFT: f32 = 46.0;
const WIDTH: f32 = 503.28;

fn range(min: f64, max: f64) -> Axis {
    Axis { min, max, ticks: Vec::new() }
}

fn chart(x: Axis, y: Axis, runs: Vec<Vec<(f64, f64)>>) -> Block {
    Block::LineChart(LineChart { x, y, series: vec![Series { label: String::new(), runs }] })
}

#[test]
fn lines_are_clipped_and_keep_gaps_peaks_and_single_points() {
    let dense =
        (0..30_000).map(|index| (f64::from(index) / 1000.0, if index == 15_001 { 10.0 } else { 0.0 }));
    let runs = vec![
        dense.collect(),
        vec![(40.0, 5.0), (45.0, f64::NAN), (50.0, 5.0)],
        vec![(60.0, 5.0), (70.0, 5.0), (71.0, 1e300), (72.0, -1e300), (80.0, 5.0), (1e9, 5.0)],
    ];
    let pdf = Rendered::from_blocks(vec![chart(range(0.0, 100.0), range(0.0, 10.0), runs)]);
    // The rule below the title has the same colour.
    let pixels: Vec<(f32, f32)> =
        pdf.pixels(FIRST_SERIES).into_iter().filter(|pixel| pixel.1 > 82.0).collect();
    let (top, height) = (98.0, 150.0);
    let is_drawn = |x: f32, y: f32| {
        let (x, y) = (LEFT + WIDTH * x / 100.0, top + height * (1.0 - y / 10.0));
        pixels.iter().any(|pixel| (pixel.0 - x).hypot(pixel.1 - y) < 2.0)
    };
    assert!(is_drawn(15.0, 10.0), "the peak is missing");
    assert!(is_drawn(40.0, 5.0) && is_drawn(50.0, 5.0) && is_drawn(99.9, 5.0));
    assert!(!is_drawn(45.0, 5.0) && !is_drawn(55.0, 5.0), "a gap is bridged");
    assert!(pixels.iter().all(|&(x, y)| x < LEFT + WIDTH + 1.0 && y > top - 1.5 && y < top + height + 1.5));
}

#[test]
fn outages_of_one_second_are_visible_in_a_year() {
    let year = 365.0 * 86_400.0;
    let mut periods = [0.0, year / 2.0, year - 1.0].map(|start| (start, start + 1.0, Tone::Bad)).to_vec();
    periods.extend([
        (0.0, year, Tone::Good),
        (year * 0.3, year * 0.2, Tone::Bad),
        (f64::NAN, year, Tone::Bad),
    ]);
    let timeline = Timeline { x: range(0.0, year), periods, legend: Vec::new() };
    let pixels = Rendered::from_blocks(vec![Block::Timeline(timeline)]).pixels(OUTAGE);
    let mut percentages: Vec<i32> =
        pixels.iter().map(|(x, _)| ((x - LEFT) / WIDTH * 100.0).round() as i32).collect();
    percentages.sort_unstable();
    percentages.dedup();
    assert_eq!(percentages, [0, 50, 100]);
}

#[test]
fn crowded_labels_and_legends_do_not_overlap() {
    let x = axis(0.0, 1000.0, 1000, |value| format!("2026-11-01 {value}"));
    let series = (0..40).map(|index| Series {
        label: format!("series-{index} {}", "name ".repeat(index)),
        runs: vec![(0..=20).map(|x| (f64::from(x * 50), index as f64 * 2.0 + f64::from(x))).collect()],
    });
    let y = axis(0.0, 100.0, 100, |value| format!("{value} Mbit/s"));
    let pdf = Rendered::from_blocks(vec![
        Block::LineChart(LineChart { x: x.clone(), y, series: series.collect() }),
        Block::Timeline(Timeline { x, ..Timeline::default() }),
    ]);
    pdf.save("pdf-legend");
    pdf.assert_legible();
    let text = pdf.text();
    assert_eq!(text.matches("series-").count(), 40);
    assert!(text.matches("Mbit/s").count() > 5 && text.matches("2026-11-01").count() > 8, "{text}");
}

#[test]
fn degenerate_ranges_are_safe() {
    let values = [f64::NAN, f64::NEG_INFINITY, f64::MIN, 0.0, 5e-324, 1.0, f64::MAX, f64::INFINITY];
    let pairs: Vec<(f64, f64)> = values.iter().flat_map(|&a| values.map(|b| (a, b))).collect();
    let blocks = pairs.iter().flat_map(|&(min, max)| {
        let axis = Axis { min, max, ticks: values.map(|value| (value, "tick".to_owned())).to_vec() };
        let periods = pairs.iter().map(|&(start, end)| (start, end, Tone::Muted)).collect();
        let timeline = Timeline { x: axis.clone(), periods, legend: Vec::new() };
        [chart(axis.clone(), axis, vec![Vec::new(), pairs.clone()]), Block::Timeline(timeline)]
    });
    Rendered::from_blocks(blocks.collect()).assert_legible();

    let constant =
        Rendered::from_blocks(vec![chart(range(3.0, 3.0), range(7.0, 7.0), vec![vec![(3.0, 7.0)]])]);
    assert!(constant.pixels(FIRST_SERIES).contains(&(297.5, 173.0)), "the point is not in the centre");
    let empty = Rendered::from_blocks(vec![Block::LineChart(LineChart::default())]);
    assert_eq!(empty.text(), "No data\nPage 1 of 1");
}
