//! Database faults: how each is injected, and what it must lead to in addition to
//! [`DatabaseCluster::verify`].

use super::world::{HEALED, World};
use super::writers::well;
use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM};
use serde_json::Value;
use sqlx::Executor;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long a lock is held or the database proxies are paused.
const LOCKED: Duration = Duration::from_secs(3);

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
    /// All nodes are killed at once and restarted in a different order.
    PowerCut(usize),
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
    pub(crate) fn moves(self) -> bool {
        use Fault::*;
        matches!(
            self,
            Kill | Stop(_) | Term | Host | Agent | Gate | Lagging | CrashLoop | MasterToo(_) | Switchover
        )
    }
}

/// The measurements of one fault.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    /// Time from the fault to the next acknowledged row. For a switchover or a paused node daemon, the
    /// longest time without one.
    pub(crate) written_ms: Option<u128>,
    /// Time from the fault until there is a primary with two semi-synchronous replicas.
    pub(crate) healed_ms: u128,
}

/// Injects a fault, waits until the database is healthy again, and verifies the data.
pub(crate) async fn run(world: &World, fault: Fault) -> Result<Seen> {
    world.healed().await?;
    let primary = world.primary().await?;
    let epoch = world.status().await?["database"]["epoch"].as_u64().unwrap_or(0);
    let (begin, written) =
        strike(world, fault, &primary, epoch).await.with_context(|| format!("{fault:?}"))?;
    world.healed().await.with_context(|| format!("{fault:?}"))?;
    let healed_ms = begin.elapsed().as_millis();
    world.written_again(Instant::now(), HEALED).await?;
    world.judge().await.with_context(|| format!("after {fault:?}"))?;
    Ok(Seen { written_ms: written.map(|time| time.as_millis()), healed_ms })
}

