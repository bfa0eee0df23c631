//! Stores past samples much faster than reports could deliver them.

use crate::setup::has_blocks;
use anyhow::{Result, anyhow};
use elpis_monitor::{ModuleId, Value};
use elpis_store::testdb::TestDb;
use elpis_store::{Batch, Flush, Row, Store, Writer};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) const DAY_S: i64 = 86_400;
pub(crate) const INTERVAL_S: i64 = 300;
/// Each sample is up to this many seconds late.
pub(crate) const MAX_JITTER_S: i64 = 4;
const SAMPLES_PER_BATCH: usize = 40_000;

static NEXT_BATCH: AtomicU64 = AtomicU64::new(1);

/// Commits samples as a data server does, so long series go straight into blocks and short ones into the log.
pub(crate) struct Seeder<'a> {
    db: &'a TestDb,
    store: Store,
    writer: Writer,
    pub(crate) has_blocks: bool,
}

impl<'a> Seeder<'a> {
    pub(crate) async fn new(program: &Path, db: &'a TestDb) -> Result<Seeder<'a>> {
        let store = db.store().await.map_err(|e| anyhow!(e))?;
        let writer = Writer { name: "bench/seed".into(), session: 1, incarnation: 1 };
        store.register(&writer).await?;
        Ok(Seeder { db, store, writer, has_blocks: has_blocks(program)? })
    }

    /// Gives each module a sample per interval of `period`, and returns the number of samples.
    pub(crate) async fn add(&self, modules: &[u32], period: Range<i64>, decimals: u32) -> Result<usize> {
        let slots: Vec<i64> = period.step_by(INTERVAL_S as usize).collect();
        for modules in modules.chunks(SAMPLES_PER_BATCH.div_ceil(slots.len().max(1))) {
            let samples = modules
                .iter()
                .flat_map(|module| slots.iter().map(move |slot| sample(*module, *slot, decimals)));
            self.commit(samples.collect()).await?;
        }
        Ok(modules.len() * slots.len())
    }

    async fn commit(&self, samples: Vec<(u32, i64, f64)>) -> Result<()> {
        if !self.has_blocks {
            // The cluster of an older program may have a schema that this store cannot write.
            let rows: Vec<String> =
                samples.iter().map(|(module, at, value)| format!("({module},{at},0,{value})")).collect();
            let inserted =
                self.db.execute(&format!("INSERT INTO tagent_data VALUES {}", rows.join(","))).await;
            return inserted.map_err(|e| {
                anyhow!("cannot add samples: {}", e.split_once("): ").map_or(&*e, |(_, why)| why))
            });
        }
        let row = |(module, utimestamp, value)| Row {
            module: ModuleId(module),
            utimestamp,
            n: 0,
            value: Value::Number(value),
        };
        let (number, now) = (NEXT_BATCH.fetch_add(1, Ordering::Relaxed), jiff::Timestamp::now().as_second());
        let mut batch = Batch::new(self.writer.clone());
        batch.rows = samples.into_iter().map(row).collect();
        batch.flush = Some(Flush { number, executions: Vec::new(), now });
        self.store.commit(&batch).await?;
        Ok(())
    }
}

/// Returns the module, time and value of a sample. Values are random from 0 to 100, the worst case for a percentage.
fn sample(module: u32, slot: i64, decimals: u32) -> (u32, i64, f64) {
    let mut hasher = DefaultHasher::new();
    (module, slot).hash(&mut hasher);
    let (random, scale) = (hasher.finish(), 10_u64.pow(decimals));
    (
        module,
        slot + (random >> 32).cast_signed() % (MAX_JITTER_S + 1),
        (random % (100 * scale)) as f64 / scale as f64,
    )
}
