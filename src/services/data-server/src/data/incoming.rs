//! Incoming reports: their origin, their parsed content and their deduplication keys.

use super::admission::Sender;
use super::built_in;
use super::convert::report_interval;
use super::deferred::Permit;
use super::report_keys::{KeyForm, ReportKeys, written_time};
use super::report_split::ReportParts;
use super::site_intake::LateResults;
use super::sources::{Receipt, SourceReport};
use aws_lc_rs::digest;
use elpis_agentxml::{AgentReport, Limits, PackedReport, ReportItem, ReportModule, extract_agent_name};
use elpis_monitor::check::push::Call;
use elpis_monitor::self_monitoring::Measurement;
use elpis_monitor::site::{forwarded_name, site_of};
use elpis_monitor::{ModuleId, Shard};
use elpis_regex::Budget;
use elpis_source_api::{
    ClusterReport, DerivedReport, DerivedValue, Pushed, PushedContent, PushedValue, Report, ReportFile,
    TrapAlertUpdate,
};
use elpis_store::admission::HeldReport;
use elpis_tentacle::spool::{Entry, Header};
use std::collections::HashMap;
use std::sync::Arc;

/// Follows the site in the name of a forwarded report, so that a held one keeps it. No file's own name has this character.
const SITE_SEPARATOR: char = '/';

/// An incoming report, with its content or parse error.
#[derive(Debug)]
pub(super) struct IncomingReport {
    pub(super) origin: Origin,
    /// The name shown to users, normally the file name.
    pub(super) name: String,
    /// Receive time in Unix milliseconds.
    pub(super) received_ms: i64,
    /// The report's key, or the key of the current part if the report is split.
    pub(super) key: ReportKeys,
    pub(super) content: Result<PackedReport, Rejection>,
    /// The file as received, in case it must be held. Empty unless the report is from the spool or a poller.
    pub(super) file: Vec<u8>,
    pub(super) sender: Sender,
    /// A hash of a signed report without its file name, which the signature does not cover. It is recorded only
    /// if the report is accepted or held, so that a rejected report can be sent again under another name.
    pub(super) signed_key: Option<[u8; 32]>,
    /// The reason why the agent that this report creates does not join the group that it reports.
    pub(super) group_notice: Option<String>,
    /// Size of the content in bytes.
    pub(super) bytes: usize,
    pub(super) parts: Option<Box<ReportParts>>,
    /// The regex step budget that is left for the remaining values.
    pub(super) budget: Budget,
    pub(super) permit: Option<Permit>,
    /// Present only in a genuine report of the built-in agent.
    pub(super) measurements: Option<Vec<Measurement>>,
    /// Present only if this is an update from a trap rule. The content then names only the agent.
    pub(super) trap_alert: Option<Box<TrapAlertUpdate>>,
    /// Present only if these are values of derived modules, with their time. The content then names only the agent.
    pub(super) derived: Option<Box<(i64, Vec<DerivedValue>)>>,
    /// Present only if this is a call of a push check. The content then names only the agent.
    pub(super) push_call: Option<Box<(ModuleId, Call)>>,
    /// Present only if a poller has forwarded the report.
    pub(super) forwarded: Option<Box<Forwarded>>,
    /// Present only if these are results of checks that later ones have overtaken. The content then names only the agent.
    pub(super) late_results: Option<Box<LateResults>>,
}

/// Where a report was forwarded from, and for whom.
#[derive(Debug)]
pub(super) struct Forwarded {
    pub(super) site: String,
    /// The agent's name, which replaces that in the content.
    pub(super) agent: String,
}

/// The origin of a report, which determines how it is acknowledged.
#[derive(Debug)]
pub(super) enum Origin {
    /// A spool entry, and whether it was already forwarded from another shard.
    Spool(Entry, bool),
    /// A delivery from a source.
    Source(Receipt),
    /// A held report that was released. No more are released while `_releasing` is alive.
    Held { id: u64, agent: String, _releasing: Arc<()> },
}

/// The reason why a report is rejected.
#[derive(Clone, Debug)]
pub(super) struct Rejection {
    pub(super) reason: String,
    pub(super) line: Option<usize>,
    /// The agent's name, if it could be read from the report.
    pub(super) agent: Option<String>,
    /// Whether the report has crashed the data server repeatedly.
    pub(super) is_quarantined: bool,
}

impl Rejection {
    pub(super) fn new(reason: String, agent: Option<String>) -> Rejection {
        Rejection { reason, line: None, agent, is_quarantined: false }
    }

    pub(super) fn quarantined(agent: Option<String>) -> Rejection {
        let reason = "it was being processed during two crashes of the data server and is quarantined in the spool's bad/ folder";
        Rejection { is_quarantined: true, ..Rejection::new(reason.to_owned(), agent) }
    }
}

