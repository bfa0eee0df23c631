//! The sources connected to a lane: which shards' checks each one runs, and which shards it is still
//! draining.

mod expected;
mod handover;
mod pinned;
mod sites;
mod stand_ins;

use super::sources::SourceSender;
use crate::agent_cache::{AgentCache, CachedAgent, CachedModule, NodePin};
use crate::unknown_detection::Coverage;
use elpis_cluster_core::reachability::Node;
use elpis_monitor::check::metrics;
use elpis_monitor::site::site_of;
use elpis_monitor::{AgentId, Module, ModuleId, ModuleType, effective_interval};
use elpis_source_api::{AgentChecks, CheckAssignment, PollerState, ToSource};
use pinned::PinOffer;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Approximate number of checks per message.
const CHECKS_PER_MESSAGE: usize = 2_000;

/// A connected source.
#[derive(Debug)]
struct Subscriber {
    sender: SourceSender,
    /// The names of the check types that the source has declared.
    check_types: Vec<&'static str>,
    /// The shards whose unpinned checks the source runs, each with its subscription time (cluster time, Unix seconds).
    shards: BTreeMap<u16, i64>,
    offer: PinOffer,
    /// Shards that the source has been asked to drain.
    draining: BTreeSet<u16>,
    in_flight: HashSet<ModuleId>,
    /// The changed agents that [`Subscriptions::send_changes`] has yet to send.
    changed: Vec<AgentChecks>,
    poller: PollerState,
}

impl Subscriber {
    /// Sends the checks of agents in few messages. With one per agent, a bulk change would fill the queue of a busy
    /// source, which would be disconnected and then need all its checks again.
    fn send_agents(&self, agents: impl IntoIterator<Item = AgentChecks>) {
        let (mut message, mut checks) = (Vec::new(), 0);
        for agent in agents {
            checks += agent.checks.len() + 1;
            message.push(agent);
            if checks >= CHECKS_PER_MESSAGE {
                self.sender.send(&ToSource::Agents(std::mem::take(&mut message)));
                checks = 0;
            }
        }
        if !message.is_empty() {
            self.sender.send(&ToSource::Agents(message));
        }
    }

    fn can_run(&self, module_type: ModuleType) -> bool {
        module_type.check_type().is_some_and(|one| self.check_types.contains(&one.name))
    }

    /// Returns whether the source runs the shard's unpinned checks, and whether it offers to run its pinned ones.
    fn subscription(&self, shard: u16) -> (bool, bool) {
        (self.shards.contains_key(&shard), self.offer.shards.contains(&shard))
    }
}

/// All connected sources.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// The sources on the cluster's nodes, by connection id.
    sources: BTreeMap<u64, Subscriber>,
    sites: sites::Sites,
    /// Whether each node is live, by name.
    nodes: BTreeMap<String, bool>,
    /// The shards whose pinned checks must be assigned again.
    outdated_shards: BTreeSet<u16>,
    /// The checks that have moved to a node that reaches their target, each with its agent.
    stand_ins: HashMap<ModuleId, (AgentId, Node)>,
    expected: expected::Expectations,
    takeovers: Vec<handover::Takeover>,
    /// The node that ran the checks of each shard before its last move.
    former_probers: BTreeMap<u16, String>,
}

impl Subscriptions {
    pub(super) fn add(&mut self, id: u64, sender: SourceSender, owned: Vec<u16>) {
        sender.send(&ToSource::Accepting(owned));
        let (check_types, shards, offer, draining, in_flight, changed, poller) = Default::default();
        let subscriber =
            Subscriber { sender, check_types, shards, offer, draining, in_flight, changed, poller };
        if site_of(&subscriber.sender.node).is_empty() {
            self.sources.insert(id, subscriber);
        } else {
            self.sites.add(id, subscriber);
        }
    }

    fn subscriber_mut(&mut self, id: u64) -> Option<&mut Subscriber> {
        self.sources.get_mut(&id).or_else(|| self.sites.poller_mut(id))
    }

    /// Returns the pollers of a site, or the nodes' sources for the empty name.
    fn sources_in(&self, site: &str) -> impl DoubleEndedIterator<Item = (&u64, &Subscriber)> {
        if site.is_empty() { Some(&self.sources) } else { self.sites.pollers(site) }.into_iter().flatten()
    }

    /// Removes a source. Returns its node if it has offered to run checks.
    pub(super) fn remove(&mut self, id: u64, now: i64) -> Option<Node> {
        if let Some(poller) = self.sites.remove(id, now) {
            return Some(poller);
        }
        let removed = self.sources.remove(&id).filter(|one| !one.offer.shards.is_empty())?;
        self.expected.expect_node(&removed.sender.node);
        self.outdated_shards.extend(removed.offer.shards);
        Some(removed.sender.node)
    }

    pub(super) fn set_check_types(&mut self, id: u64, names: Vec<&'static str>) {
        if let Some(subscriber) = self.subscriber_mut(id) {
            subscriber.check_types = names;
        }
    }

