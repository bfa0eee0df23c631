//! The messages exchanged between a source and the data server.

use elpis_monitor::check::confirmation::NetworkFailure;
use elpis_monitor::check::metrics::{Extent, Series, SeriesTraits};
use elpis_monitor::check::push::Call;
use elpis_monitor::plugin::output::CheckDetails;
use elpis_monitor::self_monitoring::{AGENT_NAME, Measurement, Observation};
use elpis_monitor::{AgentId, Check, ModuleId, ModuleType};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The protocol version. Both sides also accept [`OLDEST_VERSION`], for rolling updates. The encoding depends on the order
/// of variants and fields, so a new version may only append variants.
pub const VERSION: u16 = 4;
/// The version of the previous release.
pub const OLDEST_VERSION: u16 = 3;
/// The first version with [`Reading::DescribedScrape`].
const DESCRIBED_SCRAPE_VERSION: u16 = 4;

/// A message from a source to the data server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToDataServer<'a> {
    /// The first message. Its encoding must be the same in all versions.
    Hello {
        /// The version that the source offers.
        version: u16,
        /// The type of source, as it appears in logs.
        source: Cow<'a, str>,
        /// The name of the source's node.
        node: Cow<'a, str>,
        /// A random ID that differs for each process. Report numbers are unique within it.
        run: [u8; 16],
    },
    /// Sets the shards whose checks this source runs, replacing the previous set.
    #[serde(rename = "Wants")]
    Subscribe(Cow<'a, [u16]>),
    /// A delivery of readings, in order for each module.
    Readings {
        /// Identifies the delivery in the data server's response.
        number: u64,
        /// The delivered readings.
        readings: Cow<'a, [Reading]>,
    },
    /// The complete list of long-running checks that are still in progress. Their missing results must not be
    /// treated as a lack of data.
    #[serde(rename = "UnderWay")]
    InProgress(Cow<'a, [(u16, ModuleId)]>),
    /// The response to [`ToSource::Leaving`] and [`ToSource::Recall`]: the source has sent its readings of these shards.
    Finished(Cow<'a, [u16]>),
    /// Declares the names of the check types that this source runs. It must precede [`Self::Subscribe`]. Unknown
    /// names are ignored. Added in version 2.
    CheckTypes(Vec<Cow<'a, str>>),
    /// Like [`Self::Subscribe`], and also offers to run checks that are pinned to the source's node. The source must
    /// then send [`Self::InProgress`] every second, which serves as its heartbeat. Added in version 2.
    SubscribeWithPins {
        /// The shards whose unpinned checks this source runs.
        shards: Cow<'a, [u16]>,
        /// The shards whose pinned checks this source offers to run.
        pinned: Cow<'a, [u16]>,
    },
    /// Responses to [`ToSource::Repeat`] on the same connection. They are never redelivered. Added in version 3.
    Repeated(Vec<RepeatResult>),
    /// The state of the poller that this connection represents. It must precede the subscription. Sites exist only after
    /// an update has finished, so no data server of an earlier version receives this variant or the next three.
    Poller(PollerState),
    /// Asks for a poller of a site to process a request. The data server replies with [`ToSource::SiteResponse`], as often as
    /// the poller does. Closing the connection ends the request.
    SiteRequest {
        /// The site's name.
        site: String,
        /// The request, which only the poller decodes.
        payload: Vec<u8>,
    },
    /// A poller's response to the [`ToSource::PollerRequest`] with this number.
    PollerResponse(u64, Vec<u8>),
    /// Further input for this connection's [`ToDataServer::SiteRequest`].
    SiteInput(Vec<u8>),
}

/// What a data server must know about a poller besides its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PollerState {
    /// The number of pollers that its site has, including those that are not connected.
    pub site_pollers: usize,
    /// Whether it is delivering results from its buffer, which later ones may already have superseded.
    pub has_backlog: bool,
    /// Whether it is also catching up, so that it is worth waiting for its current results.
    pub is_replaying: bool,
}

/// A message from the data server to a source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToSource {
    /// The first message.
    Welcome {
        /// The lower of the offered version and the data server's [`VERSION`].
        version: u16,
    },
    /// The data server now accepts readings for these shards.
    #[serde(rename = "Judges")]
    Accepting(Vec<u16>),
    /// These shards are moving away. The source must reply with [`ToDataServer::Finished`], and keep later readings
    /// for the next owner.
    Leaving(Vec<u16>),
    /// The complete check assignments of these shards.
    Shards(Vec<(u16, Vec<AgentChecks>)>),
    /// The current check assignments of these agents. An empty list means that the agent no longer has any
    /// checks.
    Agents(Vec<AgentChecks>),
    /// The delivery with this number has been committed to the database.
    #[serde(rename = "Taken")]
    Committed(u64),
    /// The delivery with this number must be resent, because some of its readings now belong to another data
    /// server.
    #[serde(rename = "Back")]
    Redeliver(u64),
    /// The source must run these checks once, now, and reply with [`ToDataServer::Repeated`]. Added in version 3.
    Repeat(Vec<RepeatRequest>),
    /// Another source is about to get the checks of these shards, and its results would make earlier ones look like
    /// duplicates. The source must deliver those that it has and reply with [`ToDataServer::Finished`]. Added in
    /// version 3.
    Recall(Vec<u16>),
    /// A poller's results for these modules were discarded, because they belong to another site.
    Refused(Vec<ModuleId>),
    /// The poller must process this request, and reply with [`ToDataServer::PollerResponse`] and the same number.
    PollerRequest(u64, Vec<u8>),
    /// The name and the response of the poller that has processed a [`ToDataServer::SiteRequest`], or why none has.
    SiteResponse(Result<(String, Vec<u8>), String>),
    /// Nobody waits for the [`ToSource::PollerRequest`] with this number any more.
    PollerRequestEnded(u64),
    /// Further input for the [`ToSource::PollerRequest`] with this number.
    PollerRequestInput(u64, Vec<u8>),
}

/// A request to run a check once, outside its schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RepeatRequest {
    /// Identifies the request in the response, together with the shard.
    pub id: u64,
    /// The shard of the module's agent.
    pub shard: u16,
    /// The agent's main address.
    pub address: String,
    /// The check to run.
    pub assignment: CheckAssignment,
}

