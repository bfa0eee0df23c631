//! Measures Elpis and Zabbix alternately, with the same machine, database server, senders and targets.

use crate::load::{Load, SENDERS, Way};
use crate::network::{ICMP, Kind, SNMP, TARGETS, TCP, World};
use crate::report::{Report, percentile};
use crate::reports::MODULES;
use crate::zabbix::{Database, Processes, Sender};
use crate::{Options, Part, data, end_to_end};
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Zabbix process counts to try. The fastest is used for the comparison.
const PROCESSES: [u32; 3] = [1, 5, 20];
/// Zabbix's check load as a multiple of Elpis's initial load. It exceeds what Zabbix can store for any check
/// type.
const MORE: u32 = 2;
/// Time for Zabbix to learn how many OIDs it can request from a device at once.
const WARM: Duration = Duration::from_secs(10);

/// Duration and number of the measurement rounds.
#[derive(Clone, Copy, Debug)]
struct Turns {
    seconds: u64,
    number: u32,
}

impl Turns {
    /// Measures Elpis and Zabbix once per round, and returns the median rate of each.
    async fn take(
        self,
        what: &str,
        mut ours: impl AsyncFnMut() -> Result<f64>,
        mut theirs: impl AsyncFnMut() -> Result<f64>,
    ) -> Result<[f64; 2]> {
        let mut rates = [Vec::new(), Vec::new()];
        for turn in 1..=self.number {
            let (our, their) = (ours().await?, theirs().await?);
            println!("{what}, round {turn} of {}: Elpis {our:.0}, Zabbix {their:.0}", self.number);
            rates[0].push(our);
            rates[1].push(their);
        }
        Ok(rates.map(|rates| percentile(&rates, 50.0)))
    }
}

/// Returns the process count with which Zabbix is fastest.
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
        format!("{ours:.0} vs. {theirs:.0} per second: {ratio:.1} x"),
        ratio >= bar,
    );
}

/// Runs the selected comparisons.
pub(crate) async fn run(options: &Options, program: &Path, report: &mut Report) -> Result<()> {
    ensure!(
        [Part::Whole, Part::Data, Part::Network].into_iter().any(|part| options.wants(part)),
        "only the parts whole, data and network can be compared with Zabbix"
    );
    let turns = Turns { seconds: options.seconds, number: options.turns };
    let rival = Database::make(&TestDb::durable().await.map_err(|e| anyhow!(e))?).await?;
    if options.wants(Part::Whole) {
        let ours = async || end_to_end::stored(program, Duration::from_secs(turns.seconds)).await;
        let what = format!("agent values end to end, {MODULES} per connection, {SENDERS} concurrent senders");
        row(report, &what, 2.0, values(ours, &rival, Sender::AGENTS, turns).await?);
    }
    if options.wants(Part::Data) {
        let ours = async || data::stored(program, options.files).await;
        let what = format!(
            "values from the spool vs. from senders with {} values per connection",
            Sender::BULK.values
        );
        // Zabbix accepts values much faster than it stores them. A shorter run gives it about as many values
        // as the spool contains.
        let turns = Turns { seconds: turns.seconds.div_ceil(4), ..turns };
        row(report, &what, 1.6, values(ours, &rival, Sender::BULK, turns).await?);
    }
    for kind in [TCP, ICMP, SNMP].into_iter().filter(|_| options.wants(Part::Network)) {
        checks(program, kind, turns, &rival, report).await?;
    }
    Ok(())
}

/// Returns the end-to-end rates in values per second, for Elpis and for Zabbix fed by `sender`.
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
        let rate = end_to_end::measure(&load, sender.values, time, stored, &rival.db, &servers).await?;
        drop(server);
        rival.forget_values().await?;
        Ok(rate)
    };
    let trappers =
        quickest("values/s", async |trappers| theirs(trappers, turns.seconds.div_ceil(2)).await).await?;
    turns.take("values/s", ours, async || theirs(trappers, turns.seconds).await).await
}

/// Compares the results stored per second for one check type, with more checks due than can be stored.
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
        println!("{:.0} us of CPU per result", cpu_s * 1e6 / results.max(1.0));
        let failed = rival.failed().await;
        ensure!((failed as f64) <= results / 100.0, "{failed} of Zabbix's {} checks failed", kind.name);
        Ok::<_, anyhow::Error>(results / took_s)
    };
    let what = format!("{} results/s", kind.name);
    let processes = quickest(&what, async |processes| theirs(processes, short).await).await?;
    let ours = async || world.measure(program, turns.seconds, &[]).await;
    let rates = turns.take(&what, ours, async || theirs(processes, turns.seconds).await).await?;
    row(report, &format!("{} results stored", kind.name), 1.5, rates);
    Ok(())
}
