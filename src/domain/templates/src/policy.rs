//! Policies, and the records of what they have applied.

use crate::merge::with_defaults;
use crate::{Template, Values};
use elpis_monitor::alert::Scope;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::{Agent, AgentId, AgentMode, Module, ModuleId, SERVICES_AGENT_PREFIX};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What happens to the modules of a template that is removed from a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Removal {
    /// They remain as they are, as manual modules.
    Keep,
    /// Checks are deleted with their history, and reported modules get their earlier settings back.
    Delete,
}

/// A template that a policy applies.
#[derive(Clone, Debug, PartialEq)]
pub struct AssignedTemplate {
    /// The template's name.
    pub name: String,
    /// The template, or why it cannot be used.
    pub template: Result<Arc<Template>, String>,
    /// The values of its variables.
    pub variables: Values,
}

/// How a policy applies to an agent that it lists explicitly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Membership {
    /// Variable values that override those of the policy.
    pub variables: Values,
    /// The names of the checks, modules and tables that the agent does not get, as they are written in the templates.
    pub excluded: Vec<String>,
}

/// A policy, with its groups and templates resolved.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    /// The ID. Among policies of equal priority, the lowest takes precedence.
    pub id: u32,
    /// The name.
    pub name: String,
    /// The policy with the highest priority manages a module that several define.
    pub priority: i32,
    /// Whether existing checks of the same name and type are taken over.
    pub adopt: bool,
    /// Whether the modules are left as they are.
    pub is_paused: bool,
    /// The owner group and its subgroups, outside which the policy has no agents; `None` = all groups.
    pub reach: Option<BTreeSet<u32>>,
    /// The selected groups and their subgroups; `None` = groups do not restrict the selection.
    pub groups: Option<BTreeSet<u32>>,
    /// Patterns for agent names and aliases; empty = names do not restrict the selection.
    pub agent_patterns: String,
    /// The agents that are listed explicitly.
    pub members: BTreeMap<AgentId, Membership>,
    /// The templates, in order of precedence.
    pub templates: Vec<AssignedTemplate>,
    /// The choice that was made for each removed template, by its name.
    pub removals: BTreeMap<String, Removal>,
}

/// Returns whether an agent is neither the cluster's own, nor one that was created to hold a group's services.
fn is_host(agent: &Agent) -> bool {
    let holds_services = agent.name.starts_with(SERVICES_AGENT_PREFIX)
        && agent.address.is_empty()
        && agent.mode == AgentMode::Normal;
    !holds_services && !is_built_in(&agent.name)
}

impl Policy {
    /// Returns whether the policy may change an agent.
    pub fn reaches(&self, agent: &Agent) -> bool {
        self.reach.as_ref().is_none_or(|groups| groups.contains(&agent.group.0))
    }

    /// Returns whether the policy applies to an agent. An agent that is not a host must be listed explicitly.
    pub fn selects(&self, agent: &Agent) -> bool {
        let is_matched = || {
            (self.groups.is_some() || !self.agent_patterns.is_empty())
                && self.groups.as_ref().is_none_or(|groups| groups.contains(&agent.group.0))
                && is_host(agent)
                && Scope { agents: self.agent_patterns.clone(), ..Scope::default() }.covers_agent(agent)
        };
        self.reaches(agent) && (self.members.contains_key(&agent.id) || is_matched())
    }

    /// Returns the names of the credentials that the policy's checks may use, in lower case.
    pub fn credential_names(&self) -> BTreeSet<String> {
        let variants: BTreeSet<&Values> = self.members.values().map(|member| &member.variables).collect();
        let mut names = BTreeSet::new();
        for assigned in &self.templates {
            let Ok(template) = &assigned.template else { continue };
            names.extend(template.credential_names(&assigned.variables));
            names.extend(
                variants.iter().flat_map(|own| template.credential_names(&assigned.values_with(own))),
            );
        }
        names
    }
}

