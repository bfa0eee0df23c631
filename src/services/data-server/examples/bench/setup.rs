//! The databases that a benchmark starts with.

use crate::reports::AGENTS;
use crate::seed::{DAY_S, INTERVAL_S, Seeder};
use anyhow::{Result, anyhow, bail};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

/// For 20,000 modules, this has the proportions of 100,000 modules on an appliance with 2 GiB of memory. A larger pool
/// would hold every module's newest page, and hide the effect of age.
const INGESTION_BUFFER_POOL: &str = "--innodb-buffer-pool-size=100M";
/// Lists the modules of the benchmark's reports.
pub(crate) const REPORTED_MODULES: &str =
    "SELECT id_agent_module FROM tagent_module WHERE name LIKE 'module %' ORDER BY 1";

/// The program whose ingestion is measured, and whether its database starts with a day of data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup<'a> {
    pub(crate) program: &'a Path,
    pub(crate) is_aged: bool,
}

impl Setup<'_> {
    /// Creates a database on a server of its own.
    pub(crate) async fn database(self) -> Result<TestDb> {
        adapt(TestDb::durable_with(INGESTION_BUFFER_POOL).await, self.program).await
    }

    /// Returns the state of the database, for labels.
    pub(crate) fn label(self) -> &'static str {
        if self.is_aged { "aged database" } else { "empty database" }
    }

    /// Adds the samples and report keys of the day before `until`, unless the database is to stay empty.
    pub(crate) async fn age(self, db: &TestDb, until: i64) -> Result<()> {
        if !self.is_aged {
            return Ok(());
        }
        let (started, from) = (Instant::now(), until - DAY_S);
        let modules = db.rows(REPORTED_MODULES).await.map_err(|e| anyhow!(e))?;
        let modules = modules.iter().map(|id| id.parse()).collect::<Result<Vec<u32>, _>>()?;
        let seeder = Seeder::new(self.program, db).await?;
        seeder.add(&modules, from..until, 2).await?;
        let (time, hash) = (format!("{from} + seq DIV {AGENTS} * {INTERVAL_S}"), "SHA2(seq, 256)");
        // The versions that have blocks begin each key with the report's time.
        let key = if seeder.has_blocks {
            format!("CONCAT(HEX({time}), RIGHT({hash}, 56))")
        } else {
            hash.to_owned()
        };
        let last = i64::from(AGENTS) * DAY_S / INTERVAL_S - 1;
        let keys = format!(
            "INSERT INTO treport_done (report_key, utimestamp) SELECT UNHEX({key}), {time} FROM seq_0_to_{last}"
        );
        db.execute(&keys).await.map_err(|e| anyhow!(e))?;
        println!("a day of data added in {:.0} s", started.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Creates a database for `program` on the shared server, which has a 1 GiB buffer pool.
pub(crate) async fn shared_database(program: &Path) -> Result<TestDb> {
    adapt(TestDb::durable().await, program).await
}

/// Gives an older program the sample table that it would find after a rollback.
async fn adapt(db: Result<TestDb, String>, program: &Path) -> Result<TestDb> {
    let db = db.map_err(|e| anyhow!(e))?;
    if !has_blocks(program)? {
        db.revert_to_rows().await.map_err(|e| anyhow!(e))?;
    }
    Ok(db)
}

/// Returns whether a program stores samples in blocks, according to the migrations that it embeds. Its version would
/// not distinguish the builds between two releases.
pub(crate) fn has_blocks(program: &Path) -> Result<bool> {
    match Command::new("grep").args(["-qF", "tsample_block"]).arg(program).status()?.code() {
        Some(code @ (0 | 1)) => Ok(code == 0),
        _ => bail!("cannot read {}", program.display()),
    }
}
