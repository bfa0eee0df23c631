//! Checks against 256 loopback targets through a network server: results stored in a second.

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
/// How long all modules may take for their first results.
const FIRST: Duration = Duration::from_secs(180);
/// Modules that have a result.
pub(crate) const RAN: &str = "SELECT COUNT(*) FROM tmodule_state WHERE last_slot>0";
/// The targets' counters stand below it.
pub(crate) const OBJECT: &str = "1.3.6.1.2.1.2.2.1.10";
const EXECUTIONS: &str = "SELECT COALESCE(SUM(executions), 0) FROM trun_ledger";

/// Below this part of what is due, a server has fallen behind.
const KEEPS_UP: f64 = 0.9;
/// Times that what is due is doubled.
const DOUBLED: u32 = 6;

/// A kind of check, and how many of it are due in a second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) module_type: &'static str,
    /// Modules of each target, one run a second each: at first.
    pub(crate) each: u32,
    bar: u32,
    /// Each check asks another address, not its agent's.
    spread: bool,
}

impl Kind {
    /// With so many modules of each target, each with an address of its own where the target is one.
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
            &format!("{} a second", kind.bar),
            format!("{rate:.0} a second at most; {due} due"),
            rate >= f64::from(kind.bar),
        );
    }
    Ok(())
}

/// With and without the list of executions, in turns; more is due than can be stored.
pub(crate) async fn ledger(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let world = World::new(Kind { each: 300, ..ICMP }, 1).await?;
    let (mut with, mut without) = (0.0, 0.0);
    for _ in 0..3 {
        with += world.measure(program, seconds, &[]).await?;
        without += world.measure(program, seconds, &["--no-run-list".as_ref()]).await?;
    }
    let cost = 100.0 * (1.0 - with / without);
    report.row(
        "run ledger: fewer results stored than without its lists, ICMP, three turns each",
        "5 %",
        format!("{cost:.1} % ({:.0} and {:.0} a second)", with / 3.0, without / 3.0),
        cost <= 5.0,
    );
    Ok(())
}

/// What checks need of a node. The one that delivers goes first.
pub(crate) struct Servers {
    prober: Process,
    judge: Process,
    _spool: tempfile::TempDir,
}

impl Servers {
    fn cpu_s(&self) -> f64 {
        self.judge.cpu_s() + self.prober.cpu_s()
    }

    /// Memory of each.
    pub(crate) fn each(&self) -> String {
        let [judge, prober] = [&self.judge, &self.prober].map(|one| (one.mib("VmRSS"), one.mib("VmHWM")));
        format!(
            "data server {:.0} MiB, {:.0} at most; network server {:.0}, {:.0}",
            judge.0, judge.1, prober.0, prober.1
        )
    }

    /// A figure of `/proc/PID/status` of both together, in MiB.
    pub(crate) fn mib(&self, name: &str) -> f64 {
        self.judge.mib(name) + self.prober.mib(name)
    }

    /// Memory that both take together; what they share counts once.
    pub(crate) fn both_mib(&self) -> f64 {
        self.judge.share_mib() + self.prober.share_mib()
    }
}

/// Targets, and a database that knows checks of them.
pub(crate) struct World {
    pub(crate) db: TestDb,
    pub(crate) node: std::sync::Arc<NodeAgent>,
    /// With the modules that each target has by now.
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

    /// Modules that ping, run in this interval.
    pub(crate) async fn pings(each: u32, interval_s: u32) -> Result<World> {
        World::new(Kind { each, ..ICMP }, interval_s).await
    }

    /// So many more modules for each target.
    async fn add(&mut self, more: u32) -> Result<()> {
        let begin = Instant::now();
        let store = self.db.store().await.map_err(|e| anyhow!(e))?;
        let operator = operator(&store).await?;
        let module_type =
            ModuleType::from_name(self.kind.module_type).ok_or_else(|| anyhow!("no such type"))?;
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
        println!("{} modules made in {:.0} s", more * TARGETS, begin.elapsed().as_secs_f64());
        Ok(())
    }

