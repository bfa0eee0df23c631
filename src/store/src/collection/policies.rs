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
mod rules;
mod state;
mod status;
mod walks;

pub use assign::TemplateGrant;
pub(crate) use assign::assign_templates;
pub(crate) use catalog::{Catalog, names_in_group, names_using_credential};
pub(crate) use commands::follow_template;
pub use commands::{DeletePolicy, RefreshPolicy, SavePolicy};
pub use conditional::{IfUnchanged, outdated};
pub use elpis_templates::{ItemState, Removal, Values};
pub use health::PolicyHealth;
pub use item_commands::{ResetOverrides, RestorePolicyItems};
pub use overrides::{CheckOverride, ExportedOverride, ImportOverrides};
pub use preview::{Preview, PreviewGroup, PreviewItem};
pub use read::{ItemCounts, ModuleOrigin, PolicyAgent, PolicyItem, PolicyManaged, PolicyRow, SettingOrigin};
pub use reconciler::Reconciler;
pub(crate) use rules::resolve_policy_agents;
pub use walks::{DueWalk, WalkId};

use crate::db::grants::TablePrivileges;
use serde::{Deserialize, Serialize};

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

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("tpolicy", ["S", "", "SIUD", "SIU"]),
    ("tpolicy_agent", ["S", "", "SID", "S"]),
    ("tpolicy_item", ["", "", "SID", "SID"]),
    ("tpolicy_member", ["", "", "SID", "SID"]),
    ("tpolicy_revision", ["", "", "SU", "SU"]),
    ("tpolicy_template", ["", "", "S", "SIUD"]),
    ("tpolicy_walk", ["", "", "SID", "S"]),
    // The worker creates and changes modules and rules with the code of the commands.
    ("tagent_count", ["", "", "I", ""]),
    ("tagent_module", ["", "", "IU", ""]),
    ("tagent_own", ["", "", "IU", ""]),
    ("talert_template_fields", ["", "", "ID", ""]),
    ("talert_templates", ["", "", "IUD", ""]),
    ("tchange", ["", "", "I", ""]),
    ("tconfig", ["", "", "IU", ""]),
    ("tcredential", ["", "", "S", ""]),
    ("tcredential_use", ["", "", "SID", ""]),
    ("tdisabled_period", ["", "", "IU", ""]),
    ("tgroup_pin", ["", "", "S", ""]),
    ("tmodule_state", ["", "", "IU", ""]),
    ("tplugin", ["", "", "S", ""]),
    ("tplugin_use", ["", "", "SID", ""]),
    ("trun_schedule", ["", "", "I", ""]),
];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    use crate::DbRole;
    let shared = [catalog::STATEMENTS, rules::STATEMENTS, state::STATEMENTS];
    type Statements = &'static [(&'static str, &'static str)];
    let (own, built): (Vec<Statements>, Vec<String>) = match role {
        DbRole::Data => (vec![&[("POLICY_AGENTS", rules::POLICY_AGENTS)]], Vec::new()),
        DbRole::Network => Default::default(),
        DbRole::Console => {
            let own: [Statements; 6] = [
                by_agent::STATEMENTS,
                item_commands::STATEMENTS,
                overrides::STATEMENTS,
                read::STATEMENTS,
                crate::collection::templates::STATEMENTS,
                &[("DELETE_ITEMS", apply::DELETE_ITEMS)],
            ];
            ([&shared[..], &own].concat(), vec![catalog::INSERT_MEMBERS.sql(2), apply::INSERT_ITEMS.sql(2)])
        }
        DbRole::Worker => {
            let own: &[&[(&str, &str)]] = &[
                apply::STATEMENTS,
                health::STATEMENTS,
                status::STATEMENTS,
                walks::STATEMENTS,
                crate::monitoring::agents::create::STATEMENTS,
                crate::monitoring::modules::commands::STATEMENTS,
                crate::monitoring::alerts::rules::commands::STATEMENTS,
                crate::admin::credentials::usage::STATEMENTS,
                crate::monitoring::availability::DISABLED_STATEMENTS,
                crate::db::changes::STATEMENTS,
                crate::admin::plugins::usage::STATEMENTS,
                &[
                    ("TEMPLATES", crate::collection::templates::ALL),
                    ("DELETE_MODULES", crate::monitoring::agents::delete::MARK_LISTED_DELETED),
                    ("DELETE_STATES", crate::monitoring::agents::delete::DELETE_LISTED_STATES),
                    ("BUMP_ALERTS", crate::monitoring::alerts::BUMP_REVISION),
                    ("PINS", crate::admin::pinning::HIERARCHY),
                    ("PLUGINS", crate::admin::plugins::read::SHARE_ALL),
                ],
            ];
            let bulks = [
                apply::INSERT_ITEMS,
                catalog::INSERT_MEMBERS,
                walks::INSERT_WALKS,
                crate::monitoring::modules::commands::UPDATE,
                crate::admin::credentials::usage::INSERT_USES,
                crate::monitoring::agents::create::CHANGES,
                crate::monitoring::agents::create::SCHEDULE,
            ];
            let built = [
                crate::ingest::batch::write::operator_statements(),
                crate::db::agent_overrides::operator_statements(),
            ];
            (
                [&shared[..], own].concat(),
                bulks.iter().map(|bulk| bulk.sql(2)).chain(built.concat()).collect(),
            )
        }
    };
    let own = own.into_iter().flatten().map(|(name, sql)| (format!("POLICIES_{name}"), (*sql).to_owned()));
    own.chain(built.into_iter().map(|sql| (sql.chars().take(60).collect(), sql))).collect()
}
