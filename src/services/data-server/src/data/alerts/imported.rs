//! Alerts for modules that have only the state which an import has copied.

use super::{Alerts, EvalContext};
use crate::agent_cache::CachedAgent;
use crate::batch::BatchBuilder;
use elpis_monitor::alert::Cause;
use elpis_monitor::{ModuleType, Reading, Status, process};

impl Alerts {
    /// A copied value raises no alert. The lack of data does, once the imported rules have taken over from the source's.
    pub(super) fn evaluate_imported(
        &mut self,
        agent: &mut CachedAgent,
        index: usize,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        let Some(cached) = agent.modules.get_mut(index) else { return };
        let is_enabled = !(agent.agent.disabled || cached.settings.disabled);
        let is_missed = is_enabled && !self.has_waiting_imports && cached.state.status == Status::Unknown;
        if is_missed && cached.settings.module_type == ModuleType::KEEP_ALIVE {
            let (module, now) = (cached.to_module(), eval.0.now);
            let reading = Reading { time: now, raw: "0".to_owned(), given_status: None };
            let outcome = process(&agent.agent, &module, &cached.state, &reading, eval.0);
            cached.state = batch.add_outcome(&agent.agent, &module, outcome);
            self.evaluate_rules(agent, index, Cause::NoData, eval, batch);
            self.track_problem(agent, index, false, now, batch);
        } else if is_missed || agent.alerts.open_since(cached.id).is_some() {
            self.evaluate_rules(agent, index, Cause::Recheck, eval, batch);
        }
    }
}
