//! Commands that save a policy or a template only if nobody has changed it since it was read.

use super::catalog::Catalog;
use super::commands::{MAX_TEXT_CHARS, to_spec, writable_policy};
use super::state::read_agents;
use super::{Member, PolicySpec, SavePolicy};
use crate::collection::templates::{SaveTemplate, TemplateRow};
use crate::db::command::{CommandScope, GroupTargets};
use crate::db::transaction::TxAbort;
use crate::{Applied, Command, StoreError};
use async_trait::async_trait;
use elpis_monitor::format::ellipsize;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// Returns the error for a change that is based on an outdated version of a policy or template.
pub fn outdated(noun: &str) -> StoreError {
    StoreError::Conflict(format!(
        "the {noun} has changed since you opened it; open it again and repeat your changes"
    ))
}

/// A command with the state of its object that it is based on.
#[derive(Clone, Debug)]
pub struct IfUnchanged<'a, C, T> {
    /// The command.
    pub command: C,
    /// The object as it was read; `None` = it is new.
    pub base: Option<&'a T>,
}

#[async_trait]
impl Command for IfUnchanged<'_, SavePolicy, PolicySpec> {
    type Output = u32;
    const DESCRIPTION: &'static str = SavePolicy::DESCRIPTION;

    fn group_targets(&self) -> GroupTargets {
        self.command.group_targets()
    }

    fn check(&self) -> Result<(), StoreError> {
        self.command.check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, TxAbort> {
        if let Some(base) = self.base {
            let (catalog, agents) = (Catalog::lock(c).await?, read_agents(c).await?);
            if to_spec(&catalog, writable_policy(&catalog, &base.name)?, &agents) != *base {
                return Err(outdated("policy").into());
            }
        }
        self.command.apply(c, now).await
    }
}

/// Lists the members that `other` lacks, or has with other values.
fn differing_members(spec: &PolicySpec, other: &PolicySpec) -> String {
    let others: HashMap<&String, &Member> = other.members.iter().map(|one| (&one.agent, one)).collect();
    let describe = |member: &Member| {
        let values = member.variables.iter().map(|(name, value)| format!("{name}={value}"));
        let details: Vec<String> =
            values.chain(member.excluded.iter().map(|name| format!("without {name}"))).collect();
        if details.is_empty() {
            member.agent.clone()
        } else {
            format!("{} ({})", member.agent, details.join("; "))
        }
    };
    let differing = spec.members.iter().filter(|one| others.get(&one.agent) != Some(one));
    ellipsize(&differing.map(describe).collect::<Vec<_>>().join(", "), MAX_TEXT_CHARS)
}

/// Saves several policies: all of them or none. The audit record lists only the members that have changed.
#[derive(Debug, Default)]
pub struct SavePolicies<'a>(pub Vec<IfUnchanged<'a, SavePolicy, PolicySpec>>);

#[async_trait]
impl Command for SavePolicies<'_> {
    type Output = ();
    const DESCRIPTION: &'static str = "saving policies";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        self.0.iter().try_for_each(|policy| policy.check())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let mut affected = Vec::new();
        for policy in &self.0 {
            let mut own = policy.apply(c, now).await?.affected;
            let members =
                own.first_mut().and_then(|first| first.changes.iter_mut().find(|one| one.0 == "members"));
            if let (Some((_, old, new)), Some(base)) = (members, policy.base) {
                *old = differing_members(base, &policy.command.spec);
                *new = differing_members(&policy.command.spec, base);
            }
            affected.extend(own);
        }
        Ok(Applied { output: (), affected })
    }
}

#[async_trait]
impl Command for IfUnchanged<'_, SaveTemplate, TemplateRow> {
    type Output = u32;
    const DESCRIPTION: &'static str = SaveTemplate::DESCRIPTION;

    fn group_targets(&self) -> GroupTargets {
        self.command.group_targets()
    }

    fn check(&self) -> Result<(), StoreError> {
        self.command.check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, TxAbort> {
        if let Some(base) = self.base {
            let catalog = Catalog::lock(c).await?;
            let stored = catalog.visible_template(&base.name, &CommandScope::current().view)?;
            if stored.source != base.source || catalog.group_name(stored.group) != base.group {
                return Err(outdated("template").into());
            }
        }
        self.command.apply(c, now).await
    }
}
