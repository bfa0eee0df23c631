//! Assigns the checks of each site to its pollers, by a rendezvous hash of the agent.
//!
//! A result makes all earlier ones of its check look like duplicates. A check must therefore not move while its poller has
//! results in its buffer, so a site's assignments are **frozen** while a poller that may have some is about to connect.

use super::{CHECKS_PER_MESSAGE, Subscriber, Subscriptions, without_checks};
use crate::agent_cache::{AgentCache, CachedAgent};
use crate::unknown_detection::Coverage;
use elpis_cluster_core::reachability::Node;
use elpis_monitor::pinning::node_weight;
use elpis_monitor::site::site_of;
use elpis_monitor::{AgentId, Module, ModuleType};
use elpis_source_api::{AgentChecks, PollerState, ToSource};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Number of ticks for which a site waits for its missing pollers. It covers two of their attempts to connect.
const FREEZE_TICKS: u8 = 20;

#[derive(Debug, Default)]
struct Site {
    /// By connection id.
    pollers: BTreeMap<u64, Subscriber>,
    /// Whether one of them is available.
    is_present: bool,
    /// When `is_present` last changed (cluster time, Unix seconds).
    changed_at: i64,
    frozen_ticks: u8,
    /// The connections of pollers that have returned with a replay while others ran their checks. They get none until it ends.
    catching_up: BTreeSet<u64>,
    /// Since when no results have been waiting in a buffer, as far as is known.
    current_since: Option<i64>,
}

impl Site {
    /// Returns the pollers that can be given checks, each with its connection id.
    fn runners(&self) -> impl Iterator<Item = (&u64, &Subscriber)> {
        self.pollers
            .iter()
            .filter(|(id, one)| one.offer.available_since.is_some() && !self.catching_up.contains(id))
    }

    fn available(&self) -> impl Iterator<Item = &Subscriber> {
        self.pollers.values().filter(|one| one.offer.available_since.is_some())
    }
}

/// The sites from which a poller has connected.
#[derive(Debug, Default)]
pub(super) struct Sites {
    by_name: HashMap<String, Site>,
    /// The site of each connection.
    names: HashMap<u64, String>,
    /// The sites whose pollers must be sent all their checks again.
    outdated: BTreeSet<String>,
    /// The sites whose pollers have queued changes.
    changed: BTreeSet<String>,
    /// The sites whose results have become current, or are no longer.
    transitions: Vec<(String, bool)>,
}

impl Sites {
    pub(super) fn add(&mut self, id: u64, poller: Subscriber) {
        let name = site_of(&poller.sender.node).to_owned();
        self.by_name.entry(name.clone()).or_default().pollers.insert(id, poller);
        self.names.insert(id, name);
    }

    /// Returns the name of the removed poller.
    pub(super) fn remove(&mut self, id: u64, now: i64) -> Option<Node> {
        self.subscribe(id, &[], now);
        Some(self.by_name.get_mut(&self.names.remove(&id)?)?.pollers.remove(&id)?.sender.node)
    }

    pub(super) fn poller_mut(&mut self, id: u64) -> Option<&mut Subscriber> {
        self.by_name.get_mut(self.names.get(&id)?)?.pollers.get_mut(&id)
    }

    pub(super) fn pollers(&self, site: &str) -> Option<&BTreeMap<u64, Subscriber>> {
        self.by_name.get(site).map(|site| &site.pollers)
    }

    pub(super) fn all_pollers(&self) -> impl Iterator<Item = &Subscriber> {
        self.by_name.values().flat_map(|site| site.pollers.values())
    }

    pub(super) fn subscribe(&mut self, id: u64, shards: &[u16], now: i64) {
        let Some(poller) = self.poller_mut(id) else { return };
        poller.offer.shards = shards.iter().copied().collect();
        let name = site_of(&poller.sender.node).to_owned();
        self.review(&name, now);
        self.outdated.insert(name);
    }

