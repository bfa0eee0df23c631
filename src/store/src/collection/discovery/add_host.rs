//! The command that starts to monitor one host, and the read that says who would be notified about it.

use crate::admin::credentials::SaveCredential;
use crate::admin::sites::assignment::{require_assignable, setting_in_group, sites_of};
use crate::collection::checks::{AddChecks, NewCheck};
use crate::collection::policies::SavePolicies;
use crate::db::command::{CommandScope, agent_scope, denied, lookup};
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::commands::{AddAgent, default_agent};
use crate::monitoring::agents::create::{agents_by_name, insert_agents_in_sites};
use crate::{Applied, AuditAction, AuditChange, Command, GroupTargets, ScopedStore, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::alert::{Condition, Rule, RuleChannel, name_list};
use elpis_monitor::{Agent, AgentId, Module, SettingValues};
use sqlx::mysql::MySqlConnection;

/// Creates an agent unless it exists, with its credential, checks and policy memberships: all of them or none.
#[derive(Debug, Default)]
pub struct AddHost<'a> {
    /// The agent's name.
    pub name: String,
    /// The address of a new agent.
    pub address: String,
    /// The name of the agent's group.
    pub group: String,
    /// The site in which the host was probed, and in which the agent must be; empty = none, `None` = it was not probed.
    pub site: Option<String>,
    /// The operating system of a new agent (`tconfig_os.id_os`) and its own description, if they are known.
    pub system: Option<(u16, String)>,
    /// A new credential, which the checks and policies may name. The group owns it.
    pub credential: Option<SaveCredential>,
    /// The checks outside any template.
    pub checks: &'a [NewCheck],
    /// The policies, with the agent among their members.
    pub policies: SavePolicies<'a>,
}

#[async_trait]
impl Command for AddHost<'_> {
    /// The result of [`AddChecks`].
    type Output = Vec<(Module, bool)>;
    const DESCRIPTION: &'static str = "adding a host";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        AddAgent { name: self.name.clone(), values: SettingValues::new() }.check()?;
        self.policies.check()?;
        AddChecks(self.checks).check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        let group = lookup::writable_group(c, &self.group).await?;
        agent_scope::claim_for_checks(c, &[self.name.as_str()], &self.group).await?;
        let (mut output, mut affected) = (Vec::new(), Vec::new());
        if let Some(agent) = agents_by_name(c, &[self.name.as_str()]).await?.into_values().next() {
            if let Some(site) = &self.site
                && sites_of(c, &[(agent.id, agent.group)]).await? != [site.as_str()]
            {
                let text = "an agent in another site has this name; choose another name";
                return Err(StoreError::field("agent", text).into());
            }
        } else {
            if name_list::has_tags(&self.name) {
                let text = "enter the name of one agent; only a policy can select by tags";
                return Err(StoreError::field("agent", text).into());
            }
            let mut agent = Agent { address: self.address.clone(), group, ..default_agent(&self.name, now) };
            if let Some(system) = self.system.clone() {
                (agent.os, agent.os_version) = system;
            }
            let own = match &self.site {
                Some(site) => setting_in_group(c, group, site).await?,
                None => "",
            };
            require_assignable(c, &[own]).await?;
            let ids = insert_agents_in_sites(c, &[agent], &[own], "the console", now).await?;
            // Another writer may have created the agent in the meantime.
            agent_scope::require_ids(c, &ids).await?;
            let added = |id: AgentId| AuditChange::new(AuditAction::Added, "agent", id.0, &self.name);
            affected.extend(ids.into_iter().map(added));
        }
        if let Some(mut credential) = self.credential.clone() {
            if !CommandScope::current().managed_credentials.contains(group.0) {
                return Err(denied(
                    "storing a community needs the permission manage-credentials in the group",
                )
                .into());
            }
            credential.values.insert("group".to_owned(), self.group.clone());
            affected.extend(credential.apply(c, now).await?.affected);
        }
        affected.extend(self.policies.apply(c, now).await?.affected);
        if !self.checks.is_empty() {
            let added = AddChecks(self.checks).apply(c, now).await?;
            output = added.output;
            affected.extend(added.affected);
        }
        Ok(Applied { output, affected })
    }
}

impl ScopedStore {
    /// Returns the condition and channels of each rule that would cover one of these modules. Neither they nor their
    /// agent have to exist.
    #[boxed]
    pub async fn prospective_alerts(
        &self,
        agent: &Agent,
        modules: &[Module],
    ) -> Result<Vec<(Condition, Vec<RuleChannel>)>, StoreError> {
        let mut rules = self.store.alerting(None).await?.unwrap_or_default().rules;
        let is_visible = self.scope.contains(agent.group.0);
        rules.retain(|rule| {
            is_visible
                && rule.notifies()
                && modules.iter().any(|module| rule.scope.covers(agent, module.to_ref()))
        });
        let describe = |mut rule: Rule| {
            let default = rule.template.default_action.filter(|_| rule.channels.is_empty());
            rule.channels.extend(default.map(|channel| RuleChannel { channel, ..RuleChannel::default() }));
            (rule.template.condition, rule.channels)
        };
        Ok(rules.into_iter().map(describe).collect())
    }
}
