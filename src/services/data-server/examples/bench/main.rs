//! `make bench`: measures how many values per second the data server and the network server store, compared
//! with what the database can do.
//!
//! The servers are real Elpis processes. The node daemon is a fake that assigns all shards to them. The
//! database is a private MariaDB instance with durable settings on the same machine, so all components share
//! the same cores.
#![allow(clippy::unwrap_used, clippy::expect_used)] // developer tool

mod cluster;
mod compare;
mod data;
mod database;
mod end_to_end;
mod export;
#[allow(dead_code)] // the remaining items are used by the tests
#[path = "../../tests/data_server/fake_node.rs"]
mod fake;
mod fleet;
mod housekeeping;
mod jobs;
mod load;
mod memory;
mod network;
mod null_server;
mod overload;
mod page_latency;
mod pages;
mod process;
mod progress;
mod raw_sql;
mod remote;
mod replication;
#[allow(dead_code)] // the remaining items are used by `make proof`
#[path = "../../../../../tests/examples/proof/report.rs"]
mod report;
mod reporting;
mod reports;
mod scoped_pages;
mod seed;
mod setup;
#[path = "../../tests/data_server/fake_snmp_agent.rs"]
mod snmp;
mod storage;
mod sustained;
mod tentacle;
#[allow(dead_code)] // the remaining items are used by the system tests
#[path = "../../../../../tests/tests/system/support/terminal.rs"]
mod terminal;
mod traps;
mod versus_zabbix;
mod web;
mod zabbix;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use report::Report;
use setup::Setup;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

/// The same allocator as Elpis uses, because the baseline servers run inside this program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Reports from the spool to committed samples, compared with raw SQL
    Data,
    /// Texts that change with every report, with and without a day of them stored
    Texts,
    /// Reports over Tentacle, one connection per report
    Tentacle,
    /// Reports over Tentacle with TLS
    Tls,
    /// Reports over Tentacle with replication to a second node
    Copies,
    /// End to end, from agent connections to committed samples
    Whole,
    /// Data server overhead of alerts on 10 % of the modules
    Alerts,
    /// Data server slowdown while every sample is exported
    Export,
    /// Data server slowdown while old samples are archived or downsampled
    Past,
    /// Rate of stored TCP, ICMP and SNMP results
    Network,
    /// Rate of stored results and false problems with two and four times the peak rate due, and the recovery
    Overload,
    /// Rate of stored web checks beside the Prometheus blackbox exporter, and their delay while some hang
    Web,
    /// Lost traps at 5,000 a second, with and without a flooding device
    Traps,
    /// Remote SSH sessions: time to the prompt, delay per keystroke, and 50 terminals with one stalled client
    Remote,
    /// Overhead of the run history
    Ledger,
    /// Memory usage of the Tentacle, data and network servers with 100,000 modules
    Memory,
    /// Console pages with 100,000 modules
    Pages,
    /// Server time of list and detail pages with 100,000 modules and 5,000 problems
    PageLatency,
    /// An SLA report, its PDF file and a dashboard, with 100,000 modules
    Reporting,
    /// Server time of pages for a user with 3 of 500 groups, among 1,000 users and 100,000 modules
    ScopedPages,
    /// Overhead of the database proxy and of semi-synchronous replicas
    Database,
    /// Disk space per sample, a one-year graph, statistics of 5,000 modules and SQL queries, on a one-node cluster
    Storage,
    /// CPU time, bytes written and memory while scraping 1,000 exporters, beside Prometheus and VictoriaMetrics. Takes
    /// over two hours, and runs only if it is named
    Fleet,
    /// Three nodes with 2,000,000 modules that are reported every minute, before and after one is killed. Needs 12 GiB of
    /// memory, and runs only if it is named
    Sustained,
}

/// Measures the throughput of the servers. Exits with code 1 if a target is missed.
#[derive(Debug, Parser)]
struct Options {
    /// Run only these parts
    #[arg(long, value_enum)]
    part: Vec<Part>,
    /// The program under test
    #[arg(long, default_value = "target/release/elpis")]
    program: PathBuf,
    /// Baseline build to measure alternately with the program under test; prints ratios and ignores the
    /// targets. Specify zabbix to compare the parts whole, data and network with Debian's Zabbix server
    #[arg(long, value_name = "PROGRAM|zabbix")]
    against: Option<PathBuf>,
    /// Store reports in an empty database, instead of one that has a day of samples
    #[arg(long)]
    empty: bool,
    /// Number of rounds for each side of a comparison
    #[arg(long, default_value_t = 3)]
    turns: u32,
    /// Reports per agent (1,000 agents), with all values changing; the database part uses half as many
    #[arg(long, default_value_t = 40)]
    files: u32,
    /// Measurement time per check type, in seconds
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Hourly compaction cycles that the fleet part measures; with 0, it measures for --seconds without compaction
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=24))]
    cycles: u32,
    /// Cluster sizes that the fleet part measures
    #[arg(long, value_enum, default_values = ["1", "3"])]
    nodes: Vec<fleet::Nodes>,
    /// Agents of the sustained part, each with 20 modules
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    agents: u32,
    /// Also write the results to this file as JSON
    #[arg(long)]
    json: Option<PathBuf>,
    /// Run as the null Tentacle server on this address
    #[arg(long, hide = true)]
    answer: Option<SocketAddr>,
    /// Directory for the null server's certificate
    #[arg(long, hide = true)]
    certificates: Option<PathBuf>,
}

