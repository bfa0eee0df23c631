//! Measures the size of stored samples and the time to read them, on a one-node development cluster.

use crate::cluster::Cluster;
use crate::jobs;
use crate::page_latency::request_page;
use crate::pages::{connect, sign_in};
use crate::report::{Report, percentile};
use crate::seed::{DAY_S, INTERVAL_S, MAX_JITTER_S, Seeder};
use crate::setup::has_blocks;
use anyhow::{Context, Result, anyhow, ensure};
use elpis_store::COMPACTION_JOB;
use elpis_store::testdb::TestDb;
use serde_json::Value;
use std::ops::Range;
use std::path::Path;
use std::time::Instant;

const MODULES: Range<u32> = 1000..6000;
/// Number of modules that get 400 days. They suffice to put each day of a module on another page.
const LONG_LIVED_MODULES: usize = 64;
const REQUESTS: usize = 5;
const MAX_BYTES_PER_SAMPLE: f64 = 5.0;

/// Creates [`MODULES`] on 250 agents. They have always been normal.
const FIXTURE: &str = "SET @now=UNIX_TIMESTAMP();
    INSERT INTO tagent (id_agent, name, alias, address, id_group, last_contact, `interval`, shard)
    SELECT seq+100, CONCAT('web-', seq), CONCAT('web-', seq), '', 2, @now, 300, seq FROM seq_1_to_250;
    INSERT INTO tagent_count (id_agent, normal_count) SELECT seq+100, 20 FROM seq_1_to_250;
    INSERT INTO tagent_module (id_agent_module, id_agent, position, id_type_module, id_module, name, unit)
    SELECT seq+1000, 101+seq DIV 20, seq%20, 1, 1, IF(seq%20=0, 'CPU usage', CONCAT('Disk ', seq%20)), '%' FROM seq_0_to_4999;
    INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, utimestamp, sample_utimestamp, last_try,
    current_interval) SELECT seq+1000, 101+seq DIV 20, '12', 0, 0, @now, @now, @now, 3600 FROM seq_0_to_4999;
    INSERT INTO tstatus_change SELECT seq+1000, @now-399*86400, 0 FROM seq_0_to_4999";

/// The example in `docs/reference/sql.md`.
const JOIN_BY_NAME: &str = "SELECT FROM_UNIXTIME(d.utimestamp DIV 3600 * 3600) AS hour, MIN(d.data) AS min, \
    ROUND(AVG(d.data), 9) AS avg, MAX(d.data) AS max FROM tagent a JOIN tagent_module m ON m.id_agent = a.id_agent \
    JOIN $VIEW d ON d.id_agent_module = m.id_agent_module \
    WHERE a.name = 'web-1' AND m.name = 'CPU usage' AND $PERIOD GROUP BY hour ORDER BY hour";

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    if !has_blocks(program)? {
        println!("storage: not measured, because {} would need 3 GB for the samples", program.display());
        return Ok(());
    }
    let cluster = Cluster::up(program, 1).await?;
    let db = cluster.database().await?;
    // This creates the partitions of past months.
    jobs::run(&db, "purge").await?;
    db.execute(FIXTURE).await.map_err(|e| anyhow!(e))?;
    let (seeder, modules) = (Seeder::new(program, &db).await?, Vec::from_iter(MODULES));
    let now = jiff::Timestamp::now().as_second();
    let last_hour = now - now % INTERVAL_S - 3600;
    let midnight = last_hour - last_hour % DAY_S;
    let day = |number: i64| midnight + number * DAY_S..midnight + (number + 1) * DAY_S;
    for (days, decimals, label) in [(-30..-15, 1, "one decimal"), (-15..0, 2, "two decimals")] {
        let (before, mut samples) = (sample_file_bytes(&db).await?, 0);
        for number in days {
            samples += seeder.add(&modules, day(number), decimals).await?;
        }
        let bytes = (sample_file_bytes(&db).await? - before) / samples as f64;
        report.add_row(
            format!("disk per sample: random percentages with {label}, up to {MAX_JITTER_S} s late"),
            "≤ 5 bytes",
            format!("{bytes:.2} bytes for {samples} samples"),
            bytes > 0.0 && bytes <= MAX_BYTES_PER_SAMPLE,
        );
    }
    seeder.add(&modules, midnight..last_hour, 2).await?;
    jobs::run(&db, COMPACTION_JOB).await?;
    // Reads are slowest just before the next compaction.
    for slot in (last_hour..last_hour + 3600).step_by(INTERVAL_S as usize) {
        seeder.add(&modules, slot..slot + INTERVAL_S, 2).await?;
    }
    measure_statistics(&cluster, report)?;
    measure_sql(&cluster, now, (30, 100.0), report)?;
    for number in -399..-30 {
        seeder.add(&modules[..LONG_LIVED_MODULES], day(number), 2).await?;
    }
    measure_sql(&cluster, now, (400, 500.0), report)?;
    measure_graph(&cluster, report).await
}