    /// Checks due in a second.
    pub(crate) fn due(&self) -> u32 {
        self.kind.each * TARGETS / self.interval_s
    }

    /// Data server and network server. `more`: options of the data server.
    pub(crate) fn start(&self, program: &Path, more: &[&OsStr]) -> Result<Servers> {
        let (spool, socket) = (tempfile::tempdir()?, self.node.socket.as_os_str());
        let mut judges: Vec<&OsStr> = vec!["data-server".as_ref(), "--socket".as_ref(), socket];
        judges.extend(["--data".as_ref(), spool.path().as_os_str()]);
        judges.extend(more);
        let checks: [&OsStr; 3] = ["network-server".as_ref(), "--socket".as_ref(), socket];
        let judge = Process::start(program, &judges)?;
        Ok(Servers { prober: Process::start(program, &checks)?, judge, _spool: spool })
    }

    /// Doubles what is due until the servers fall behind. The best rate, and what was due then.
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
        bail!("{} checks never fall behind: {:.0} of {} a second", self.kind.name, best.0, best.1)
    }

    /// A module's first result costs several later ones, and says nothing of the rate that lasts.
    async fn until_each_ran(&self) -> Result<()> {
        let (begin, all) = (Instant::now(), i64::from(self.kind.each * TARGETS));
        while number(&self.db, RAN).await < all {
            ensure!(begin.elapsed() < FIRST, "some {} checks have not run after {FIRST:?}", self.kind.name);
            sleep(Duration::from_secs(1)).await;
        }
        println!("{}: each has run after {:.0} s", self.kind.name, begin.elapsed().as_secs_f64());
        Ok(())
    }

    /// Results stored in a second.
    pub(crate) async fn measure(&self, program: &Path, seconds: u64, more: &[&OsStr]) -> Result<f64> {
        let servers = self.start(program, more)?;
        self.until_each_ran().await?;
        sleep(WARM).await;
        let (before, begin, cpu) = (number(&self.db, EXECUTIONS).await, Instant::now(), servers.cpu_s());
        sleep(Duration::from_secs(seconds)).await;
        let (after, took) = (number(&self.db, EXECUTIONS).await, begin.elapsed().as_secs_f64());
        let results = (after - before) as f64;
        println!(
            "{}: {:.0} of {} due a second, {:.0} us of processor each, {:.0} MiB",
            self.kind.name,
            results / took,
            self.due(),
            (servers.cpu_s() - cpu) * 1e6 / results.max(1.0),
            servers.mib("VmRSS")
        );
        // One that takes long succeeds all the same: the targets share the processors with the servers.
        const FAILED: &str = "SELECT last_error FROM tmodule_state WHERE last_error<>'' AND last_error NOT LIKE 'takes longer%'";
        let failed = self.db.rows(FAILED).await.map_err(|e| anyhow!(e))?;
        // With more due than can be done, some run out of time.
        let is_behind = results / took < KEEPS_UP * f64::from(self.due());
        let most = if is_behind { self.due() as usize / 100 } else { 0 };
        ensure!(
            failed.len() <= most,
            "{} {} checks do not succeed: {}",
            failed.len(),
            self.kind.name,
            failed[0]
        );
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

/// Another address for each check of each target.
pub(crate) fn spread(target: u32, number: u32) -> String {
    let place = number * TARGETS + target;
    format!("127.{}.{}.{}", 2 + place / 62_500, place / 250 % 250, place % 250 + 1)
}

/// One listener for all addresses; a connection is enough.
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

/// A socket for each address: answers come from where the question went.
async fn answer(targets: &mut JoinSet<()>) -> Result<u16> {
    let first = UdpSocket::bind((address(0), 0)).await?;
    let port = first.local_addr()?.port();
    let mut sockets = vec![first];
    for target in 1..TARGETS {
        sockets.push(UdpSocket::bind((address(target), port)).await?);
    }
    for socket in sockets {
        targets.spawn(async move {
            // Some ask for many objects at once.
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
