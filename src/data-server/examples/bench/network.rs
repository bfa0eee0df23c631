//! Measures how many check results per second are stored when a network server checks 256 loopback targets.

use crate::fake::{NodeAgent, number};
use crate::process::Process;
use crate::report::Report;
use crate::snmp;
use anyhow::{Result, anyhow, bail, ensure};
use elpis_monitor::{Agent, AgentId, Check, Module, ModuleType};
use elpis_store::testdb::TestDb;
use elpis_store::{Store, Writer};
use std::ffi::OsStr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::sleep;

pub(crate) const TARGETS: u32 = 256;
const WARM: Duration = Duration::from_secs(6);
/// Timeout for all modules to produce their first result.
const FIRST: Duration = Duration::from_secs(180);
/// Query that counts the modules that have a result.
pub(crate) const RAN: &str = "SELECT COUNT(*) FROM tmodule_state WHERE last_slot>0";
/// OID prefix of the targets' counters.
pub(crate) const OBJECT: &str = "1.3.6.1.2.1.2.2.1.10";
const EXECUTIONS: &str = "SELECT COALESCE(SUM(executions), 0) FROM trun_ledger";

/// A server has fallen behind if it stores less than this fraction of the checks that are due.
const KEEPS_UP: f64 = 0.9;
/// Maximum number of times that the load is doubled.
const DOUBLED: u32 = 6;

/// A check type and its load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) module_type: &'static str,
    /// Initial number of modules per target. Each module runs once per second.
    pub(crate) each: u32,
    bar: u32,
    /// Whether each check has its own target address instead of using its agent's.
    spread: bool,
}

impl Kind {
    /// Returns a workload with the given number of modules per target, each with its own address. SNMP checks
    /// keep their agent's address.
    pub(crate) fn spread(self, each: u32) -> Kind {
        Kind { each, spread: self.module_type != "remote_snmp", ..self }
    }
}

pub(crate) const TCP: Kind =
    Kind { name: "TCP", module_type: "remote_tcp_proc", each: 48, bar: 5_000, spread: false };
pub(crate) const ICMP: Kind =
    Kind { name: "ICMP", module_type: "remote_icmp_proc", each: 96, bar: 10_000, spread: false };
pub(crate) const SNMP: Kind =
    Kind { name: "SNMP", module_type: "remote_snmp", each: 192, bar: 3_000, spread: false };

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    for kind in [TCP, ICMP, SNMP] {
        let mut world = World::new(kind, 1).await?;
        let (rate, due) = world.most(program, seconds).await?;
        report.rates.push((kind.name, rate));
        report.row(
            format!("network server, {} results stored, {TARGETS} targets", kind.name),
            &format!("{} per second", kind.bar),
            format!("peak of {rate:.0} per second with {due} due"),
            rate >= f64::from(kind.bar),
        );
    }
    Ok(())
}

/// Measures the overhead of the run history by alternating runs with and without its execution lists. More
/// checks are due than can be stored.
pub(crate) async fn ledger(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let world = World::new(Kind { each: 300, ..ICMP }, 1).await?;
    let (mut with, mut without) = (0.0, 0.0);
    for _ in 0..3 {
        with += world.measure(program, seconds, &[]).await?;
        without += world.measure(program, seconds, &["--no-run-list".as_ref()]).await?;
    }
    let cost = 100.0 * (1.0 - with / without);
    report.row(
        "run history: throughput lost to its execution lists, ICMP, three rounds each",
        "5 %",
        format!("{cost:.1} % ({:.0} vs. {:.0} per second)", with / 3.0, without / 3.0),
        cost <= 5.0,
    );
    Ok(())
}

/// The processes that a node needs to run checks. The network server is declared first, so that it stops
/// before the data server that it delivers to.
pub(crate) struct Servers {
    prober: Process,
    judge: Process,
    _spool: tempfile::TempDir,
}

impl Servers {
    fn cpu_s(&self) -> f64 {
        self.judge.cpu_s() + self.prober.cpu_s()
    }

    /// Formats the current and peak memory usage of each server.
    pub(crate) fn each(&self) -> String {
        let [judge, prober] = [&self.judge, &self.prober].map(|one| (one.mib("VmRSS"), one.mib("VmHWM")));
        format!(
            "data server {:.0} MiB, peak {:.0}; network server {:.0} MiB, peak {:.0}",
            judge.0, judge.1, prober.0, prober.1
        )
    }

