//! Calculates the work of each shard, by which the master spreads the shards. No I/O.
//!
//! The load follows from the configured intervals. A measured rate would fluctuate, take hours to settle for long
//! intervals, and fall on an overloaded node, which would then get even more work.

use crate::agent_cache::{AgentCache, CachedAgent};
use elpis_monitor::effective_interval;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_node_api::{SHARDS, ShardLoad};

/// Number of ticks over which the report of all shards is spread.
const TICKS_PER_REPORT: usize = 8;
/// Seconds for which a silent agent still counts, so that an outage moves no shards.
const SILENCE_LIMIT_S: i64 = 3600;

#[derive(Debug, Default)]
pub(crate) struct LoadScan {
    tick: usize,
}

impl LoadScan {
    /// Returns the loads of the next part of `shards`. `now` is cluster time in Unix seconds.
    pub(crate) fn next_loads(
        &mut self,
        shards: impl Iterator<Item = u16>,
        cache: &AgentCache,
        now: i64,
    ) -> Vec<(u16, ShardLoad)> {
        self.tick = (self.tick + 1) % TICKS_PER_REPORT;
        let with_load = |shard| {
            let mut load = ShardLoad::default();
            for cached in cache.shard_agents(shard).iter().filter_map(|agent| cache.get(*agent)) {
                add_agent(&mut load, cached, now);
            }
            (shard, load)
        };
        shards
            .filter(|shard| usize::from(*shard) * TICKS_PER_REPORT / SHARDS == self.tick)
            .map(with_load)
            .collect()
    }
}

fn add_agent(load: &mut ShardLoad, cached: &CachedAgent, now: i64) {
    // In a small installation, the built-in agent would outweigh all others and keep them off its node.
    if cached.agent.disabled || is_built_in(&cached.agent.name) {
        return;
    }
    let is_silent = cached.is_overdue(now - SILENCE_LIMIT_S);
    for module in cached.modules.iter().map(|module| &module.settings).filter(|module| !module.disabled) {
        let per_s = 1.0 / effective_interval(&cached.agent, module) as f32;
        // A pinned check does not move with its shard. Only its evaluation does.
        if module.is_polled() && cached.pinned_nodes.is_empty() && cached.site.is_empty() {
            load.checks_per_s += per_s;
        } else if !(is_silent && module.is_reported()) {
            load.values_per_s += per_s;
        }
    }
}