/// The response to a [`RepeatRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RepeatResult {
    /// The request's ID.
    pub id: u64,
    /// The request's shard.
    pub shard: u16,
    /// `None` if the source declined, because it is busy, stalled, stopping or without a lease.
    pub outcome: Option<RepeatOutcome>,
}

/// The result of a repeated check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RepeatOutcome {
    /// The value as text, or the reason why there is none.
    pub found: Result<String, String>,
    /// A note about the value. May be empty.
    pub note: String,
    /// A plugin's status and performance data.
    pub details: Option<Box<CheckDetails>>,
    /// Present if the check failed because of a network error.
    pub failure: Option<NetworkFailure>,
}

/// The checks of one agent, with the agent details that a source needs to run them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgentChecks {
    /// The agent's ID.
    pub agent: AgentId,
    /// The agent's shard.
    pub shard: u16,
    /// The agent's main address.
    pub address: String,
    /// The checks to run.
    pub checks: Vec<CheckAssignment>,
}

/// A check that is assigned to a source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckAssignment {
    /// The module's ID.
    pub module: ModuleId,
    /// The module's type.
    pub module_type: ModuleType,
    /// Interval between two slots, in seconds.
    pub interval_s: u32,
    /// The latest recorded slot, in Unix seconds.
    pub last_slot: i64,
    /// The check's target and parameters.
    pub check: Check,
}

/// Data that a source has collected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reading {
    /// The result of a check that the data server assigned.
    Check(CheckResult),
    /// Values for an agent that is identified by name.
    Report(Report),
    /// Self-monitoring data. A data server of an earlier version closes the connection when it receives this
    /// variant.
    Cluster(ClusterReport),
    /// The result of a check, with a plugin's status and performance data. Added in version 2.
    DetailedCheck(CheckResult, Box<CheckDetails>),
    /// The result of a trap rule. Traps are stored only after an update has finished, so no data server of an earlier
    /// version receives this variant.
    TrapAlert(TrapAlertUpdate),
    /// The values of derived modules. They can be defined only after an update has finished, so no data server of an
    /// earlier version receives this variant.
    Derived(DerivedReport),
    /// The result of a check that failed because of a network error, which another node may not have. Added in
    /// version 3.
    FailedCheck(CheckResult, Option<Box<CheckDetails>>, TimedFailure),
    /// The result of a metrics check, with the series that are not encoded as part of its details. Added in version 3.
    Scrape(CheckResult, Box<CheckDetails>, Vec<Series>),
    /// What a client has sent to the console. That is accepted only after an update has finished, so no data server of an
    /// earlier version receives this variant.
    Pushed(Box<Pushed>),
    /// Like [`Self::Scrape`], with what the data server needs to interpret a series that vanishes. Added in version 4.
    DescribedScrape(CheckResult, Box<CheckDetails>, Vec<(Series, SeriesTraits)>, Extent),
    /// A report that an agent has sent to a poller. Sites exist only after an update has finished, so no data server of an
    /// earlier version receives this variant.
    File(Box<ReportFile>),
}

