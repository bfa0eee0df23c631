//! Policies, which apply templates to agents.
//!
//! Commands change only definitions and alert rules. The worker's [`Reconciler`] then plans each affected agent with
//! `elpis_templates::plan`, outside any transaction, and writes the plans in batches. Every transaction locks the single row
//! of `tpolicy_revision` first. Commands increment it, so a plan that was made before a command is never written after it.

mod apply;
mod assign;
mod by_agent;
mod catalog;
mod commands;
mod conditional;
mod health;
mod item_commands;
mod overrides;
mod preview;
mod read;
mod reconciler;
mod renames;
mod rules;
mod state;
mod status;
mod walks;

pub use assign::TemplateGrant;
pub(crate) use assign::assign_templates;
pub(crate) use catalog::Catalog;
pub(crate) use commands::follow_template;
pub use commands::{DeletePolicy, RefreshPolicy, SavePolicy};
pub use conditional::{IfUnchanged, SavePolicies, outdated};
pub use elpis_templates::{ItemState, Removal, Values};
pub use health::PolicyHealth;
pub use item_commands::{ResetOverrides, RestorePolicyItems};
pub use overrides::{CheckOverride, ExportedOverride, ImportOverrides};
pub use preview::{Preview, PreviewGroup, PreviewItem};
pub use read::{ItemCounts, ModuleOrigin, PolicyAgent, PolicyItem, PolicyManaged, PolicyRow, SettingOrigin};
pub use reconciler::Reconciler;
pub use walks::{DueWalk, WalkId};

use crate::DbRole::{Console, Data, Worker};
use crate::db::entity::{Cascade, Entity};
use crate::db::statements::by_role;
use crate::db::transaction::TxAbort;
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;

/// The name of the worker job that applies policies.
pub const POLICIES_JOB: &str = "policies";

/// A template of a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assignment {
    /// The template's name.
    pub template: String,
    /// The values of its variables.
    pub variables: Values,
}

/// An agent that a policy lists explicitly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The agent's name.
    pub agent: String,
    /// Variable values that override those of the assignments.
    pub variables: Values,
    /// The names of the checks, modules and tables that the agent does not get, as they are written in the templates.
    pub excluded: Vec<String>,
}

/// A policy as users edit it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicySpec {
    /// The name, which never changes.
    pub name: String,
    /// What the policy is for.
    pub description: String,
    /// The group that owns the policy and contains all its agents; empty = none.
    pub group: String,
    /// The groups whose agents are selected, with their subgroups.
    pub groups: Vec<String>,
    /// Patterns for the names of the selected agents, separated by commas. If there are `groups` too, both must match.
    pub agent_patterns: String,
    /// Further agents.
    pub members: Vec<Member>,
    /// The templates, in order of precedence.
    pub templates: Vec<Assignment>,
    /// If several policies define a module, the one with the highest priority manages it, and then the oldest.
    pub priority: i32,
    /// Whether existing checks of the same name and type are taken over.
    pub adopt: bool,
    /// Whether the policy is paused, and leaves its modules as they are.
    pub disabled: bool,
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tpolicy", &[(Data, "S"), (Worker, "SIUD"), (Console, "SIU")]),
        ("tpolicy_agent", &[(Data, "S"), (Worker, "SID"), (Console, "S")]),
        ("tpolicy_item", &[(Worker, "SID"), (Console, "SID")]),
        ("tpolicy_member", &[(Worker, "SID"), (Console, "SID")]),
        ("tpolicy_revision", &[(Worker, "SU"), (Console, "SU")]),
        ("tpolicy_template", &[(Worker, "S"), (Console, "SIUD")]),
        ("tpolicy_walk", &[(Worker, "SID"), (Console, "S")]),
        // The worker creates and changes modules and rules with the code of the commands.
        ("tagent_count", &[(Worker, "I")]),
        ("tagent_module", &[(Worker, "IU")]),
        ("tagent_own", &[(Worker, "IU")]),
        ("talert_template_fields", &[(Worker, "ID")]),
        ("talert_templates", &[(Worker, "IUD")]),
        ("tchange", &[(Worker, "I")]),
        ("tconfig", &[(Worker, "IU")]),
        ("tcredential", &[(Worker, "S")]),
        ("tcredential_use", &[(Worker, "SID")]),
        ("tdisabled_period", &[(Worker, "IU")]),
        ("tgroup_pin", &[(Worker, "S")]),
        ("tmodule_state", &[(Worker, "IU")]),
        ("tplugin", &[(Worker, "S")]),
        ("tplugin_use", &[(Worker, "SID")]),
        ("trun_schedule", &[(Worker, "I")]),
    ],
    statements: by_role! {
        Worker | Console: catalog::STATEMENTS, rules::STATEMENTS, state::STATEMENTS, catalog::INSERT_MEMBERS,
            apply::INSERT_ITEMS;
        Worker: apply::STATEMENTS, health::STATEMENTS, status::STATEMENTS, walks::STATEMENTS,
            walks::INSERT_WALKS, crate::collection::templates::ALL,
            crate::monitoring::agents::create::STATEMENTS,
            crate::monitoring::agents::delete::MARK_LISTED_DELETED,
            crate::monitoring::agents::delete::DELETE_LISTED_STATES,
            crate::monitoring::modules::commands::STATEMENTS, crate::monitoring::modules::commands::UPDATE,
            crate::monitoring::alerts::rules::commands::STATEMENTS,
            crate::monitoring::alerts::rules::BUMP_REVISION,
            crate::monitoring::availability::disabled::STATEMENTS,
            crate::admin::credentials::usage::STATEMENTS, crate::admin::credentials::usage::INSERT_USES,
            crate::admin::plugins::usage::STATEMENTS, crate::admin::plugins::read::SHARE_ALL,
            crate::admin::pinning::HIERARCHY, crate::db::changes::STATEMENTS,
            crate::db::changes::write::CHANGES, crate::db::changes::write::SCHEDULE,
            crate::db::agent_overrides::operator_statements();
        Console: by_agent::STATEMENTS, item_commands::STATEMENTS, overrides::STATEMENTS, read::STATEMENTS,
            crate::collection::templates::STATEMENTS, apply::DELETE_ITEMS, renames::STATEMENTS;
    },
    group_references: Some(|c, group| Box::pin(catalog::names_in_group(c, group.0))),
    cascade: Some(|c, change| Box::pin(cascade(c, change))),
    ..Entity::EMPTY
};

async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    if let Cascade::Renamed(renamed) = change {
        renames::follow(c, renamed).await?;
    }
    if let Cascade::CredentialDeleted(name) = change {
        let policies = catalog::names_using_credential(c, name).await?;
        if !policies.is_empty() {
            let text = format!("the credential {name} is used by {}; change that first", policies.join(", "));
            return Err(crate::StoreError::Conflict(text).into());
        }
    }
    Ok(())
}
