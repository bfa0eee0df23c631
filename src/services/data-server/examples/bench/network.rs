//! Measures how many check results per second are stored when a network server checks 256 loopback targets.

use crate::fake::{FakeNodeDaemon, query_number};
use crate::process::Process;
use crate::report::Report;
use crate::setup::shared_database;
use crate::{snmp, web};
use anyhow::{Result, anyhow, bail, ensure};
use elpis_monitor::check::definition;
use elpis_monitor::{Agent, AgentId, Check, Module, ModuleType};
use elpis_store::testdb::TestDb;
use elpis_store::{Store, Writer};
use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::sleep;

pub(crate) const TARGETS: u32 = 256;
const WARM_UP: Duration = Duration::from_secs(6);
/// Timeout for all modules to produce their first result.
const FIRST_RESULT_TIMEOUT: Duration = Duration::from_secs(180);
/// Query that counts the modules that have a result.
pub(crate) const COUNT_MODULES_WITH_RESULT: &str = "SELECT COUNT(*) FROM tmodule_state WHERE last_slot>0";
/// OID prefix of the targets' counters.
pub(crate) const COUNTER_OID: &str = "1.3.6.1.2.1.2.2.1.10";
pub(crate) const COUNT_EXECUTIONS: &str = "SELECT COALESCE(SUM(executions), 0) FROM trun_ledger";

/// A server has fallen behind if it stores less than this fraction of the checks that are due.
pub(crate) const MIN_THROUGHPUT_RATIO: f64 = 0.9;
/// Maximum number of times that the load is doubled.
const MAX_DOUBLINGS: u32 = 6;

/// A check type and its load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) name: &'static str,
    pub(crate) module_type: &'static str,
    /// Initial number of modules per target. Each module runs once per second.
    pub(crate) modules_per_target: u32,
    target_rate: u32,
    /// Whether each check has its own target address instead of using its agent's.
    spread: bool,
    /// Whether some web checks get no response.
    has_hanging_checks: bool,
}

impl Workload {
    /// Returns a workload with the given number of modules per target, each with its own address. SNMP checks
    /// keep their agent's address.
    pub(crate) fn spread(self, modules_per_target: u32) -> Workload {
        Workload { modules_per_target, spread: self.module_type != "remote_snmp", ..self }
    }

    /// Returns a workload with the given number of modules per target, some of which get no response.
    pub(crate) fn with_hanging_checks(self, modules_per_target: u32) -> Workload {
        Workload { modules_per_target, has_hanging_checks: true, ..self }
    }
}

pub(crate) const TCP: Workload = Workload {
    name: "TCP",
    module_type: "remote_tcp_proc",
    modules_per_target: 48,
    target_rate: 5_000,
    spread: false,
    has_hanging_checks: false,
};
pub(crate) const ICMP: Workload = Workload {
    name: "ICMP",
    module_type: "remote_icmp_proc",
    modules_per_target: 96,
    target_rate: 10_000,
    ..TCP
};
pub(crate) const SNMP: Workload =
    Workload { name: "SNMP", module_type: "remote_snmp", modules_per_target: 192, target_rate: 3_000, ..TCP };
pub(crate) const HTTP: Workload =
    Workload { name: "HTTP", module_type: "web_proc", modules_per_target: 20, ..TCP };

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    for workload in [TCP, ICMP, SNMP] {
        let mut fixture = Fixture::new(program, workload, 1).await?;
        let (rate, due) = fixture.find_max_rate(program, seconds).await?;
        report.rates.push((workload.name, rate));
        report.add_row(
            format!("network server, {} results stored, {TARGETS} targets", workload.name),
            &format!("{} per second", workload.target_rate),
            format!("peak of {rate:.0} per second with {due} due"),
            rate >= f64::from(workload.target_rate),
        );
    }
    Ok(())
}

