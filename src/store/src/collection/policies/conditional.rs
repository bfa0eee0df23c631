//! Commands that save a policy or a template only if nobody has changed it since it was read.

use super::catalog::Catalog;
use super::commands::{to_spec, writable_policy};
use super::state::read_agents;
use super::{PolicySpec, SavePolicy};
use crate::collection::templates::{SaveTemplate, TemplateRow};
use crate::db::command::{CommandScope, GroupTargets};
use crate::db::transaction::TxAbort;
use crate::{Applied, Command, StoreError};
use async_trait::async_trait;
use sqlx::mysql::MySqlConnection;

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