    pub(super) fn announce_ownership(&mut self, shards: &[u16]) {
        self.all_pollers().for_each(|poller| poller.sender.send(&ToSource::Accepting(shards.to_vec())));
        self.outdated.extend(self.names.values().cloned());
    }

    pub(super) fn tick(&mut self, is_behind: bool, now: i64) {
        for site in self.by_name.values_mut().filter(|_| !is_behind) {
            site.frozen_ticks = site.frozen_ticks.saturating_sub(1);
            site.pollers.values_mut().for_each(Subscriber::count_missed_heartbeat);
        }
        BTreeSet::from_iter(self.names.values().cloned()).iter().for_each(|name| self.review(name, now));
    }

    fn review(&mut self, name: &str, now: i64) {
        let Some(site) = self.by_name.get_mut(name) else { return };
        for (id, poller) in &mut site.pollers {
            if !poller.update_availability(true, now) {
                continue;
            }
            self.outdated.insert(name.to_owned());
            let is_available = poller.offer.available_since.is_some();
            if poller.poller.has_backlog && is_available && site.current_since.is_some() {
                site.catching_up.insert(*id);
            } else if poller.poller.has_backlog && !site.catching_up.contains(id) {
                site.frozen_ticks = FREEZE_TICKS;
            }
        }
        let (catching_up, has_runner) = (site.catching_up.len(), site.runners().next().is_some());
        let has_backlog = |one: &Subscriber| one.offer.available_since.is_some() && one.poller.has_backlog;
        site.catching_up.retain(|id| has_runner && site.pollers.get(id).is_some_and(has_backlog));
        if site.catching_up.len() != catching_up {
            self.outdated.insert(name.to_owned());
        }
        let present = BTreeSet::from_iter(site.available().map(|one| &one.sender.node)).len();
        if site.is_present != (present > 0) {
            (site.is_present, site.changed_at, site.frozen_ticks) = (present > 0, now, FREEZE_TICKS);
        }
        if site.is_present && site.available().all(|one| one.poller.site_pollers <= present) {
            site.frozen_ticks = 0;
        }
        let is_current = site.is_present
            && site.frozen_ticks == 0
            && !site.runners().any(|(_, one)| one.poller.is_replaying);
        if is_current != site.current_since.is_some() {
            site.current_since = is_current.then_some(now);
            self.transitions.push((name.to_owned(), is_current));
        }
    }

    fn is_frozen(&self, site: &str) -> bool {
        self.by_name.get(site).is_some_and(|site| site.frozen_ticks > 0)
    }

    /// Queues an assignment for each poller of a site, in the order of their ids.
    fn queue(&mut self, name: &str, assignments: impl IntoIterator<Item = AgentChecks>) {
        let Some(site) = self.by_name.get_mut(name) else { return };
        site.pollers.values_mut().zip(assignments).for_each(|(poller, checks)| poller.changed.push(checks));
        self.changed.insert(name.to_owned());
    }

    pub(super) fn send_changes(&mut self) {
        while let Some(name) = self.changed.pop_first() {
            for poller in self.by_name.get_mut(&name).into_iter().flat_map(|site| site.pollers.values_mut()) {
                let changed = std::mem::take(&mut poller.changed);
                poller.send_agents(changed);
            }
        }
    }
}

impl Subscriptions {
    pub(in crate::data) fn set_poller_state(&mut self, id: u64, state: PollerState, now: i64) {
        let Some(poller) = self.sites.poller_mut(id) else { return };
        poller.poller = state;
        let name = site_of(&poller.sender.node).to_owned();
        self.sites.review(&name, now);
    }

    /// Returns the sites whose results have become current, or are no longer, since the last call.
    pub(in crate::data) fn take_site_transitions(&mut self) -> Vec<(String, bool)> {
        std::mem::take(&mut self.sites.transitions)
    }

