//! Tests of polled counters.

use super::*;

const G: i128 = 1_000_000_000;

/// Returns the increase that is recorded for each reading after the first; -1 = none. The counter gets a new owner before
/// the reading with the index `moved_at`.
fn increases(readings: &[i128], moved_at: usize) -> Vec<i128> {
    let point = |at: usize| Point::new(&readings[at].to_string(), readings[at] as f64, at as i64 * 60);
    let (mut counter, mut found) = (PolledCounter::new(point(0), None), vec![-1; readings.len()]);
    for at in 1..readings.len() {
        if at == moved_at {
            counter = PolledCounter::new(Point { remainder: None, ..counter.base }, counter.rate);
        }
        if let Some(step) = counter.confirm(point(at)) {
            found[at - 1] = step.increase as i128;
        }
        if let Verdict::Accepted(step) = counter.read(point(at)) {
            found[at] = step.increase as i128;
        }
    }
    found.split_off(1)
}

#[test]
fn irregular_readings_give_the_real_increases() {
    let (b, w, top) = (50_000 * G, 1 << 32, 1 << 64);
    let check = |what: &str, readings: &[i128], expected: &[i128]| {
        assert_eq!(increases(readings, 0), expected, "{what}");
    };
    check("zero", &[b, b + 9, 0, b + 27], &[9, -1, 18]);
    check("zeros", &[b, b + 9, 0, 0, 0, b + 45, b + 54], &[9, 0, 0, 0, -1, 9]);
    check("zero first", &[0, b, b + 9], &[-1, 9]);
    check("zero, then a burst", &[b, b + 9, 0, b + G, b + G + 9], &[9, -1, G - 9, 9]);
    check("zero on a small counter", &[5, 5, 0, 5], &[0, -1, 0]);
    check("all bits set", &[G, G + 9, w - 1, G + 27, top - 1, G + 45], &[9, -1, 18, -1, 18]);
    check("stuck at the maximum", &[w - 19, w - 10, w - 1, w - 1], &[9, 9, 0]);
    check("set back a little", &[G, G + 9, G - 90, G - 81], &[9, -1, 9]);
    check("decreasing", &[900, 800, 700, 600], &[-1, -1, -1]);
    check("restart", &[4 * G, 4 * G + 9, 4, 13], &[9, 4, 9]);
    check("restart of an idle counter", &[7, 7, 0, 0], &[0, 0, 0]);
    check("another counter", &[G, G + 9, b, b + 9], &[9, -1, 9]);
    check("errors", &[0, 0, 500], &[0, 500]);
    check("burst", &[0, 0, G, G], &[0, G, 0]);
    check("wrap to zero", &[w - 18, w - 9, 0, 9], &[9, -1, 18]);
    check("signed wrap", &[w / 2 - 12, w / 2 - 3, 6 - w / 2], &[9, 9]);
    check("64-bit wrap", &[top - 12, top - 3, 6], &[9, 9]);
    check("wrap first", &[3 * G, 6 * G % w, 9 * G % w], &[3 * G, 3 * G]);
    check("idle, then wraps", &[G, G, 4 * G, 7 * G % w, 10 * G % w], &[0, 3 * G, 3 * G, 3 * G]);
    assert_eq!(increases(&[top / 2 + 700; 4], 2), [0, 0, 0], "a rounded base");
}

/// Returns a seeded source of numbers below a limit.
fn random(mut state: u64) -> impl FnMut(i128) -> i128 {
    move |limit| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (i128::from(state >> 16) * limit) >> 48
    }
}

#[test]
fn wraps_lose_nothing_up_to_480_megabits() {
    let mut below = random(1);
    for _ in 0..5000 {
        let (usual, mut readings) = (1 + below(3 * G), vec![below(1 << 32)]);
        let steps: Vec<i128> = (0..20).map(|_| usual + below(usual / 5)).collect();
        for (at, step) in steps.iter().enumerate() {
            readings.push((readings[at] + step) % (1 << 32));
        }
        assert_eq!(increases(&readings, 3 + below(17) as usize), steps, "{readings:?}");
    }
}

#[test]
fn a_restart_or_bad_reading_causes_no_spike_even_if_the_owner_changes() {
    let mut below = random(2);
    for round in 0..30_000 {
        let (range, magnitude) = (if round % 2 == 0 { 1 << 32 } else { 1 << 52 }, below(27));
        let (usual, is_restart) = (10 + below(1 << magnitude), round % 3 == 0);
        let (mut count, mut readings) = (below(range), Vec::new());
        for at in 0..10 {
            count =
                if at == 5 && is_restart { below(usual) } else { (count + usual + below(usual / 5)) % range };
            readings.push(count);
        }
        if !is_restart {
            readings[5] = [0, range - 1, below(range)][below(3) as usize];
        }
        // Such a reading cannot be distinguished from traffic.
        if (readings[5] - readings[4]).rem_euclid(range) <= (25 * usual).max(10_000) {
            continue;
        }
        let moved_at = 3 + below(12) as usize;
        let found = increases(&readings, moved_at);
        let context = format!("{readings:?}, moved at {moved_at}: {found:?}");
        let mut intervals = 1;
        for increase in &found {
            assert!(*increase <= intervals * usual * 6 / 5, "{context}");
            intervals = if *increase < 0 { intervals + 1 } else { 1 };
        }
        let missing = found.iter().filter(|increase| **increase < 0).count();
        if is_restart {
            assert!(missing <= usize::from(moved_at == 6 || readings[6] >= readings[4]), "{context}");
        } else {
            let total = (readings[9] - readings[0]).rem_euclid(range);
            assert_eq!((missing, found.iter().sum::<i128>() + 1), (1, total), "{context}");
        }
    }
}

#[test]
fn bursts_across_wraps_are_counted() {
    let (mut below, mut readings) = (random(3), vec![G]);
    let steps: Vec<i128> =
        (0..5000).map(|_| if below(10) == 0 { G + below(2 * G) } else { below(G / 100) }).collect();
    for (at, step) in steps.iter().enumerate() {
        readings.push((readings[at] + step) % (1 << 32));
    }
    let wrong = increases(&readings, 0).iter().zip(&steps).filter(|(found, real)| found != real).count();
    assert!(wrong <= 5, "{wrong}");
}
