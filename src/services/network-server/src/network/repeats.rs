//! Runs checks once at a data server's request, outside the schedule, to confirm what another node has found.

use super::tasks::{ProbeTasks, Run};
use crate::runtime::checks::AssignedCheck;
use elpis_monitor::ModuleId;
use elpis_probe::{Outcome, ProbeResult};
use elpis_source_api::{ConnectionId, RepeatOutcome, RepeatRequest, RepeatResult};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Requests are declined while this many repeats are running.
const MAX_RUNNING: usize = 16_384;
const MAX_RESULTS_PER_MESSAGE: usize = 1_000;

/// A running repeat, and the request that it will answer.
struct Running {
    assigned: Arc<AssignedCheck>,
    /// A request's ID is valid only on its connection.
    request: (ConnectionId, u64),
}

pub(super) struct Repeats {
    running: BTreeMap<ModuleId, Running>,
    results_tx: mpsc::Sender<(Run<ModuleId>, ProbeResult)>,
    results_rx: mpsc::Receiver<(Run<ModuleId>, ProbeResult)>,
}

impl Repeats {
    pub(super) fn new() -> Repeats {
        let (results_tx, results_rx) = mpsc::channel(MAX_RUNNING);
        Repeats { running: BTreeMap::new(), results_tx, results_rx }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Accepts as many of the requests as it can, and removes those from the list.
    ///
    /// A check has at most one repeat, which answers its latest request. The data server asks again after a timeout, so
    /// runs that queue for a silent target would otherwise pile up.
    pub(super) fn start(
        &mut self,
        connection: ConnectionId,
        requests: &mut Vec<RepeatRequest>,
        tasks: &ProbeTasks,
    ) {
        let mut runs = Vec::new();
        requests.retain(|RepeatRequest { id, shard, address, assignment }| {
            let check = Arc::new(assignment.check.clone());
            let assigned =
                Arc::new(AssignedCheck::new(*shard, &Arc::from(address.as_str()), assignment, check));
            let (request, has_room) = ((connection, *id), self.running.len() < MAX_RUNNING);
            match self.running.entry(assignment.module) {
                Entry::Occupied(mut entry) if entry.get().assigned == assigned => {
                    entry.get_mut().request = request;
                }
                Entry::Vacant(entry) if has_room => {
                    entry.insert(Running { assigned: assigned.clone(), request });
                    runs.push(Run { key: assignment.module, assigned, must_report: false });
                }
                Entry::Occupied(_) | Entry::Vacant(_) => return true,
            }
            false
        });
        tasks.start(runs, &self.results_tx);
    }

    /// Waits for results. This method is cancel safe.
    pub(super) async fn next_results(&mut self) -> BTreeMap<ConnectionId, Vec<RepeatResult>> {
        let mut finished = Vec::new();
        self.results_rx.recv_many(&mut finished, MAX_RESULTS_PER_MESSAGE).await;
        let mut results: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (Run { key, assigned, .. }, result) in finished {
            let Some(Running { request: (connection, id), .. }) = self.running.remove(&key) else { continue };
            let result = RepeatResult { id, shard: assigned.shard, outcome: outcome_of(result) };
            results.entry(connection).or_default().push(result);
        }
        results
    }
}

pub(super) fn decline(request: &RepeatRequest) -> RepeatResult {
    RepeatResult { id: request.id, shard: request.shard, outcome: None }
}

fn outcome_of(result: ProbeResult) -> Option<RepeatOutcome> {
    let (found, note) = match result.outcome {
        Outcome::Data(value) => (Ok(value), result.note),
        Outcome::Error(why) => (Err(why), String::new()),
        Outcome::Cancelled => return None,
    };
    Some(RepeatOutcome { found, note, details: result.details, failure: result.network_failure })
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::check::definition;
    use elpis_probe::{Limits, Prober};
    use elpis_source_api::CheckAssignment;

    fn request(id: u64, line: &str) -> RepeatRequest {
        let module = definition::parse(line, None, 60).unwrap();
        let assignment = CheckAssignment {
            module: ModuleId(1),
            module_type: module.module_type,
            interval_s: 60,
            last_slot: 0,
            check: module.check.unwrap(),
        };
        RepeatRequest { id, shard: 0, address: "127.0.0.1".into(), assignment }
    }

    #[tokio::test]
    async fn a_running_repeat_answers_the_latest_request_for_the_same_check() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let line = format!("tcp {}", listener.local_addr().unwrap());
        let tasks = ProbeTasks::new(Prober::new(Limits::default(), Arc::new(|| true)));
        let (mut repeats, connection) = (Repeats::new(), ConnectionId::default());
        let mut requests = vec![request(1, &line), request(2, &line), request(3, &format!("{line} send x"))];
        repeats.start(connection, &mut requests, &tasks);
        assert_eq!(Vec::from_iter(requests.iter().map(|declined| declined.id)), [3]);
        let results = repeats.next_results().await;
        assert_eq!(Vec::from_iter(results[&connection].iter().map(|result| result.id)), [2]);
        assert!(repeats.is_idle());
    }
}