impl AssignedTemplate {
    /// Returns the variable values for an agent that has its `own`.
    pub fn values_with(&self, own: &Values) -> Values {
        self.variables.iter().chain(own).map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

/// The state of a template's item on one agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ItemState {
    /// The module follows the policy.
    #[default]
    Active,
    /// The check is no longer wanted. It is disabled, and enabled again if it is wanted again.
    Retired,
    /// A user has deleted the check, so it is not created again.
    Deleted,
    /// Another policy or a manual module has the name.
    Conflict,
    /// The item could not be applied.
    Failed,
}

impl ItemState {
    /// Returns the state's name.
    pub fn name(self) -> &'static str {
        match self {
            ItemState::Active => "active",
            ItemState::Retired => "retired",
            ItemState::Deleted => "deleted",
            ItemState::Conflict => "conflict",
            ItemState::Failed => "failed",
        }
    }
}

/// What an [`Item`] refers to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ItemKind {
    /// No module: the item only explains a conflict or a failure.
    #[default]
    Notice,
    /// A check that the policy manages.
    Check,
    /// A module that the agent reports, and of which the policy manages some settings.
    Reported,
}

/// The record of what a policy has applied to one module. It is stored as JSON, so fields may be added but not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Item {
    /// The policy's ID.
    pub policy: u32,
    /// The template's name.
    pub template: String,
    /// The name of the check or module as it is written in the template.
    pub source: String,
    /// The module's name according to the template.
    pub name: String,
    /// What the item refers to.
    pub kind: ItemKind,
    /// The module.
    pub module: Option<ModuleId>,
    /// The state.
    pub state: ItemState,
    /// The policy's values. For a check, defaults are omitted.
    pub applied: Values,
    /// The values that a reported module had before the policy changed them.
    #[serde(skip_serializing_if = "Values::is_empty")]
    pub previous: Values,
    /// The settings that have a local value.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overridden: Vec<String>,
    /// The local values that a check gets when it is created. They come from a configuration file.
    #[serde(skip_serializing_if = "Values::is_empty")]
    pub imported: Values,
    /// The explanation of any state but active.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

impl Item {
    /// Returns the record of local changes to a check that does not exist yet. It belongs to no template until one defines it.
    pub fn from_import(policy: u32, name: &str, imported: Values, is_deleted: bool) -> Item {
        let (state, detail) = match is_deleted {
            true => (ItemState::Deleted, "a configuration file marks this check as deleted"),
            false => (
                ItemState::Retired,
                "the check does not exist yet; it gets its overrides when the policy creates it",
            ),
        };
        let (name, detail, overridden) =
            (name.to_owned(), detail.to_owned(), imported.keys().cloned().collect());
        Item { policy, name, kind: ItemKind::Check, state, overridden, imported, detail, ..Item::default() }
    }

    pub(crate) fn is_imported(&self) -> bool {
        self.template.is_empty()
    }

    /// Returns the policy's value of every setting that it manages on the item's module.
    pub fn policy_values(&self, module: &Module) -> Values {
        match self.kind {
            ItemKind::Check => with_defaults(module, &self.applied),
            ItemKind::Reported | ItemKind::Notice => self.applied.clone(),
        }
    }
}

impl Template {
    /// Returns the reason for the thresholds of an item's module.
    pub fn reason_for(&self, item: &Item) -> &str {
        let checks = self.checks.iter().chain(self.tables.iter().flat_map(|table| &table.checks));
        let mut reasons = match item.kind {
            ItemKind::Reported => self.modules.iter().map(|one| (&one.name, &one.reason)).collect::<Vec<_>>(),
            ItemKind::Check | ItemKind::Notice => checks.map(|one| (&one.name, &one.reason)).collect(),
        };
        reasons.retain(|(name, reason)| **name == item.source && !reason.is_empty());
        reasons.first().map_or("", |(_, reason)| reason.as_str())
    }
}
