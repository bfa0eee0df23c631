//! Events about revoked agents that still send requests.

use crate::app::App;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;

/// Minimum interval between this node's events about the same agent, in seconds.
const EVENT_INTERVAL_S: i64 = 3_600;
/// Delay after an event that could not be stored, in seconds.
const RETRY_DELAY_S: i64 = 60;
/// Maximum number of tracked agents, and therefore of events per interval.
const MAX_AGENTS: usize = 10_000;

/// When the next event about each agent is due, in Unix seconds.
#[derive(Debug, Default)]
pub(crate) struct RevokedAgents(Mutex<HashMap<String, i64>>);

impl RevokedAgents {
    /// Returns whether an event is due, and if so starts the next interval.
    fn claim_event(&self, agent: &str, now: i64) -> bool {
        let mut due = self.0.lock();
        if due.get(agent).is_some_and(|at| now < *at) {
            return false;
        }
        due.retain(|_, at| now < *at);
        let has_room = due.len() < MAX_AGENTS;
        if has_room {
            due.insert(agent.to_owned(), now + EVENT_INTERVAL_S);
        }
        has_room
    }

    fn retry_soon(&self, agent: &str, now: i64) {
        if let Some(at) = self.0.lock().get_mut(agent) {
            *at = now + RETRY_DELAY_S;
        }
    }
}

/// Raises an event, if one is due, for a request that was validly signed with the key of this revoked agent.
pub(super) async fn report_request(app: &App, agent: &str, address: Option<IpAddr>) {
    let now = app.now();
    if !app.revoked_agents.claim_event(agent, now) {
        return;
    }
    let from = address.map_or_else(String::new, |ip| format!(" from {ip}"));
    let text = &format!(
        "Requests of agent '{agent}'{from} are rejected, because its identity is revoked. Enroll the agent again, or \
         uninstall it from that machine"
    );
    let stored =
        app.db.write(|store, writer| async move { store.add_refusal_event(&writer, agent, text, now).await });
    if let Err(error) = Box::pin(stored).await {
        tracing::warn!(agent, why = error.message, "cannot store the event about a revoked agent's request");
        app.revoked_agents.retry_soon(agent, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_due_hourly_for_a_limited_number_of_agents() {
        let agents = RevokedAgents::default();
        assert!(agents.claim_event("a", 0) && agents.claim_event("b", 1));
        assert!(!agents.claim_event("a", 3_599) && agents.claim_event("a", 3_600));
        agents.retry_soon("a", 3_600);
        assert!(!agents.claim_event("a", 3_659) && agents.claim_event("a", 3_660));

        let full = RevokedAgents(Mutex::new((0..MAX_AGENTS).map(|n| (n.to_string(), 10)).collect()));
        assert!(!full.claim_event("a", 9) && full.claim_event("a", 10));
    }
}
