//! A session's background reads: newly assigned shards, changed agents and aggregates.

use crate::context::ServerContext;
use crate::data::alerts::{AggregateRequests, AggregateResult};
use crate::session::run_in_session;
use elpis_monitor::alert::{Aggregate, AggregateRequest, AggregateValue, AlertingConfig, CascadeNode};
use elpis_monitor::{AgentId, GlobalSettings, ModuleId};
use elpis_node_api::ClusterMap;
use elpis_store::{LoadedAgent, MAX_AGGREGATE_MODULES, Store};
use jiff::tz::TimeZone;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Number of shards in the first read, and the maximum in any read. A read is one query per table.
const FIRST_SHARDS_PER_READ: usize = 16;
const MAX_SHARDS_PER_READ: usize = 256;
/// Approximate number of modules per read. It limits the memory of a read, and keeps it far below the query timeout.
const MODULES_PER_READ: usize = 5_000;
/// Number of agents reloaded with one query per table.
const AGENTS_PER_READ: usize = 500;
/// How many reloads in a row may wait for newer rules, so that constant rule changes cannot hold up the agents.
const MAX_POSTPONEMENTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The result of a background read.
#[derive(Debug)]
pub(crate) enum LoadResult {
    /// The state of these (shard, epoch) pairs, with all their agents.
    Shards { shards: Vec<(u16, u64)>, agents: Vec<LoadedAgent> },
    /// The current state of the requested agents. A requested agent that is missing has been deleted.
    /// Changed rules and downtimes must be applied at the same moment.
    Agents { requested: Vec<AgentId>, agents: Vec<LoadedAgent>, alerting: Option<Box<AlertingConfig>> },
    /// The (shard, agent) pairs that operators have changed, and the rules and downtimes if those have changed.
    Changed(Vec<(u16, AgentId)>, Option<Box<AlertingConfig>>),
    /// Cluster-wide settings.
    Settings(Box<GlobalSettings>),
    /// The state of the agent dependencies, for agents whose parent is down.
    Cascade(HashMap<AgentId, CascadeNode>),
    /// The modules of compound alerts, and whether each alert has fired. `None` if one of its input modules
    /// was deleted.
    Compounds(Vec<(ModuleId, Option<bool>)>),
    /// Aggregates that alert rules requested.
    Aggregates(Vec<AggregateResult>),
}

/// Returns the number of shards to read next, given the numbers of shards and modules in the previous read.
fn shards_per_read(shards: usize, modules: usize) -> usize {
    (shards * MODULES_PER_READ / modules.max(1)).clamp(1, MAX_SHARDS_PER_READ)
}

/// The changes that a lane has not been given yet.
#[derive(Debug, Default)]
struct PendingChanges {
    agents: BTreeSet<AgentId>,
    alerting: Option<Box<AlertingConfig>>,
    /// The revision of the newest rules that the change feed has sent.
    revision: u64,
    postponements: u32,
}

/// Spawns background reads, all of which end with the session.
#[derive(Clone, Debug)]
pub(crate) struct Loader {
    pub(crate) server: Arc<ServerContext>,
    pub(crate) results_tx: mpsc::Sender<LoadResult>,
    pub(crate) session: CancellationToken,
    /// The lock is fair, so it also keeps reloads in order.
    pending: Arc<Mutex<PendingChanges>>,
}

impl Loader {
    /// `revision` is that of the rules with which the lane starts.
    pub(crate) fn new(
        server: Arc<ServerContext>,
        results_tx: mpsc::Sender<LoadResult>,
        session: CancellationToken,
        revision: u64,
    ) -> Loader {
        let pending = Arc::new(Mutex::new(PendingChanges { revision, ..PendingChanges::default() }));
        Loader { server, results_tx, session, pending }
    }

    fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        tokio::task::spawn_local(run_in_session(self.session.clone(), work));
    }

    /// Raises the fences according to `map`, then loads the shards.
    pub(crate) fn load_shards(&self, map: Arc<ClusterMap>, shards: Vec<(u16, u64)>) {
        let this = self.clone();
        self.spawn(async move {
            while let Err(error) = this.server.raise_fences(&map).await {
                this.server.health.failed("fence", &error);
                sleep(RETRY_DELAY).await;
            }
            this.server.health.succeeded("fence");
            let (mut remaining, mut count) = (shards.as_slice(), FIRST_SHARDS_PER_READ);
            while !remaining.is_empty() {
                let (chunk, rest) = remaining.split_at(count.min(remaining.len()));
                remaining = rest;
                let numbers: Vec<u16> = chunk.iter().map(|(shard, _)| *shard).collect();
                let agents = loop {
                    match this.server.store.load_shards(&numbers).await {
                        Ok(agents) => break agents,
                        Err(error) => this.server.health.failed("load", &error),
                    }
                    sleep(RETRY_DELAY).await;
                };
                this.server.health.succeeded("load");
                count = shards_per_read(chunk.len(), agents.iter().map(|agent| agent.modules.len()).sum());
                if this.results_tx.send(LoadResult::Shards { shards: chunk.to_vec(), agents }).await.is_err()
                {
                    return;
                }
            }
        });
    }

    /// Reloads these agents.
    pub(crate) fn reload_agents(&self, ids: Vec<AgentId>) {
        self.load_changes(ids, None);
    }

    /// Reloads agents, and delivers them together with the rules of the same time. A rename changes both, and either
    /// one alone would resolve the module's alerts or end its downtime.
    pub(crate) fn load_changes(&self, ids: Vec<AgentId>, alerting: Option<Box<AlertingConfig>>) {
        let this = self.clone();
        self.spawn(async move {
            let mut pending = this.pending.lock().await;
            pending.agents.extend(ids);
            if let Some(alerting) = alerting {
                pending.revision = alerting.revision;
                pending.alerting = Some(alerting);
            }
            while !pending.agents.is_empty() || pending.alerting.is_some() {
                let requested: Vec<AgentId> = pending.agents.iter().take(AGENTS_PER_READ).copied().collect();
                let agents =
                    if requested.is_empty() { Vec::new() } else { this.read_agents(&requested).await };
                // The change feed will send the newer rules, or report that they cannot be read.
                if !agents.is_empty()
                    && pending.postponements < MAX_POSTPONEMENTS
                    && let Ok(Some(_)) = this.server.store.alerting(Some(pending.revision)).await
                {
                    pending.postponements += 1;
                    return;
                }
                pending.agents.retain(|id| Some(id) > requested.last());
                let loaded = LoadResult::Agents { requested, agents, alerting: pending.alerting.take() };
                if this.results_tx.send(loaded).await.is_err() {
                    return;
                }
            }
            pending.postponements = 0;
        });
    }

    async fn read_agents(&self, ids: &[AgentId]) -> Vec<LoadedAgent> {
        loop {
            match self.server.store.load_agents(ids).await {
                Ok(agents) => {
                    self.server.health.succeeded("reload");
                    return agents;
                }
                Err(error) => self.server.health.failed("reload", &error),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Reads aggregates over periods that end at `now`.
    pub(crate) fn load_aggregates(&self, mut requests: AggregateRequests, now: i64, zone: TimeZone) {
        let this = self.clone();
        self.spawn(async move {
            let query = |request: &AggregateRequest| (request.function, request.since);
            requests.sort_by_key(query);
            let mut results = Vec::with_capacity(requests.len());
            for batch in requests
                .chunk_by(|a, b| query(a) == query(b))
                .flat_map(|same| same.chunks(MAX_AGGREGATE_MODULES))
            {
                let Some((function, since)) = batch.first().map(query) else { continue };
                let modules: Vec<ModuleId> = batch.iter().map(|request| request.key.0).collect();
                let period = (since.start(now, &zone), now);
                let values = aggregate_each(&this.server.store, function, &modules, period).await;
                results.extend(batch.iter().copied().zip(values));
            }
            // Sending fails only after the lane has ended.
            let _ = this.results_tx.send(LoadResult::Aggregates(results)).await;
        });
    }
}

/// Returns each module's aggregate or error, in the same order. Damaged samples of one module must not stop the alerts of
/// the others, so they are then read one by one.
async fn aggregate_each(
    store: &Store,
    function: Aggregate,
    modules: &[ModuleId],
    period: (i64, i64),
) -> Vec<Result<AggregateValue, String>> {
    match store.aggregates(function, modules, period).await {
        Ok(values) => return values.into_iter().map(Ok).collect(),
        Err(error) if error.is_damaged_samples() && modules.len() > 1 => {}
        Err(error) => return vec![Err(error.to_string()); modules.len()],
    }
    let mut results = Vec::with_capacity(modules.len());
    for id in modules {
        match store.aggregates(function, std::slice::from_ref(id), period).await {
            Ok(values) => results.extend(values.into_iter().map(Ok)),
            Err(error) => results.push(Err(error.to_string())),
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_store::testdb::TestDb;
    use elpis_store::{COMPACTION_JOB, Writer};

    #[tokio::test]
    async fn a_damaged_block_fails_only_the_aggregate_of_its_module() {
        let (db, at) = (TestDb::fresh().await.unwrap(), 20_000 * 86_400_i64);
        let (store, job) = (db.store().await.unwrap(), Writer::for_job(COMPACTION_JOB, 1));
        store.acquire_job(&job, "Compacts", "n1").await.unwrap();
        db.execute(&format!("INSERT INTO tsample_row VALUES (1, {at}, 0, 1.5), (2, {at}, 0, 1.5)"))
            .await
            .unwrap();
        store.compact_samples(&job, at + 7200, Duration::from_secs(60)).await.unwrap();
        db.execute("UPDATE tsample_block SET number_bits=9 WHERE id_agent_module=1").await.unwrap();
        let results =
            aggregate_each(&store, Aggregate::Max, &[ModuleId(1), ModuleId(2)], (at, at + 60)).await;
        assert!(matches!(&results[0], Err(why) if why.contains("damaged")), "{results:?}");
        let intact = Ok(AggregateValue { value: Some(1.5), has_loss: false });
        assert_eq!(results[1], intact);

        db.execute("DELETE FROM tsample_block WHERE id_agent_module=1").await.unwrap();
        db.execute(&format!("INSERT INTO tjob_memory (name, value) VALUES ('lost_samples:1', '[{at}]')"))
            .await
            .unwrap();
        let results =
            aggregate_each(&store, Aggregate::Max, &[ModuleId(1), ModuleId(2)], (at + 30, at + 60)).await;
        assert_eq!(results, [Ok(AggregateValue { value: None, has_loss: true }), intact]);
    }

    #[test]
    fn reads_fewer_shards_the_more_modules_they_have() {
        assert_eq!(
            [0, 1_600, 16_000, 5_000_000].map(|modules| shards_per_read(64, modules)),
            [256, 200, 20, 1]
        );
    }
}