/// Returns the size of the sample tables' files, including their indexes and free pages.
async fn sample_file_bytes(db: &TestDb) -> Result<f64> {
    let data_dir = db.rows("SELECT @@datadir").await.map_err(|e| anyhow!(e))?.concat();
    let mut bytes = 0;
    for entry in std::fs::read_dir(Path::new(&data_dir).join("elpis"))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("tsample_") {
            bytes += entry.metadata()?.len();
        }
    }
    Ok(bytes as f64)
}

fn measure_statistics(cluster: &Cluster<'_>, report: &mut Report) -> Result<()> {
    cluster.run(&["report", "add", "Benchmark", "--group", "Unknown", "--period", "30d"])?;
    cluster.run(&[
        "report",
        "item",
        "add",
        "Benchmark",
        "statistics",
        "--agent",
        "web-*",
        "--limit",
        "5000",
    ])?;
    let (output, times_ms) = repeat(cluster, &["report", "generate", "Benchmark", "--format", "json"])?;
    let table = &output["sections"][0]["tables"][0];
    let mut columns = table["columns"].as_array().into_iter().flatten();
    let average =
        columns.position(|column| column["name"] == "Average").context("the report has no averages")?;
    let averages =
        table["rows"].as_array().into_iter().flatten().filter_map(|row| row[average]["number"].as_f64());
    let plausible = averages.filter(|average| (47.0..53.0).contains(average)).count();
    ensure!(plausible == MODULES.len(), "only {plausible} modules have an average of about 50");
    add_times(report, "statistics of 5,000 modules for 30 days", &times_ms, 3000.0);
    Ok(())
}

/// Measures the manual's query, and its released form, which cannot skip days.
fn measure_sql(
    cluster: &Cluster<'_>,
    now: i64,
    (days, target_ms): (u32, f64),
    report: &mut Report,
) -> Result<()> {
    let (from, mut results) = (now - DAY_S, Vec::new());
    for (view, days_condition) in
        [("tsample", format!(" AND d.day_end > {from}")), ("tagent_data", String::new())]
    {
        let sql = JOIN_BY_NAME
            .replace("$VIEW", view)
            .replace("$PERIOD", &format!("d.utimestamp >= {from}{days_condition}"));
        let (rows, times_ms) = repeat(cluster, &["database", "sql", "--json", &sql])?;
        add_times(report, &format!("SQL join by name on {view}, {days} days stored"), &times_ms, target_ms);
        results.push(rows);
    }
    ensure!(
        results[0] == results[1] && results[0][23].is_object(),
        "the views differ or lack some hours: {results:?}"
    );
    Ok(())
}

async fn measure_graph(cluster: &Cluster<'_>, report: &mut Report) -> Result<()> {
    let (module, address) = (MODULES.start.to_string(), cluster.variable("ELPIS_CONSOLE_1")?.parse()?);
    let password = std::fs::read_to_string(cluster.variable("ELPIS_ADMIN_PASSWORD_FILE")?)?;
    let cookie = sign_in(address, "admin", password.trim()).await?;
    let (mut sender, mut times_ms) = (connect(address).await?, Vec::new());
    let page = format!("/modules/{module}?span={}", 365 * DAY_S);
    for _ in 0..REQUESTS {
        times_ms.push(request_page(&mut sender, address, &cookie, &page).await?);
    }
    let series = cluster.run(&["module", "data", &module, "--from", "365d", "--points", "100", "--json"])?;
    ensure!(
        serde_json::from_str::<Value>(&series)?["points"][50].is_object(),
        "the graph lacks points: {series}"
    );
    add_times(report, "server time of a one-year graph of 105,120 samples", &times_ms, 100.0);
    Ok(())
}

/// Runs a command several times. Returns its JSON output, and its durations in milliseconds, which include its start.
fn repeat(cluster: &Cluster<'_>, arguments: &[&str]) -> Result<(Value, Vec<f64>)> {
    let (mut output, mut times_ms) = (String::new(), Vec::new());
    for _ in 0..REQUESTS {
        let started = Instant::now();
        output = cluster.run(arguments)?;
        times_ms.push(started.elapsed().as_secs_f64() * 1000.0);
    }
    Ok((serde_json::from_str(&output)?, times_ms))
}

fn add_times(report: &mut Report, label: &str, times_ms: &[f64], target_ms: f64) {
    let (median, slowest) = (percentile(times_ms, 50.0), percentile(times_ms, 100.0));
    let result = format!("median {median:.0} ms, slowest {slowest:.0} ms");
    report.add_row(label, &format!("median ≤ {target_ms} ms"), result, median <= target_ms);
}
