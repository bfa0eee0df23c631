use super::*;
use crate::{AgentId, GlobalSettings, ModuleType, process};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const START: i64 = 1_700_000_000;
const INTERVAL_S: i64 = 300;
const TYPES: [&str; 6] = [
    "generic_data",
    "generic_proc",
    "generic_data_string",
    "async_data",
    "generic_data_inc",
    "generic_data_inc_abs",
];

/// One module in a data server and its database.
struct Server {
    module: Module,
    state: ModuleState,
    rows: BTreeMap<SampleKey, Value>,
    marks: BTreeMap<i64, SampleMark>,
    /// What a restart or a shard move loses.
    memory: (GapTracker, Option<RecentSeries>),
}

impl Server {
    fn new(module_type: &str) -> Server {
        let module = Module::with_defaults(AgentId(1), "m", ModuleType::from_name(module_type).unwrap());
        let (state, rows, marks) = (ModuleState::new(&module), BTreeMap::new(), BTreeMap::new());
        Server { module, state, rows, marks, memory: Default::default() }
    }

    /// Reads like the store, but truncates early.
    fn load(&self, since: i64) -> RecentSeries {
        let split = (since + 1, 0);
        let rows = self.rows.range(..split).next_back().into_iter().chain(self.rows.range(split..).take(8));
        let rows: Vec<_> = rows.map(|(at, value)| (*at, value.clone())).collect();
        let marks = self.marks.range(..=since).next_back().into_iter().chain(self.marks.range(since + 1..));
        let truncated_at = self.rows.range(split..).nth(7).map(|(at, _)| at.0);
        let stored = StoredSeries {
            rows,
            marks: marks.map(|(_, mark)| *mark).collect(),
            truncated_at,
            losses: Vec::new(),
        };
        RecentSeries::new(&self.state, since, stored)
    }

    fn receive(&mut self, time: i64, value: u32) {
        let (agent, settings) = (Agent { interval_s: 300, ..Agent::default() }, GlobalSettings::default());
        let ctx = Context { now: START + 1_000_000, local_offset_s: 0, mute: false, settings: &settings };
        let reading = Reading { time, raw: value.to_string(), given_status: None };
        let outcome = process(&agent, &self.module, &self.state, &reading, &ctx);
        let marks = if outcome.late {
            let series =
                self.memory.1.take().filter(|series| series.covers(time)).unwrap_or_else(|| self.load(time));
            assert!(series.covers(time));
            let changes = self.memory.1.insert(series).insert_late(&self.module, &reading.raw, time).unwrap();
            if let Some(corrected) = changes.correct_state(&agent, &self.module, &self.state, &ctx) {
                self.state = corrected.state;
            }
            for (at, value) in changes.rows {
                match value {
                    Some(value) => drop(self.rows.insert(at, value)),
                    None => assert!(self.rows.remove(&at).is_some(), "no row at {at:?}"),
                }
            }
            changes.marks
        } else {
            let marks = self.memory.0.track(&agent, &self.module, &self.state, &outcome);
            if let Some(series) = &mut self.memory.1 {
                series.append(&outcome, &marks);
            }
            self.rows.extend(outcome.row.map(|(time, value)| ((time, 0), value)));
            self.state = outcome.state;
            marks
        };
        for mark in marks {
            let stored = self.marks.entry(mark.sample.time).or_insert(mark);
            *stored = SampleMark { ends_gap: stored.ends_gap || mark.ends_gap, ..mark };
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn history_is_independent_of_order_and_restarts(
        // The value, the deviation from the interval, the delay in samples, and whether a restart precedes the arrival.
        plan in prop::collection::vec((0..8_u32, 0..12_usize, prop::option::of(1..40_usize), prop::bool::weighted(0.3)), 2..40),
    ) {
        for module_type in TYPES {
            let (mut punctual, mut shuffled) = (Server::new(module_type), Server::new(module_type));
            let (mut time, mut value, mut arrivals) = (START, 0, Vec::new());
            for (index, &(choice, deviation, delay, restarts)) in plan.iter().enumerate() {
                time += INTERVAL_S + [-70, 70, 900].get(deviation).unwrap_or(&0);
                value = match (is_counter(&punctual.module), choice) {
                    (true, 0) => 0,
                    (true, _) => value + choice / 3 * 300,
                    (false, _) => choice.saturating_sub(5),
                };
                punctual.receive(time, value);
                arrivals.push((index + delay.unwrap_or(0), time, value, restarts));
            }
            arrivals.sort_unstable();
            for (_, time, value, restarts) in arrivals {
                if restarts {
                    shuffled.memory = Default::default();
                }
                shuffled.receive(time, value);
            }
            prop_assert_eq!(&shuffled.rows, &punctual.rows, "{}", module_type);
            prop_assert_eq!(shuffled.state.data, punctual.state.data, "{}", module_type);
        }
    }
}

#[test]
fn punctual_samples_need_no_marks_except_for_the_first_reading() {
    for module_type in TYPES {
        let mut server = Server::new(module_type);
        (0..600_u32).for_each(|step| server.receive(START + i64::from(step) * INTERVAL_S, step / 7));
        assert_eq!(server.marks.len(), usize::from(is_counter(&server.module)), "{module_type}");
    }
}

#[test]
fn repeated_reading_does_not_change_differences() {
    let mut server = Server::new("generic_data_inc_abs");
    for step in [0, 1, 2, 3, 4, 5, 3] {
        server.receive(START + i64::from(step) * INTERVAL_S, step * 10);
    }
    assert_eq!(Vec::from_iter(server.rows.into_values()), [Value::Number(10.0)]);
}

#[test]
fn a_late_sample_neither_restores_nor_continues_a_value_across_lost_rows() {
    let mut server = Server::new("generic_data");
    server.receive(START + 3000, 7);
    let row = |at: i64, value: f64| ((START + at, 0), Value::Number(value));
    let insert = |at: i64, raw: &str, marked: &[i64]| {
        let mark = |at: &i64| {
            let sample = AcceptedSample { time: START + at, reading: None };
            SampleMark { sample, has_value: true, ends_gap: true }
        };
        let stored = StoredSeries {
            rows: vec![row(0, 1.0), row(3000, 7.0)],
            marks: marked.iter().map(mark).collect(),
            truncated_at: None,
            losses: vec![START + 1000],
        };
        let mut series = RecentSeries::new(&server.state, START + at, stored);
        series.insert_late(&server.module, raw, START + at).unwrap().rows
    };
    let only = |at: i64, value: f64| vec![((START + at, 0), Some(Value::Number(value)))];
    assert_eq!(insert(1500, "5", &[2000]), only(1500, 5.0), "the value at the mark is not known");
    assert_eq!(insert(500, "7", &[]), only(500, 7.0), "the row that ends the lost time remains");
    assert_eq!(insert(1500, "1", &[]), only(1500, 1.0), "the previous value may have changed");
    assert_eq!(insert(2500, "1", &[2000]), only(2500, 1.0));
}
