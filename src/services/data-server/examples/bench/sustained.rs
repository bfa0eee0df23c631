//! Measures whether three nodes with the built-in database keep up with agents that report every minute, also after the
//! primary's node is killed.

use crate::cluster::Cluster;
use crate::data::count_stored_reports;
use crate::load::{SENDERS, send_tentacle};
use crate::process::Snapshot;
use crate::progress::wait_for_count;
use crate::report::Report;
use crate::reports::MODULES;
use anyhow::{Context, Result, anyhow};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const INTERVAL: Duration = Duration::from_secs(60);
/// The time for which a sender tries the nodes in turn.
const SEND_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_DELAY: Duration = Duration::from_millis(20);
const BUFFER_POOL_BYTES_PER_MODULE: u64 = 1_024;

/// The agents' own interval is a day, so that no module turns unknown while the cluster is prepared. The statuses
/// are a day old, because self-monitoring searches the status history for every recent change.
const SEED: &str = "SET sql_log_bin=0, unique_checks=0;
    INSERT INTO tagent (id_agent, name, alias, last_contact, last_remote_contact, `interval`, next_position, shard)
    SELECT 1000+seq, CONCAT('host-', seq), CONCAT('host-', seq), {now}, {now}, 86400, 20,
        CONV(LEFT(MD5(CONCAT('host-', seq)), 3), 16, 10) FROM seq_1_to_{agents};
    INSERT INTO tagent_count (id_agent, normal_count) SELECT 1000+seq, 20 FROM seq_1_to_{agents};
    INSERT INTO tagent_module (id_agent_module, id_agent, position, name)
    SELECT 10000+seq, 1001+(seq-1) DIV 20, (seq-1)%20, CONCAT('module ', (seq-1)%20) FROM seq_1_to_{modules};
    INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, last_status, last_known_status,
        status_changes, utimestamp, sample_utimestamp, last_try, last_execution_try, current_interval, last_status_change)
    SELECT 10000+seq, 1001+(seq-1) DIV 20, '-1.00000', 0, 0, 0, 0, 1, {now}, {now}, {now}, {now}, 86400,
        {now}-86400 FROM seq_1_to_{modules};
    ANALYZE TABLE tagent, tagent_count, tagent_module, tmodule_state";

/// Agents that report in turn.
struct Agents {
    count: u32,
    servers: Vec<SocketAddr>,
}