/// A software agent's report, as it was sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReportFile {
    /// The agent's name, which selects the shard. It is that in the content, to which a gateway may have added the site.
    pub agent: String,
    /// The file's name.
    pub name: String,
    /// When the poller received it, in Unix milliseconds.
    pub received_ms: i64,
    /// The file's content.
    pub content: Vec<u8>,
}

/// A call of a push URL, or values from the API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pushed {
    /// A random number that deduplicates it, also across connections.
    pub key: [u8; 16],
    /// The agent's name.
    pub agent: String,
    /// When the console received it, in Unix milliseconds.
    pub time_ms: i64,
    /// What the client sent.
    pub content: PushedContent,
}

/// The content of [`Pushed`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PushedContent {
    /// A call for this push check.
    Call(ModuleId, Call),
    /// Values, which are processed like an agent's report.
    Values(Vec<PushedValue>),
}

/// A value from the API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PushedValue {
    /// The module and its value.
    pub value: NamedValue,
    /// The unit to use if the module has to be created.
    pub unit: String,
    /// Time of measurement, in Unix seconds; `None` = when it was received.
    pub time: Option<i64>,
}

/// A network failure, and when it was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedFailure {
    /// How far the request got.
    pub kind: NetworkFailure,
    /// The end of the run, in Unix seconds of cluster time. A run that waited for its turn ends long after its slot.
    pub ended_at: i64,
}

impl Reading {
    /// Creates the reading for a check's result.
    pub fn of_check(
        result: CheckResult,
        details: Option<Box<CheckDetails>>,
        failure: Option<TimedFailure>,
    ) -> Reading {
        match (details, failure) {
            (details, Some(failure)) => Reading::FailedCheck(result, details, failure),
            (Some(mut details), None) => match details.extent.take() {
                None => Reading::DetailedCheck(result, details),
                Some(extent) => {
                    let with_traits = |mut series: Series| {
                        let traits = std::mem::take(&mut series.traits);
                        (series, traits)
                    };
                    let series = std::mem::take(&mut details.series).into_iter().map(with_traits).collect();
                    Reading::DescribedScrape(result, details, series, extent)
                }
            },
            (None, None) => Reading::Check(result),
        }
    }

    /// Returns the result, if this is the reading of a check.
    pub fn check_result(&self) -> Option<&CheckResult> {
        match self {
            Reading::Check(result)
            | Reading::DetailedCheck(result, _)
            | Reading::FailedCheck(result, ..)
            | Reading::Scrape(result, ..)
            | Reading::DescribedScrape(result, ..) => Some(result),
            Reading::Report(_)
            | Reading::Cluster(_)
            | Reading::TrapAlert(_)
            | Reading::Derived(_)
            | Reading::Pushed(_)
            | Reading::File(_) => None,
        }
    }

    /// Moves the times of a poller's reading by this many seconds, because its clock was wrong.
    pub fn shift(&mut self, seconds: i64) {
        match self {
            Reading::FailedCheck(.., failure) => failure.ended_at += seconds,
            Reading::File(file) => file.received_ms += seconds * 1000,
            _ => {}
        }
        if let Some(result) = self.check_result_mut() {
            result.slot += seconds;
        }
    }

    /// Like [`Reading::check_result`], for changing it.
    pub fn check_result_mut(&mut self) -> Option<&mut CheckResult> {
        match self {
            Reading::Check(result)
            | Reading::DetailedCheck(result, _)
            | Reading::FailedCheck(result, ..)
            | Reading::Scrape(result, ..)
            | Reading::DescribedScrape(result, ..) => Some(result),
            _ => None,
        }
    }

    /// Returns for how many ordinary readings this one counts in the limits of queues and messages.
    pub fn weight(&self) -> usize {
        const VALUES_PER_READING: usize = 8;
        let values = match self {
            Reading::Scrape(_, _, series) => series.len(),
            Reading::DescribedScrape(_, _, series, _) => series.len(),
            Reading::Pushed(pushed) => match &pushed.content {
                PushedContent::Call(..) => 0,
                // A text can be as large as several numbers.
                PushedContent::Values(all) => all.iter().map(|one| 1 + one.value.value.len() / 1_000).sum(),
            },
            Reading::File(file) => file.content.len() / 250,
            _ => 0,
        };
        1 + values / VALUES_PER_READING
    }

    /// Returns a copy that a data server with this protocol version can decode.
    pub(crate) fn for_version(&self, version: u16) -> Reading {
        match self.clone() {
            Reading::DescribedScrape(result, details, series, _) if version < DESCRIBED_SCRAPE_VERSION => {
                let values = series.into_iter().filter(|(_, traits)| !traits.is_unmet);
                Reading::Scrape(result, details, values.map(|(series, _)| series).collect())
            }
            other => other,
        }
    }

