//! Cascade protection: suppresses the alerts of agents that depend on a failed parent.

use crate::{AgentId, ModuleId, Severity};
use std::collections::HashMap;

/// Maximum number of ancestors that are checked.
const MAX_LEVELS: usize = 1_024;

/// An agent's node in the dependency tree.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CascadeNode {
    /// The agent's display name, if it has fired alerts.
    pub name: String,
    /// The agent's parent, if cascade protection is enabled.
    pub parent: Option<AgentId>,
    /// The only module of the parent that is considered; `None` = all modules. 0 = the configured module has
    /// not fired or does not exist.
    pub module: Option<ModuleId>,
    /// The agent's fired alerts, as the module and the rule's priority.
    pub fired: Vec<(ModuleId, Severity)>,
    /// The same for rules on standby, whose alerts suppress only those of other such rules.
    pub fired_on_standby: Vec<(ModuleId, Severity)>,
    /// The name of the sync remote that the agent reports through, while that remote is failing.
    pub failing_remote: Option<String>,
}

/// Returns the ancestor whose fired critical alert suppresses this agent's alerts.
pub fn find_suppressing_ancestor(agent: AgentId, cascade: &HashMap<AgentId, CascadeNode>) -> Option<AgentId> {
    find_ancestor(agent, cascade, false)
}

/// Like [`find_suppressing_ancestor`], for a rule that may be on standby.
pub(super) fn find_ancestor(
    agent: AgentId,
    cascade: &HashMap<AgentId, CascadeNode>,
    on_standby: bool,
) -> Option<AgentId> {
    let mut child = cascade.get(&agent)?;
    for _ in 0..MAX_LEVELS {
        // In a cycle of parents, an agent must not suppress itself.
        let parent = child.parent.filter(|parent| *parent != agent)?;
        let parent_node = cascade.get(&parent)?;
        let suppresses = |(module, priority): &(ModuleId, Severity)| {
            *priority == Severity::Critical && child.module.is_none_or(|only| only == *module)
        };
        if parent_node.fired.iter().any(suppresses)
            || (on_standby && parent_node.fired_on_standby.iter().any(suppresses))
        {
            return Some(parent);
        }
        child = parent_node;
    }
    None
}
