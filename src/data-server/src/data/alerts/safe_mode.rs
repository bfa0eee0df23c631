//! Pauses an agent's modules when its safe-mode module becomes critical, and resumes them when it recovers.

use super::Alerts;
use crate::agent_cache::HeldAgent;
use crate::batch::Pack;
use elpis_monitor::{Status, interval_of, safe_mode};

impl Alerts {
    /// Pauses or resumes the agent's modules according to the status of its safe-mode module.
    pub(super) fn apply_safe_mode(&mut self, held: &mut HeldAgent, now: i64, pack: &mut Pack) {
        let critical = held.stopped_but().and_then(|id| held.modules.get(held.position(id)?));
        let critical = critical.map(|safe| (safe.id, safe.settings.clone()));
        let HeldAgent { agent, modules, .. } = held;
        for held in modules {
            let trigger =
                critical.as_ref().filter(|(id, _)| *id != held.id).map(|(_, safe)| safe.name.as_str());
            let Some(outcome) = safe_mode::apply(&held.settings, &held.state, trigger, now) else { continue };
            let module = held.module();
            held.state = pack.add(agent, &module, outcome);
            if held.state.status != Status::Unknown {
                self.changed_agents.insert(agent.id);
            }
            if module.is_check() {
                // The run history must not count paused checks as missed.
                let runs = trigger.is_none() && !agent.disabled && !module.disabled && module.cron.is_empty();
                pack.schedule(module.id, now, if runs { interval_of(agent, &module) } else { 0 });
                self.changed_checks.insert(agent.id);
            }
        }
    }
}