async fn strike(
    world: &World,
    fault: Fault,
    primary: &str,
    epoch: u64,
) -> Result<(Instant, Option<Duration>)> {
    let limit = Duration::from_secs(40);
    let mut begin = Instant::now();
    match fault {
        Fault::Kill => world.signal(primary, "mariadbd", SIGKILL)?,
        Fault::Term => world.signal(primary, "mariadbd", SIGTERM)?,
        Fault::Stop(seconds) => {
            world.signal(primary, "mariadbd", SIGSTOP)?;
            let pid = world.pid(primary, "mariadbd")?;
            let written = world.written_again(begin, limit).await?;
            sleep(Duration::from_secs(seconds).saturating_sub(begin.elapsed())).await;
            // The node daemon normally kills the server long before this. If not, resume it now.
            let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), SIGCONT);
            return Ok((begin, Some(written)));
        }
        Fault::Host => {
            world.run(&["dev", "kill", primary])?;
            // Ignore rows that were written while the command was starting.
            begin = Instant::now();
            let written = world.written_again(begin, limit).await?;
            sleep(Duration::from_secs(1)).await;
            world.run(&["dev", "start", primary])?;
            return Ok((begin, Some(written)));
        }
        Fault::Agent => {
            world.signal(primary, "node", SIGSTOP)?;
            let moved = |status: &Value| status["database"]["epoch"].as_u64() > Some(epoch);
            let moved = world.until("a new epoch", limit, moved).await;
            let written = world.written_again(Instant::now(), limit).await;
            world.signal(primary, "node", SIGCONT)?;
            moved.and(written)?;
            // The database proxy keeps working until the lease expires.
            return Ok((begin, Some(world.writers.longest_pause(begin))));
        }
        Fault::Gate => {
            world.signal(primary, "db-gate", SIGSTOP)?;
        }
        Fault::Ackers => {
            for acker in world.ackers().await? {
                world.signal(&acker, "mariadbd", SIGKILL)?;
            }
            let written = world.written_again(begin, limit).await?;
            let after = world.status().await?["database"]["epoch"].as_u64();
            ensure!(after == Some(epoch), "the primary was replaced although it was healthy");
            return Ok((begin, Some(written)));
        }
        Fault::SqlThread => {
            let acker = world.ackers().await?.pop().context("the ack set is empty")?;
            world.server(&acker).await?.execute("STOP SLAVE SQL_THREAD").await?;
        }
        Fault::Lagging => {
            let acker = world.ackers().await?.pop().context("the ack set is empty")?;
            let mut lock = world.server(&acker).await?;
            lock.execute("FLUSH TABLES WITH READ LOCK").await?;
            sleep(Duration::from_secs(1)).await;
            begin = Instant::now();
            world.signal(primary, "mariadbd", SIGKILL)?;
            sleep(LOCKED).await;
            // The supervisor may have closed the session.
            let _ = lock.execute("UNLOCK TABLES").await;
        }
        Fault::AckPath => {
            let ackers = world.ackers().await?;
            let gates: Vec<i32> =
                ackers.iter().map(|acker| world.pid(acker, "db-gate")).collect::<Result<_>>()?;
            for acker in &ackers {
                world.signal(acker, "db-gate", SIGSTOP)?;
            }
            sleep(LOCKED).await;
            for gate in gates {
                // A proxy that hung for long enough has been killed and restarted.
                let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(gate), SIGCONT);
            }
            world.written_again(Instant::now(), limit).await?;
            return Ok((begin, Some(world.writers.longest_pause(begin))));
        }
        Fault::Errant => {
            let acker = world.ackers().await?.pop().context("the ack set is empty")?;
            let row = "INSERT INTO elpis.fault_rows (id) VALUES (18446744073709551000)";
            world.server(&acker).await?.execute(row).await?;
            // The replica is rebuilt from the primary.
            sleep(Duration::from_secs(1)).await;
            world.until("the diverged replica is out of service", HEALED, |status| !well(status)).await?;
        }
        Fault::HostAndAcker => {
            let acker = world.ackers().await?.pop().context("the ack set is empty")?;
            world.run(&["dev", "kill", primary])?;
            world.run(&["dev", "kill", &acker])?;
            sleep(Duration::from_secs(4)).await;
            begin = Instant::now();
            world.run(&["dev", "start", &acker])?;
            sleep(Duration::from_millis(500)).await;
            world.run(&["dev", "start", primary])?;
        }
        Fault::NoMaster => {
            let others: Vec<String> = world.nodes()?.into_iter().filter(|node| node != primary).collect();
            for node in &others {
                world.signal(node, "node", SIGSTOP)?;
            }
            let server = world.pid(primary, "mariadbd")?;
            sleep(Duration::from_secs(3)).await;
            for node in &others {
                world.signal(node, "node", SIGCONT)?;
            }
            ensure!(
                world.pid(primary, "mariadbd")? == server,
                "the primary was killed while there was no master"
            );
            let after = world.until("a master", HEALED, |_| true).await?;
            ensure!(
                after["database"]["epoch"] == epoch,
                "a replica was promoted while there was no master: {}",
                after["database"]
            );
        }
        Fault::CrashLoop => {
            world.signal(primary, "mariadbd", SIGKILL)?;
            let written = world.written_again(begin, limit).await?;
            for _ in 0..3 {
                sleep(Duration::from_millis(700)).await;
                // The server may not have restarted yet.
                let _ = world.signal(primary, "mariadbd", SIGKILL);
            }
            return Ok((begin, Some(written)));
        }
        Fault::MasterToo(after_ms) => {
            let status = world.status().await?;
            let master = status["master"].as_str().unwrap_or_default().to_owned();
            world.signal(primary, "mariadbd", SIGKILL)?;
            sleep(Duration::from_millis(after_ms)).await;
            world.signal(&master, "node", SIGKILL)?;
        }
        Fault::PowerCut(order) => {
            let mut nodes = world.nodes()?;
            for node in &nodes {
                world.run(&["dev", "kill", node])?;
            }
            let count = nodes.len();
            nodes.rotate_left(order % count);
            if order >= count {
                nodes.reverse();
            }
            let (last, first) = nodes.split_last().context("no nodes")?;
            for node in first {
                world.run(&["dev", "start", node])?;
                sleep(Duration::from_millis(300)).await;
            }
            sleep(Duration::from_secs(3)).await;
            begin = Instant::now();
            world.run(&["dev", "start", last])?;
            return Ok((begin, Some(world.written_again(begin, HEALED).await?)));
        }
        Fault::Switchover => {
            let to = world.ackers().await?.pop().context("the ack set is empty")?;
            world.run(&["database", "switchover", &to])?;
            let moved = |status: &Value| {
                status["database"]["primary"] == to.as_str() && status["database"]["failing_over"] == false
            };
            world.until("the requested node is the primary", limit, moved).await?;
            world.written_again(Instant::now(), limit).await?;
            // Writes pause some time after the request, not immediately.
            return Ok((begin, Some(world.writers.longest_pause(begin))));
        }
    }
    let written = if fault.moves() { Some(world.written_again(begin, limit).await?) } else { None };
    // A server that dies together with its node daemon is restarted in the same epoch, because its failure
    // was never observed.
    if fault.moves() && !matches!(fault, Fault::Gate | Fault::MasterToo(_)) {
        let moved = |status: &Value| status["database"]["epoch"].as_u64() > Some(epoch);
        world.until("a new epoch", limit, moved).await?;
    }
    Ok((begin, written))
}
