//! Measures Elpis and Zabbix alternately, with the same machine, database settings, senders and targets.

use crate::load::{Load, Protocol, SENDERS};
use crate::network::{Fixture, ICMP, SNMP, TARGETS, TCP, Workload};
use crate::report::{Report, percentile};
use crate::reports::MODULES;
use crate::setup::{Setup, shared_database};
use crate::zabbix::{Database, Processes, Sender};
use crate::{Options, Part, data, end_to_end};
use anyhow::{Result, ensure};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Zabbix process counts to try. The fastest is used for the comparison.
const PROCESS_COUNTS: [u32; 3] = [1, 5, 20];
/// Zabbix's check load as a multiple of Elpis's initial load. It exceeds what Zabbix can store for any check
/// type.
const ZABBIX_LOAD_FACTOR: u32 = 2;
/// Time for Zabbix to learn how many OIDs it can request from a device at once.
const WARM_UP: Duration = Duration::from_secs(10);

/// Duration and number of the measurement rounds.
#[derive(Clone, Copy, Debug)]
struct Rounds {
    seconds: u64,
    count: u32,
}

impl Rounds {
    /// Measures Elpis and Zabbix once per round, and returns the median rate of each.
    async fn measure(
        self,
        label: &str,
        mut elpis: impl AsyncFnMut() -> Result<f64>,
        mut zabbix: impl AsyncFnMut() -> Result<f64>,
    ) -> Result<[f64; 2]> {
        let mut rates = [Vec::new(), Vec::new()];
        for round in 1..=self.count {
            let (elpis_rate, zabbix_rate) = (elpis().await?, zabbix().await?);
            println!(
                "{label}, round {round} of {}: Elpis {elpis_rate:.0}, Zabbix {zabbix_rate:.0}",
                self.count
            );
            rates[0].push(elpis_rate);
            rates[1].push(zabbix_rate);
        }
        Ok(rates.map(|rates| percentile(&rates, 50.0)))
    }
}

/// Returns the process count with which Zabbix is fastest.
async fn fastest_process_count(label: &str, mut rate: impl AsyncFnMut(u32) -> Result<f64>) -> Result<u32> {
    let mut best = (0.0, PROCESS_COUNTS[0]);
    for processes in PROCESS_COUNTS {
        let rate = rate(processes).await?;
        println!("Zabbix, {label}, {processes} processes: {rate:.0}");
        if rate > best.0 {
            best = (rate, processes);
        }
    }
    Ok(best.1)
}

fn add_row(report: &mut Report, label: &str, target: f64, [elpis, zabbix]: [f64; 2]) {
    let ratio = elpis / zabbix;
    report.add_row(
        label,
        &format!("{target} x Zabbix"),
        format!("{elpis:.0} vs. {zabbix:.0} per second: {ratio:.1} x"),
        ratio >= target,
    );
}

/// Runs the selected comparisons.
pub(crate) async fn run(options: &Options, program: &Path, report: &mut Report) -> Result<()> {
    ensure!(
        [Part::Whole, Part::Data, Part::Network].into_iter().any(|part| options.is_selected(part)),
        "only the parts whole, data and network can be compared with Zabbix"
    );
    let rounds = Rounds { seconds: options.seconds, count: options.turns };
    let setup = options.setup(program);
    if options.is_selected(Part::Whole) {
        let elpis = async || end_to_end::measure_rate(setup, Duration::from_secs(rounds.seconds)).await;
        let label = format!(
            "agent values end to end, {MODULES} per connection, {SENDERS} concurrent senders, {}",
            setup.label()
        );
        let target = if setup.is_aged { 10.0 } else { 2.5 };
        add_row(report, &label, target, compare_ingest(elpis, setup, Sender::AGENTS, rounds).await?);
    }
    if options.is_selected(Part::Data) {
        let elpis = async || data::measure_rate(setup, options.files).await;
        let label = format!(
            "values from the spool vs. from senders with {} values per connection, {}",
            Sender::BULK.values,
            setup.label()
        );
        // Zabbix accepts values much faster than it stores them. A shorter run gives it about as many values
        // as the spool contains.
        let rounds = Rounds { seconds: rounds.seconds.div_ceil(4), ..rounds };
        add_row(report, &label, 1.6, compare_ingest(elpis, setup, Sender::BULK, rounds).await?);
    }
    if options.is_selected(Part::Network) {
        let zabbix_db = Database::create(shared_database(program).await?).await?;
        for workload in [TCP, ICMP, SNMP] {
            compare_checks(program, workload, rounds, &zabbix_db, report).await?;
        }
    }
    Ok(())
}

