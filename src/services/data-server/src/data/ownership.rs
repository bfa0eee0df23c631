//! The stage that loads and releases a lane's shards as the map requires, and keeps their agents up to date.

use super::LANES;
use super::auto_create::{CreateFailures, CreateResult};
use super::checks::Checks;
use super::environment::{Environment, LaneError};
use super::evaluation::{Drain, Evaluation};
use super::spool_reader::SpoolReader;
use crate::loader::{LoadResult, Loader};
use elpis_monitor::AgentId;
use elpis_node_api::ClusterMap;
use elpis_store::Created;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Maximum time for sources to drain shards that are being released.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// Additional time for creating the modules of a plugin's performance data, which a release would discard. The sum of both
/// timeouts must be below the 4 s after which the master may abort a move.
const PENDING_METRICS_TIMEOUT: Duration = Duration::from_millis(2_500);

pub(super) struct Ownership {
    map: Arc<ClusterMap>,
    /// The latest map revision whose shards were all loaded.
    pub(super) revision: u64,
    /// Agents that changed while their shard was being loaded.
    changed_while_loading: BTreeMap<u16, BTreeSet<AgentId>>,
    /// Whether shards were loaded that the scanner does not know about yet.
    has_new_shards: bool,
    pub(super) loader: Loader,
    pub(super) loads: mpsc::Receiver<LoadResult>,
}

impl Ownership {
    pub(super) fn new(env: &Environment, rules_revision: u64) -> Ownership {
        let (sender, loads) = mpsc::channel(4);
        let loader = Loader::new(env.server.clone(), sender, env.session.clone(), rules_revision);
        let (map, changed_while_loading) = Default::default();
        Ownership { map, revision: 0, changed_while_loading, has_new_shards: false, loader, loads }
    }

    pub(super) fn set_map(
        &mut self,
        eval: &mut Evaluation,
        checks: &mut Checks,
        map: Arc<ClusterMap>,
    ) -> Result<(), LaneError> {
        let before = std::mem::replace(&mut self.map, map);
        checks.subscriptions.record_moves(&before, &self.map);
        checks.subscriptions.set_nodes(&self.map, eval.env.now());
        self.apply_map(eval, checks)
    }

    /// Adds newly loaded shards to the scanner, if it is idle.
    pub(super) fn scan_new_shards(&mut self, eval: &Evaluation, reader: &mut SpoolReader) {
        if self.has_new_shards
            && let Some(scanner) = reader.scanner()
        {
            self.has_new_shards = false;
            eval.shards.active().for_each(|(shard, epoch)| scanner.add_shard(shard, epoch));
        }
    }

    /// Loads, drains and releases shards to match the map. Losing a shard without a handover invalidates all
    /// in-memory state, none of which may be written any more.
    fn apply_map(&mut self, eval: &mut Evaluation, checks: &mut Checks) -> Result<(), LaneError> {
        let for_this_lane = |shards: Vec<(u16, u64)>| -> Vec<(u16, u64)> {
            shards.into_iter().filter(|(shard, _)| shard % LANES == eval.env.number).collect()
        };
        let (link, map) = (&eval.env.server.link, &self.map);
        let actions =
            eval.shards.reconcile(&for_this_lane(link.owned(map)), &for_this_lane(link.releasing(map)));
        if !actions.lost.is_empty() {
            tracing::warn!(shards = actions.lost.len(), "shards were lost without a handover");
            return Err(LaneError::Restart);
        }
        if !actions.ack.is_empty() {
            link.ack_released(&actions.ack);
        }
        if !actions.drain.is_empty() {
            checks.subscriptions.start_drain(&actions.drain);
            let deadline = Instant::now() + DRAIN_TIMEOUT;
            eval.drains.push(Drain { shards: actions.drain, deadline, required_batches: None });
        }
        if !actions.load.is_empty() {
            tracing::info!(shards = actions.load.len(), revision = self.map.revision, "taking over shards");
            self.loader.load_shards(self.map.clone(), actions.load);
        }
        self.update_revision(eval);
        Ok(())
    }

    fn update_revision(&mut self, eval: &Evaluation) {
        if !eval.shards.is_loading() {
            self.revision = self.map.revision;
        }
    }

