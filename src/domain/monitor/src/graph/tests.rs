use super::*;

fn window(span: (i64, i64), points: u32) -> Window {
    Window::new(span, i64::MAX, points).unwrap()
}

fn graph(window: Window, before: Option<(i64, f64)>, rows: &[(i64, f64)]) -> Graph {
    let mut builder = GraphBuilder::new(window, before, None);
    rows.iter().for_each(|(at, value)| builder.push(*at, *value));
    builder.finish(None)
}

/// Reference implementation: computes the minimum, average and maximum second by second.
fn naive_stats(span: (i64, i64), rows: &[(i64, f64)]) -> Option<[f64; 3]> {
    let value_at = |at: i64| rows.iter().rfind(|(time, _)| *time <= at).map(|(_, value)| *value);
    let values: Vec<f64> = (span.0..span.1).filter_map(value_at).collect();
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let (min, max) = (f64::min, f64::max);
    values
        .first()
        .map(|one| [values.iter().copied().fold(*one, min), mean, values.iter().copied().fold(*one, max)])
}

#[test]
fn the_mean_is_weighted_by_time() {
    // Deterministic pseudo-random numbers.
    let mut seed = 7u64;
    let mut next = |max: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((seed >> 33) % max) as i64
    };
    for _ in 0..300 {
        let (from, length, points) = (1_000_000 + next(1000), 1 + next(2000), 1 + next(60));
        let mut at = from - 500;
        let rows: Vec<(i64, f64)> = (0..next(200))
            .map(|_| {
                at += 1 + next(40);
                (at, next(100) as f64)
            })
            .filter(|(at, _)| *at < from + length)
            .collect();
        let window = window((from, from + length), points as u32);
        let (before, inside): (Vec<_>, Vec<_>) = rows.iter().partition(|(at, _)| *at < from);
        let got = graph(window, before.last().copied(), &inside);
        let mut buckets = got.buckets.iter();
        for bucket in 0..window.buckets {
            let span = (window.bucket_start(bucket), window.bucket_start(bucket + 1));
            assert!((span.0..span.1).all(|at| window.bucket_at(at) == bucket), "{window:?} {bucket}");
            let Some(expected) = naive_stats(span, &rows) else { continue };
            let found = buckets.next().unwrap();
            assert_eq!((found.min, found.max, found.to), (expected[0], expected[2], span.1));
            assert!((found.mean - expected[1]).abs() < 1e-9, "{found:?} {expected:?}");
        }
        assert_eq!(buckets.next(), None);
    }
}

#[test]
fn shows_individual_samples_when_few() {
    let rows = [(1010, 1.0), (1015, 0.0), (1015, 5.0), (1040, 2.0)];
    let found = graph(window((1000, 1600), 4), Some((900, 3.0)), &rows);
    let flat = |from, to, value| Point::flat((from, to), value);
    let all = [
        flat(1000, 1010, 3.0),
        flat(1010, 1015, 1.0),
        flat(1015, 1015, 0.0),
        flat(1015, 1040, 5.0),
        flat(1040, 1600, 2.0),
    ];
    assert_eq!(found.points(), all);
    // A value that was replaced within the same second still counts for the minimum and maximum.
    assert_eq!((found.buckets[0].min, found.buckets[0].max), (0.0, 5.0));
    assert_eq!(graph(window((1000, 1600), 3), None, &rows).samples, None);
    // A sample at the very start replaces the carried-over value.
    let at_start = graph(window((1000, 1600), 4), Some((900, 3.0)), &[(1000, 4.0)]);
    assert_eq!(at_start.points(), [flat(1000, 1600, 4.0)]);
    assert_eq!(at_start.buckets[0].min, 4.0);
}

#[test]
fn handles_window_boundaries() {
    let window = Window::new((1_000_000, 1_003_600), 1_001_800, 2).unwrap();
    let builder =
        |age: i64, interval: Option<i64>| GraphBuilder::new(window, Some((1_000_000 - age, 4.0)), interval);
    // A value more than 48 hours old is not carried over, and nothing is shown after `now`.
    assert_eq!(builder(172_801, None).finish(None), Graph { samples: Some(Vec::new()), ..Graph::default() });
    let found = builder(172_800, None).finish(None);
    assert_eq!(found.buckets, [Point::flat((1_000_000, 1_001_800), 4.0)]);
    assert_eq!(found.last, None);
    // No sample for a day plus two intervals is a gap, even with compression.
    let found = builder(86_400, Some(300)).finish(None);
    assert_eq!(found.gaps, [(1_000_600, 1_001_800)]);

    let past = Window { now: i64::MAX, ..window };
    let last = |after| GraphBuilder::new(past, Some((999_999, 4.0)), Some(300)).finish(after).last;
    assert_eq!(last(None), Some(4.0));
    assert_eq!(last(Some((1_003_900, 9.0))), Some(9.0));
    assert_eq!(last(Some((1_003_901, 9.0))), Some(4.0));
}

#[test]
fn counts_text_samples() {
    let mut count = CountGraphBuilder::new(Window::new((0, 1500), 49, 150).unwrap());
    [10, 15, 18, 40, 1500, -1].into_iter().for_each(|at| count.push(at));
    let values: Vec<f64> = count.finish().buckets.iter().map(|point| point.mean).collect();
    assert_eq!(values, [0.0, 3.0, 0.0, 0.0, 1.0]);
    assert_eq!(CountGraphBuilder::new(Window::new((100, 200), 50, 10).unwrap()).finish().buckets, []);
}

#[test]
fn merges_and_clips_unknown_periods() {
    let event = |at, kind: &str| (at, kind.to_owned());
    let events = [
        event(5, "going_unknown"),
        event(30, "going_down_normal"),
        event(50, "going_up_critical"),
        event(80, "going_unknown"),
    ];
    assert_eq!(unknown_periods(&events, &[], (10, 100)), [(10, 30), (80, 100)]);
    assert_eq!(unknown_periods(&events, &[], (35, 70)), []);
    assert_eq!(unknown_periods(&events, &[(20, 40), (60, 70)], (10, 100)), [(10, 40), (60, 70), (80, 100)]);
}

#[test]
fn rejects_invalid_window_with_reason() {
    for (span, points, expected) in [
        ((10, 10), 5, "must be before"),
        ((-1, 10), 5, "must be before"),
        ((0, i64::MAX), 5, "five years"),
        ((0, 10), 0, "1 to 5000"),
        ((0, 10), 5001, "1 to 5000"),
    ] {
        let text = Window::new(span, 0, points).unwrap_err();
        assert!(text.contains(expected), "{text}");
    }
    // Extreme values still give finite results.
    for value in [0.0, 1e-300, -5.0, f64::MAX] {
        let found = graph(window((0, 3600), 1), None, &[(10, value), (20, -value), (30, value)]);
        let Point { min, mean, max, .. } = found.buckets[0];
        assert!(min <= mean && mean <= max && max.is_finite(), "{value}: {found:?}");
    }
}