/// Returns the end-to-end rates in values per second, for Elpis and for Zabbix fed by `sender`.
async fn compare_ingest(
    elpis: impl AsyncFnMut() -> Result<f64>,
    setup: Setup<'_>,
    sender: Sender,
    rounds: Rounds,
) -> Result<[f64; 2]> {
    let zabbix_db = Database::create(setup.database().await?).await?;
    zabbix_db.add_hosts(sender).await?;
    let zabbix = async |trappers: u32, seconds: u64, keeps_history: bool| {
        let since = jiff::Timestamp::now().as_second();
        // Only the values of this round have a later second.
        sleep(Duration::from_secs(1)).await;
        let server =
            zabbix_db.start(sender.host_prefix, Processes { trappers, ..Processes::DEFAULT }).await?;
        let load = Load { address: server.address, protocol: Protocol::Zabbix, report: sender.report };
        let (duration, stored) =
            (Duration::from_secs(seconds), async || zabbix_db.count_last_item_values(sender, since).await);
        let servers = [("server", &server.process)];
        end_to_end::warm_up(&load, sender.values, &stored).await?;
        let (_, rate) =
            end_to_end::measure(&load, sender.values, duration, stored, &zabbix_db.db, &servers).await?;
        drop(server);
        if !keeps_history {
            zabbix_db.truncate_history().await?;
        }
        Ok(rate)
    };
    // Trappers do not write the history, so their number can be chosen before it is aged.
    let trappers = fastest_process_count("values/s", async |trappers| {
        zabbix(trappers, rounds.seconds.div_ceil(2), false).await
    })
    .await?;
    if setup.is_aged {
        zabbix_db.age(sender).await?;
    }
    rounds.measure("values/s", elpis, async || zabbix(trappers, rounds.seconds, setup.is_aged).await).await
}

/// Compares the results stored per second for one check type, with more checks due than can be stored.
async fn compare_checks(
    program: &Path,
    workload: Workload,
    rounds: Rounds,
    zabbix_db: &Database,
    report: &mut Report,
) -> Result<()> {
    let short_s = rounds.seconds.div_ceil(2);
    let mut fixture = Fixture::new(program, workload.spread(workload.modules_per_target), 1).await?;
    let (_, best) = fixture.find_max_rate(program, short_s).await?;
    if best < fixture.due_per_second() {
        fixture = Fixture::new(program, workload.spread(best / TARGETS), 1).await?;
    }
    zabbix_db
        .add_checks(workload.spread(ZABBIX_LOAD_FACTOR * workload.modules_per_target), fixture.port)
        .await?;
    let zabbix = async |processes: u32, seconds: u64| {
        let processes = Processes { pollers: processes, pingers: processes, ..Processes::DEFAULT };
        zabbix_db.truncate_history().await?;
        let server = zabbix_db.start(workload.name, processes).await?;
        sleep(WARM_UP).await;
        let (before, started, before_s) =
            (zabbix_db.count_values().await, Instant::now(), server.process.cpu_s());
        sleep(Duration::from_secs(seconds)).await;
        let (elapsed_s, cpu_s) = (started.elapsed().as_secs_f64(), server.process.cpu_s() - before_s);
        let results = (zabbix_db.count_values().await - before) as f64;
        println!("{:.0} us of CPU per result", cpu_s * 1e6 / results.max(1.0));
        let failed = zabbix_db.count_failures().await;
        ensure!((failed as f64) <= results / 100.0, "{failed} of Zabbix's {} checks failed", workload.name);
        Ok::<_, anyhow::Error>(results / elapsed_s)
    };
    let label = format!("{} results/s", workload.name);
    let processes = fastest_process_count(&label, async |processes| zabbix(processes, short_s).await).await?;
    let elpis = async || fixture.measure(program, rounds.seconds, &[]).await;
    let rates = rounds.measure(&label, elpis, async || zabbix(processes, rounds.seconds).await).await?;
    add_row(report, &format!("{} results stored", workload.name), 1.5, rates);
    Ok(())
}
