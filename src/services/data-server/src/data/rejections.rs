//! Rate limit for events about reports that are moved to `bad/`. Rejections above the limit are counted in a
//! summary event. No I/O.

use std::collections::{BTreeSet, HashMap};

const WINDOW_S: i64 = 60;
/// Maximum number of events per window: for the whole lane, and for one agent.
const MAX_EVENTS: usize = 20;
const MAX_EVENTS_PER_AGENT: usize = 5;
/// Delay between the first summarized rejection and the summary event, in seconds.
const SUMMARY_DELAY_S: i64 = 10;
const MAX_NAMED_AGENTS: usize = 10;

#[derive(Debug, Default)]
pub(super) struct RejectionEvents {
    window_start: i64,
    /// Number of events in the current window, by agent name.
    events: HashMap<String, usize>,
    summary: Option<Summary>,
}

#[derive(Debug, Default)]
struct Summary {
    since: i64,
    reports: u64,
    agents: BTreeSet<String>,
    last_reason: String,
}

impl RejectionEvents {
    /// Counts a rejection and returns whether it gets an event of its own.
    pub(super) fn admit(&mut self, agent: Option<&str>, reason: &str, now: i64) -> bool {
        if !(self.window_start..self.window_start + WINDOW_S).contains(&now) {
            self.window_start = now;
            self.events.clear();
        }
        let name: String = agent.unwrap_or_default().chars().take(100).collect();
        let agent_events = self.events.get(&name).copied().unwrap_or(0);
        if agent_events < MAX_EVENTS_PER_AGENT && self.events.values().sum::<usize>() < MAX_EVENTS {
            self.events.insert(name, agent_events + 1);
            return true;
        }
        let summary = self.summary.get_or_insert_with(|| Summary { since: now, ..Summary::default() });
        summary.reports += 1;
        reason.clone_into(&mut summary.last_reason);
        if !name.is_empty() && summary.agents.len() < MAX_NAMED_AGENTS {
            summary.agents.insert(name);
        }
        false
    }

    /// Returns the text of the summary event once it is due.
    pub(super) fn take_summary(&mut self, node: &str, now: i64) -> Option<String> {
        let Summary { reports, agents, last_reason, .. } =
            self.summary.take_if(|summary| now >= summary.since + SUMMARY_DELAY_S)?;
        let agents = Vec::from_iter(agents).join(", ");
        let agent_list =
            if agents.is_empty() { String::new() } else { format!(", including reports from {agents}") };
        Some(format!(
            "Further reports rejected and moved to bad/ on node {node}: {reports}{agent_list}. Last reason: \
             {last_reason}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rejection_is_in_an_event_or_in_a_summary() {
        let mut events = RejectionEvents::default();
        let of_one_agent = (0..100).filter(|_| events.admit(Some("noisy"), "broken", 1_000)).count();
        let of_others = (0..100).filter(|n| events.admit(Some(&format!("web-{n}")), "over", 1_001)).count();
        assert_eq!((of_one_agent, of_others), (5, 15));
        assert_eq!(events.take_summary("n1", 1_009), None);
        let summary = events.take_summary("n1", 1_010).unwrap();
        assert!(
            summary.contains("n1: 180, including reports from noisy, web-15") && summary.ends_with("over"),
            "{summary}"
        );
        assert_eq!(events.take_summary("n1", 1_050), None);
        assert!(events.admit(Some("noisy"), "broken", 1_060));
    }
}