/// Verifies the signature of a report file, if it has one, and parses it.
pub(super) fn read_file(file: &[u8]) -> (Sender, Result<PackedReport, Rejection>) {
    let (report, signature) = elpis_agent_protocol::report::verify(file);
    let sender = signature.map_or(Sender::Anonymous, |key| key.map_or(Sender::BadSignature, Sender::Signed));
    let content = elpis_agentxml::read(report, &Limits::default()).map_err(|error| Rejection {
        reason: error.to_string(),
        line: error.line(),
        is_quarantined: false,
        agent: extract_agent_name(report),
    });
    (sender, content)
}

impl IncomingReport {
    pub(super) fn from_spool(
        entry: Entry,
        header: &Header,
        parsed: (Sender, Result<PackedReport, Rejection>),
        file: Vec<u8>,
    ) -> IncomingReport {
        let mut key = [0; 32];
        for (byte, at) in key.iter_mut().zip((0..64).step_by(2)) {
            let digits = header.key.get(at..at + 2).unwrap_or_default();
            *byte = u8::from_str_radix(digits, 16).unwrap_or(0);
        }
        let origin = Origin::Spool(entry, header.forwarded);
        IncomingReport::from_file(origin, (header.name.clone(), key, header.receive_ms), parsed, file)
    }

    /// Parses a report that a poller has forwarded.
    fn from_poller(receipt: Receipt, file: ReportFile) -> IncomingReport {
        let ReportFile { agent, name, received_ms, content } = file;
        let site = site_of(receipt.node()).to_owned();
        let (sender, parsed) = read_file(&content);
        let is_agent = |own: &str| own == agent || forwarded_name(own, &site) == agent;
        let parsed = match parsed {
            Ok(report) if report.agent_name().is_ok_and(|own| is_agent(own.trim_end())) => Ok(report),
            Ok(_) => {
                Err(Rejection::new("its agent_name is missing or wrong".to_owned(), Some(agent.clone())))
            }
            Err(rejection) => Err(Rejection { agent: Some(agent.clone()), ..rejection }),
        };
        let name = format!("{site}{SITE_SEPARATOR}{name}");
        let key = sha256(&[name.as_bytes(), b"\0", &content]);
        IncomingReport {
            forwarded: Some(Box::new(Forwarded { site, agent })),
            ..IncomingReport::from_file(
                Origin::Source(receipt),
                (name, key, received_ms),
                (sender, parsed),
                content,
            )
        }
    }

    /// Wraps the results of an agent's checks that arrive after later ones.
    pub(super) fn from_late_results(
        receipt: Receipt,
        agent: String,
        results: LateResults,
        now_ms: i64,
    ) -> IncomingReport {
        let slots = results.values.iter().flat_map(|(module, reading)| [module.0.into(), reading.time]);
        let unique = sha256(&[b"\0late results", &Vec::from_iter(slots.flat_map(i64::to_be_bytes))]);
        IncomingReport {
            bytes: results.values.iter().map(|(_, reading)| reading.raw.len()).sum(),
            late_results: Some(Box::new(results)),
            ..IncomingReport::from_values(
                receipt,
                unique,
                (agent, now_ms.div_euclid(1000)),
                Vec::new(),
                now_ms,
            )
        }
    }

    /// `key` is the hash of the file's name and content.
    fn from_file(
        origin: Origin,
        (name, key, received_ms): (String, [u8; 32], i64),
        (sender, content): (Sender, Result<PackedReport, Rejection>),
        file: Vec<u8>,
    ) -> IncomingReport {
        let is_signed = matches!(sender, Sender::Signed(_));
        let signed_key = (is_signed && content.as_ref().is_ok_and(PackedReport::has_timestamp))
            .then(|| sha256(&[b"\0signed", &file]));
        let received = received_ms.div_euclid(1000);
        let key = match &content {
            Ok(report) if !report.has_timestamp() => ReportKeys {
                unique: sha256(&[&key, &received_ms.to_be_bytes()]),
                content: Some(key),
                time: Some(received),
                interval_s: report_interval(report),
            },
            _ => ReportKeys::new(key, content.as_ref().ok().and_then(written_time)),
        };
        let parts = content.as_ref().ok().and_then(|report| ReportParts::split(report, key, received));
        IncomingReport {
            origin,
            name,
            received_ms,
            key: parts.as_ref().map_or(key, |parts| parts.key()),
            content,
            bytes: file.len(),
            file,
            sender,
            signed_key,
            group_notice: None,
            parts,
            budget: Budget::default(),
            permit: None,
            measurements: None,
            trap_alert: None,
            derived: None,
            push_call: None,
            forwarded: None,
            late_results: None,
        }
    }

