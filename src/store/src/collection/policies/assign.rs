//! Assigns templates to single agents, as members of one policy per template.

use super::catalog::{Catalog, Definition, StoredPolicy};
use super::commands::{MAX_MEMBERS, MAX_NAME_CHARS, require_credentials};
use super::{Assignment, Values};
use crate::db::command::CommandScope;
use crate::db::named_object::invalid;
use crate::db::transaction::TxAbort;
use crate::{AuditAction, AuditChange, StoreError};
use elpis_monitor::format::ellipsize;
use elpis_monitor::{AgentId, normalize_name};
use elpis_templates::Membership;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};

/// The assignment of a template to one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateGrant {
    /// The agent.
    pub agent: AgentId,
    /// The template's name.
    pub template: String,
    /// Variable values. Those that the template does not have are dropped.
    pub variables: Values,
    /// The names of the checks and tables that the agent does not get.
    pub excluded: Vec<String>,
}

/// Returns the policy that applies a template to the discovered agents of a group. It may not be stored yet.
fn policy_for(catalog: &Catalog, template: &str, group: u32) -> StoredPolicy {
    let owner = if group == 0 { String::new() } else { format!(" ({})", catalog.group_name(group)) };
    let stem = ellipsize(&format!("Discovered: {template}{owner}"), MAX_NAME_CHARS - 10);
    let is_suitable = |policy: &StoredPolicy| {
        let is_template = |one: &Assignment| normalize_name(&one.template) == normalize_name(template);
        policy.group == group && policy.definition.templates.iter().any(is_template)
    };
    // A user may have taken the name, or given the policy another owner or template.
    let mut name = stem.clone();
    for number in 2.. {
        match catalog.policy(&name) {
            Some(policy) if is_suitable(policy) => return policy.clone(),
            Some(_) => name = format!("{stem} {number}"),
            None => break,
        }
    }
    let definition = Definition {
        description: "The agents to which discovery has assigned this template".to_owned(),
        templates: vec![Assignment { template: template.to_owned(), variables: Values::new() }],
        adopt: true,
        ..Definition::default()
    };
    StoredPolicy { name, group, definition, ..StoredPolicy::default() }
}

/// Makes agents members of the policy `Discovered: TEMPLATE` that `group` owns, and creates it if necessary. The agents
/// must be within that group; 0 = any group.
pub(crate) async fn assign_templates(
    c: &mut MySqlConnection,
    group: u32,
    grants: &[TemplateGrant],
    _now: i64,
) -> Result<Vec<AuditChange>, TxAbort> {
    if grants.is_empty() {
        return Ok(Vec::new());
    }
    let (catalog, scope) = (Catalog::lock(c).await?, CommandScope::current());
    scope.require_write(group)?;
    let mut by_template = BTreeMap::<String, Vec<&TemplateGrant>>::new();
    for grant in grants {
        by_template.entry(normalize_name(&grant.template)).or_default().push(grant);
    }
    let mut affected = Vec::new();
    for (name, grants) in by_template {
        let stored = catalog.visible_template(&name, &scope.view)?;
        let failed = |why: String| invalid("templates", &format!("{}: {why}", stored.name));
        catalog.check_template_owner(stored, group).map_err(failed)?;
        let (template, mut policy) =
            (stored.parse().map_err(failed)?, policy_for(&catalog, &stored.name, group));
        let (before, known, mut credentials) =
            (policy.members.clone(), template.all_variables(), BTreeSet::new());
        for grant in grants {
            let mut variables = grant.variables.clone();
            variables.retain(|name, _| known.iter().any(|variable| variable.name == *name));
            template.check_values(&variables).map_err(failed)?;
            credentials.extend(template.credential_names(&variables));
            policy.members.insert(grant.agent, Membership { variables, excluded: grant.excluded.clone() });
        }
        if policy.members == before {
            continue;
        }
        if policy.members.len() > MAX_MEMBERS {
            let text = format!(
                "the policy {} would list more than {MAX_MEMBERS} agents; use another group",
                policy.name
            );
            return Err(StoreError::Conflict(text).into());
        }
        require_credentials(c, &credentials).await?;
        let action = if policy.id == 0 { AuditAction::Added } else { AuditAction::Changed };
        catalog.write(c, &mut policy).await?;
        let changes =
            vec![("members".to_owned(), before.len().to_string(), policy.members.len().to_string())];
        affected.push(AuditChange { changes, ..AuditChange::new(action, "policy", policy.id, &policy.name) });
    }
    Ok(affected)
}
