//! Minimum, maximum, average and sum.

use elpis_availability::{ModuleHistory, Statistics, StatisticsBuilder};
use elpis_monitor::downsample::downsample_rows;
use elpis_monitor::{Agent, Module, ModuleState, ModuleType, SampleRun, SampleSink, Status};
use std::ops::Range;

const DAY: i64 = 86_400;

/// Streams the samples of a module whose interval is 100 seconds.
fn calculate(
    module: &Module,
    period: Range<i64>,
    samples: &[(i64, f64)],
    changes: &[(i64, Status)],
) -> Statistics {
    let (agent, state) = (&Agent { interval_s: 100, ..Agent::default() }, &ModuleState::default());
    let history = ModuleHistory { agent, module, state, changes, late: &[], disabled: &[], samples: &[] };
    let mut builder = StatisticsBuilder::new(&history, &period, 2, &[]);
    for &(at, value) in samples {
        builder.push(at, value);
    }
    builder.finish()
}

fn module(type_name: &str) -> Module {
    Module::with_defaults(Agent::default().id, "m", ModuleType::from_name(type_name).unwrap())
}

fn expected([min, max, average, sum]: [f64; 4], covered_s: i64) -> Statistics {
    Statistics { min: Some(min), max: Some(max), average: Some(average), sum: Some(sum), covered_s }
}

#[test]
fn only_the_time_with_a_value_counts() {
    let numeric = module("generic_data");
    let of =
        |samples: &[(i64, f64)], changes: &[(i64, Status)]| calculate(&numeric, 1000..2000, samples, changes);
    assert_eq!(of(&[], &[]), Statistics::default());
    assert_eq!(of(&[(900, 10.0), (1250, 2.0), (2000, 99.0)], &[]), expected([2.0, 10.0, 4.0, 40.0], 1000));
    assert_eq!(of(&[(1500, 4.0)], &[]), expected([4.0, 4.0, 4.0, 20.0], 500), "a late start");
    assert_eq!(of(&[(900, 99.0), (1000, -1.0), (1000, 4.0)], &[]), expected([-1.0, 4.0, 4.0, 40.0], 1000));
    let outage = [(0, Status::Normal), (1200, Status::Unknown), (1800, Status::Normal)];
    assert_eq!(of(&[(900, 10.0), (1800, 2.0)], &outage), expected([2.0, 10.0, 6.0, 24.0], 400));
    assert_eq!(of(&[(500, 10.0)], &[(700, Status::Unknown)]), Statistics::default());
    // A sample expires after a day and two intervals.
    assert_eq!(of(&[(1100 - DAY, 3.0)], &[]), expected([3.0, 3.0, 3.0, 9.0], 300));
    assert_eq!(of(&[(800 - DAY, 3.0)], &[]), Statistics::default());
    let extreme = of(&[(1000, f64::MAX), (1500, f64::MIN)], &[]);
    assert_eq!((extreme.average, extreme.sum), (Some(0.0), None));
}

#[test]
fn a_monitoring_outage_is_a_gap_for_a_module_that_cannot_expire() {
    let of = |ignore_unknown| {
        let (agent, state) = (&Agent { interval_s: 100, ..Agent::default() }, &ModuleState::default());
        let (module, samples) =
            (&Module { ignore_unknown, ..module("generic_data") }, &[(900, 10.0), (1500, 4.0)]);
        let history = ModuleHistory { agent, module, state, changes: &[], late: &[], disabled: &[], samples };
        StatisticsBuilder::new(&history, &(1000..2000), 2, &[0..1100, 1350..1500]).finish()
    };
    assert_eq!(of(true), expected([4.0, 10.0, 6.0, 45.0], 750));
    assert_eq!(of(false), expected([4.0, 10.0, 7.0, 70.0], 1000));
}

#[test]
fn the_sum_depends_on_the_module() {
    let samples = [(900, 10.0), (1250, 2.0), (1500, 4.0)];
    let of = |module: &Module| calculate(module, 1000..2000, &samples, &[]);
    assert_eq!(of(&module("generic_data_inc_abs")).sum, Some(50.0));
    assert_eq!(of(&module("generic_data_inc")).sum, Some(5000.0));
    assert_eq!(of(&Module { cron: "0 3 * * *".to_owned(), ..module("generic_data") }).sum, None);
    assert_eq!(of(&module("async_data")), expected([2.0, 10.0, 3.0, 6.0], 1000));
    let idle = calculate(&module("async_data"), 1000..2000, &samples[..1], &[]);
    assert_eq!((idle.max, idle.average, idle.sum), (Some(10.0), None, None));
}

#[test]
fn downsampling_does_not_change_the_statistics() {
    let mut rows: Vec<_> = (0..864).map(|n| ((n * 100, 0), (n * 37 % 101) as f64)).collect();
    let of = |rows: &[((i64, u16), f64)]| {
        let samples: Vec<_> = rows.iter().map(|(key, value)| (key.0, *value)).collect();
        calculate(&module("generic_data"), 0..DAY, &samples, &[])
    };
    let (before, changes) = (of(&rows), downsample_rows(&rows, 3600));
    rows.retain(|row| !changes.deleted.contains(&row.0));
    rows.extend(changes.inserted);
    rows.sort_by_key(|row| row.0);
    assert!(rows.len() <= 96);
    let after = of(&rows);
    assert_eq!((after.min, after.max, after.covered_s), (before.min, before.max, DAY));
    assert!((after.average.unwrap() - before.average.unwrap()).abs() < 0.001, "{before:?} {after:?}");
}

#[test]
fn a_run_is_accepted_only_if_it_yields_the_same_statistics_as_its_samples() {
    let samples = [(900, 3.0), (1100, 4.0), (1200, -1.0), (1200, 9.0), (1500, 2.0)];
    let run = SampleRun { first: samples[1], last: samples[4], min: -1.0, max: 9.0, weighted_sum: 3100.0 };
    let outage = |from, to| vec![(0, Status::Normal), (from, Status::Unknown), (to, Status::Normal)];
    for (kind, period, changes, is_accepted) in [
        ("generic_data", 1000..2000, vec![], true),
        ("generic_data", 1000..2000, outage(1800, 1900), true),
        ("generic_data", 1000..2000, outage(1400, 1500), false),
        ("generic_data", 1101..2000, vec![], false),
        ("generic_data", 1000..1500, vec![], false),
        ("async_data", 1000..2000, vec![], false),
    ] {
        let (agent, state) = (&Agent { interval_s: 100, ..Agent::default() }, &ModuleState::default());
        let (module, changes) = (&module(kind), &changes[..]);
        let history =
            ModuleHistory { agent, module, state, changes, late: &[], disabled: &[], samples: &samples[..1] };
        let mut builder = StatisticsBuilder::new(&history, &period, 2, &[]);
        assert_eq!(builder.push_run(&run), is_accepted, "{kind} {period:?} {changes:?}");
        if !is_accepted {
            samples[1..].iter().for_each(|&(at, value)| builder.push(at, value));
        }
        assert_eq!(builder.finish(), calculate(module, period, &samples, changes));
    }
}
