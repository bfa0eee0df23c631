//! Creates a development cluster and fills its database by SQL.

use super::PHASE_TIMEOUT;
use crate::dev::{DevCluster, POLL_INTERVAL};
use anyhow::{Context, Result, ensure};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub(super) const MODULES_PER_AGENT: u32 = 20;
/// The IDs of the first seeded agent and module.
pub(super) const FIRST_AGENT: u32 = 1_000;
pub(super) const FIRST_MODULE: u32 = 10_000;
const SAMPLES_PER_1000_MODULES: u32 = 50_598;
const BUFFER_POOL_BYTES_PER_MODULE: u64 = 2_560;
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The seeded modules turn unknown after two days.
const MAX_AGE: Duration = Duration::from_secs(36 * 3_600);

/// Seeds a cluster in `dir`, unless an earlier run has done so. The cluster is stopped afterwards.
pub(super) fn ensure_seeded(program: &Path, dir: &Path, modules: u32) -> Result<()> {
    let marker = dir.join("seeded");
    if dir.exists() {
        let seeded_at = marker.metadata().and_then(|metadata| metadata.modified());
        let is_usable = seeded_at.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < MAX_AGE));
        ensure!(is_usable, "{} is incomplete or too old to reuse; delete it", dir.display());
        return Ok(());
    }
    let (dev, started) = (DevCluster::open(program, dir), Instant::now());
    dev.grow(3)?;
    for node in dev.nodes()? {
        dev.run(&["dev", "kill", &node])?;
    }
    size_buffer_pool(dir, modules)?;
    let script = include_str!("seed.sql")
        .replace("{agents}", &(modules / MODULES_PER_AGENT).to_string())
        .replace("{modules}", &modules.to_string())
        .replace("{samples}", &(modules / 1_000 * SAMPLES_PER_1000_MODULES).to_string());
    execute(dir, &format!("SET GLOBAL innodb_log_file_size=1073741824; USE elpis;\n{script}"))?;
    println!("      {modules} modules seeded in {:.0} s", started.elapsed().as_secs_f64());
    Ok(std::fs::write(marker, "")?)
}

/// Waits until the running cluster has converted the seeded samples to blocks.
pub(super) async fn wait_for_conversion(dev: &DevCluster) -> Result<()> {
    let (database, started) = (dev.database().await?, Instant::now());
    while sqlx::query("SELECT 1 FROM tsample_row LIMIT 1").fetch_optional(&database).await?.is_some() {
        ensure!(
            started.elapsed() < CONVERSION_TIMEOUT,
            "the compaction job has not converted the seeded samples"
        );
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    println!("      samples converted after {:.0} s", started.elapsed().as_secs_f64());
    Ok(())
}

/// Waits for the cluster's MariaDB, and sizes its buffer pool in proportion to the modules.
pub(super) fn size_buffer_pool(dir: &Path, modules: u32) -> Result<()> {
    let bytes = u64::from(modules) * BUFFER_POOL_BYTES_PER_MODULE;
    let started = Instant::now();
    while let Err(error) = execute(dir, "SELECT 1") {
        ensure!(started.elapsed() < PHASE_TIMEOUT, "MariaDB did not start: {error:#}");
        std::thread::sleep(POLL_INTERVAL * 4);
    }
    execute(dir, &format!("SET GLOBAL innodb_buffer_pool_size=GREATEST({bytes}, @@innodb_buffer_pool_size)"))
}

/// Runs a script as the database's administrator, which is the current system user.
fn execute(dir: &Path, script: &str) -> Result<()> {
    let mut client = Command::new("mariadb")
        .args(["--no-defaults", "--socket"])
        .arg(dir.join("mariadb/s"))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot start the mariadb client")?;
    let written = client.stdin.take().context("the client has no input")?.write_all(script.as_bytes());
    let output = client.wait_with_output()?;
    ensure!(output.status.success(), "mariadb failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(written?)
}