    /// Parses a held report. Its original key was committed when it was held, so it gets a new one.
    pub(super) fn from_held(id: u64, held: HeldReport, releasing: Arc<()>) -> IncomingReport {
        let (sender, content) = read_file(&held.content);
        let content = content.map_err(|rejection| Rejection { agent: Some(held.agent.clone()), ..rejection });
        let key =
            ReportKeys::new(sha256(&[&held.key, b"released"]), content.as_ref().ok().and_then(written_time));
        let received = held.received_ms.div_euclid(1000);
        let parts = content.as_ref().ok().and_then(|report| ReportParts::split(report, key, received));
        let site = held.file_name.split_once(SITE_SEPARATOR).map(|(site, _)| site.to_owned());
        let forwarded = site.map(|site| Box::new(Forwarded { site, agent: held.agent.clone() }));
        IncomingReport {
            origin: Origin::Held { id, agent: held.agent, _releasing: releasing },
            name: held.file_name,
            received_ms: held.received_ms,
            key: parts.as_ref().map_or(key, |parts| parts.key()),
            content,
            bytes: held.content.len(),
            file: Vec::new(),
            sender,
            signed_key: None,
            group_notice: None,
            parts,
            budget: Budget::default(),
            permit: None,
            measurements: None,
            trap_alert: None,
            derived: None,
            push_call: None,
            forwarded,
            late_results: None,
        }
    }

    /// Creates a rejected report for a spool entry that is corrupt.
    pub(super) fn damaged(entry: Entry, reason: String) -> IncomingReport {
        let key = ReportKeys::new(sha256(&[format!("damaged {}", entry.id).as_bytes()]), None);
        IncomingReport {
            name: format!("{}.entry", entry.id),
            received_ms: entry.id.receive_ms,
            origin: Origin::Spool(entry, false),
            key,
            content: Err(Rejection::new(reason, None)),
            bytes: 0,
            file: Vec::new(),
            sender: Sender::Anonymous,
            signed_key: None,
            group_notice: None,
            parts: None,
            budget: Budget::default(),
            permit: None,
            measurements: None,
            trap_alert: None,
            derived: None,
            push_call: None,
            forwarded: None,
            late_results: None,
        }
    }

    /// Converts a report from a source. `run` is the source's random run id.
    pub(super) fn from_source(
        receipt: Receipt,
        run: &[u8; 16],
        input: SourceReport,
        now_ms: i64,
    ) -> IncomingReport {
        match input {
            SourceReport::Agent(report) => IncomingReport::from_named_values(receipt, run, report, now_ms),
            SourceReport::TrapAlert(update) => {
                let header = Report {
                    agent: update.agent.clone(),
                    time: now_ms.div_euclid(1000),
                    ..Report::default()
                };
                // The key does not depend on the run, because another node may repeat the update.
                let unique =
                    sha256(&[b"\0trap alert", &update.key.0.to_be_bytes(), &update.key.1.to_be_bytes()]);
                IncomingReport {
                    key: ReportKeys::new(unique, Some(update.key.1 / 1000)),
                    bytes: update.module.len() + update.text.len(),
                    trap_alert: Some(Box::new(update)),
                    ..IncomingReport::from_named_values(receipt, run, header, now_ms)
                }
            }
            SourceReport::Derived(DerivedReport { number, agent, time, values }) => {
                let header = Report { number, agent, time, values: Vec::new() };
                IncomingReport {
                    bytes: values.iter().map(|value| size_of::<DerivedValue>() + value.note.len()).sum(),
                    derived: Some(Box::new((time, values))),
                    ..IncomingReport::from_named_values(receipt, run, header, now_ms)
                }
            }
            SourceReport::File(file) => IncomingReport::from_poller(receipt, *file),
            SourceReport::Pushed(pushed) => IncomingReport::from_pushed(receipt, *pushed),
            SourceReport::Cluster(ClusterReport { number, time, measurements }) => {
                let mut parsed = IncomingReport::from_named_values(
                    receipt,
                    run,
                    Report { number, ..Report::default() },
                    now_ms,
                );
                parsed.key.unique[..built_in::KEY_PREFIX.len()].copy_from_slice(built_in::KEY_PREFIX);
                parsed.key.time = None;
                IncomingReport {
                    content: Ok(built_in::build_report(time, &measurements)),
                    measurements: Some(measurements),
                    ..parsed
                }
            }
        }
    }

