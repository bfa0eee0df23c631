//! Incoming reports: their origin, their parsed content and their deduplication keys.

use super::built_in;
use super::deferred::Permit;
use super::parts::Parts;
use super::sources::{Receipt, SourceReport};
use aws_lc_rs::digest;
use elpis_agentxml::{AgentReport, PackedReport, ReportItem, ReportModule};
use elpis_monitor::Shard;
use elpis_monitor::self_monitoring::Measurement;
use elpis_regex::Budget;
use elpis_source_api::{ClusterReport, Report};
use elpis_tentacle::spool::{Entry, Header};

/// An incoming report, with its content or parse error.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) whence: Whence,
    /// The name shown to users, normally the file name.
    pub(super) name: String,
    /// Receive time in Unix milliseconds.
    pub(super) received_ms: i64,
    /// The report's key, or the key of the current part if the report is split.
    pub(super) key: Key,
    pub(super) content: Result<PackedReport, Bad>,
    /// Size of the content in bytes.
    pub(super) bytes: usize,
    pub(super) parts: Option<Box<Parts>>,
    /// The regex step budget that is left for the remaining values.
    pub(super) budget: Budget,
    pub(super) permit: Option<Permit>,
    /// Present only in a genuine report of the built-in agent.
    pub(super) measurements: Option<Vec<Measurement>>,
}

/// The origin of a report, which determines how it is acknowledged.
#[derive(Debug)]
pub(super) enum Whence {
    /// A spool entry, and whether it was already forwarded from another shard.
    File(Entry, bool),
    /// A delivery from a source.
    Source(Receipt),
}

/// The reason why a report is rejected.
#[derive(Clone, Debug, Default)]
pub(super) struct Bad {
    pub(super) why: String,
    pub(super) line: Option<usize>,
    /// The agent's name, if it could be read from the report.
    pub(super) agent: Option<String>,
}

/// The deduplication keys of a report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key {
    /// The report's unique key, which makes its transaction idempotent.
    pub(super) own: [u8; 32],
    /// A hash of only the name and content, for a report without a timestamp. A report with the same hash may
    /// be a retry, or the next report of an agent whose values have not changed.
    pub(super) content: Option<[u8; 32]>,
}

impl Key {
    /// Returns the unique key and, if present, the content key.
    pub(super) fn all(&self) -> impl Iterator<Item = [u8; 32]> + use<> {
        [Some(self.own), self.content].into_iter().flatten()
    }
}

impl Parsed {
    pub(super) fn of_file(
        entry: Entry,
        header: &Header,
        content: Result<PackedReport, Bad>,
        bytes: usize,
    ) -> Parsed {
        let mut key = [0; 32];
        for (byte, at) in key.iter_mut().zip((0..64).step_by(2)) {
            let digits = header.key.get(at..at + 2).unwrap_or_default();
            *byte = u8::from_str_radix(digits, 16).unwrap_or(0);
        }
        let key = match &content {
            Ok(report) if !report.has_time() => {
                Key { own: sha(&[&key, &header.receive_ms.to_be_bytes()]), content: Some(key) }
            }
            _ => Key { own: key, content: None },
        };
        let received = header.receive_ms.div_euclid(1000);
        let parts = content.as_ref().ok().and_then(|report| Parts::of(report, key, received));
        Parsed {
            whence: Whence::File(entry, header.forwarded),
            name: header.name.clone(),
            received_ms: header.receive_ms,
            key: parts.as_ref().map_or(key, |parts| parts.key()),
            content,
            bytes,
            parts,
            budget: Budget::default(),
            permit: None,
            measurements: None,
        }
    }

    /// Creates a rejected report for a spool entry that is corrupt.
    pub(super) fn damaged(entry: Entry, why: String) -> Parsed {
        let key = Key { own: sha(&[format!("damaged {}", entry.id).as_bytes()]), content: None };
        Parsed {
            name: format!("{}.entry", entry.id),
            received_ms: entry.id.receive_ms,
            whence: Whence::File(entry, false),
            key,
            content: Err(Bad { why, ..Bad::default() }),
            bytes: 0,
            parts: None,
            budget: Budget::default(),
            permit: None,
            measurements: None,
        }
    }

