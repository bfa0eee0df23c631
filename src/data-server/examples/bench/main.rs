//! `make bench`: how much a data server and a network server store in a second, against what the database can do.
//!
//! The servers are real processes of the product; the node agent is a fake that gives them all shards. The database is
//! a private MariaDB with durable settings on the same machine, so that all of it shares the cores.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a tool for developers

mod answering;
mod bare;
mod compare;
mod copies;
mod cost;
mod data;
#[allow(dead_code)] // the tests use the rest
#[path = "../../tests/data_server/fake.rs"]
mod fake;
mod files;
mod load;
mod memory;
mod network;
mod pages;
mod past;
mod process;
mod progress;
#[allow(dead_code)] // `make proof` uses the rest
#[path = "../../../../tests/examples/proof/report.rs"]
mod report;
mod rival;
#[path = "../../tests/data_server/snmp.rs"]
mod snmp;
mod tentacle;
mod whole;
mod zabbix;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use report::Report;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

/// The product's: servers that it is measured by run in this program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Files from the spool to committed samples, against bare statements
    Data,
    /// Agents' files over Tentacle, a connection each
    Tentacle,
    /// The same over TLS
    Tls,
    /// The same with a second copy on another node
    Copies,
    /// From the agents' connections to committed samples
    Whole,
    /// What alerts on a tenth of the modules cost a data server
    Alerts,
    /// What a data server loses while old samples move, or are thinned out
    Past,
    /// TCP, ICMP and SNMP results stored
    Network,
    /// What the run ledger costs
    Ledger,
    /// Tentacle, data and network server with 100,000 modules
    Memory,
    /// Pages of the console with as many
    Pages,
    /// What the database gate and acknowledging replicas cost
    Database,
}

/// Measures how much the servers store in a second; exit code 1 when a bar is missed.
#[derive(Debug, Parser)]
struct Options {
    /// Only these parts
    #[arg(long, value_enum)]
    part: Vec<Part>,
    /// The program under test
    #[arg(long, default_value = "target/release/elpis")]
    program: PathBuf,
    /// Another program, measured in turns with the first: prints ratios, and looks at no bar. Or the word zabbix: parts
    /// whole, data and network against Debian's Zabbix server
    #[arg(long, value_name = "PROGRAM|zabbix")]
    against: Option<PathBuf>,
    /// Turns of each of the two
    #[arg(long, default_value_t = 3)]
    turns: u32,
    /// Files of each of the 1,000 agents, all values changing; part database: half as many
    #[arg(long, default_value_t = 40)]
    files: u32,
    /// Seconds a kind of check is measured
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Also write the figures as JSON here
    #[arg(long)]
    json: Option<PathBuf>,
    /// Be the server that only answers, on this address
    #[arg(long, hide = true)]
    answer: Option<SocketAddr>,
    /// Folder of its certificate
    #[arg(long, hide = true)]
    certificates: Option<PathBuf>,
}

impl Options {
    fn wants(&self, part: Part) -> bool {
        self.part.is_empty() || self.part.contains(&part)
    }
}

fn main() -> Result<ExitCode> {
    let options = Options::parse();
    let runtime = tokio::runtime::Runtime::new()?;
    if let Some(address) = options.answer {
        runtime.block_on(answering::serve(address, options.certificates.as_deref()))?;
        return Ok(ExitCode::SUCCESS);
    }
    let program = found(&options.program)?;
    let begin = Instant::now();
    let Some(against) = &options.against else {
        let mut report = Report::default();
        runtime.block_on(measure(&options, &program, &mut report))?;
        return report.close(begin.elapsed(), options.json.as_deref());
    };
    if against == Path::new("zabbix") {
        zabbix::is_installed()?;
        let mut report = Report::default();
        runtime.block_on(rival::run(&options, &program, &mut report))?;
        return report.close(begin.elapsed(), options.json.as_deref());
    }
    ensure!(
        options.json.is_none(),
        "--json holds figures against their bars; with another program there are none"
    );
    let against = found(against)?;
    let (mut theirs, mut ours) = (Vec::new(), Vec::new());
    for turn in 1..=options.turns {
        for (name, program, reports) in
            [("the other one", &against, &mut theirs), ("this one", &program, &mut ours)]
        {
            println!("\n== turn {turn} of {}: {name}", options.turns);
            let mut report = Report::default();
            runtime.block_on(measure(&options, program, &mut report))?;
            reports.push(report);
        }
    }
    compare::print(&theirs, &ours);
    Ok(ExitCode::SUCCESS)
}

fn found(program: &Path) -> Result<PathBuf> {
    std::fs::canonicalize(program)
        .with_context(|| format!("{} is not built; `make build` makes it", program.display()))
}

async fn measure(options: &Options, program: &Path, report: &mut Report) -> Result<()> {
    let wanted = |part| options.wants(part);
    if wanted(Part::Data) {
        data::run(program, options.files, report).await?;
    }
    if wanted(Part::Tentacle) {
        tentacle::run(program, options.seconds, report).await?;
    }
    if wanted(Part::Tls) {
        tentacle::tls(program, options.seconds, report).await?;
    }
    if wanted(Part::Copies) {
        copies::run(program, options.seconds, report).await?;
    }
    if wanted(Part::Whole) {
        whole::run(program, options.seconds, report).await?;
    }
    if wanted(Part::Alerts) {
        data::alerts(program, options.files / 2, report).await?;
    }
    if wanted(Part::Past) {
        past::run(program, options.files / 2, report).await?;
    }
    if wanted(Part::Network) {
        network::run(program, options.seconds, report).await?;
    }
    if wanted(Part::Ledger) {
        network::ledger(program, options.seconds, report).await?;
    }
    if wanted(Part::Memory) {
        memory::run(program, report).await?;
    }
    if wanted(Part::Pages) {
        pages::run(program, options.seconds, report).await?;
    }
    if wanted(Part::Database) {
        cost::run(program, options.files / 2, report).await?;
    }
    Ok(())
}