    /// Returns the sum of a `/proc/PID/status` field for both servers, in MiB.
    pub(crate) fn mib(&self, name: &str) -> f64 {
        self.judge.mib(name) + self.prober.mib(name)
    }

    /// Returns the combined memory usage of both servers in MiB, counting shared pages once.
    pub(crate) fn both_mib(&self) -> f64 {
        self.judge.share_mib() + self.prober.share_mib()
    }
}

/// The check targets, and a database with modules that check them.
pub(crate) struct World {
    pub(crate) db: TestDb,
    pub(crate) node: std::sync::Arc<NodeAgent>,
    /// The workload, with the current number of modules per target.
    kind: Kind,
    interval_s: u32,
    pub(crate) port: u16,
    agents: Vec<AgentId>,
    _targets: JoinSet<()>,
}

impl World {
    pub(crate) async fn new(kind: Kind, interval_s: u32) -> Result<World> {
        let mut targets = JoinSet::new();
        let port = match kind.module_type {
            "remote_tcp_proc" => listen(&mut targets).await?,
            "remote_snmp" => answer(&mut targets).await?,
            _ => 0,
        };
        let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
        let store = db.store().await.map_err(|e| anyhow!(e))?;
        let operator = operator(&store).await?;
        let mut agents = Vec::new();
        for target in 0..TARGETS {
            let (name, address) = (format!("target-{target}"), address(target));
            let agent = Agent { name, address, interval_s: 300, ..Agent::default() };
            agents.push(store.create_agent(&operator, &agent, &[]).await?.agent.id);
        }
        let node = NodeAgent::serve(db.endpoint());
        let none = Kind { each: 0, ..kind };
        let mut world = World { db, node, kind: none, interval_s, port, agents, _targets: targets };
        world.add(kind.each).await?;
        Ok(world)
    }

    /// Creates a fixture with ICMP modules that run at the given interval.
    pub(crate) async fn pings(each: u32, interval_s: u32) -> Result<World> {
        World::new(Kind { each, ..ICMP }, interval_s).await
    }

    /// Adds `count` modules to each target.
    async fn add(&mut self, more: u32) -> Result<()> {
        let begin = Instant::now();
        let store = self.db.store().await.map_err(|e| anyhow!(e))?;
        let operator = operator(&store).await?;
        let module_type =
            ModuleType::from_name(self.kind.module_type).ok_or_else(|| anyhow!("unknown module type"))?;
        let numbers = self.kind.each..self.kind.each + more;
        for (target, agent) in (0..).zip(&self.agents) {
            let module = |number: u32| {
                let mut module = Module::with_defaults(*agent, &format!("check {number}"), module_type);
                module.interval_s = self.interval_s;
                module.check = Some(Check {
                    target: if self.kind.spread { spread(target, number) } else { String::new() },
                    port: self.port,
                    oid: format!("{OBJECT}.{number}"),
                    community: "public".into(),
                    ..Check::default()
                });
                module
            };
            let modules: Vec<Module> = numbers.clone().map(module).collect();
            store.create_modules(&operator, *agent, &modules, 0).await?;
        }
        self.kind.each += more;
        println!("{} modules created in {:.0} s", more * TARGETS, begin.elapsed().as_secs_f64());
        Ok(())
    }

    /// Returns the number of checks that are due per second.
    pub(crate) fn due(&self) -> u32 {
        self.kind.each * TARGETS / self.interval_s
    }

    /// Starts the data server and the network server. `extra_args` are passed to the data server.
    pub(crate) fn start(&self, program: &Path, more: &[&OsStr]) -> Result<Servers> {
        let (spool, socket) = (tempfile::tempdir()?, self.node.socket.as_os_str());
        let mut judges: Vec<&OsStr> = vec!["data-server".as_ref(), "--socket".as_ref(), socket];
        judges.extend(["--data".as_ref(), spool.path().as_os_str()]);
        judges.extend(more);
        let checks: [&OsStr; 3] = ["network-server".as_ref(), "--socket".as_ref(), socket];
        let judge = Process::start(program, &judges)?;
        Ok(Servers { prober: Process::start(program, &checks)?, judge, _spool: spool })
    }

