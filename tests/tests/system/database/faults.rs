//! Database faults: how each is injected, and what it must lead to in addition to
//! [`DatabaseCluster::verify`].

use super::world::{DatabaseCluster, RECOVERY_TIMEOUT};
use super::writers::is_database_healthy;
use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM};
use serde_json::Value;
use sqlx::Executor;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long a lock is held or the database proxies are paused.
const STALL_DURATION: Duration = Duration::from_secs(3);

/// A fault in a three-node cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// SIGKILL to the primary's server.
    Kill,
    /// SIGSTOP to the primary's server, for this many seconds.
    Stop(u64),
    /// SIGTERM to the primary's server, as an operator would send it.
    Term,
    /// All processes of the primary's node are killed at once and restarted later.
    Host,
    /// The primary's node daemon is paused while its server keeps working: Raft is interrupted, but SQL is
    /// not.
    Agent,
    /// The primary's database proxy is paused: clients cannot reach the primary, and no acknowledgements
    /// arrive.
    Gate,
    /// Both semi-synchronous replicas are killed.
    Ackers,
    /// A semi-synchronous replica stops applying transactions.
    SqlThread,
    /// A lock blocks a semi-synchronous replica from applying transactions, and meanwhile the primary's
    /// server crashes.
    Lagging,
    /// The database proxies of both semi-synchronous replicas are paused: commits reach no replica, while
    /// Raft keeps working.
    AckPath,
    /// A row is written directly to a replica.
    Errant,
    /// The nodes of the primary and of one semi-synchronous replica are killed. There is no quorum, so
    /// nothing may be promoted until one of them returns.
    HostAndAcker,
    /// The cluster has no master for three seconds while the primary is healthy.
    NoMaster,
    /// The primary's server is killed repeatedly.
    CrashLoop,
    /// The primary's server is killed, and the master's node daemon this many milliseconds later.
    MasterToo(u64),
    /// All nodes are killed at once, lose the files that MariaDB does not sync, and are restarted in a different order.
    PowerCut(usize),
    /// A replica's node is killed, and loses the files that MariaDB does not sync.
    ReplicaPowerCut,
    /// A planned switchover to another node.
    Switchover,
}

impl Fault {
    /// Returns every fault once.
    pub(crate) fn all() -> Vec<Fault> {
        let mut all = vec![Fault::Kill, Fault::Stop(6), Fault::Term, Fault::Host, Fault::Agent, Fault::Gate];
        all.extend([Fault::Ackers, Fault::SqlThread, Fault::Errant, Fault::HostAndAcker, Fault::NoMaster]);
        all.extend([
            Fault::Lagging,
            Fault::AckPath,
            Fault::CrashLoop,
            Fault::MasterToo(150),
            Fault::PowerCut(3),
            Fault::ReplicaPowerCut,
            Fault::Switchover,
        ]);
        all
    }

    pub(crate) fn name(self) -> String {
        match self {
            Fault::Stop(_) => "Stop".to_owned(),
            Fault::MasterToo(_) => "MasterToo".to_owned(),
            Fault::PowerCut(_) => "PowerCut".to_owned(),
            other => format!("{other:?}"),
        }
    }

    /// Returns whether the fault replaces the primary, which interrupts writes.
    pub(crate) fn replaces_primary(self) -> bool {
        use Fault::*;
        matches!(
            self,
            Kill | Stop(_) | Term | Host | Agent | Gate | Lagging | CrashLoop | MasterToo(_) | Switchover
        )
    }
}

/// The measurements of one fault.
#[derive(Clone, Debug)]
pub(crate) struct FaultOutcome {
    /// Time from the fault to the next acknowledged row. For a switchover or a paused node daemon, the
    /// longest time without one.
    pub(crate) written_ms: Option<u128>,
    /// Time from the fault until there is a primary with two semi-synchronous replicas.
    pub(crate) healed_ms: u128,
}

/// Injects a fault, waits until the database is healthy again, and verifies the data.
pub(crate) async fn run(cluster: &DatabaseCluster, fault: Fault) -> Result<FaultOutcome> {
    cluster.wait_until_healthy().await?;
    let primary = cluster.primary().await?;
    let epoch = cluster.status().await?["database"]["epoch"].as_u64().unwrap_or(0);
    let (started, written) =
        inject(cluster, fault, &primary, epoch).await.with_context(|| format!("{fault:?}"))?;
    cluster.wait_until_healthy().await.with_context(|| format!("{fault:?}"))?;
    let healed_ms = started.elapsed().as_millis();
    cluster.wait_for_write(Instant::now(), RECOVERY_TIMEOUT).await?;
    cluster.verify().await.with_context(|| format!("after {fault:?}"))?;
    Ok(FaultOutcome { written_ms: written.map(|time| time.as_millis()), healed_ms })
}

