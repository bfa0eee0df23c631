//! What a survey needs to know about the cluster.

use super::{Change, Mark, Object};
use crate::alert::AlertingConfig;
use crate::check::plugin::RESULT_ID;
use crate::host::{ModuleOutline, Origin};
use crate::tags::ModuleRef;
use crate::{Agent, AgentId, GroupId, MissingData, ModuleId, ModuleType, Status, ValueKind};
use jiff::tz::TimeZone;
use std::collections::{HashMap, HashSet};

/// The objects of all groups.
#[derive(Debug)]
pub struct Inventory<'a> {
    /// The agents with their modules.
    pub hosts: Vec<Host<'a>>,
    /// The rules, downtimes and muted groups.
    pub alerting: AlertingConfig,
    /// The modules for which a rule, given by its ID, is disabled or on standby.
    pub rules_off: HashSet<(ModuleId, u32)>,
    /// The notification channels.
    pub channels: Vec<ChannelFacts>,
    /// The names of the groups.
    pub groups: HashMap<GroupId, String>,
    /// The limits that agent reports exceed.
    pub limits: Vec<Limit>,
    /// When each mark was first observed, in Unix seconds; 0 = before the records began.
    pub marks: HashMap<(Object, Mark), i64>,
    /// The modules whose settings an update has given another effect.
    pub changes: HashMap<ModuleId, Change>,
    /// While customers are separated, the names of the identity providers that have a mapping without a group.
    pub open_providers: Vec<String>,
    /// The time [`super::LONG_DAYS`] ago.
    pub long_ago: i64,
    /// Cluster time.
    pub now: i64,
    /// The cluster's time zone.
    pub zone: TimeZone,
}

/// An agent and its modules.
#[derive(Debug)]
pub struct Host<'a> {
    /// The agent, with its tags.
    pub agent: Agent,
    /// Its modules, including the disabled ones.
    pub modules: Vec<ModuleFacts<'a>>,
}

/// The settings and the state of a module, as far as gaps depend on them.
#[derive(Clone, Copy, Debug)]
pub struct ModuleFacts<'a> {
    /// Its ID.
    pub id: ModuleId,
    /// Its name, and its tags if a rule selects by them.
    pub names: ModuleRef<'a>,
    /// Its type.
    pub module_type: ModuleType,
    /// Whether it is a network check.
    pub is_check: bool,
    /// Whether it is calculated from other modules.
    pub is_derived: bool,
    /// Whether it is a service, whose members determine its status.
    pub is_service: bool,
    /// Whether it is disabled.
    pub is_disabled: bool,
    /// Whether it is muted.
    pub is_muted: bool,
    /// Whether it [turns unknown soon](ModuleOutline::is_regular) after its samples stop.
    pub is_regular: bool,
    /// Whether a check feeds it.
    pub is_fed: bool,
    /// The target of a check.
    pub target: &'a str,
    /// Whether it has a critical threshold, or a warning that escalates.
    pub has_critical_threshold: bool,
    /// Its status.
    pub status: Status,
    /// When it got that status, in Unix seconds.
    pub since: i64,
    /// Its remark, unless it is normal.
    pub remark: &'a str,
}

impl ModuleFacts<'_> {
    /// A report can also give any module a status, which is known only once it does.
    pub(super) fn can_turn_critical(&self) -> bool {
        let has_ended = matches!(
            MissingData::from_remark(self.remark),
            Some(MissingData::Retired | MissingData::Removed | MissingData::Dismissed)
        );
        !has_ended
            && (self.has_critical_threshold
                || self.is_service
                || self.status == Status::Critical
                || self.module_type.id() == RESULT_ID
                || matches!(self.module_type.kind(), ValueKind::Boolean | ValueKind::Log))
    }

    /// Returns whether the module turns critical when its target does not respond.
    pub(super) fn fails_when_silent(&self) -> bool {
        self.module_type == ModuleType::KEEP_ALIVE
            || self.is_check && self.module_type.kind() == ValueKind::Boolean
    }

    /// Returns whether the module turns unknown when its data stops.
    pub(super) fn times_out(&self) -> bool {
        let is_measured = !self.is_derived && !self.is_fed;
        is_measured && self.is_regular && !self.fails_when_silent() && !self.module_type.is_async()
    }

    /// Returns what the choice of a host's deciding modules depends on. Their history has no part in it.
    pub(super) fn outline(&self) -> Option<ModuleOutline> {
        let origin = match self {
            ModuleFacts { is_service: true, .. } => Origin::Service,
            ModuleFacts { is_derived: true, .. } | ModuleFacts { is_fed: true, .. } => return None,
            ModuleFacts { is_check: true, target, .. } => Origin::Check((*target).to_owned()),
            _ => Origin::Report,
        };
        Some(ModuleOutline {
            id: self.id,
            module_type: self.module_type,
            origin,
            interval_s: 0,
            is_regular: self.is_regular,
            is_disabled: self.is_disabled,
            status: self.status,
            since: self.since,
            is_explained: false,
            is_cut_off: false,
            sampled_at: 0,
        })
    }

    /// Returns why the module lacks data, unless that will pass or another module has the cause.
    pub(super) fn lasting_gap(&self) -> Option<MissingData> {
        use MissingData::*;
        match MissingData::from_remark(self.remark) {
            Some(
                reason @ (NoLongerReported | NoFirstValue | NoSeries | LimitReached | Discarded | Retired
                | Imported | Dismissed),
            ) => Some(reason),
            Some(
                Interrupted | Unreliable | Removed | Unmet | SourceFailed | Undefined | SafeMode
                | SiteUnreachable,
            ) => None,
            None if self.status != Status::NotInit => None,
            None => {
                // A counter needs two readings, and an asynchronous module waits for something to happen.
                let is_waiting = matches!(self.module_type.kind(), ValueKind::Rate | ValueKind::Difference)
                    || !self.is_check && self.module_type.is_async();
                (!is_waiting || !self.remark.is_empty()).then_some(NoFirstValue)
            }
        }
    }
}

/// A notification channel.
#[derive(Clone, Debug, Default)]
pub struct ChannelFacts {
    /// Its ID.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// The group that owns it; 0 = none.
    pub owner: GroupId,
    /// Whether it is disabled.
    pub is_disabled: bool,
    /// The IDs of its members and substitutes, if it is an on-call rotation.
    pub members: Option<Vec<u32>>,
    /// The ID of its fallback; 0 = none.
    pub fallback: u32,
    /// Whether the notification log shows a delivery through it.
    pub has_delivered: bool,
}

/// A limit that agent reports exceed.
#[derive(Clone, Debug)]
pub struct Limit {
    /// The agent; 0 = it is a limit of the cluster.
    pub agent: AgentId,
    /// The limit; 0 = it is fixed.
    pub value: u32,
    /// What is lost, and what to do.
    pub text: String,
}
