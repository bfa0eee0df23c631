//! Generates agent reports and fills a spool with them.

use crate::fake::ME;
use anyhow::Result;
use elpis_monitor::Shard;
use elpis_tentacle::spool::{Intake, Limits, Spool};
use std::fmt::Write as _;
use std::path::Path;

pub(crate) const AGENTS: u32 = 1_000;
pub(crate) const MODULES: u32 = 20;
/// Age of the first report's timestamp. Each further report of an agent is a minute newer.
pub(crate) const FIRST_REPORT_AGE_S: i64 = 80_000;
pub(crate) const TEXT_PREFIX: &str = "Last run has ended, elapsed time ";
/// Number of threads that fill the spool. Several are needed because each blocks on disk writes.
const FILL_THREADS: u32 = 16;

/// What the modules of a report measure.
#[derive(Clone, Copy)]
pub(crate) enum Values {
    Numbers,
    Texts,
}

/// A spool in the format that the Tentacle server writes.
pub(crate) struct BenchSpool {
    intake: Intake,
    /// Number of reports per agent written so far. It also determines their timestamps.
    rounds: u32,
    pub(crate) first_s: i64,
    pub(crate) values: Values,
    /// Whether to write each spool entry to its own file.
    uses_entry_files: bool,
}

impl BenchSpool {
    pub(crate) fn open(dir: &Path, first_s: i64) -> Result<BenchSpool> {
        let intake = Intake::open(Spool::open(dir, Limits::default())?, ME)?;
        intake.spool().set_readiness(&(0..4096).map(|shard| (shard, 1)).collect())?;
        Ok(BenchSpool { intake, rounds: 0, first_s, values: Values::Numbers, uses_entry_files: false })
    }

    /// Writes `rounds` reports per agent, in each of which `changing` modules have a new value. Returns the
    /// number of reports.
    pub(crate) fn fill(&mut self, rounds: u32, changing: u32) -> Result<u64> {
        let first = self.rounds;
        let spool = &*self;
        let results = std::thread::scope(|scope| {
            let fill = |thread: u32| {
                move || -> Result<()> {
                    for round in first..first + rounds {
                        for agent in (thread..AGENTS).step_by(FILL_THREADS as usize) {
                            spool.accept(agent, round, changing)?;
                        }
                    }
                    Ok(())
                }
            };
            let threads: Vec<_> = (0..FILL_THREADS).map(|thread| scope.spawn(fill(thread))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect::<Result<Vec<()>>>()
        });
        results?;
        self.rounds += rounds;
        if self.uses_entry_files {
            self.write_entry_files()?;
        }
        Ok(u64::from(rounds) * u64::from(AGENTS))
    }

    fn accept(&self, agent: u32, round: u32, changing: u32) -> Result<()> {
        let name = format!("bench-{agent:04}");
        let timestamp = self.first_s + i64::from(round) * 60;
        let xml = typed_report_xml(self.values, &name, timestamp, round, changing);
        let shard = Shard::of_agent(&name).number();
        let now_ms = jiff::Timestamp::now().as_millisecond();
        self.intake.accept(&format!("{name}.{timestamp}.data"), xml.as_bytes(), shard, now_ms)?;
        Ok(())
    }

    /// Writes each entry to its own file, for older builds that do not read the journal.
    pub(crate) fn write_entry_files(&mut self) -> Result<()> {
        self.uses_entry_files = true;
        Ok(self.intake.clean_up(true)?)
    }

    /// Deletes the entries that were handed over to the data server, as the Tentacle server does.
    pub(crate) fn clear(&self) -> Result<()> {
        self.intake.delete_all(&self.intake.spool().done_entries()?)?;
        Ok(self.intake.clean_up(true)?)
    }
}

/// Returns a report in the format that a software agent writes.
pub(crate) fn report_xml(agent: &str, timestamp: i64, round: u32, changing: u32) -> String {
    typed_report_xml(Values::Numbers, agent, timestamp, round, changing)
}

fn typed_report_xml(values: Values, agent: &str, timestamp: i64, round: u32, changing: u32) -> String {
    let (module_type, prefix) = match values {
        Values::Numbers => ("generic_data", ""),
        Values::Texts => ("generic_data_string", TEXT_PREFIX),
    };
    let mut text = String::with_capacity(8 << 10);
    let _ = write!(
        text,
        "<?xml version='1.0' encoding='UTF-8'?>\n<agent_data description='' group='' os_name='Linux' \
         os_version='Debian GNU/Linux 12' interval='60' version='1' timestamp='{timestamp}' agent_name='{agent}' \
         agent_alias='{agent}' timezone_offset='0' address='10.0.0.1'>\n"
    );
    for module in 0..MODULES {
        let (whole, hundredths) = if module < changing { (round, module) } else { (7, 0) };
        let _ = write!(
            text,
            "<module>\n<name><![CDATA[module {module}]]></name>\n<description><![CDATA[A figure of the machine]]>\
             </description>\n<type><![CDATA[{module_type}]]></type>\n<unit><![CDATA[%]]></unit>\n\
             <min_warning>1000000</min_warning><max_warning>2000000</max_warning>\n\
             <data><![CDATA[{prefix}{whole}.{hundredths:02}]]></data>\n</module>\n"
        );
    }
    text.push_str("</agent_data>\n");
    text
}
