//! A session's background reads: newly assigned shards, changed agents and configuration.

use crate::context::Base;
use crate::data::alerts::{AggregateResult, AggregateWork};
use crate::session::within;
use elpis_monitor::alert::{Above, AggregateRequest, Alerting};
use elpis_monitor::{AgentId, ModuleId, Settings};
use elpis_node_api::Map;
use elpis_store::{AGGREGATE_MODULES, LoadedAgent};
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

/// Number of shards loaded with one query per table.
const SHARDS_A_READ: usize = 256;
/// Number of agents reloaded with one query per table.
const AGENTS_A_READ: usize = 500;
/// Polling interval for changes. It is short because a forced check must complete within two seconds.
const CHANGES: Duration = Duration::from_millis(500);
/// The settings are reloaded once per this many change polls.
const SETTINGS_EVERY: u32 = 3;
const AGAIN: Duration = Duration::from_millis(200);

/// The result of a background read.
#[derive(Debug)]
pub(crate) enum Read {
    /// The state of these (shard, epoch) pairs, with all their agents.
    Shards { shards: Vec<(u16, u64)>, agents: Vec<LoadedAgent> },
    /// The current state of the requested agents. A requested agent that is missing has been deleted.
    Agents { asked: Vec<AgentId>, agents: Vec<LoadedAgent> },
    /// The (shard, agent) pairs that operators have changed.
    Changed(Vec<(u16, AgentId)>),
    /// Cluster-wide settings.
    Settings(Box<Settings>),
    /// Alert rules and downtimes, after a change.
    Alerting(Box<Alerting>),
    /// The state of the agent dependencies, for agents whose parent is down.
    Cascade(HashMap<AgentId, Above>),
    /// The modules of compound alerts, and whether each alert has fired. `None` if one of its input modules
    /// was deleted.
    Compounds(Vec<(ModuleId, Option<bool>)>),
    /// Aggregates that alert rules requested.
    Aggregates(Vec<AggregateResult>),
}

/// Spawns background reads, all of which end with the session.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    pub(crate) base: Arc<Base>,
    pub(crate) out: mpsc::Sender<Read>,
    pub(crate) session: CancellationToken,
}

impl Reader {
    fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        tokio::task::spawn_local(within(self.session.clone(), work));
    }

    /// Raises the fences according to `map`, then loads the shards.
    pub(crate) fn shards(&self, map: Arc<Map>, shards: Vec<(u16, u64)>) {
        let this = self.clone();
        self.spawn(async move {
            while let Err(error) = this.base.raise(&map).await {
                this.base.health.failed("fence", &error);
                sleep(AGAIN).await;
            }
            this.base.health.ok("fence");
            for part in shards.chunks(SHARDS_A_READ) {
                let numbers: Vec<u16> = part.iter().map(|(shard, _)| *shard).collect();
                let agents = loop {
                    match this.base.store.load_shards(&numbers).await {
                        Ok(agents) => break agents,
                        Err(error) => this.base.health.failed("load", &error),
                    }
                    sleep(AGAIN).await;
                };
                this.base.health.ok("load");
                if this.out.send(Read::Shards { shards: part.to_vec(), agents }).await.is_err() {
                    return;
                }
            }
        });
    }

    /// Reloads these agents.
    pub(crate) fn agents(&self, ids: Vec<AgentId>) {
        let this = self.clone();
        self.spawn(async move {
            for part in ids.chunks(AGENTS_A_READ) {
                let agents = loop {
                    match this.base.store.load_agents(part).await {
                        Ok(agents) => break agents,
                        Err(error) => this.base.health.failed("reload", &error),
                    }
                    sleep(AGAIN).await;
                };
                this.base.health.ok("reload");
                if this.out.send(Read::Agents { asked: part.to_vec(), agents }).await.is_err() {
                    return;
                }
            }
        });
    }

    /// Reads aggregates over periods that end at `now`.
    pub(crate) fn aggregates(&self, mut requests: AggregateWork, now: i64, zone: TimeZone) {
        let this = self.clone();
        self.spawn(async move {
            let query = |request: &AggregateRequest| (request.function, request.since);
            requests.sort_by_key(query);
            let mut results = Vec::with_capacity(requests.len());
            for batch in
                requests.chunk_by(|a, b| query(a) == query(b)).flat_map(|same| same.chunks(AGGREGATE_MODULES))
            {
                let Some((function, since)) = batch.first().map(query) else { continue };
                let modules: Vec<ModuleId> = batch.iter().map(|request| request.key.0).collect();
                let values =
                    this.base.store.aggregates(function, &modules, (since.start(now, &zone), now)).await;
                results.extend(batch.iter().map(|request| match &values {
                    Ok(values) => (*request, Ok(values.get(&request.key.0).copied())),
                    Err(error) => (*request, Err(error.to_string())),
                }));
            }
            // Sending fails only after the lane has ended.
            let _ = this.out.send(Read::Aggregates(results)).await;
        });
    }

    /// Polls for operator changes after `seq`, for the settings, and for alert rules newer than `revision`.
    pub(crate) fn follow(&self, mut seq: u64, mut revision: u64) {
        let mut told = Vec::new();
        let this = self.clone();
        self.spawn(async move {
            let mut ticks = interval(CHANGES);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let (mut round, mut is_cascade) = (0u32, false);
            loop {
                ticks.tick().await;
                this.base.health.begin("changes");
                match this.base.store.changes_after(seq, &told).await {
                    Ok(changes) => {
                        this.base.health.ok("changes");
                        (seq, told) = (changes.last_seq.max(seq), changes.told);
                        let agents: BTreeMap<AgentId, u16> =
                            changes.agents.into_iter().map(|(shard, agent)| (agent, shard)).collect();
                        let agents: Vec<(u16, AgentId)> =
                            agents.into_iter().map(|(agent, shard)| (shard, agent)).collect();
                        if !agents.is_empty() && this.out.send(Read::Changed(agents)).await.is_err() {
                            return;
                        }
                    }
                    Err(error) => this.base.health.failed("changes", &error),
                }
                round += 1;
                if !round.is_multiple_of(SETTINGS_EVERY) {
                    continue;
                }
                let store = &this.base.store;
                let mut read = Vec::new();
                read.extend(store.settings().await.ok().map(|settings| Read::Settings(Box::new(settings))));
                match store.alerting(Some(revision)).await {
                    Ok(Some(alerting)) => {
                        revision = alerting.revision;
                        read.push(Read::Alerting(Box::new(alerting)));
                    }
                    Ok(None) => {}
                    Err(error) => tracing::warn!(%error, "cannot read the alert rules; retrying"),
                }
                if let Ok(above) = store.cascade().await
                    && (is_cascade || !above.is_empty())
                {
                    is_cascade = !above.is_empty();
                    read.push(Read::Cascade(above));
                }
                if let Ok(compounds) = store.compounds_now().await
                    && !compounds.is_empty()
                {
                    read.push(Read::Compounds(compounds));
                }
                for one in read {
                    if this.out.send(one).await.is_err() {
                        return;
                    }
                }
            }
        });
    }
}
