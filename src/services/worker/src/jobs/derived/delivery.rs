//! Delivers the values of derived modules to the data servers that own their agents. A data server gets new values only
//! after it has committed the previous ones, so a slow one delays no other and nothing piles up.

use crate::jobs::source::{connect, owner};
use elpis_derived::{Evaluation, ModuleInfo, Snapshot};
use elpis_monitor::{ModuleId, Status};
use elpis_node_api::{NodeClient, NodeId};
use elpis_source_api::{DataServerClient, DerivedValue, SourceEvent};
use futures_util::future::join_all;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// If values are not committed within this time, the run fails, which shows the reason on the Jobs page.
const TIMEOUT: Duration = Duration::from_secs(20);
/// A data server ignores a module for up to a second after it is created or enabled, so its first value is repeated after
/// this many seconds.
const REPEAT_DELAY_S: i64 = 3;

/// The last value that was queued for a module.
struct Sent {
    value: DerivedValue,
    /// When it was queued, in Unix seconds.
    at: i64,
    is_first: bool,
    /// How often it was repeated because the stored status contradicted it.
    corrections: u32,
}

impl Sent {
    /// Returns whether the value must be sent again although it has not changed.
    fn is_due(&self, is_contradicted: bool, interval_s: u32, now: i64) -> bool {
        let delay_s = match () {
            // The delay grows, because a value outside the module's valid range is never stored.
            () if is_contradicted => 1 << self.corrections.min(20),
            () if self.is_first => REPEAT_DELAY_S,
            () => i64::MAX,
        };
        now - self.at >= delay_s.min(interval_s.into())
    }
}

/// Returns whether the stored status shows that `result` is not the module's current one. A data server may have ignored
/// it, or stored a late value from the node that ran the job before.
fn is_contradicted(result: &Evaluation, module: &ModuleInfo) -> bool {
    match (result.value, result.status) {
        (None, _) => module.status != result.status_without_value(module),
        (Some(_), Some(status)) if !module.has_thresholds => module.status != status,
        (Some(_), _) => matches!(module.status, Status::Unknown | Status::NotInit),
    }
}

struct Connection {
    client: DataServerClient,
    /// The agents whose values are uncommitted, with their modules.
    pending: Vec<(String, Vec<ModuleId>)>,
    queued_at: Instant,
    last_error: Option<String>,
}

impl Connection {
    async fn wait_for_commit(&mut self) {
        self.client.send();
        while self.client.backlog() > 0 {
            if let SourceEvent::Disconnected(error) = self.client.next_event().await {
                self.last_error = Some(error.to_string());
            }
        }
        self.pending.clear();
        self.last_error = None;
    }
}

pub(super) struct Delivery {
    link: NodeClient,
    connections: BTreeMap<NodeId, Connection>,
    sent: HashMap<ModuleId, Sent>,
}

impl Delivery {
    pub(super) fn new(link: NodeClient) -> Delivery {
        Delivery { link, connections: BTreeMap::new(), sent: HashMap::new() }
    }

    /// Queues the results that have changed or were last sent an interval ago. Returns their number.
    pub(super) fn queue(
        &mut self,
        results: &HashMap<ModuleId, Evaluation>,
        snapshot: &Snapshot,
        now: i64,
    ) -> usize {
        let map = self.link.map().borrow().clone();
        self.connections.retain(|node, connection| {
            let has_moved = connection.pending.iter().any(|(agent, _)| owner(&map, agent) != *node);
            for module in connection.pending.iter().flat_map(|(_, modules)| modules).filter(|_| has_moved) {
                self.sent.remove(module);
            }
            !has_moved
        });
        let enabled = |id: &ModuleId| snapshot.modules.get(id).filter(|module| !module.is_disabled);
        self.sent.retain(|id, _| enabled(id).is_some());
        let mut due: BTreeMap<(NodeId, &str), Vec<DerivedValue>> = BTreeMap::new();
        for (id, result) in results {
            let Some(module) = enabled(id) else { continue };
            let value = DerivedValue {
                module: *id,
                observation: result.observation(module),
                note: result.note.clone(),
            };
            let (node, sent) = (owner(&map, &module.agent_name), self.sent.get(id));
            let is_busy =
                self.connections.get(&node).is_some_and(|connection| !connection.pending.is_empty());
            let (same, is_contradicted) =
                (sent.filter(|sent| sent.value == value), is_contradicted(result, module));
            if !is_busy && same.is_none_or(|sent| sent.is_due(is_contradicted, module.interval_s, now)) {
                let corrections = same.filter(|_| is_contradicted).map_or(0, |sent| sent.corrections + 1);
                let is_first = sent.is_none();
                self.sent.insert(*id, Sent { value: value.clone(), at: now, is_first, corrections });
                due.entry((node, &module.agent_name)).or_default().push(value);
            }
        }
        let count = due.values().map(Vec::len).sum();
        for ((node, agent), values) in due {
            let connection = self.connections.entry(node).or_insert_with(|| Connection {
                client: connect(&self.link, node, "derived modules"),
                pending: Vec::new(),
                queued_at: Instant::now(),
                last_error: None,
            });
            connection.queued_at = Instant::now();
            connection.pending.push((agent.to_owned(), values.iter().map(|value| value.module).collect()));
            connection.client.report_derived(agent.to_owned(), now, values);
        }
        count
    }

    /// Sends the queued values, and returns at `deadline`. Fails if some have been waiting for too long.
    pub(super) async fn send_until(&mut self, deadline: Instant) -> Result<(), String> {
        let committed = join_all(self.connections.values_mut().map(Connection::wait_for_commit));
        if timeout_at(deadline, committed).await.is_ok() {
            sleep_until(deadline).await;
        }
        let is_stuck = |one: &&Connection| !one.pending.is_empty() && one.queued_at.elapsed() > TIMEOUT;
        let Some(stuck) = self.connections.values().find(is_stuck) else { return Ok(()) };
        let why = match &stuck.last_error {
            Some(error) => format!("a data server is unreachable: {error}"),
            None => format!("a data server did not store their values within {} s", TIMEOUT.as_secs()),
        };
        Err(format!("derived modules are delayed, because {why}. Check `elpis cluster status`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_a_value_sooner_if_the_stored_status_contradicts_it() {
        let result = Evaluation::unknown("no data");
        let value = DerivedValue {
            module: ModuleId(1),
            observation: result.observation(&ModuleInfo::default()),
            note: String::new(),
        };
        for (status, corrections, delay_s) in [
            (Status::Unknown, 0, 60),
            (Status::Normal, 0, 1),
            (Status::NotInit, 3, 8),
            (Status::NotInit, 99, 60),
        ] {
            let sent = Sent { value: value.clone(), at: 0, is_first: false, corrections };
            let is_contradicted = is_contradicted(&result, &ModuleInfo { status, ..ModuleInfo::default() });
            assert_eq!((0..99).find(|now| sent.is_due(is_contradicted, 60, *now)), Some(delay_s));
        }
    }
}
