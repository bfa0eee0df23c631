//! Pauses an agent's modules when its safe-mode module becomes critical, and resumes them when it recovers.

use super::Alerts;
use crate::agent_cache::CachedAgent;
use crate::batch::BatchBuilder;
use elpis_monitor::{Status, effective_interval, safe_mode};

impl Alerts {
    /// Pauses or resumes the agent's modules according to the status of its safe-mode module.
    pub(super) fn apply_safe_mode(&mut self, cached: &mut CachedAgent, now: i64, batch: &mut BatchBuilder) {
        let critical = cached.safe_mode_trigger().and_then(|id| cached.modules.get(cached.module_index(id)?));
        let critical = critical.map(|safe| (safe.id, safe.settings.clone()));
        let CachedAgent { agent, modules, .. } = cached;
        for cached in modules {
            let trigger =
                critical.as_ref().filter(|(id, _)| *id != cached.id).map(|(_, safe)| safe.name.as_str());
            let Some(outcome) = safe_mode::apply(&cached.settings, &cached.state, trigger, now) else {
                continue;
            };
            let module = cached.to_module();
            cached.state = batch.add_outcome(agent, &module, outcome);
            if cached.state.status != Status::Unknown {
                self.changed_agents.insert(agent.id);
            }
            if module.is_polled() {
                // The run history must not count paused checks as missed.
                let is_scheduled =
                    trigger.is_none() && !agent.disabled && !module.disabled && module.cron.is_empty();
                batch.set_schedule(
                    module.id,
                    now,
                    if is_scheduled { effective_interval(agent, &module) } else { 0 },
                );
                self.changed_checks.insert(agent.id);
            }
        }
    }
}
