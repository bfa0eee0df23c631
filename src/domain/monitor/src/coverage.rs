//! Coverage gaps: what nobody would be notified of (docs/how-to/coverage.md).
//!
//! To add a gap, give it a [`Cause`], and a [`GapKind`] if none fits, and report it in `survey.rs`. Lists, filters,
//! counts and dismissals follow from these.

mod cause;
mod changes;
mod inventory;
mod rules;
mod survey;
#[cfg(test)]
mod tests;

pub use cause::{Cause, GapKind, Unnotified};
pub use changes::Change;
pub use inventory::{ChannelFacts, Host, Inventory, Limit, ModuleFacts};
pub use survey::{Survey, survey};

use crate::{AgentId, GroupId};
use std::sync::Arc;

/// Days after which a disabled or muted object is a gap.
pub const LONG_DAYS: u32 = 7;

/// The type of object that has a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[allow(missing_docs)] // self-explanatory
pub enum ObjectType {
    Cluster,
    Group,
    Rule,
    Channel,
    Downtime,
    Agent,
    Module,
}

impl ObjectType {
    /// All types.
    pub const ALL: [ObjectType; 7] = {
        use ObjectType::*;
        [Cluster, Group, Rule, Channel, Downtime, Agent, Module]
    };

    /// Returns the name by which the type is stored and transmitted.
    pub fn as_str(self) -> &'static str {
        match self {
            ObjectType::Cluster => "cluster",
            ObjectType::Group => "group",
            ObjectType::Rule => "rule",
            ObjectType::Channel => "channel",
            ObjectType::Downtime => "downtime",
            ObjectType::Agent => "agent",
            ObjectType::Module => "module",
        }
    }

    /// Returns the type with this name.
    pub fn from_name(name: &str) -> Option<ObjectType> {
        ObjectType::ALL.into_iter().find(|one| one.as_str() == name)
    }
}

/// An object's type and ID. The cluster has the ID 0.
pub type Object = (ObjectType, u32);

/// A state of an object whose beginning is recorded nowhere else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mark {
    /// The object is disabled.
    Disabled,
    /// The object is muted, a rule on standby, or an active downtime.
    Muted,
    /// The channel has delivered a notification. The mark outlasts the notification log.
    Delivered,
    /// The module is older than an update that may have given its settings another effect. A migration sets the mark.
    PredatesUpdate,
}

impl Mark {
    /// Returns the name by which the mark is stored.
    pub fn as_str(self) -> &'static str {
        match self {
            Mark::Disabled => "disabled",
            Mark::Muted => "muted",
            Mark::Delivered => "delivered",
            Mark::PredatesUpdate => "predates_update",
        }
    }

    /// Returns the mark with this name.
    pub fn from_name(name: &str) -> Option<Mark> {
        [Mark::Disabled, Mark::Muted, Mark::Delivered, Mark::PredatesUpdate]
            .into_iter()
            .find(|one| one.as_str() == name)
    }
}

/// Identifies a gap. It has no names, so it survives renames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GapId {
    /// The kind of gap. An object has at most one of each.
    pub kind: GapKind,
    /// The object that has it.
    pub object: Object,
}

impl GapId {
    /// Parses an ID such as `muted.agent.7`.
    pub fn parse(text: &str) -> Option<GapId> {
        let (kind, rest) = text.split_once('.')?;
        let (object_type, id) = rest.split_once('.')?;
        let object = (ObjectType::from_name(object_type)?, id.parse().ok()?);
        Some(GapId { kind: GapKind::from_name(kind)?, object })
    }
}

impl std::fmt::Display for GapId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}.{}", self.kind.as_str(), self.object.0.as_str(), self.object.1)
    }
}

/// The agent that a gap belongs to.
#[derive(Debug, PartialEq, Eq)]
pub struct GapAgent {
    /// Its ID.
    pub id: AgentId,
    /// Its name.
    pub name: String,
    /// Its display name.
    pub alias: String,
}

/// Something that nobody would be notified of.
#[derive(Clone, Debug, PartialEq)]
pub struct Gap {
    /// What is wrong.
    pub cause: Cause,
    /// The object that has the gap.
    pub object: Object,
    /// The object's name, or an agent's alias. The cluster has none.
    pub name: Box<str>,
    /// The group whose users may see the gap; 0 = only those of all groups.
    pub group: GroupId,
    /// The agent, if the object is one or is a module.
    pub agent: Option<Arc<GapAgent>>,
    /// The particulars, such as a remark or the entries that match nothing; may be empty.
    pub detail: Box<str>,
    /// Whether the particulars are the remark of a plugin.
    pub is_plugin: bool,
    /// When the gap began, in Unix seconds; 0 = unknown.
    pub since: i64,
}

impl Gap {
    /// Returns the gap's ID.
    pub fn id(&self) -> GapId {
        GapId { kind: self.cause.kind(), object: self.object }
    }

    /// Returns the name of the module that has the gap, if one does.
    pub fn module(&self) -> Option<&str> {
        (self.object.0 == ObjectType::Module).then_some(&*self.name)
    }

    /// Returns what tells this gap from another one with the same ID, which a dismissal must not hide.
    pub fn fingerprint(&self) -> String {
        use crate::MissingData::{Discarded, LimitReached, NoSeries};
        let particulars = match self.cause {
            // Its detail names the latest agent that was refused.
            Cause::Limit(limit) if self.agent.is_none() => limit.to_string(),
            Cause::Limit(_) | Cause::UnmatchedEntries | Cause::InvalidCondition | Cause::OpenMapping => {
                self.detail.to_string()
            }
            // The numbers in a remark change with each run.
            Cause::Missing(NoSeries | LimitReached | Discarded) => {
                self.detail.replace(|c: char| c.is_ascii_digit(), "")
            }
            _ => String::new(),
        };
        format!("{} {particulars}", self.cause.key())
    }
}
