//! Compares the tables, and the view that decodes them, with a map after each of many random operations.

use super::*;
use crate::testdb::TestDb;
use sqlx::mysql::MySqlConnection;
use std::ops::Range;

const START: i64 = 20_000 * DAY_S;
/// Both sides of a bucket's boundary.
const MODULES: [ModuleId; 3] = [ModuleId(62), ModuleId(63), ModuleId(64)];
const EXTREMES: [f64; 8] = [f64::MAX, f64::MIN, 5e-324, -f64::MIN_POSITIVE, 1.0 / 3.0, 9e15, -9e15, 0.0];

/// A xorshift generator, so that a failure repeats.
struct Random(u64);

impl Random {
    fn below(&mut self, end: i64) -> i64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 1) as i64 % end
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as i64) as usize]
    }

    fn range(&mut self) -> Range<i64> {
        let start = START + self.below(72) * 3600 - self.pick(&[0, 1, 60]);
        start..start + self.pick(&[1, 61, 3600, 20_000, DAY_S])
    }

    fn samples(&mut self, module: ModuleId) -> Vec<Sample> {
        let (start, step) = (self.range().start, self.pick(&[1, 60, 300]));
        let count = self.pick(&[1, 5, 40, 40, 40, 600]);
        let sample = |index: i64| {
            let value = match module.0 {
                62 => (self.below(20_000) - 5000) as f64 / 100.0,
                63 => (self.below(1 << 54) - (1 << 53)) as f64,
                _ => self.pick(&EXTREMES),
            };
            Sample {
                at: start + index * step,
                n: if self.below(50) == 0 { self.pick(&[1, u16::MAX]) } else { 0 },
                value,
            }
        };
        (0..count).map(sample).collect()
    }
}

#[derive(Default)]
struct Model(BTreeMap<(ModuleId, Key), Sample>);

impl Model {
    fn within(&self, module: ModuleId, range: &Range<i64>) -> Vec<Sample> {
        self.0
            .range((module, (range.start, 0))..(module, (range.end, 0)))
            .map(|(_, sample)| *sample)
            .collect()
    }

    fn remove(&mut self, module: ModuleId, range: &Range<i64>) -> u64 {
        self.within(module, range).iter().filter_map(|sample| self.0.remove(&(module, sample.key()))).count()
            as u64
    }

    async fn change(&mut self, c: &mut MySqlConnection, random: &mut Random) {
        let (module, range) = (random.pick(&MODULES), random.range());
        match random.below(12) {
            0..6 => {
                let mut new = Vec::new();
                for module in MODULES {
                    new.extend(random.samples(module).into_iter().map(|sample| (module, sample)));
                }
                new.retain(|(module, sample)| !self.0.contains_key(&(*module, sample.key())));
                write(c, &new, Vec::new()).await.unwrap();
                self.0.extend(new.into_iter().map(|(module, sample)| ((module, sample.key()), sample)));
            }
            6..8 => {
                let (insert, single) = (random.samples(module), self.within(module, &random.range()).pop());
                let mut remove = vec![(range.start, 0)..=(range.end - 1, u16::MAX)];
                remove.extend(single.map(|sample| sample.key()..=sample.key()));
                let removed = single.and_then(|sample| self.0.remove(&(module, sample.key()))).is_some();
                let removed = u64::from(removed) + self.remove(module, &range);
                self.0.extend(insert.iter().map(|sample| ((module, sample.key()), *sample)));
                assert_eq!(edit(c, vec![Edit { module, remove, insert }]).await.unwrap(), removed);
            }
            8 => {
                let (mut left, mut has_more) = (self.remove(module, &range), true);
                while has_more {
                    let deleted = delete(c, &[module], range.clone(), random.pick(&[1, 300])).await.unwrap();
                    (left, has_more) = (left - deleted.samples, deleted.has_more);
                }
                assert_eq!(left, 0);
            }
            _ if layout(c).await.unwrap() == Layout::Rows => {}
            9 => while seal(c, range.start + DAY_S).await.unwrap() {},
            _ => {
                let bucket = bucket_of(module);
                while compact_buckets(c, bucket..bucket + 1, range.start).await.unwrap().1 == bucket {}
            }
        }
    }

    async fn assert_reads(&self, c: &mut MySqlConnection, range: Range<i64>, limit: u32) {
        let mut all = read(c, &MODULES, range.clone(), 100_000).await.unwrap().unwrap();
        let newest = last_each(c, &MODULES, range.clone()).await.unwrap();
        for module in MODULES {
            let expected = self.within(module, &range);
            assert!(all.remove(&module).unwrap_or_default().iter().eq(expected.iter().copied()), "{range:?}");
            assert_eq!(newest.get(&module), expected.last());
            assert_eq!(count(c, &[module], range.clone(), 100_000).await.unwrap(), expected.len() as u64);
            let oldest = first(c, module, range.clone(), limit).await.unwrap();
            assert!(oldest.iter().eq(expected.iter().take(limit as usize)), "{range:?} {limit}");
            let latest = last(c, module, range.clone(), limit).await.unwrap().0;
            assert!(latest.iter().eq(expected.iter().rev().take(limit as usize)), "{range:?} {limit}");
        }
    }