    fn from_pushed(receipt: Receipt, pushed: Pushed) -> IncomingReport {
        let Pushed { key, agent, time_ms, content } = pushed;
        let (values, push_call) = match content {
            PushedContent::Call(check, call) => (Vec::new(), Some(Box::new((check, call)))),
            PushedContent::Values(values) => (values, None),
        };
        // The key does not depend on the run, because the console opens another connection after a failover.
        let unique = sha256(&[b"\0pushed", &key]);
        let report =
            IncomingReport::from_values(receipt, unique, (agent, time_ms.div_euclid(1000)), values, time_ms);
        IncomingReport {
            bytes: report.bytes + push_call.as_ref().map_or(0, |call| call.1.output.len()),
            push_call,
            ..report
        }
    }

    fn from_named_values(receipt: Receipt, run: &[u8; 16], input: Report, now_ms: i64) -> IncomingReport {
        let unique = sha256(&[run, &input.number.to_be_bytes()]);
        let values =
            input.values.into_iter().map(|value| PushedValue { value, unit: String::new(), time: None });
        IncomingReport::from_values(receipt, unique, (input.agent, input.time), values.collect(), now_ms)
    }

    fn from_values(
        receipt: Receipt,
        unique: [u8; 32],
        (agent, time): (String, i64),
        values: Vec<PushedValue>,
        received_ms: i64,
    ) -> IncomingReport {
        let bytes = values.iter().map(|one| one.value.module.len() + one.value.value.len()).sum();
        // The values of one module form a data list.
        let (mut modules, mut indexes) = (Vec::<ReportModule>::new(), HashMap::new());
        for PushedValue { value, unit, time } in values {
            let index = *indexes.entry(value.module.clone()).or_insert(modules.len());
            if index == modules.len() {
                let tags = Vec::from_iter((!unit.is_empty()).then(|| ("unit".into(), unit)));
                modules.push(ReportModule {
                    name: value.module,
                    module_type: value.module_type,
                    tags,
                    items: Vec::new(),
                });
            }
            modules[index]
                .items
                .push(ReportItem { value: value.value, timestamp: time.map(|time| time.to_string()) });
        }
        let attributes = [("agent_name", agent), ("timestamp", time.to_string())];
        let content = AgentReport {
            attributes: attributes.map(|(name, value)| (name.to_owned(), value)).into(),
            modules,
            ..AgentReport::default()
        };
        IncomingReport {
            name: format!("from {}", receipt.source()),
            received_ms,
            origin: Origin::Source(receipt),
            key: ReportKeys::new(unique, Some(time)),
            content: Ok(PackedReport::from(&content)),
            bytes,
            file: Vec::new(),
            sender: Sender::Cluster,
            signed_key: None,
            group_notice: None,
            parts: None,
            budget: Budget::default(),
            permit: None,
            measurements: None,
            trap_alert: None,
            derived: None,
            push_call: None,
            forwarded: None,
            late_results: None,
        }
    }

    /// Returns the key of the whole report.
    pub(super) fn report_key(&self) -> ReportKeys {
        self.parts.as_ref().map_or(self.key, |parts| parts.report_key)
    }

    /// Returns every key under which the report or its current part may already be committed.
    pub(super) fn keys(&self) -> impl Iterator<Item = KeyForm> + use<> {
        let whole = self.report_key();
        let part = Some(self.key).filter(|part| part.unique != whole.unique);
        [Some(whole), part, self.signed_keys()].into_iter().flatten().flat_map(ReportKeys::possible_forms)
    }

    /// Returns the keys that a signed report shares with its copies under other names.
    pub(super) fn signed_keys(&self) -> Option<ReportKeys> {
        Some(ReportKeys::new(self.signed_key?, self.key.time))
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
        match &self.origin {
            Origin::Spool(entry, _) => entry.shard,
            Origin::Source(_) | Origin::Held { .. } => {
                self.agent().map_or(0, |name| Shard::of_agent(name).number())
            }
        }
    }

    /// Returns the agent's name, if known.
    pub(super) fn agent(&self) -> Option<&str> {
        let name = match (&self.forwarded, &self.content) {
            (Some(forwarded), _) => Some(forwarded.agent.as_str()),
            (None, Ok(report)) => report.agent_name().ok(),
            (None, Err(rejection)) => rejection.agent.as_deref(),
        };
        name.map(str::trim_end)
    }

    /// Returns the number of values in the report.
    pub(super) fn value_count(&self) -> usize {
        self.content.as_ref().map_or(0, PackedReport::value_count)
    }
}

pub(super) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = digest::Context::new(&digest::SHA256);
    parts.iter().for_each(|part| context.update(part));
    let mut key = [0; 32];
    key.copy_from_slice(context.finish().as_ref());
    key
}