    /// Returns the connection id of the poller that runs a check, and since when it has been available.
    pub(super) fn site_runner(
        &self,
        site: &str,
        agent: AgentId,
        module_type: ModuleType,
    ) -> Option<(u64, i64)> {
        let capable = self.sites.by_name.get(site)?.runners().filter(|(_, one)| one.can_run(module_type));
        // Of two connections of one poller, the newer one has the higher id.
        let ranked = capable.filter_map(|(id, one)| {
            Some((node_weight(agent, &one.sender.node), *id, one.offer.available_since?))
        });
        ranked.max().map(|(_, id, since)| (id, since))
    }

    /// Returns the coverage of a check in a site, or of one of its further modules.
    pub(in crate::data) fn site_coverage(&self, name: &str, module: &Module) -> Option<Coverage> {
        let since = match self.sites.by_name.get(name) {
            Some(site) if site.is_present => site.current_since?,
            site => return Some(Coverage::SiteAbsent(site.map_or(0, |site| site.changed_at))),
        };
        Some(match self.site_runner(name, module.agent, module.module_type) {
            _ if !module.is_check() => Coverage::Monitored(since),
            Some((_, available_since)) => Coverage::Monitored(since.max(available_since)),
            None if module.check_type().is_some_and(|one| one.uses_plugin_server()) => {
                Coverage::PinnedNodesUnavailable(format!(
                    "no poller of the site {name} runs plugins; start one with --plugin-socket"
                ))
            }
            None => Coverage::PinnedNodesUnavailable(format!(
                "no poller of the site {name} runs this type of check; update them"
            )),
        })
    }

    pub(super) fn queue_site_checks(&mut self, cached: &CachedAgent) {
        if self.sites.is_frozen(&cached.site) {
            self.sites.outdated.insert(cached.site.clone());
        } else if let Some(pollers) = self.sites.pollers(&cached.site) {
            let assigned =
                Vec::from_iter(pollers.iter().map(|(id, one)| self.checks_for((*id, one), cached)));
            self.sites.queue(&cached.site, assigned);
        }
    }

    /// Queues the withdrawal of an agent's checks from a site's pollers.
    pub(in crate::data) fn withdraw_from_site(&mut self, site: &str, cached: &CachedAgent) {
        self.sites.queue(site, std::iter::repeat_with(|| without_checks(cached)));
    }

    /// Sends all checks of the sites whose available pollers have changed.
    pub(in crate::data) fn reassign_sites(&mut self, cache: &AgentCache, is_active: impl Fn(u16) -> bool) {
        let due = self.sites.outdated.iter().filter(|name| !self.sites.is_frozen(name));
        let mut agents: BTreeMap<String, BTreeMap<u16, Vec<&CachedAgent>>> =
            due.map(|name| (name.clone(), BTreeMap::new())).collect();
        if agents.is_empty() {
            return;
        }
        self.sites.outdated.retain(|name| !agents.contains_key(name));
        for cached in cache.agents() {
            if let Some(by_shard) = agents.get_mut(&cached.site) {
                by_shard.entry(cached.shard).or_default().push(cached);
            }
        }
        for (name, by_shard) in &agents {
            for (id, poller) in self.sources_in(name) {
                let (mut message, mut checks) = (Vec::new(), 0);
                for shard in poller.offer.shards.iter().copied().filter(|shard| is_active(*shard)) {
                    let all = by_shard.get(&shard).into_iter().flatten();
                    let assigned = all.map(|cached| self.checks_for((*id, poller), cached));
                    let assigned = Vec::from_iter(assigned.filter(|agent| !agent.checks.is_empty()));
                    checks += assigned.iter().map(|agent| agent.checks.len()).sum::<usize>();
                    message.push((shard, assigned));
                    if checks >= CHECKS_PER_MESSAGE {
                        poller.sender.send(&ToSource::Shards(std::mem::take(&mut message)));
                        checks = 0;
                    }
                }
                if !message.is_empty() {
                    poller.sender.send(&ToSource::Shards(message));
                }
            }
        }
    }
}