    /// Returns the shard that the reading belongs to.
    pub fn shard(&self) -> u16 {
        match self {
            Reading::Check(result)
            | Reading::DetailedCheck(result, _)
            | Reading::FailedCheck(result, ..)
            | Reading::Scrape(result, ..)
            | Reading::DescribedScrape(result, ..) => result.shard,
            Reading::Pushed(pushed) => elpis_monitor::Shard::of_agent(&pushed.agent).number(),
            Reading::File(file) => elpis_monitor::Shard::of_agent(&file.agent).number(),
            Reading::Report(report) => elpis_monitor::Shard::of_agent(&report.agent).number(),
            Reading::TrapAlert(update) => elpis_monitor::Shard::of_agent(&update.agent).number(),
            Reading::Derived(report) => elpis_monitor::Shard::of_agent(&report.agent).number(),
            Reading::Cluster(_) => elpis_monitor::Shard::of_agent(AGENT_NAME).number(),
        }
    }
}

/// The result of a check. It is deduplicated by its slot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckResult {
    /// The ID of the checked module.
    pub module: ModuleId,
    /// The shard of the module's agent.
    pub shard: u16,
    /// The scheduled time that this result belongs to, in Unix seconds.
    pub slot: i64,
    /// Whether a user requested this run.
    pub forced: bool,
    /// The value as text, or the reason why there is none.
    pub found: Result<String, String>,
    /// A note about the value. May be empty.
    pub note: String,
}

/// Values for an agent that is identified by name. Missing agents and modules are created as they are for an
/// XML report. The report is deduplicated by its number.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The report's number, unique within the source's run.
    pub number: u64,
    /// The agent's name.
    pub agent: String,
    /// Time of measurement, in Unix seconds.
    pub time: i64,
    /// The agent's values.
    pub values: Vec<NamedValue>,
}

/// A complete report of the built-in agent. It is deduplicated by its number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterReport {
    /// The report's number, unique within the source's run.
    pub number: u64,
    /// Time of measurement, in Unix seconds.
    pub time: i64,
    /// One entry for each module that currently applies.
    pub measurements: Vec<Measurement>,
}

/// A new status and text for the module of a trap alert, which is created if necessary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TrapAlertUpdate {
    /// Identifies the update in the whole cluster, for deduplication.
    pub key: (u64, i64),
    /// The agent's name.
    pub agent: String,
    /// The module's name.
    pub module: String,
    /// The module's new status.
    pub status: elpis_monitor::Status,
    /// The module's new value.
    pub text: String,
}

/// New values for the derived modules of one agent. The report is deduplicated by its number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DerivedReport {
    /// The report's number, unique within the source's run.
    pub number: u64,
    /// The agent's name.
    pub agent: String,
    /// Time of the calculation, in Unix seconds.
    pub time: i64,
    /// One entry for each module that has a new value.
    pub values: Vec<DerivedValue>,
}

/// The calculated value of a derived module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DerivedValue {
    /// The module's ID.
    pub module: ModuleId,
    /// The value, or that there is none.
    pub observation: Observation,
    /// The module's status text. May be empty.
    pub note: String,
}

/// A value for a module that is identified by name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NamedValue {
    /// The module's name.
    pub module: String,
    /// The type to use if the module has to be created. Empty means `generic_data`.
    pub module_type: String,
    /// The value as text.
    pub value: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scrape_is_described_only_to_data_servers_that_can_decode_that() {
        let result = CheckResult {
            module: ModuleId(1),
            shard: 2,
            slot: 3,
            forced: false,
            found: Ok("1".to_owned()),
            note: String::new(),
        };
        let defaults = Default::default();
        let plain =
            Series { name: "a".to_owned(), value: Some(1.0), defaults, traits: SeriesTraits::default() };
        let traits = SeriesTraits {
            is_short_lived: true,
            description: "b".to_owned(),
            members: 2,
            has_lazy_members: true,
            is_unmet: false,
        };
        let unmet = SeriesTraits { is_unmet: true, ..traits.clone() };
        let series =
            [&traits, &unmet].map(|traits| Series { traits: traits.clone(), ..plain.clone() }).to_vec();
        let details = CheckDetails { series, extent: Some(Extent::Down), ..CheckDetails::default() };
        let reading = Reading::of_check(result.clone(), Some(Box::new(details)), None);
        let expected = [
            Reading::DescribedScrape(
                result.clone(),
                Box::default(),
                vec![(plain.clone(), traits), (plain.clone(), unmet)],
                Extent::Down,
            ),
            Reading::Scrape(result, Box::default(), vec![plain]),
        ];
        assert_eq!([4, 3].map(|version| reading.for_version(version)), expected);
    }
}
