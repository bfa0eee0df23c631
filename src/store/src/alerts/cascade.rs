//! Cascade protection: finds the agents whose alerts are suppressed while their parent is down.

use crate::agent_info::is_older;
use crate::pool::run;
use crate::statements::statements;
use crate::{Store, StoreError};
use elpis_monitor::alert::Above;
use elpis_monitor::{AgentId, ModuleId, Severity, plain_name};
use std::collections::HashMap;

statements! {
    /// Modules with a critical alert that has fired, even if its notification was suppressed. A downtime of a
    /// switch therefore also suppresses the alerts of the servers behind it.
    BROKEN = "SELECT DISTINCT w.id_agent, w.id_agent_module, m.name, a.alias FROM talert_template_modules w \
        JOIN talert_templates t ON t.id=w.id_alert_template AND t.priority=4 AND t.disabled=0 \
        JOIN tmodule_state s ON s.id_agent_module=w.id_agent_module AND s.status IN (1, 3) \
        JOIN tagent_module m ON m.id_agent_module=w.id_agent_module AND m.disabled=0 AND m.quiet=0 AND m.delete_pending=0 \
        JOIN tagent a ON a.id_agent=w.id_agent AND a.disabled=0 AND a.quiet=0 \
        WHERE w.internal_counter>0 AND w.internal_counter>t.min_alerts ORDER BY w.id_agent, w.id_agent_module LIMIT 10000";
    BELOW = "SELECT a.id_agent, a.id_parent, COALESCE(JSON_VALUE(o.own, '$.cascade_module'), '') FROM tagent a \
        LEFT JOIN tagent_own o ON o.id_agent=a.id_agent WHERE a.cascade_protection=1 AND a.id_parent>0 LIMIT 100000";
}

impl Store {
    /// Returns the protected agents with their parents, and the agents whose critical alerts have fired. The
    /// result is empty if no critical alert has fired.
    pub async fn cascade(&self) -> Result<HashMap<AgentId, Above>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading alert dependencies", |c| {
            let broken: Vec<(u32, u32, String, String)> =
                match sqlx::query_as(BROKEN).fetch_all(&mut *c).await {
                    Err(error) if is_older(&error) => Vec::new(),
                    broken => broken?,
                };
            let mut all: HashMap<AgentId, Above> = HashMap::new();
            if broken.is_empty() {
                return Ok(all);
            }
            let by_name: HashMap<(u32, String), u32> =
                broken.iter().map(|(agent, module, name, _)| ((*agent, plain_name(name)), *module)).collect();
            let below: Vec<(u32, u32, String)> = sqlx::query_as(BELOW).fetch_all(&mut *c).await?;
            for (agent, parent, only) in below {
                let only = Some(plain_name(&only)).filter(|only| !only.is_empty());
                let module = only.map(|only| ModuleId(by_name.get(&(parent, only)).copied().unwrap_or(0)));
                let above = Above { parent: Some(AgentId(parent)), module, ..Above::default() };
                all.insert(AgentId(agent), above);
            }
            for (agent, module, _, alias) in broken {
                let above = all.entry(AgentId(agent)).or_default();
                above.name = alias;
                above.fired.push((ModuleId(module), Severity::Critical));
            }
            Ok(all)
        })
    }
}