    /// Doubles the load until the servers fall behind. Returns the highest rate and the number of checks per
    /// second that were due at that rate.
    pub(crate) async fn most(&mut self, program: &Path, seconds: u64) -> Result<(f64, u32)> {
        let mut best = (0.0, 0);
        for _ in 0..=DOUBLED {
            let (rate, due) = (self.measure(program, seconds, &[]).await?, self.due());
            if rate > best.0 {
                best = (rate, due);
            }
            if rate < KEEPS_UP * f64::from(due) {
                return Ok(best);
            }
            self.add(self.kind.each).await?;
        }
        bail!("{} checks never fell behind: {:.0} of {} per second", self.kind.name, best.0, best.1)
    }

    /// Waits until every module has run once. A module's first result costs several times as much as later
    /// ones, and would distort the sustained rate.
    async fn until_each_ran(&self) -> Result<()> {
        let (begin, all) = (Instant::now(), i64::from(self.kind.each * TARGETS));
        while number(&self.db, RAN).await < all {
            ensure!(begin.elapsed() < FIRST, "some {} checks have not run after {FIRST:?}", self.kind.name);
            sleep(Duration::from_secs(1)).await;
        }
        println!("{}: all checks have run after {:.0} s", self.kind.name, begin.elapsed().as_secs_f64());
        Ok(())
    }

    /// Returns the number of results stored per second.
    pub(crate) async fn measure(&self, program: &Path, seconds: u64, more: &[&OsStr]) -> Result<f64> {
        let servers = self.start(program, more)?;
        self.until_each_ran().await?;
        sleep(WARM).await;
        let (before, begin, cpu) = (number(&self.db, EXECUTIONS).await, Instant::now(), servers.cpu_s());
        sleep(Duration::from_secs(seconds)).await;
        let (after, took) = (number(&self.db, EXECUTIONS).await, begin.elapsed().as_secs_f64());
        let results = (after - before) as f64;
        println!(
            "{}: {:.0} per second of {} due, {:.0} us of CPU per result, {:.0} MiB",
            self.kind.name,
            results / took,
            self.due(),
            (servers.cpu_s() - cpu) * 1e6 / results.max(1.0),
            servers.mib("VmRSS")
        );
        // A slow check still counts as successful, because the targets share the CPUs with the servers.
        const FAILED: &str = "SELECT last_error FROM tmodule_state WHERE last_error<>'' AND last_error NOT LIKE 'takes longer%'";
        let failed = self.db.rows(FAILED).await.map_err(|e| anyhow!(e))?;
        // Some checks time out when the servers are overloaded.
        let is_behind = results / took < KEEPS_UP * f64::from(self.due());
        let most = if is_behind { self.due() as usize / 100 } else { 0 };
        ensure!(failed.len() <= most, "{} {} checks failed: {}", failed.len(), self.kind.name, failed[0]);
        Ok(results / took)
    }
}

async fn operator(store: &Store) -> Result<Writer> {
    let operator = Writer { name: "n5/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await?;
    Ok(operator)
}

pub(crate) fn address(target: u32) -> String {
    format!("127.1.{}.{}", target / 250, target % 250 + 1)
}

/// Returns a distinct address for each check of each target.
pub(crate) fn spread(target: u32, number: u32) -> String {
    let place = number * TARGETS + target;
    format!("127.{}.{}.{}", 2 + place / 62_500, place / 250 % 250, place % 250 + 1)
}

/// Starts one TCP listener for all target addresses and returns its port. The checks only need to connect.
async fn listen(targets: &mut JoinSet<()>) -> Result<u16> {
    let listener = TcpListener::bind("0.0.0.0:0").await?;
    let port = listener.local_addr()?.port();
    targets.spawn(async move {
        loop {
            drop(listener.accept().await);
        }
    });
    Ok(port)
}

/// Starts the SNMP responders and returns their port. Each address has its own socket, so that responses come
/// from the address that was queried.
async fn answer(targets: &mut JoinSet<()>) -> Result<u16> {
    let first = UdpSocket::bind((address(0), 0)).await?;
    let port = first.local_addr()?.port();
    let mut sockets = vec![first];
    for target in 1..TARGETS {
        sockets.push(UdpSocket::bind((address(target), port)).await?);
    }
    for socket in sockets {
        targets.spawn(async move {
            // Some clients request many OIDs at once.
            let mut buffer = vec![0; 16_384];
            while let Ok((size, from)) = socket.recv_from(&mut buffer).await {
                if let Some(answer) = snmp::answer(&buffer[..size]) {
                    let _ = socket.send_to(&answer, from).await;
                }
            }
        });
    }
    Ok(port)
}