    /// Replaces the source's subscriptions, and returns the shards whose checks it must be sent.
    pub(super) fn subscribe(&mut self, id: u64, shards: &[u16], pinned: &[u16], now: i64) -> Vec<u16> {
        let Some(subscriber) = self.sources.get_mut(&id) else {
            self.sites.subscribe(id, pinned, now);
            return Vec::new();
        };
        let all: BTreeSet<u16> = shards.iter().chain(pinned).copied().collect();
        let before: Vec<_> = all.into_iter().map(|shard| (shard, subscriber.subscription(shard))).collect();
        let since = |shard: &u16| subscriber.shards.get(shard).copied().unwrap_or(now);
        subscriber.shards = shards.iter().map(|shard| (*shard, since(shard))).collect();
        let pinned: BTreeSet<u16> = pinned.iter().copied().collect();
        self.outdated_shards.extend(pinned.symmetric_difference(&subscriber.offer.shards));
        subscriber.offer.shards = pinned;
        let changed = before.into_iter().filter(|(shard, before)| subscriber.subscription(*shard) != *before);
        let changed = changed.map(|(shard, _)| shard).collect();
        self.update_availability(now);
        changed
    }

    /// Records a source's long-running checks. The report is also its heartbeat.
    pub(super) fn set_in_flight(&mut self, id: u64, modules: Vec<ModuleId>) {
        if let Some(subscriber) = self.subscriber_mut(id) {
            subscriber.in_flight = modules.into_iter().collect();
            subscriber.offer.missed_heartbeats = 0;
        }
    }

    /// Asks the sources that run checks of these shards to drain them.
    pub(super) fn start_drain(&mut self, shards: &[u16]) {
        self.sites.all_pollers().for_each(|poller| poller.announce_release(shards));
        for subscriber in self.sources.values_mut() {
            subscriber.announce_release(shards);
            let subscribed: Vec<u16> =
                shards.iter().copied().filter(|shard| subscriber.shards.contains_key(shard)).collect();
            if !subscribed.is_empty() {
                subscriber.draining.extend(&subscribed);
                subscriber.sender.send(&ToSource::Leaving(subscribed));
            }
        }
    }

    pub(super) fn finish_drain(&mut self, id: u64, shards: &[u16]) {
        if let Some(subscriber) = self.sources.get_mut(&id) {
            for shard in shards {
                subscriber.draining.remove(shard);
            }
        }
    }

    /// Returns whether any source is still draining one of these shards.
    pub(super) fn is_draining(&self, shards: &[u16]) -> bool {
        self.sources.values().any(|subscriber| shards.iter().any(|shard| subscriber.draining.contains(shard)))
    }

    /// Notifies all sources that this data server now owns these shards.
    pub(super) fn announce_ownership(&mut self, shards: &[u16]) {
        self.expected.expect_offers(shards);
        self.sites.announce_ownership(shards);
        for subscriber in self.sources.values_mut() {
            subscriber.draining.retain(|shard| !shards.contains(shard));
            subscriber.sender.send(&ToSource::Accepting(shards.to_vec()));
        }
    }

    /// Returns whether and since when a source runs a module's check, or `None` if the check is not pinned and its
    /// shard has no source.
    pub(super) fn coverage(&self, shard: u16, pin: NodePin<'_>, module: &Module) -> Option<Coverage> {
        if !pin.site.is_empty() {
            return self.site_coverage(pin.site, module);
        }
        let pinned_nodes = self.effective_pin(shard, pin);
        if !pinned_nodes.is_empty() {
            return Some(self.pinned_coverage(shard, pinned_nodes, module));
        }
        let module_type = module.module_type;
        let sources = || self.sources.values().filter_map(|one| Some((one, *one.shards.get(&shard)?)));
        let capable = sources().filter(|(subscriber, _)| subscriber.can_run(module_type));
        match capable.map(|(_, since)| since).min() {
            Some(since) => Some(Coverage::Monitored(since)),
            None => sources().map(|(_, since)| since).min().map(Coverage::Unsupported),
        }
    }

    /// Returns whether a source has reported a long-running check of this module.
    pub(super) fn is_in_flight(&self, site: &str, module: ModuleId) -> bool {
        self.sources_in(site).any(|(_, subscriber)| subscriber.in_flight.contains(&module))
    }