    async fn assert_whole(&self, c: &mut MySqlConnection) {
        self.assert_reads(c, i64::MIN..i64::MAX, 3000).await;
        for sql in [
            "SELECT id_agent_module, utimestamp, n, data FROM tagent_data ORDER BY 1, 2, 3",
            "SELECT id_agent_module, utimestamp, n, data FROM tsample WHERE day_start<=utimestamp AND utimestamp<day_end ORDER BY 1, 2, 3",
        ] {
            let rows = row_table::fetch(c, sql.to_owned()).await.unwrap();
            assert_eq!(rows.len(), self.0.len(), "{sql}");
            for (row, ((module, _), sample)) in rows.into_iter().zip(&self.0) {
                assert_eq!(row, (*module, *sample), "{sql}");
            }
        }
    }

    async fn exercise(&mut self, c: &mut MySqlConnection, random: &mut Random, steps: u32) {
        for _ in 0..steps {
            self.change(c, random).await;
            self.assert_reads(c, random.range(), random.pick(&[1, 7, 700])).await;
        }
        self.assert_whole(c).await;
    }
}

async fn agrees_with_the_model(db: TestDb) {
    db.revert_to_rows().await.unwrap();
    db.execute("INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES (62,1,0,'a'), (63,1,1,'b'), (64,1,2,'c')")
        .await
        .unwrap();
    let (c, random, mut model) =
        (&mut db.connection().await.unwrap(), &mut Random(0x9e37_79b9), Model::default());
    model.exercise(c, random, 25).await;
    db.switch_to_blocks().await.unwrap();
    model.exercise(c, random, 50).await;
    let mut after = 0;
    while let Some((done, _)) = convert(c, after).await.unwrap() {
        after = done;
    }
    assert_eq!(db.rows("SELECT COUNT(*) FROM tsample_row").await.unwrap(), ["0"]);
    model.exercise(c, random, 75).await;
    assert!(read(c, &MODULES, i64::MIN..i64::MAX, 2).await.unwrap().is_none());
    Box::pin(reports_agree_with_the_model(&db, model, random)).await;
}

/// Writes samples of many modules at once, in the formats of 0.4.0 and then in the current ones.
async fn reports_agree_with_the_model(db: &TestDb, mut model: Model, random: &mut Random) {
    let ids = Vec::from_iter(
        (1..128).filter(|id| !MODULES.contains(&ModuleId(*id))).map(|id| format!("({id},1,{id}+3,'{id}')")),
    );
    db.execute(&format!(
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES {}",
        ids.join(",")
    ))
    .await
    .unwrap();
    let c = &mut db.connection().await.unwrap();
    for (layout, day, is_new) in [("blocks", START + 10 * DAY_S, 0), ("packed", START + 11 * DAY_S, 1)] {
        db.execute(&format!("UPDATE tconfig SET value='{layout}' WHERE token='sample_layout'"))
            .await
            .unwrap();
        for kind in 0..8 {
            let mut new = Vec::new();
            for id in 1..128 {
                let value = match kind % 4 {
                    0 => -7.5,
                    1 => (random.below(20_000) - 5000) as f64 / 100.0,
                    2 => (random.below(1 << 54) - (1 << 53)) as f64,
                    _ => random.pick(&EXTREMES),
                };
                if kind < 4 || random.below(2) == 0 {
                    new.push((ModuleId(id), Sample { at: day + kind, n: 0, value }));
                }
            }
            write(c, &new, Vec::new()).await.unwrap();
            model.0.extend(new.into_iter().map(|(module, sample)| ((module, sample.key()), sample)));
        }
        let removed = delete(c, &[ModuleId(62)], day..day + 6, 10).await.unwrap().samples;
        assert_eq!(removed, model.remove(ModuleId(62), &(day..day + 6)));
        let packed = format!("SELECT DISTINCT ASCII(samples) >> 7 FROM tsample_log WHERE last_at>={day}");
        assert_eq!(db.rows(&packed).await.unwrap(), [is_new.to_string()]);
        model.assert_whole(c).await;

        while compact_buckets(c, 0..2, day).await.unwrap().1 < 2 {}
        let checksum_bytes = format!(
            "SELECT DISTINCT LENGTH(numbers)-(sample_count*number_bits+7) DIV 8 FROM tsample_block WHERE day={day}"
        );
        assert_eq!(db.rows(&checksum_bytes).await.unwrap(), [(4 * is_new).to_string()]);
    }
    model.assert_whole(c).await;
}

#[tokio::test]
async fn every_sample_is_identical_before_during_and_after_conversion() {
    Box::pin(agrees_with_the_model(TestDb::fresh().await.unwrap())).await;
}

#[tokio::test]
async fn every_sample_is_identical_on_mysql() {
    Box::pin(agrees_with_the_model(TestDb::mysql().await.unwrap())).await;
}