async fn inject(
    cluster: &DatabaseCluster,
    fault: Fault,
    primary: &str,
    epoch: u64,
) -> Result<(Instant, Option<Duration>)> {
    let timeout = Duration::from_secs(40);
    let mut started = Instant::now();
    match fault {
        Fault::Kill => cluster.signal(primary, "mariadbd", SIGKILL)?,
        Fault::Term => cluster.signal(primary, "mariadbd", SIGTERM)?,
        Fault::Stop(seconds) => {
            cluster.signal(primary, "mariadbd", SIGSTOP)?;
            let pid = cluster.pid(primary, "mariadbd")?;
            let written = cluster.wait_for_write(started, timeout).await?;
            sleep(Duration::from_secs(seconds).saturating_sub(started.elapsed())).await;
            // The node daemon normally kills the server long before this. If not, resume it now.
            let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), SIGCONT);
            return Ok((started, Some(written)));
        }
        Fault::Host => {
            cluster.run(&["dev", "kill", primary])?;
            // Ignore rows that were written while the command was starting.
            started = Instant::now();
            let written = cluster.wait_for_write(started, timeout).await?;
            sleep(Duration::from_secs(1)).await;
            cluster.run(&["dev", "start", primary])?;
            return Ok((started, Some(written)));
        }
        Fault::Agent => {
            cluster.signal(primary, "node", SIGSTOP)?;
            let moved = |status: &Value| status["database"]["epoch"].as_u64() > Some(epoch);
            let moved = cluster.wait_for_status("a new epoch", timeout, moved).await;
            let written = cluster.wait_for_write(Instant::now(), timeout).await;
            cluster.signal(primary, "node", SIGCONT)?;
            moved.and(written)?;
            // The database proxy keeps working until the lease expires.
            return Ok((started, Some(cluster.writers.longest_pause(started))));
        }
        Fault::Gate => {
            cluster.signal(primary, "db-gate", SIGSTOP)?;
        }
        Fault::Ackers => {
            for replica in cluster.ack_set().await? {
                cluster.signal(&replica, "mariadbd", SIGKILL)?;
            }
            let written = cluster.wait_for_write(started, timeout).await?;
            let after = cluster.status().await?["database"]["epoch"].as_u64();
            ensure!(after == Some(epoch), "the primary was replaced although it was healthy");
            return Ok((started, Some(written)));
        }
        Fault::SqlThread => {
            let replica = cluster.ack_set().await?.pop().context("the ack set is empty")?;
            cluster.connect_to_server(&replica).await?.execute("STOP SLAVE SQL_THREAD").await?;
        }
        Fault::Lagging => {
            let replica = cluster.ack_set().await?.pop().context("the ack set is empty")?;
            let mut lock = cluster.connect_to_server(&replica).await?;
            lock.execute("FLUSH TABLES WITH READ LOCK").await?;
            sleep(Duration::from_secs(1)).await;
            started = Instant::now();
            cluster.signal(primary, "mariadbd", SIGKILL)?;
            sleep(STALL_DURATION).await;
            // The supervisor may have closed the session.
            let _ = lock.execute("UNLOCK TABLES").await;
        }
        Fault::AckPath => {
            let replicas = cluster.ack_set().await?;
            let proxies: Vec<i32> =
                replicas.iter().map(|replica| cluster.pid(replica, "db-gate")).collect::<Result<_>>()?;
            for replica in &replicas {
                cluster.signal(replica, "db-gate", SIGSTOP)?;
            }
            sleep(STALL_DURATION).await;
            for proxy in proxies {
                // A proxy that hung for long enough has been killed and restarted.
                let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(proxy), SIGCONT);
            }
            cluster.wait_for_write(Instant::now(), timeout).await?;
            return Ok((started, Some(cluster.writers.longest_pause(started))));
        }
        Fault::Errant => {
            let replica = cluster.ack_set().await?.pop().context("the ack set is empty")?;
            let row = "INSERT INTO elpis.fault_rows (id) VALUES (18446744073709551000)";
            cluster.connect_to_server(&replica).await?.execute(row).await?;
            // The replica is rebuilt from the primary.
            sleep(Duration::from_secs(1)).await;
            cluster
                .wait_for_status("the diverged replica is out of service", RECOVERY_TIMEOUT, |status| {
                    !is_database_healthy(status)
                })
                .await?;
        }
        Fault::HostAndAcker => {
            let replica = cluster.ack_set().await?.pop().context("the ack set is empty")?;
            cluster.run(&["dev", "kill", primary])?;
            cluster.run(&["dev", "kill", &replica])?;
            sleep(Duration::from_secs(4)).await;
            started = Instant::now();
            cluster.run(&["dev", "start", &replica])?;
            sleep(Duration::from_millis(500)).await;
            cluster.run(&["dev", "start", primary])?;
        }
        Fault::NoMaster => {
            let others: Vec<String> = cluster.nodes()?.into_iter().filter(|node| node != primary).collect();
            for node in &others {
                cluster.signal(node, "node", SIGSTOP)?;
            }
            let server = cluster.pid(primary, "mariadbd")?;
            sleep(Duration::from_secs(3)).await;
            for node in &others {
                cluster.signal(node, "node", SIGCONT)?;
            }
            ensure!(
                cluster.pid(primary, "mariadbd")? == server,
                "the primary was killed while there was no master"
            );
            let after = cluster.wait_for_status("a master", RECOVERY_TIMEOUT, |_| true).await?;
            ensure!(
                after["database"]["epoch"] == epoch,
                "a replica was promoted while there was no master: {}",
                after["database"]
            );
        }
        Fault::CrashLoop => {
            cluster.signal(primary, "mariadbd", SIGKILL)?;
            let written = cluster.wait_for_write(started, timeout).await?;
            for _ in 0..3 {
                sleep(Duration::from_millis(700)).await;
                // The server may not have restarted yet.
                let _ = cluster.signal(primary, "mariadbd", SIGKILL);
            }
            return Ok((started, Some(written)));
        }
        Fault::MasterToo(after_ms) => {
            let status = cluster.status().await?;
            let master = status["master"].as_str().unwrap_or_default().to_owned();
            cluster.signal(primary, "mariadbd", SIGKILL)?;
            sleep(Duration::from_millis(after_ms)).await;
            cluster.signal(&master, "node", SIGKILL)?;
        }
        Fault::ReplicaPowerCut => {
            let replica = cluster.ack_set().await?.pop().context("the ack set is empty")?;
            ensure!(cut_power(cluster, &replica)? >= 4, "the replica has no relay log");
            let has_left =
                |status: &Value| status["database"]["ack_set"].as_array().is_some_and(|set| set.len() == 1);
            cluster.wait_for_status("the replica leaves the ack set", RECOVERY_TIMEOUT, has_left).await?;
            cluster.run(&["dev", "start", &replica])?;
        }
        Fault::PowerCut(order) => {
            let mut nodes = cluster.nodes()?;
            for node in &nodes {
                cut_power(cluster, node)?;
            }
            let count = nodes.len();
            nodes.rotate_left(order % count);
            if order >= count {
                nodes.reverse();
            }
            let (last, first) = nodes.split_last().context("no nodes")?;
            for node in first {
                cluster.run(&["dev", "start", node])?;
                sleep(Duration::from_millis(300)).await;
            }
            sleep(Duration::from_secs(3)).await;
            started = Instant::now();
            cluster.run(&["dev", "start", last])?;
            return Ok((started, Some(cluster.wait_for_write(started, RECOVERY_TIMEOUT).await?)));
        }
        Fault::Switchover => {
            let to = cluster.ack_set().await?.pop().context("the ack set is empty")?;
            cluster.run(&["database", "switchover", &to])?;
            let moved = |status: &Value| {
                status["database"]["primary"] == to.as_str() && status["database"]["failing_over"] == false
            };
            cluster.wait_for_status("the requested node is the primary", timeout, moved).await?;
            cluster.wait_for_write(Instant::now(), timeout).await?;
            // Writes pause some time after the request, not immediately.
            return Ok((started, Some(cluster.writers.longest_pause(started))));
        }
    }
    let written =
        if fault.replaces_primary() { Some(cluster.wait_for_write(started, timeout).await?) } else { None };
    // A server that dies together with its node daemon is restarted in the same epoch, because its failure
    // was never observed.
    if fault.replaces_primary() && !matches!(fault, Fault::Gate | Fault::MasterToo(_)) {
        let moved = |status: &Value| status["database"]["epoch"].as_u64() > Some(epoch);
        cluster.wait_for_status("a new epoch", timeout, moved).await?;
    }
    Ok((started, written))
}

/// Kills a node, and empties its relay logs and replication settings. Returns the number of those files.
fn cut_power(cluster: &DatabaseCluster, node: &str) -> Result<usize> {
    cluster.run(&["dev", "kill", node])?;
    let mut count = 0;
    for entry in std::fs::read_dir(cluster.dir().join(node).join("database/data"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("relay") || name.ends_with(".info") {
            std::fs::write(entry.path(), "")?;
            count += 1;
        }
    }
    Ok(count)
}
