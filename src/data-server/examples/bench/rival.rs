//! The product and Zabbix in turns: one machine, one database server, the same senders and targets.

use crate::files::MODULES;
use crate::load::{Load, SENDERS, Way};
use crate::network::{ICMP, Kind, SNMP, TARGETS, TCP, World};
use crate::report::{Report, percentile};
use crate::zabbix::{Database, Processes, Sender};
use crate::{Options, Part, data, whole};
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// What is tried for the number of Zabbix's processes; the quickest counts.
const PROCESSES: [u32; 3] = [1, 5, 20];
/// Times as many checks are due with Zabbix as with the product at first: more than it stores of any kind.
const MORE: u32 = 2;
/// For Zabbix to find out how much it can ask a device at once.
const WARM: Duration = Duration::from_secs(10);

/// How long is measured, and how often.
#[derive(Clone, Copy, Debug)]
struct Turns {
    seconds: u64,
    number: u32,
}

impl Turns {
    /// One of each, as often as wanted; the medians.
    async fn take(
        self,
        what: &str,
        mut ours: impl AsyncFnMut() -> Result<f64>,
        mut theirs: impl AsyncFnMut() -> Result<f64>,
    ) -> Result<[f64; 2]> {
        let mut rates = [Vec::new(), Vec::new()];
        for turn in 1..=self.number {
            let (our, their) = (ours().await?, theirs().await?);
            println!("{what}, turn {turn} of {}: Elpis {our:.0}, Zabbix {their:.0}", self.number);
            rates[0].push(our);
            rates[1].push(their);
        }
        Ok(rates.map(|rates| percentile(&rates, 50.0)))
    }
}

/// The number of processes with which Zabbix is quickest.
async fn quickest(what: &str, mut rate: impl AsyncFnMut(u32) -> Result<f64>) -> Result<u32> {
    let mut best = (0.0, PROCESSES[0]);
    for processes in PROCESSES {
        let rate = rate(processes).await?;
        println!("Zabbix, {what}, {processes} processes: {rate:.0}");
        if rate > best.0 {
            best = (rate, processes);
        }
    }
    Ok(best.1)
}

fn row(report: &mut Report, what: &str, bar: f64, [ours, theirs]: [f64; 2]) {
    let ratio = ours / theirs;
    report.row(
        what,
        &format!("{bar} x Zabbix"),
        format!("{ours:.0} and {theirs:.0} a second: {ratio:.1} x"),
        ratio >= bar,
    );
}

/// The comparisons that are wanted.
pub(crate) async fn run(options: &Options, program: &Path, report: &mut Report) -> Result<()> {
    ensure!(
        [Part::Whole, Part::Data, Part::Network].into_iter().any(|part| options.wants(part)),
        "only the parts whole, data and network are measured against Zabbix"
    );
    let turns = Turns { seconds: options.seconds, number: options.turns };
    let rival = Database::make(&TestDb::durable().await.map_err(|e| anyhow!(e))?).await?;
    if options.wants(Part::Whole) {
        let ours = async || whole::stored(program, Duration::from_secs(turns.seconds)).await;
        let what =
            format!("values of agents until they can be read, {MODULES} a connection, {SENDERS} at once");
        row(report, &what, 2.0, values(ours, &rival, Sender::AGENTS, turns).await?);
    }
    if options.wants(Part::Data) {
        let ours = async || data::stored(program, options.files).await;
        let what = format!("values from the spool, and from senders of {} a connection", Sender::BULK.values);
        // Zabbix takes them far quicker than it stores them: this leaves it about as many as the spool has.
        let turns = Turns { seconds: turns.seconds.div_ceil(4), ..turns };
        row(report, &what, 1.6, values(ours, &rival, Sender::BULK, turns).await?);
    }
    for kind in [TCP, ICMP, SNMP].into_iter().filter(|_| options.wants(Part::Network)) {
        checks(program, kind, turns, &rival, report).await?;
    }
    Ok(())
}

/// Values a second until they can be read: ours, and those that Zabbix gets from this sender.
async fn values(
    ours: impl AsyncFnMut() -> Result<f64>,
    rival: &Database,
    sender: Sender,
    turns: Turns,
) -> Result<[f64; 2]> {
    rival.add_hosts_of(sender).await?;
    let theirs = async |trappers: u32, seconds: u64| {
        let server = rival.start(sender.hosts, Processes { trappers, ..Processes::USUAL }).await?;
        let load = Load { address: server.address, way: Way::Zabbix, report: sender.report };
        let (time, stored) = (Duration::from_secs(seconds), async || rival.last_values(sender).await);
        let servers = [("server", &server.process)];
        let rate = whole::measure(&load, sender.values, time, stored, &rival.db, &servers).await?;
        drop(server);
        rival.forget_values().await?;
        Ok(rate)
    };
    let trappers =
        quickest("values/s", async |trappers| theirs(trappers, turns.seconds.div_ceil(2)).await).await?;
    turns.take("values/s", ours, async || theirs(trappers, turns.seconds).await).await
}

/// Results of checks of one kind stored in a second; more are due than are stored.
async fn checks(
    program: &Path,
    kind: Kind,
    turns: Turns,
    rival: &Database,
    report: &mut Report,
) -> Result<()> {
    let short = turns.seconds.div_ceil(2);
    let mut world = World::new(kind.spread(kind.each), 1).await?;
    let (_, best) = world.most(program, short).await?;
    if best < world.due() {
        world = World::new(kind.spread(best / TARGETS), 1).await?;
    }
    rival.add_checks(kind.spread(MORE * kind.each), world.port).await?;
    let theirs = async |processes: u32, seconds: u64| {
        let processes = Processes { pollers: processes, pingers: processes, ..Processes::USUAL };
        let server = rival.start(kind.name, processes).await?;
        sleep(WARM).await;
        let (before, begin, before_s) = (rival.values().await, Instant::now(), server.process.cpu_s());
        sleep(Duration::from_secs(seconds)).await;
        let (took_s, cpu_s) = (begin.elapsed().as_secs_f64(), server.process.cpu_s() - before_s);
        let results = (rival.values().await - before) as f64;
        println!("{:.0} us of processor each", cpu_s * 1e6 / results.max(1.0));
        let failed = rival.failed().await;
        ensure!((failed as f64) <= results / 100.0, "{failed} of Zabbix's {} checks fail", kind.name);
        Ok::<_, anyhow::Error>(results / took_s)
    };
    let what = format!("{} results/s", kind.name);
    let processes = quickest(&what, async |processes| theirs(processes, short).await).await?;
    let ours = async || world.measure(program, turns.seconds, &[]).await;
    let rates = turns.take(&what, ours, async || theirs(processes, turns.seconds).await).await?;
    row(report, &format!("{} results stored", kind.name), 1.5, rates);
    Ok(())
}