    /// Sends one source its checks of those shards to which it is subscribed.
    pub(super) fn send_shard_checks_to(&self, id: u64, shards: &[u16], cache: &AgentCache) {
        let Some(subscriber) = self.sources.get(&id) else { return };
        let (mut message, mut checks) = (Vec::new(), 0);
        for &shard in shards {
            let (is_prober, offers_pinned) = subscriber.subscription(shard);
            if !is_prober && !offers_pinned {
                continue;
            }
            let agents = cache.shard_agents(shard).iter().filter_map(|agent| cache.get(*agent));
            let agents = agents.filter(|cached| cached.site.is_empty()).filter(|cached| {
                is_prober || !cached.pinned_nodes.is_empty() || !self.stand_in_nodes(cached).is_empty()
            });
            let agents = agents.map(|cached| self.checks_for((id, subscriber), cached));
            let agents: Vec<_> = agents.filter(|agent| !agent.checks.is_empty()).collect();
            checks += agents.iter().map(|agent| agent.checks.len()).sum::<usize>() + 1;
            message.push((shard, agents));
            if checks >= CHECKS_PER_MESSAGE {
                subscriber.sender.send(&ToSource::Shards(std::mem::take(&mut message)));
                checks = 0;
            }
        }
        if !message.is_empty() {
            subscriber.sender.send(&ToSource::Shards(message));
        }
    }

    /// Queues the checks of a changed agent for the sources that may run them, or did so on its `previous_nodes`.
    pub(super) fn queue_agent_checks(&mut self, cached: &CachedAgent, previous_nodes: &[String]) {
        let other_nodes = [previous_nodes, &self.stand_in_nodes(cached)].concat();
        let assigned = |(id, one): (&u64, &Subscriber)| {
            one.is_concerned(cached, &other_nodes).then(|| self.checks_for((*id, one), cached))
        };
        let assigned: Vec<_> = self.sources.iter().map(assigned).collect();
        for (subscriber, checks) in self.sources.values_mut().zip(assigned) {
            subscriber.changed.extend(checks);
        }
        self.queue_site_checks(cached);
    }

    /// Queues the withdrawal of a deleted agent's checks.
    pub(super) fn withdraw_agent_checks(&mut self, cached: &CachedAgent) {
        let stand_ins = self.stand_in_nodes(cached);
        for subscriber in self.sources.values_mut().filter(|one| one.is_concerned(cached, &stand_ins)) {
            subscriber.changed.push(without_checks(cached));
        }
        self.withdraw_from_site(&cached.site, cached);
    }

    /// Sends what is queued. Call it before any other assignment is sent, which the older one would otherwise replace.
    pub(super) fn send_changes(&mut self) {
        for subscriber in self.sources.values_mut() {
            let changed = std::mem::take(&mut subscriber.changed);
            subscriber.send_agents(changed);
        }
        self.sites.send_changes();
    }

    /// Returns those of an agent's checks that are assigned to a source.
    fn checks_for(&self, (id, subscriber): (u64, &Subscriber), cached: &CachedAgent) -> AgentChecks {
        if site_of(&subscriber.sender.node) != cached.site {
            return without_checks(cached);
        }
        let mut agent = agent_checks(cached);
        let is_prober = subscriber.shards.contains_key(&cached.shard);
        let pinned_nodes = self.effective_pin(cached.shard, cached.pin());
        agent.checks.retain(|assignment| {
            let CheckAssignment { module_type, .. } = assignment;
            match (self.stand_in_runner(cached, assignment), pinned_nodes) {
                (Some(runner), _) => runner == id,
                (None, _) if !cached.site.is_empty() => {
                    let runner = self.site_runner(&cached.site, cached.agent.id, *module_type);
                    runner.is_some_and(|(runner, _)| runner == id)
                }
                (None, []) => is_prober && subscriber.can_run(*module_type),
                (None, nodes) => {
                    let runner = self.pinned_runner((cached.agent.id, cached.shard), nodes, *module_type);
                    runner.is_some_and(|(runner, _)| runner == id)
                }
            }
        });
        agent
    }
}

/// Returns the checks that a source has to run for an agent.
pub(super) fn agent_checks(cached: &CachedAgent) -> AgentChecks {
    let running = cached.modules.iter().filter(|module| cached.is_running(module));
    let checks = running.filter_map(|module| assignment(cached, module)).collect();
    AgentChecks { address: cached.agent.address.clone(), checks, ..without_checks(cached) }
}

fn without_checks(cached: &CachedAgent) -> AgentChecks {
    AgentChecks { agent: cached.agent.id, shard: cached.shard, address: String::new(), checks: Vec::new() }
}

/// Returns what a source needs to run a module's check, if it has one.
pub(super) fn assignment(owner: &CachedAgent, cached: &CachedModule) -> Option<CheckAssignment> {
    let (agent, module) = (&owner.agent, &cached.settings);
    let check = module.check.as_ref().filter(|_| module.is_polled())?;
    let mut check = owner.credentials.resolve_in(check, &agent.address, &owner.site);
    elpis_monitor::check::plugin::add_macros(&mut check, agent, module);
    if metrics::is_scrape(module) {
        metrics::add_run(&mut check, cached.id, effective_interval(agent, module));
        metrics::add_group(&mut check, agent.group);
    }
    Some(CheckAssignment {
        module: cached.id,
        module_type: module.module_type,
        interval_s: effective_interval(agent, module),
        last_slot: cached.state.last_slot,
        check,
    })
}
