//! What travels between a source and the judge.

use elpis_monitor::self_monitoring::{AGENT_NAME, Measurement};
use elpis_monitor::{AgentId, Check, ModuleId, ModuleType};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Version of everything here; a peer with another one is refused with both numbers named.
pub const VERSION: u16 = 1;

/// From a source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToJudge<'a> {
    /// The first message.
    Hello {
        /// [`VERSION`].
        version: u16,
        /// Name of the kind of source, as in a log.
        source: Cow<'a, str>,
        /// Name of its node.
        node: Cow<'a, str>,
        /// Random, another one for each process: numbers of its reports count within it.
        run: [u8; 16],
    },
    /// The checks of these shards are this source's to run, and those of no others.
    Wants(Cow<'a, [u16]>),
    /// Readings, in order for each module.
    Readings {
        /// Names the delivery in its answer.
        number: u64,
        /// What was found.
        readings: Cow<'a, [Reading]>,
    },
    /// Checks that take long and are still under way, all of them each time: their silence says nothing.
    UnderWay(Cow<'a, [(u16, ModuleId)]>),
    /// Nothing more comes of these shards.
    Finished(Cow<'a, [u16]>),
}

/// From the judge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToSource {
    /// The first message.
    Welcome {
        /// [`VERSION`].
        version: u16,
    },
    /// Readings of these shards can be delivered from now on.
    Judges(Vec<u16>),
    /// These shards leave: finish what is under way, and say so.
    Leaving(Vec<u16>),
    /// All checks of these shards.
    Shards(Vec<(u16, Vec<AgentChecks>)>),
    /// All checks of these agents as they are now; without any, the agent has none any more.
    Agents(Vec<AgentChecks>),
    /// This delivery stands in the database.
    Taken(u64),
    /// Of this delivery something is judged elsewhere by now.
    Back(u64),
}

/// What a source has to know of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgentChecks {
    /// Which.
    pub agent: AgentId,
    /// Its shard.
    pub shard: u16,
    /// Its main address.
    pub address: String,
    /// Checks that are to run.
    pub checks: Vec<Order>,
}

/// A check to run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// Which.
    pub module: ModuleId,
    /// Its type.
    pub module_type: ModuleType,
    /// Seconds between two slots.
    pub interval_s: u32,
    /// Newest slot that is recorded, Unix seconds.
    pub last_slot: i64,
    /// What to ask, and whom.
    pub check: Check,
}

/// Something that was found out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reading {
    /// By a check that the judge gave.
    Check(Checked),
    /// By somebody who knows the agent by its name.
    Report(Report),
    /// By self-monitoring. A data server of an earlier version closes the connection when it receives one.
    Cluster(ClusterReport),
}

impl Reading {
    /// Where it is judged.
    pub fn shard(&self) -> u16 {
        match self {
            Reading::Check(checked) => checked.shard,
            Reading::Report(report) => elpis_monitor::Shard::of_agent(&report.agent).number(),
            Reading::Cluster(_) => elpis_monitor::Shard::of_agent(AGENT_NAME).number(),
        }
    }
}

/// The result of a check. Its slot makes it count once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Checked {
    /// Which check.
    pub module: ModuleId,
    /// Its agent's shard.
    pub shard: u16,
    /// The due time that it answers for, Unix seconds.
    pub slot: i64,
    /// A person asked for this run.
    pub forced: bool,
    /// The value as text, or why there is none.
    pub found: Result<String, String>,
    /// What is to be said of a value; may be empty.
    pub note: String,
}

/// Values of an agent by name. Who is not there yet is made as for an agent's file. Its number makes it count once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Unique within the source's run.
    pub number: u64,
    /// Name of the agent.
    pub agent: String,
    /// When it was found, Unix seconds.
    pub time: i64,
    /// Its values.
    pub values: Vec<Named>,
}

/// A complete report of the built-in agent. Its number makes it count once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterReport {
    /// Unique within the source's run.
    pub number: u64,
    /// When it was measured, Unix seconds.
    pub time: i64,
    /// One entry for each module that applies now.
    pub measurements: Vec<Measurement>,
}

/// A value by the name of its module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Named {
    /// Name of the module.
    pub module: String,
    /// Type that a new one gets, as `generic_data`; empty = that.
    pub module_type: String,
    /// The value as text.
    pub value: String,
}
