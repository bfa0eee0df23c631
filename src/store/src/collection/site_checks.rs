//! Adds checks that must run in a given site, and finds the agents for which its pollers may report.

use super::checks::{AddChecks, NewCheck, read_checks};
use crate::admin::sites::assignment::{require_assignable, sites_of};
use crate::admin::sites::{find_site, read_all};
use crate::db::agent_overrides;
use crate::db::changes::write::record_change;
use crate::db::command::{GroupTargets, json_ids};
use crate::db::pool::read;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::create::agents_by_name;
use crate::{Applied, AuditAction, AuditChange, Command, Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::site::selected_by;
use elpis_monitor::{Agent, Module};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeSet;

/// Like [`AddChecks`], and gives the site to those of their agents that have neither a site nor checks. New agents join the
/// site's group. Fails if another agent is elsewhere, because its other checks would move too.
#[derive(Clone, Copy, Debug)]
pub struct AddSiteChecks<'a> {
    /// The checks, each with the name of its agent.
    pub checks: &'a [NewCheck],
    /// The site setting; empty = wherever the agents are.
    pub site: &'a str,
}

impl AddSiteChecks<'_> {
    /// Returns the existing agents of the checks that are not in the site, each with its own.
    async fn agents_elsewhere(&self, c: &mut MySqlConnection) -> Result<Vec<(Agent, String)>, TxAbort> {
        let names: BTreeSet<&str> = self.checks.iter().filter_map(|new| new.agent.as_deref()).collect();
        let agents = Vec::from_iter(agents_by_name(c, &Vec::from_iter(names)).await?.into_values());
        let sites = sites_of(c, &Vec::from_iter(agents.iter().map(|agent| (agent.id, agent.group)))).await?;
        Ok(agents.into_iter().zip(sites).filter(|(_, site)| site != selected_by(self.site)).collect())
    }
}

#[async_trait]
impl Command for AddSiteChecks<'_> {
    type Output = Vec<(Module, bool)>;
    const DESCRIPTION: &'static str = "adding checks";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        AddChecks(self.checks).check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        if self.site.is_empty() {
            return AddChecks(self.checks).apply(c, now).await;
        }
        require_assignable(c, &[self.site]).await?;
        let group =
            find_site(&read_all(c).await?, self.site).map(|row| row.site.group.clone()).unwrap_or_default();
        let existing = self.agents_elsewhere(c).await?;
        let checks = read_checks(c, &Vec::from_iter(existing.iter().map(|(agent, _)| agent.clone()))).await?;
        // This also refuses the agents that the caller may not see, before the error below could reveal them.
        let mut applied = Box::pin(AddChecks(self.checks).add(c, &group, now)).await?;
        let has_checks =
            |agent: &Agent| checks.iter().any(|check| check.agent == agent.id && check.is_polled());
        if let Some((agent, site)) =
            existing.iter().find(|(agent, site)| !site.is_empty() || has_checks(agent))
        {
            let place = if site.is_empty() {
                "on the cluster's nodes".to_owned()
            } else {
                format!("in the site {site}")
            };
            let text = format!(
                "the checks of the agent {} run {place}; choose another agent, or move it with `elpis agent set --site`",
                agent.name
            );
            return Err(StoreError::field("site", text).into());
        }
        // These agents have only the checks that the caller has just entered, so no other's secret moves.
        let placed = self.agents_elsewhere(c).await?;
        let mut overrides =
            agent_overrides::load_by_ids(c, &json_ids(placed.iter().map(|(agent, _)| agent.id.0))).await?;
        let mut rows = Vec::with_capacity(placed.len());
        for (agent, _) in &placed {
            let mut own = overrides.remove(&agent.id).unwrap_or_default();
            let before = std::mem::replace(&mut own.site, self.site.to_owned());
            let changes = vec![("site".to_owned(), before, own.site.clone())];
            applied.affected.push(AuditChange {
                changes,
                ..AuditChange::new(AuditAction::Changed, "agent", agent.id.0, &agent.alias)
            });
            rows.push((agent.id, own));
        }
        agent_overrides::write(c, &rows).await?;
        record_change(c, placed.iter().map(|(agent, _)| agent)).await?;
        Ok(applied)
    }
}

impl Store {
    /// Returns those of these names whose agents exist and are in a site, whatever the scope is.
    #[boxed]
    pub async fn agent_names_in_site(&self, names: &[&str], site: &str) -> Result<Vec<String>, StoreError> {
        read!(self, "reading the agents of a site", |c| {
            let agents = Vec::from_iter(agents_by_name(c, names).await?);
            let sites =
                sites_of(c, &Vec::from_iter(agents.iter().map(|(_, agent)| (agent.id, agent.group)))).await?;
            Ok(agents
                .into_iter()
                .zip(sites)
                .filter(|(_, own)| own == site)
                .map(|((name, _), _)| name)
                .collect())
        })
    }
}
