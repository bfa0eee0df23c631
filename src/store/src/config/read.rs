//! Reads that only the configuration export needs.

use super::ConfigAlertMode;
use crate::db::pool::{read, run};
use crate::db::scoped::reads;
use crate::db::statements::statements;
use crate::db::tags;
use crate::{AlertMode, GroupSettings, ScopedStore, Store, StoreError, boxed};
use elpis_monitor::tags::ModuleRef;
use elpis_monitor::{Agent, GroupId};
use std::collections::HashMap;

statements! {
    GROUP_DESCRIPTIONS = "SELECT id_group, description FROM tgroup";
    GROUPS_REQUIRING_PASSWORD = "SELECT id_group FROM tgroup_password_required";
    ALL_ALERT_MODES = "SELECT a.id_agent, a.name, a.alias, a.id_group, m.name, m.extended_info, w.id_alert_template, w.disabled, w.standby \
        FROM talert_template_modules w JOIN tagent_module m ON m.id_agent_module=w.id_agent_module AND m.delete_pending=0 \
        JOIN tagent a ON a.id_agent=m.id_agent WHERE w.disabled<>0 OR w.standby<>0 LIMIT 100000";
}

impl Store {
    /// Returns the editable settings of all groups, sorted by name.
    #[boxed]
    pub async fn all_group_settings(&self) -> Result<Vec<GroupSettings>, StoreError> {
        let groups = self.groups().await?;
        let mut conn = self.acquire().await?;
        let rows: Vec<(u32, String)> =
            run!(conn, "reading groups", |c| Ok(sqlx::query_as(GROUP_DESCRIPTIONS)
                .fetch_all(&mut *c)
                .await?))?;
        let requiring: Vec<u32> = run!(conn, "reading groups", |c| {
            Ok(sqlx::query_scalar(GROUPS_REQUIRING_PASSWORD).fetch_all(&mut *c).await?)
        })?;
        let mut pins = run!(conn, "reading groups", |c| Ok(crate::admin::pinning::group_pins(c).await?))?;
        let mut descriptions: HashMap<u32, String> = rows.into_iter().collect();
        let names: HashMap<GroupId, String> = groups.iter().map(|one| (one.id, one.name.clone())).collect();
        let settings = groups.into_iter().map(|group| GroupSettings {
            parent: names.get(&group.parent).cloned().unwrap_or_default(),
            description: descriptions.remove(&group.id.0).unwrap_or_default(),
            require_password: requiring.contains(&group.id.0),
            has_pin_fallback: pins.0.get(&group.id).is_some_and(|pin| pin.has_fallback),
            site: pins.0.get(&group.id).map(|pin| pin.site.clone()).unwrap_or_default(),
            pinned_nodes: pins.0.remove(&group.id).map(|pin| pin.nodes).unwrap_or_default(),
            group,
        });
        Ok(settings.collect())
    }

    /// Returns every rule that is disabled or on standby for a module, and whether it still applies to that
    /// module.
    #[boxed]
    pub async fn all_alert_modes(&self) -> Result<Vec<(ConfigAlertMode, bool)>, StoreError> {
        type Row = (u32, String, String, u32, String, String, u32, u8, u8);
        let rules = self.alerting(None).await?.unwrap_or_default().rules;
        let rows: Vec<Row> = read!(self, "reading alert modes", |c| {
            Ok(sqlx::query_as(ALL_ALERT_MODES).fetch_all(&mut *c).await?)
        })?;
        let tags =
            read!(self, "reading the tags of agents", |c| Ok(tags::of_all_agents(c, self.scope()).await?))?;
        let mode = |(id, name, alias, group, module, info, rule, disabled, standby): Row| {
            let rule = rules.iter().find(|one| one.id == rule)?;
            let tags = tags.get(&elpis_monitor::AgentId(id)).cloned().unwrap_or_default();
            let agent = Agent { name, alias, group: GroupId(group), tags, ..Agent::default() };
            let applies = rule.scope.covers(&agent, ModuleRef { name: &module, extended_info: &info });
            let mode = AlertMode::from_flags(disabled != 0, standby != 0);
            Some((
                ConfigAlertMode { agent: agent.name, module, rule: rule.template.name.clone(), mode },
                applies,
            ))
        };
        Ok(rows.into_iter().filter_map(mode).collect())
    }
}

impl ScopedStore {
    reads! {
        Store, |store| store;
        all_alert_modes() -> Result<Vec<(ConfigAlertMode, bool)>, StoreError>;
    }
}