    /// Converts a report from a source. `run` is the source's random run id.
    pub(super) fn of_source(receipt: Receipt, run: &[u8; 16], given: SourceReport, now_ms: i64) -> Parsed {
        match given {
            SourceReport::Agent(report) => Parsed::of_named_values(receipt, run, report, now_ms),
            SourceReport::Cluster(ClusterReport { number, time, measurements }) => {
                let mut parsed =
                    Parsed::of_named_values(receipt, run, Report { number, ..Report::default() }, now_ms);
                parsed.key.own[..built_in::KEY_PREFIX.len()].copy_from_slice(built_in::KEY_PREFIX);
                Parsed {
                    content: Ok(built_in::report(time, &measurements)),
                    measurements: Some(measurements),
                    ..parsed
                }
            }
        }
    }

    fn of_named_values(receipt: Receipt, run: &[u8; 16], given: Report, now_ms: i64) -> Parsed {
        let own = sha(&[run, &given.number.to_be_bytes()]);
        let bytes = given.values.iter().map(|value| value.module.len() + value.value.len()).sum();
        let modules = given.values.into_iter().map(|value| ReportModule {
            name: value.module,
            module_type: value.module_type,
            tags: Vec::new(),
            items: vec![ReportItem { value: value.value, timestamp: None }],
        });
        let attributes = [("agent_name", given.agent), ("timestamp", given.time.to_string())];
        let content = AgentReport {
            attributes: attributes.map(|(name, value)| (name.to_owned(), value)).into(),
            modules: modules.collect(),
            ..AgentReport::default()
        };
        Parsed {
            name: format!("from {}", receipt.source()),
            received_ms: now_ms,
            whence: Whence::Source(receipt),
            key: Key { own, content: None },
            content: Ok(PackedReport::from(&content)),
            bytes,
            parts: None,
            budget: Budget::default(),
            permit: None,
            measurements: None,
        }
    }

    /// Returns the key of the whole report.
    pub(super) fn report_key(&self) -> Key {
        self.parts.as_ref().map_or(self.key, |parts| parts.report_key)
    }

    /// Returns every key under which the report or its current part may already be committed.
    pub(super) fn keys(&self) -> impl Iterator<Item = [u8; 32]> + use<> {
        let whole = self.report_key();
        whole.all().chain(Some(self.key.own).filter(|part| *part != whole.own))
    }

    /// Advances to the next part. Returns `false` if there is none.
    pub(super) fn advance(&mut self) -> bool {
        let Some(parts) = &mut self.parts else { return false };
        let has_next = parts.advance();
        self.key = parts.key();
        has_next
    }

    /// Returns the shard that the report was routed to.
    pub(super) fn shard(&self) -> u16 {
        match (&self.whence, &self.content) {
            (Whence::File(entry, _), _) => entry.shard,
            (Whence::Source(_), content) => {
                let name = content.as_ref().ok().and_then(|report| report.agent_name().ok());
                name.map_or(0, |name| Shard::of_agent(name.trim_end()).number())
            }
        }
    }

    /// Returns the agent's name, if known.
    pub(super) fn agent(&self) -> Option<&str> {
        let name = match &self.content {
            Ok(report) => report.agent_name().ok(),
            Err(bad) => bad.agent.as_deref(),
        };
        name.map(str::trim_end)
    }

    /// Returns the number of values in the report.
    pub(super) fn values(&self) -> usize {
        self.content.as_ref().map_or(0, PackedReport::values)
    }
}

pub(super) fn sha(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = digest::Context::new(&digest::SHA256);
    parts.iter().for_each(|part| context.update(part));
    let mut key = [0; 32];
    key.copy_from_slice(context.finish().as_ref());
    key
}