impl Options {
    fn setup<'a>(&self, program: &'a Path) -> Setup<'a> {
        Setup { program, is_aged: !self.empty }
    }

    fn is_selected(&self, part: Part) -> bool {
        (self.part.is_empty() && ![Part::Fleet, Part::Sustained].contains(&part)) || self.part.contains(&part)
    }
}

fn main() -> Result<ExitCode> {
    let options = Options::parse();
    let runtime = tokio::runtime::Runtime::new()?;
    if let Some(address) = options.answer {
        runtime.block_on(null_server::serve(address, options.certificates.as_deref()))?;
        return Ok(ExitCode::SUCCESS);
    }
    let program = resolve_program(&options.program)?;
    let started = Instant::now();
    let Some(against) = &options.against else {
        let mut report = Report::default();
        runtime.block_on(measure(&options, &program, &mut report))?;
        return report.close(started.elapsed(), options.json.as_deref());
    };
    if against == Path::new("zabbix") {
        zabbix::ensure_installed()?;
        let mut report = Report::default();
        runtime.block_on(versus_zabbix::run(&options, &program, &mut report))?;
        return report.close(started.elapsed(), options.json.as_deref());
    }
    ensure!(
        options.json.is_none(),
        "--json cannot be used with a baseline build: it records results against targets, and a \
         comparison has none"
    );
    let against = resolve_program(against)?;
    let (mut baseline_reports, mut current_reports) = (Vec::new(), Vec::new());
    for round in 1..=options.turns {
        for (name, program, reports) in [
            ("baseline build", &against, &mut baseline_reports),
            ("this build", &program, &mut current_reports),
        ] {
            println!("\n== round {round} of {}: {name}", options.turns);
            let mut report = Report::default();
            runtime.block_on(measure(&options, program, &mut report))?;
            reports.push(report);
        }
    }
    compare::print(&baseline_reports, &current_reports);
    Ok(ExitCode::SUCCESS)
}

fn resolve_program(program: &Path) -> Result<PathBuf> {
    std::fs::canonicalize(program)
        .with_context(|| format!("{} was not found; run `make build` first", program.display()))
}

async fn measure(options: &Options, program: &Path, report: &mut Report) -> Result<()> {
    let setup = options.setup(program);
    let selected = |part| options.is_selected(part);
    if selected(Part::Data) {
        data::run(setup, options.files, report).await?;
    }
    if selected(Part::Texts) {
        data::run_texts(setup, options.files / 2, report).await?;
    }
    if selected(Part::Tentacle) {
        tentacle::run(program, options.seconds, report).await?;
    }
    if selected(Part::Tls) {
        tentacle::run_tls(program, options.seconds, report).await?;
    }
    if selected(Part::Copies) {
        replication::run(program, options.seconds, report).await?;
    }
    if selected(Part::Whole) {
        end_to_end::run(setup, options.seconds, report).await?;
    }
    if selected(Part::Alerts) {
        data::run_alerts(setup, options.files / 2, report).await?;
    }
    if selected(Part::Export) {
        export::run(setup, options.files / 2, report).await?;
    }
    if selected(Part::Past) {
        housekeeping::run(setup, options.files / 2, report).await?;
    }
    if selected(Part::Network) {
        network::run(program, options.seconds, report).await?;
    }
    if selected(Part::Overload) {
        overload::run(program, options.seconds, report).await?;
    }
    if selected(Part::Web) {
        web::run(program, options.seconds, report).await?;
    }
    if selected(Part::Traps) {
        traps::run(program, report).await?;
    }
    if selected(Part::Remote) {
        remote::run(program, report).await?;
    }
    if selected(Part::Ledger) {
        network::run_history_overhead(program, options.seconds, report).await?;
    }
    if selected(Part::Memory) {
        memory::run(program, report).await?;
    }
    if selected(Part::Pages) {
        pages::run(program, options.seconds, report).await?;
    }
    if selected(Part::PageLatency) {
        page_latency::run(program, report).await?;
    }
    if selected(Part::Reporting) {
        reporting::run(program, report).await?;
    }
    if selected(Part::ScopedPages) {
        scoped_pages::run(program, report).await?;
    }
    if selected(Part::Database) {
        database::run(setup, options.files / 2, report).await?;
    }
    if selected(Part::Storage) {
        storage::run(program, report).await?;
    }
    if selected(Part::Sustained) {
        Box::pin(sustained::run(program, options.agents, report)).await?;
    }
    if selected(Part::Fleet) {
        for &nodes in &options.nodes {
            Box::pin(fleet::run(program, nodes, (options.cycles, options.seconds), report)).await?;
        }
    }
    Ok(())
}