    pub(super) fn finish_drains(
        &mut self,
        eval: &mut Evaluation,
        checks: &mut Checks,
        reader: &mut SpoolReader,
    ) -> Result<(), LaneError> {
        if eval.drains.is_empty() {
            return Ok(());
        }
        let (now, batch_count, mut released) = (Instant::now(), eval.batches.so_far(), Vec::new());
        let confirming = checks.confirmations.waiting_shards();
        let with_metrics = eval.shards_with_pending_metrics();
        for drain in &mut eval.drains {
            let has_metrics = drain.shards.iter().any(|shard| with_metrics.contains(shard));
            let awaits_modules = has_metrics && now < drain.deadline + PENDING_METRICS_TIMEOUT;
            let is_busy = checks.subscriptions.is_draining(&drain.shards)
                || drain.shards.iter().any(|shard| confirming.contains(shard));
            if drain.required_batches.is_none() && !awaits_modules && (now >= drain.deadline || !is_busy) {
                if has_metrics {
                    tracing::warn!(
                        "a shard moved before the modules for a plugin's performance data were created; they get \
                         their first values from the next run"
                    );
                }
                drain.required_batches = Some(batch_count);
            }
        }
        // Wait until the scanner is idle: it must drop these shards before they can be assigned here again.
        let Some(scanner) = reader.scanner() else { return Ok(()) };
        for drain in &mut eval.drains {
            if drain.required_batches.is_some_and(|batches| eval.batches.committed >= batches) {
                released.append(&mut drain.shards);
            }
        }
        if released.is_empty() {
            return Ok(());
        }
        eval.drains.retain(|drain| !drain.shards.is_empty());
        for &shard in &released {
            scanner.remove_shard(shard);
            for cached in eval.cache.shard_agents(shard).iter().filter_map(|agent| eval.cache.get(*agent)) {
                eval.agent_ids.remove(cached.agent.name.trim_end());
            }
            eval.cache.remove_shard(shard);
        }
        checks.confirmations.release_uncached(&eval.cache);
        let acks: Vec<(u16, u64)> =
            released.iter().filter_map(|shard| eval.shards.mark_drained(*shard)).collect();
        if !acks.is_empty() {
            tracing::info!(shards = acks.len(), "shards released");
            eval.env.server.link.ack_released(&acks);
        }
        self.apply_map(eval, checks)
    }

    pub(super) fn handle_loaded(&mut self, eval: &mut Evaluation, checks: &mut Checks, loaded: LoadResult) {
        match loaded {
            LoadResult::Shards { shards, agents } => {
                self.has_new_shards = true;
                let activated: BTreeSet<u16> = shards
                    .into_iter()
                    .filter(|(shard, epoch)| eval.shards.mark_loaded(*shard, *epoch))
                    .map(|(shard, _)| shard)
                    .collect();
                for agent in agents {
                    if activated.contains(&agent.agent.shard().number()) {
                        eval.cache_agent(agent);
                    }
                }
                let changed = activated.iter().filter_map(|shard| self.changed_while_loading.remove(shard));
                let to_reload: Vec<AgentId> = changed.flatten().collect();
                if !to_reload.is_empty() {
                    self.loader.reload_agents(to_reload);
                }
                self.update_revision(eval);
                let activated: Vec<u16> = activated.into_iter().collect();
                checks.subscriptions.announce_ownership(&activated);
                checks.subscriptions.assign_shards(&activated, &eval.cache);
            }
            LoadResult::Agents { requested, agents, alerting } => {
                if let Some(alerting) = alerting {
                    eval.apply_alerting(*alerting);
                }
                let found: BTreeSet<AgentId> = agents.iter().map(|agent| agent.agent.id).collect();
                for agent in agents {
                    if eval.shards.is_active(agent.agent.shard().number()) {
                        checks.update_agent(eval, agent);
                    }
                }
                for deleted in requested.into_iter().filter(|id| !found.contains(id)) {
                    checks.evict_agent(eval, deleted);
                }
            }
            LoadResult::Changed(agents, alerting) => {
                let (active, other): (Vec<_>, Vec<_>) =
                    agents.into_iter().partition(|(shard, _)| eval.shards.is_active(*shard));
                for (shard, agent) in other {
                    if eval.shards.is_loading_shard(shard) {
                        self.changed_while_loading.entry(shard).or_default().insert(agent);
                    }
                }
                if !active.is_empty() || alerting.is_some() {
                    self.loader.load_changes(active.into_iter().map(|(_, agent)| agent).collect(), alerting);
                }
            }
            LoadResult::Settings(settings) => eval.apply_settings(*settings),
            LoadResult::Cascade(cascade) => eval.alerts.set_cascade(cascade, eval.env.now()),
            LoadResult::Aggregates(results) => eval.apply_aggregates(results),
            LoadResult::Compounds(compounds) => eval.apply_compounds(&compounds),
        }
    }

    /// Caches the created agents and modules. Returns the requests that failed.
    pub(super) fn cache_created(
        &self,
        eval: &mut Evaluation,
        checks: &mut Checks,
        created: CreateResult,
    ) -> Result<CreateFailures, LaneError> {
        let created = created.map_err(|error| {
            tracing::warn!(%error, "cannot create agents");
            LaneError::Restart
        })?;
        let mut failures = Vec::new();
        for (report, agent, created) in created {
            match created {
                // The agent's shard was released in the meantime.
                Ok(Created::Agent(created)) if !eval.shards.is_active(created.agent.shard().number()) => {}
                Ok(Created::Agent(created)) => checks.update_agent(eval, *created),
                Ok(Created::Modules(agent, created)) => {
                    // A check already has that name, but its change has not been read yet. Its state must be
                    // loaded from the database.
                    if eval.cache.add_modules(agent, created) {
                        self.loader.reload_agents(vec![agent]);
                    }
                }
                // The agent was deleted, but the change has not been read yet. The report will create it
                // again.
                Err(error) if error.is_not_found() => {
                    agent.into_iter().for_each(|id| checks.evict_agent(eval, id));
                }
                Err(error) => failures.push((report, error)),
            }
        }
        Ok(failures)
    }
}