impl Agents {
    /// Sends the reports with these numbers, each at its time or as soon as possible afterwards.
    fn start(self: &Arc<Self>, numbers: Range<u32>) -> JoinSet<Result<()>> {
        let (next, started) = (Arc::new(AtomicU32::new(numbers.start)), Instant::now());
        let sender = |_| {
            let (agents, next) = (Arc::clone(self), Arc::clone(&next));
            async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= numbers.end {
                        return Ok(());
                    }
                    sleep_until(started + INTERVAL * (number - numbers.start) / agents.count).await;
                    timeout(SEND_TIMEOUT, agents.send(number)).await.context("no node accepts reports")?;
                }
            }
        };
        (0..SENDERS).map(sender).collect()
    }

    async fn send(&self, number: u32) {
        let (name, round) = (format!("host-{}", 1 + number % self.count), number / self.count);
        let module = |index| {
            let data = format!("{}.{:02}", (number + index) % 100, round % 100);
            format!(
                "<module><name>module {index}</name><type>generic_data</type><data>{data}</data></module>"
            )
        };
        let (modules, now) =
            (String::from_iter((0..MODULES).map(module)), jiff::Timestamp::now().as_second());
        let xml = format!(
            "<agent_data agent_name='{name}' interval='86400' timestamp='{now}'>{modules}</agent_data>"
        );
        for (attempt, server) in (1..).zip(self.servers.iter().cycle().skip(number as usize % NODES.len())) {
            if let Ok(stream) = TcpStream::connect(server).await
                && send_tentacle(stream, &format!("{name}.{number}.data"), xml.as_bytes()).await.is_ok()
            {
                return;
            }
            if attempt % NODES.len() == 0 {
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Gives every node the same rows, which is several times as fast as replicating them, and restarts the cluster to load them.
async fn seed(cluster: &Cluster<'_>, agents: u32) -> Result<()> {
    let script = SEED
        .replace("{agents}", &agents.to_string())
        .replace("{modules}", &(agents * MODULES).to_string())
        .replace("{now}", &jiff::Timestamp::now().as_second().to_string());
    let bytes = u64::from(agents * MODULES) * BUFFER_POOL_BYTES_PER_MODULE;
    let resize = format!(
        "SET GLOBAL innodb_buffer_pool_size=GREATEST({bytes}, @@innodb_buffer_pool_size); \
         SET GLOBAL innodb_log_file_size=LEAST(1024*1024*1024, @@innodb_buffer_pool_size)"
    );
    let execute = async |sql: &str| {
        let on_node = async |node| cluster.database_on(node).execute(sql).await.map_err(|e| anyhow!(e));
        tokio::try_join!(on_node(NODES[0]), on_node(NODES[1]), on_node(NODES[2]))
    };
    execute(&resize).await?;
    execute(&script).await?;
    cluster.run(&["dev", "down"])?;
    cluster.start(3).await?;
    execute(&resize).await.map(drop)
}

pub(crate) async fn run(program: &Path, count: u32, report: &mut Report) -> Result<()> {
    let (cluster, started) = (Cluster::up(program, 3).await?, Instant::now());
    seed(&cluster, count).await?;
    println!("{} modules seeded after {:.0?}", count * MODULES, started.elapsed());
    let address = |node| Ok(cluster.variable(&format!("ELPIS_TENTACLE_{node}"))?.parse()?);
    let agents = Arc::new(Agents { count, servers: (1..=3).map(address).collect::<Result<_>>()? });
    let primary = cluster.primary().await?;
    let survivors = Vec::from_iter(NODES.into_iter().filter(|node| *node != primary));
    // Counted on a replica, so a growing replication lag is a backlog too.
    let db = cluster.database_on(survivors[0]);
    let count_stored = async || count_stored_reports(&db).await;

    let before = count_stored().await;
    agents.start(0..count).join_all().await.into_iter().collect::<Result<()>>()?;
    wait_for_count(count_stored, before + i64::from(count)).await?;
    println!("first reports stored after {:.0?}", started.elapsed());

    let (first, due_per_s) = (count_stored().await, f64::from(count) / INTERVAL.as_secs_f64());
    let (mut senders, started) = (agents.start(count..u32::MAX), Instant::now());
    // The first minute after the kill includes the takeover, whose backlog may be caught up with later.
    for (label, nodes, is_judged) in [
        ("three nodes", &NODES[..], true),
        ("first minute after the kill", &survivors, false),
        ("second minute after the kill", &survivors, true),
    ] {
        if !is_judged {
            cluster.run(&["dev", "kill", &primary])?;
        }
        let dirs = Vec::from_iter(nodes.iter().map(|node| cluster.node_dir(node)));
        let snapshots = Vec::from_iter(dirs.iter().map(|dir| Snapshot::take(dir)));
        let (from, since) = (count_stored().await, Instant::now());
        sleep(INTERVAL).await;
        let (to, seconds) = (count_stored().await, since.elapsed().as_secs_f64());
        let (values, mut cpu_s, mut bytes) = ((to - from) as f64 * f64::from(MODULES), BTreeMap::new(), 0.0);
        for used in dirs.iter().zip(&snapshots).map(|(dir, old)| Snapshot::take(dir).since(old)) {
            bytes = used.disk_bytes.max(bytes);
            used.cpu_s.into_iter().for_each(|(name, s)| *cpu_s.entry(name).or_insert(0.0) += s);
        }
        let parts = Vec::from_iter(cpu_s.iter().map(|(name, s)| format!("{name} {:.1}", s * 1e6 / values)));
        let backlog_s = started.elapsed().as_secs_f64() - (to - first) as f64 / due_per_s;
        report.add_row(
            format!("{} modules reported every minute, {label}", count * MODULES),
            if is_judged { "98 % of the values due" } else { "reported" },
            format!(
                "{:.0} of {:.0} values/s, then {backlog_s:.1} s behind; {:.2} cores; per value {:.0} bytes written on \
                 the busiest node, and us of CPU: {}",
                values / seconds,
                due_per_s * f64::from(MODULES),
                cpu_s.values().sum::<f64>() / seconds,
                bytes / values,
                parts.join(", ")
            ),
            !is_judged || (to - from) as f64 >= 0.98 * due_per_s * seconds,
        );
        if let Some(result) = senders.try_join_next() {
            result??;
        }
    }
    Ok(())
}