/// Measures the overhead of the run history by alternating runs with and without its execution lists. More
/// checks are due than can be stored.
pub(crate) async fn run_history_overhead(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let fixture = Fixture::new(program, Workload { modules_per_target: 300, ..ICMP }, 1).await?;
    let (mut with, mut without) = (0.0, 0.0);
    for _ in 0..3 {
        with += fixture.measure(program, seconds, &[]).await?;
        without += fixture.measure(program, seconds, &["--no-run-list".as_ref()]).await?;
    }
    let cost = 100.0 * (1.0 - with / without);
    report.add_row(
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
    network_server: Process,
    data_server: Process,
    pub(crate) data_dir: tempfile::TempDir,
}

impl Servers {
    fn cpu_s(&self) -> f64 {
        self.data_server.cpu_s() + self.network_server.cpu_s()
    }

    /// Formats the current and peak memory usage of each server.
    pub(crate) fn format_memory(&self) -> String {
        let [data_server, network_server] = [&self.data_server, &self.network_server]
            .map(|process| (process.mib("VmRSS"), process.mib("VmHWM")));
        format!(
            "data server {:.0} MiB, peak {:.0}; network server {:.0} MiB, peak {:.0}",
            data_server.0, data_server.1, network_server.0, network_server.1
        )
    }

    /// Returns the sum of a `/proc/PID/status` field for both servers, in MiB.
    pub(crate) fn mib(&self, name: &str) -> f64 {
        self.data_server.mib(name) + self.network_server.mib(name)
    }

    /// Returns the combined memory usage of both servers in MiB, counting shared pages once.
    pub(crate) fn pss_mib(&self) -> f64 {
        self.data_server.pss_mib() + self.network_server.pss_mib()
    }
}

/// The check targets, and a database with modules that check them.
pub(crate) struct Fixture {
    pub(crate) db: TestDb,
    pub(crate) node: Arc<FakeNodeDaemon>,
    /// The workload, with the current number of modules per target.
    workload: Workload,
    interval_s: u32,
    pub(crate) port: u16,
    pub(crate) request_log: Arc<web::RequestLog>,
    pub(crate) agents: Vec<AgentId>,
    _targets: JoinSet<()>,
}

impl Fixture {
    pub(crate) async fn new(program: &Path, workload: Workload, interval_s: u32) -> Result<Fixture> {
        let (mut targets, request_log) = (JoinSet::new(), Arc::default());
        let port = match workload.module_type {
            "remote_tcp_proc" => start_tcp_listener(&mut targets).await?,
            "remote_snmp" => reply(&mut targets).await?,
            "web_proc" => web::serve(&mut targets, &request_log, workload.has_hanging_checks).await?,
            _ => 0,
        };
        let db = shared_database(program).await?;
        let store = db.store().await.map_err(|e| anyhow!(e))?;
        let operator = operator(&store).await?;
        let mut agents = Vec::new();
        for target in 0..TARGETS {
            let (name, address) = (format!("target-{target}"), address(target));
            let agent = Agent { name, address, interval_s: 300, ..Agent::default() };
            agents.push(store.create_agent(&operator, &agent, &[]).await?.agent.id);
        }
        let node = FakeNodeDaemon::serve(db.endpoint());
        let empty = Workload { modules_per_target: 0, ..workload };
        let mut fixture =
            Fixture { db, node, workload: empty, interval_s, port, request_log, agents, _targets: targets };
        fixture.add_modules(workload.modules_per_target).await?;
        Ok(fixture)
    }

    /// Creates a fixture with ICMP modules that run at the given interval.
    pub(crate) async fn icmp(program: &Path, modules_per_target: u32, interval_s: u32) -> Result<Fixture> {
        Fixture::new(program, Workload { modules_per_target, ..ICMP }, interval_s).await
    }

    /// Adds `count` modules to each target.
    pub(crate) async fn add_modules(&mut self, count: u32) -> Result<()> {
        let started = Instant::now();
        let store = self.db.store().await.map_err(|e| anyhow!(e))?;
        let operator = operator(&store).await?;
        let module_type =
            ModuleType::from_name(self.workload.module_type).ok_or_else(|| anyhow!("unknown module type"))?;
        let numbers = self.workload.modules_per_target..self.workload.modules_per_target + count;
        for (target, agent) in (0..).zip(&self.agents) {
            let module = |number: u32| {
                let mut module = Module::with_defaults(*agent, &format!("check {number}"), module_type);
                module.interval_s = self.interval_s;
                module.check = Some(Check {
                    target: if self.workload.spread { spread(target, number) } else { String::new() },
                    port: self.port,
                    oid: format!("{COUNTER_OID}.{number}"),
                    community: "public".into(),
                    ..Check::default()
                });
                if self.workload.module_type == HTTP.module_type {
                    let text = format!("http {}", web::url(target, number, self.port));
                    let parsed = definition::parse(&text, None, 0).expect("a valid definition");
                    module =
                        Module { agent: *agent, name: module.name, interval_s: self.interval_s, ..parsed };
                }
                module
            };
            let modules: Vec<Module> = numbers.clone().map(module).collect();
            store.create_modules(&operator, *agent, &modules, 0).await?;
        }
        self.workload.modules_per_target += count;
        println!("{} modules created in {:.0} s", count * TARGETS, started.elapsed().as_secs_f64());
        Ok(())
    }

    /// Returns the number of checks that are due per second.
    pub(crate) fn due_per_second(&self) -> u32 {
        self.workload.modules_per_target * TARGETS / self.interval_s
    }

    /// Starts the data server and the network server. `extra_args` are passed to the data server.
    pub(crate) fn start(&self, program: &Path, extra_args: &[&OsStr]) -> Result<Servers> {
        let (spool, socket) = (tempfile::tempdir()?, self.node.socket.as_os_str());
        let mut data_server_args: Vec<&OsStr> = vec!["data-server".as_ref(), "--socket".as_ref(), socket];
        data_server_args.extend(["--data".as_ref(), spool.path().as_os_str()]);
        data_server_args.extend(extra_args);
        let network_server_args: [&OsStr; 3] = ["network-server".as_ref(), "--socket".as_ref(), socket];
        let data_server = Process::start(program, &data_server_args)?;
        Ok(Servers {
            network_server: Process::start(program, &network_server_args)?,
            data_server,
            data_dir: spool,
        })
    }

    /// Doubles the load until the servers fall behind. Returns the highest rate and the number of checks per
    /// second that were due at that rate.
    pub(crate) async fn find_max_rate(&mut self, program: &Path, seconds: u64) -> Result<(f64, u32)> {
        let mut best = (0.0, 0);
        for _ in 0..=MAX_DOUBLINGS {
            let (rate, due) = (self.measure(program, seconds, &[]).await?, self.due_per_second());
            if rate > best.0 {
                best = (rate, due);
            }
            if rate < MIN_THROUGHPUT_RATIO * f64::from(due) {
                return Ok(best);
            }
            self.add_modules(self.workload.modules_per_target).await?;
        }
        bail!("{} checks never fell behind: {:.0} of {} per second", self.workload.name, best.0, best.1)
    }

    /// Waits until every module has run once. A module's first result costs several times as much as later
    /// ones, and would distort the sustained rate.
    pub(crate) async fn wait_for_first_results(&self) -> Result<()> {
        let (started, all) = (Instant::now(), i64::from(self.workload.modules_per_target * TARGETS));
        while query_number(&self.db, COUNT_MODULES_WITH_RESULT).await < all {
            ensure!(
                started.elapsed() < FIRST_RESULT_TIMEOUT,
                "some {} checks have not run after {FIRST_RESULT_TIMEOUT:?}",
                self.workload.name
            );
            sleep(Duration::from_secs(1)).await;
        }
        println!(
            "{}: all checks have run after {:.0} s",
            self.workload.name,
            started.elapsed().as_secs_f64()
        );
        Ok(())
    }

    /// Returns the number of results stored per second.
    pub(crate) async fn measure(&self, program: &Path, seconds: u64, extra_args: &[&OsStr]) -> Result<f64> {
        let servers = self.start(program, extra_args)?;
        self.wait_for_first_results().await?;
        sleep(WARM_UP).await;
        let (before, started, cpu) =
            (query_number(&self.db, COUNT_EXECUTIONS).await, Instant::now(), servers.cpu_s());
        sleep(Duration::from_secs(seconds)).await;
        let (after, elapsed_s) =
            (query_number(&self.db, COUNT_EXECUTIONS).await, started.elapsed().as_secs_f64());
        let results = (after - before) as f64;
        println!(
            "{}: {:.0} per second of {} due, {:.0} us of CPU per result, {:.0} MiB",
            self.workload.name,
            results / elapsed_s,
            self.due_per_second(),
            (servers.cpu_s() - cpu) * 1e6 / results.max(1.0),
            servers.mib("VmRSS")
        );
        // A slow check still counts as successful, because the targets share the CPUs with the servers.
        const SELECT_ERRORS: &str = "SELECT last_error FROM tmodule_state WHERE last_error<>'' AND last_error NOT LIKE 'takes longer%'";
        let failed = self.db.rows(SELECT_ERRORS).await.map_err(|e| anyhow!(e))?;
        // Some checks time out when the servers are overloaded.
        let is_behind = results / elapsed_s < MIN_THROUGHPUT_RATIO * f64::from(self.due_per_second());
        let max_failures = if is_behind { self.due_per_second() as usize / 100 } else { 0 };
        ensure!(
            failed.len() <= max_failures,
            "{} {} checks failed: {}",
            failed.len(),
            self.workload.name,
            failed[0]
        );
        Ok(results / elapsed_s)
    }
}

pub(crate) async fn operator(store: &Store) -> Result<Writer> {
    let operator = Writer { name: "n5/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await?;
    Ok(operator)
}

pub(crate) fn address(target: u32) -> String {
    format!("127.1.{}.{}", target / 250, target % 250 + 1)
}

/// Returns a distinct address for each check of each target.
pub(crate) fn spread(target: u32, number: u32) -> String {
    let index = number * TARGETS + target;
    format!("127.{}.{}.{}", 2 + index / 62_500, index / 250 % 250, index % 250 + 1)
}

/// Starts one TCP listener for all target addresses and returns its port. The checks only need to connect.
async fn start_tcp_listener(targets: &mut JoinSet<()>) -> Result<u16> {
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
async fn reply(targets: &mut JoinSet<()>) -> Result<u16> {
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
                if let Some(reply) = snmp::respond(&buffer[..size]) {
                    let _ = socket.send_to(&reply, from).await;
                }
            }
        });
    }
    Ok(port)
}
