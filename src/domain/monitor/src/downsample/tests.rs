use super::*;
use crate::graph::{Graph, GraphBuilder, Window};
use proptest::prelude::*;

const HOUR: i64 = 3600;

fn rows(list: &[(i64, f64)]) -> Vec<NumericRow> {
    list.iter().map(|(at, value)| ((*at, 0), *value)).collect()
}

/// Returns the table's contents after downsampling.
fn downsampled(rows: &[NumericRow], step_s: i64) -> Vec<NumericRow> {
    let DownsampleChanges { deleted: gone, inserted: new } = downsample_rows(rows, step_s);
    let mut left: Vec<NumericRow> = rows.iter().filter(|row| !gone.contains(&row.0)).copied().collect();
    assert!(new.iter().all(|new| left.iter().all(|left| left.0 != new.0)), "duplicate key");
    left.extend(new);
    left.sort_by_key(|row| row.0);
    left
}

fn graph(rows: &[NumericRow], (from, to): (i64, i64), parts: u32) -> Graph {
    let window = Window::new((from, to), i64::MAX, parts).unwrap();
    let before = rows.iter().rfind(|row| row.0.0 < from).map(|row| (row.0.0, row.1));
    let mut fold = GraphBuilder::new(window, before, None);
    rows.iter().filter(|row| row.0.0 >= from).for_each(|row| fold.push(row.0.0, row.1));
    fold.finish(None)
}

#[test]
fn summarizes_each_hour_in_few_rows() {
    // (description, rows before, rows after as (second, ordinal, value))
    type Case = (&'static str, Vec<(i64, f64)>, Vec<(i64, u16, f64)>);
    let cases: [Case; 7] = [
        ("nothing", vec![], vec![]),
        (
            "few",
            vec![(0, 1.0), (10, 2.0), (20, 3.0), (30, 4.0)],
            vec![(0, 0, 1.0), (10, 0, 2.0), (20, 0, 3.0), (30, 0, 4.0)],
        ),
        (
            "a peak and a dip",
            vec![(0, 5.0), (10, 95.0), (20, 5.0), (30, 1.0), (40, 5.0)],
            vec![(0, 0, 95.0), (0, 1, 1.0), (0, 2, 26.5), (40, 0, 5.0)],
        ),
        (
            "rising: the last value is the maximum",
            vec![(0, 1.0), (10, 2.0), (20, 3.0), (30, 4.0), (40, 5.0)],
            vec![(0, 0, 1.0), (0, 1, 2.5), (40, 0, 5.0)],
        ),
        (
            "each hour is downsampled separately",
            vec![(0, 1.0), (10, 2.0), (3599, 3.0), (3600, 9.0), (3610, 8.0)],
            vec![(0, 0, 1.0), (10, 0, 2.0), (3599, 0, 3.0), (3600, 0, 9.0), (3610, 0, 8.0)],
        ),
        (
            "weighted by time",
            vec![(0, 0.0), (1, 100.0), (2, 0.0), (3, 50.0), (4, 0.0), (1004, 7.0)],
            vec![(0, 0, 0.0), (0, 1, 100.0), (0, 2, 150.0 / 1004.0), (1004, 0, 7.0)],
        ),
        (
            "extreme values",
            vec![(0, f64::MAX), (10, f64::MAX), (20, f64::MAX), (30, f64::MAX), (40, 0.0)],
            vec![(0, 0, f64::MAX), (40, 0, 0.0)],
        ),
    ];
    for (description, before, expected) in cases {
        let left = downsampled(&rows(&before), HOUR);
        assert_eq!(left.len(), expected.len(), "{description}: {left:?}");
        for ((key, value), (at, n, expected_value)) in left.iter().zip(expected) {
            assert_eq!(*key, (at, n), "{description}");
            assert!(
                (value - expected_value).abs() <= expected_value.abs() * 1e-12,
                "{description}: {value}, {expected_value}"
            );
        }
    }
}

#[test]
fn downsamples_many_samples_within_one_second() {
    let many: Vec<NumericRow> = (0..100).map(|n| ((7, n), f64::from((n * 37) % 50))).collect();
    let left = downsampled(&many, HOUR);
    assert_eq!(left.iter().map(|row| row.1).collect::<Vec<_>>(), [0.0, 49.0, 13.0]);
    assert_eq!(left.last(), many.last());
    let at_the_end: Vec<NumericRow> = (0..6).map(|n| ((7, u16::MAX - 5 + n), f64::from(n % 3))).collect();
    assert!(downsampled(&at_the_end, HOUR).len() <= MAX_ROWS_PER_STEP);
}

#[test]
fn skips_types_without_meaningful_average() {
    for (name, expected) in [
        ("generic_data", true),
        ("generic_data_inc", true),
        ("remote_icmp", true),
        ("web_data", true),
        ("generic_proc", false),
        ("remote_icmp_proc", false),
        ("keep_alive", false),
        ("async_data", false),
        ("async_proc", false),
        ("generic_data_string", false),
        ("log4x", false),
    ] {
        assert_eq!(can_downsample(ModuleType::from_name(name).unwrap()), expected, "{name}");
    }
}

prop_compose! {
    /// A module's rows, with varying intervals and values of any magnitude.
    fn series()(steps in proptest::collection::vec((0_i64..900, -1e6_f64..1e6), 0..400), scale in 0_i32..7) -> Vec<NumericRow> {
        let mut rows: Vec<NumericRow> = Vec::new();
        let mut at = 1_700_000_000;
        for (pause, value) in steps {
            at += pause;
            let n = rows.last().filter(|row| row.0.0 == at).map_or(0, |row| row.0.1 + 1);
            rows.push(((at, n), value / 10_f64.powi(scale)));
        }
        rows
    }
}

proptest! {
    /// A graph shows the same values for each step before and after downsampling.
    #[test]
    fn downsampling_preserves_graph(rows in series(), hours in 1_i64..=24) {
        let step_s = hours * HOUR;
        let reduced = downsampled(&rows, step_s);
        prop_assert!(reduced.len() <= rows.len());
        if let (Some(first), Some(last)) = (rows.first(), rows.last()) {
            let from = first.0.0.div_euclid(step_s) * step_s;
            let steps = (last.0.0 - from) / step_s + 1;
            let span = (from, from + steps * step_s);
            let (before, after) = (graph(&rows, span, steps as u32), graph(&reduced, span, steps as u32));
            prop_assert_eq!(before.buckets.len(), after.buckets.len());
            for (one, other) in before.buckets.iter().zip(&after.buckets) {
                prop_assert_eq!((one.from, one.to, one.min, one.max), (other.from, other.to, other.min, other.max));
                prop_assert!((one.mean - other.mean).abs() <= 1e-9 * one.min.abs().max(one.max.abs()));
            }
            prop_assert_eq!(before.last, after.last);
        }
    }

    #[test]
    fn downsampling_is_idempotent(rows in series(), hours in 1_i64..=24) {
        let once = downsampled(&rows, hours * HOUR);
        prop_assert_eq!(downsample_rows(&once, hours * HOUR), DownsampleChanges::default());
        for step in once.chunk_by(|a, b| a.0.0.div_euclid(hours * HOUR) == b.0.0.div_euclid(hours * HOUR)) {
            prop_assert!(step.len() <= MAX_ROWS_PER_STEP);
        }
    }
}
