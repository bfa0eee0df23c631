//! Defers the alerts of a site's modules while newer results may be waiting in a poller's buffer. An outage that has ended
//! by then enters the history, and notifies nobody.

use super::Alerts;
use crate::agent_cache::{CachedAgent, is_probed};
use crate::batch::BatchBuilder;
use elpis_monitor::alert::Cause;
use elpis_monitor::plugin::metric_module_name;
use elpis_monitor::{AgentId, site};
use std::collections::{BTreeSet, HashMap, HashSet};

/// A value of at most this age in seconds is current, whatever another poller may still replay.
const FRESH_S: i64 = 15;

#[derive(Debug, Default)]
pub(super) struct SiteHolds {
    /// The sites whose results are current. A takeover starts with none, because a replay may be in progress.
    current: HashSet<String>,
    /// The agents to evaluate when each of the other sites is current again.
    deferred: HashMap<String, BTreeSet<AgentId>>,
    /// The agents whose reports each of those sites is replaying. Other agents may report directly.
    replayed: HashMap<String, HashSet<AgentId>>,
}

impl SiteHolds {
    /// Returns whether the evaluation of a module must wait. One that only closes alerts does not, nor one of a fresh value.
    pub(super) fn defer(&mut self, agent: &CachedAgent, index: usize, cause: Cause<'_>, now: i64) -> bool {
        if agent.site.is_empty() || self.current.contains(&agent.site) {
            return false;
        }
        let is_replayed =
            self.replayed.get(&agent.site).is_some_and(|agents| agents.contains(&agent.agent.id));
        let is_deferred = agent.modules.get(index).is_some_and(|module| {
            let is_closing =
                agent.agent.disabled || module.settings.disabled || matches!(cause, Cause::Dismissed { .. });
            (is_probed(&module.settings) || (is_replayed && module.settings.is_reported()))
                && !is_closing
                && now - module.state.timestamp > FRESH_S
                && !site::is_unreachable(module.state.status, &module.state.last_error)
        });
        if is_deferred {
            self.deferred.entry(agent.site.clone()).or_default().insert(agent.agent.id);
        }
        is_deferred
    }
}

impl Alerts {
    /// Records whether a site's results are current.
    pub(in crate::data) fn set_site_current(&mut self, site: String, is_current: bool) {
        if is_current {
            self.changed_agents.extend(self.sites.deferred.remove(&site).into_iter().flatten());
            self.sites.replayed.remove(&site);
            self.sites.current.insert(site);
        } else {
            self.sites.current.remove(&site);
        }
    }

    /// Records that a poller has forwarded an agent's report. Call it before applying the values.
    pub(in crate::data) fn note_forwarded_report(&mut self, site: &str, agent: AgentId) {
        if !self.sites.current.contains(site) {
            self.sites.replayed.entry(site.to_owned()).or_default().insert(agent);
        }
    }

    /// Restores a module, and a check's further modules, if their site was lost. Call it before applying the module's value.
    pub(in crate::data) fn restore_module(
        &mut self,
        cached: &mut CachedAgent,
        index: usize,
        now: i64,
        batch: &mut BatchBuilder,
    ) {
        let Some(check) = cached.modules.get(index) else { return };
        if !site::is_unreachable(check.state.status, &check.state.last_error) {
            return;
        }
        let (id, is_check, prefix) =
            (check.id, check.settings.is_check(), metric_module_name(&check.settings.name, ""));
        for module in &mut cached.modules {
            let is_fed = is_check && !module.settings.is_check() && module.settings.name.starts_with(&prefix);
            if let Some(outcome) = site::restore(&module.state).filter(|_| module.id == id || is_fed) {
                module.state = batch.add_outcome(&cached.agent, &module.to_module(), outcome);
            }
        }
        self.changed_agents.insert(cached.agent.id);
        if cached.safe_mode_module.is_some() {
            self.apply_safe_mode(cached, now, batch);
        }
    }
}
