//! Drives a lane's [`Reachability`], which has another node repeat a check before its network failure counts.

mod answer;
mod losses;

use super::checks::{Checks, has_room_for};
use super::evaluation::Evaluation;
use super::reports::Reports;
use super::sources::{DeliveredCheck, Receipt};
use super::subscriptions::{Subscriptions, assignment};
use crate::agent_cache::{AgentCache, CachedAgent, CachedModule};
use elpis_cluster_core::reachability::{
    Answer, CheckId, Effect, Finding, Node, Options, Reachability, Run, Surroundings, Target, Verdict,
    requested_check,
};
use elpis_monitor::check::confirmation::{NetworkFailure, max_duration, may_repeat};
use elpis_monitor::check::failure::{add_confirming_nodes, confirming_nodes};
use elpis_monitor::format::ellipsize;
use elpis_monitor::site::site_of;
use elpis_monitor::{
    AgentId, Check, MissingData, ModuleId, ModuleType, Reading, Status, ValueKind, effective_interval,
    process_polled,
};
use elpis_node_api::{UnreachableTargets, boottime_ms};
use elpis_source_api::{CheckResult, RepeatOutcome, RepeatRequest, RepeatResult};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// A run made now says nothing about a failure that has waited at its source for longer than this.
const MAX_DELIVERY_DELAY_S: i64 = 30;
/// Minimum time between log messages about failures that are not recorded.
const LOG_INTERVAL_MS: i64 = 10_000;

/// A result that may have to wait.
#[derive(Debug)]
struct PendingResult {
    check: DeliveredCheck,
    /// Makes the source deliver the result again unless it is committed. See [`Receipt::retain`].
    receipt: Option<Receipt>,
}

/// The confirmations of one lane.
#[derive(Debug)]
pub(super) struct Confirmations {
    state: Reachability<PendingResult, RepeatOutcome>,
    /// The requests that have yet to be sent.
    requests: BTreeMap<Node, Vec<RepeatRequest>>,
    /// The agents whose checks have moved since they were last sent, and their former stand-ins.
    moved: BTreeMap<AgentId, BTreeSet<String>>,
    /// The latest refuted failure of each check that shows its losses.
    last_errors: BTreeMap<CheckId, String>,
    next_log_ms: i64,
}

impl Confirmations {
    pub(super) fn new() -> Confirmations {
        Confirmations {
            state: Reachability::new(boottime_ms()),
            requests: BTreeMap::new(),
            moved: BTreeMap::new(),
            last_errors: BTreeMap::new(),
            next_log_ms: 0,
        }
    }

    /// Returns whether [`Checks::apply_verdicts`] has work to do.
    pub(super) fn has_work(&self) -> bool {
        self.state.peek_effect().is_some()
    }

    /// Returns the shards with a failure that waits for its verdict.
    pub(super) fn waiting_shards(&self) -> BTreeSet<u16> {
        self.state.held().map(|pending| pending.check.0.shard).collect()
    }

    /// Has the next failure of a module confirmed again, because its target may have changed.
    pub(super) fn reconsider(&mut self, module: ModuleId) {
        self.state.reconsider(module.0);
    }

    /// Leaves the held results of released shards to their next owner. Call it once they have left the cache.
    pub(super) fn release_uncached(&mut self, cache: &AgentCache) {
        let held = self.state.release(|check| cache.agent_of(ModuleId(check)).is_none());
        held.into_iter().filter_map(|pending| pending.receipt).for_each(Receipt::redirect);
    }
}

struct LaneView<'a>(&'a AgentCache, &'a Subscriptions);

impl LaneView<'_> {
    /// Returns a check that runs, and may be repeated at least after some failures.
    fn repeatable(&self, check: CheckId) -> Option<(&CachedAgent, &CachedModule)> {
        self.0.module(ModuleId(check)).filter(|(agent, cached)| {
            agent.is_running(cached) && may_repeat(&cached.settings, Some(NetworkFailure::NotSent))
        })
    }
}

impl Surroundings for LaneView<'_> {
    fn now_ms(&self) -> i64 {
        boottime_ms()
    }

    fn options(&self, check: CheckId) -> Option<Options> {
        let ((agent, cached), subscriptions) = (self.repeatable(check)?, self.1);
        let module = &*cached.settings;
        let mut check = Check::clone(module.check.as_ref()?);
        limit_attempts(module.module_type, &mut check);
        Some(Options {
            nodes: subscriptions.repeating_nodes(agent, module.module_type),
            expects_node: subscriptions.expected_nodes(agent.shard).any(|node| agent.pin().allows(node)),
            timeout_ms: i64::try_from(max_duration(module.module_type, &check).as_millis()).ok()?,
            interval_ms: i64::from(effective_interval(&agent.agent, module)) * 1000,
            allows_trials: may_repeat(module, None),
        })
    }

    fn target(&self, check: CheckId) -> Option<Target> {
        let (agent, cached) = self.repeatable(check)?;
        losses::target(&agent.agent, &cached.settings)
    }
}

/// Returns a result's error or note.
fn remark_of(result: &mut CheckResult) -> &mut String {
    result.found.as_mut().err().unwrap_or(&mut result.note)
}

/// Limits a repeated run to one attempt, so that it delays an alarm by one timeout. A ping's packets share theirs.
fn limit_attempts(module_type: ModuleType, check: &mut Check) {
    if module_type.check_type().is_some_and(|check_type| check_type.name != "icmp") {
        check.retries = 1;
    }
}

/// Returns `None` for a result that will not be recorded.
fn finding(eval: &Evaluation, (result, details, failure): &DeliveredCheck, node: &str) -> Option<Finding> {
    let (agent, cached) = eval.cache.module(result.module)?;
    let now = eval.env.now();
    let new_slots = cached.state.last_slot + 1..=now + elpis_monitor::clock::TOLERANCE_S;
    if !eval.accepts_results(result.shard) || !agent.pin().allows(node) || !new_slots.contains(&result.slot) {
        return None;
    }
    // Thresholds can make a failure the normal case, as for a port that must be closed.
    let is_normal = |raw: &String| {
        let module = cached.to_module();
        let given_status = details.as_ref().and_then(|details| module.reported_status(details.status, raw));
        let reading = Reading { time: result.slot, raw: raw.clone(), given_status };
        let ctx = eval.env.context(now);
        let (_, outcome) = process_polled(&agent.agent, &module, &cached.state, &reading, &ctx);
        outcome.sample.is_some() && outcome.state.last_known_status == Status::Normal
    };
    let Some(failure) = failure else { return Some(Finding::Reached) };
    let is_unrepeatable = !may_repeat(&cached.settings, Some(failure.kind))
        || now.saturating_sub(failure.ended_at) > MAX_DELIVERY_DELAY_S
        || result.found.as_ref().is_ok_and(is_normal);
    Some(if is_unrepeatable {
        Finding::Unrepeatable
    } else if confirming_nodes(&cached.state.last_error).is_some() {
        Finding::StillFailed
    } else {
        Finding::Failed
    })
}

fn repeat_request(cache: &AgentCache, module: ModuleId, id: u64) -> Option<RepeatRequest> {
    let (agent, cached) = cache.module(module)?;
    let mut assignment = assignment(agent, cached)?;
    limit_attempts(assignment.module_type, &mut assignment.check);
    Some(RepeatRequest { id, shard: agent.shard, address: agent.agent.address.clone(), assignment })
}

/// Returns the entries of all nodes, and of as many pollers as fit. Each `round` selects other pollers.
fn select_published(
    entries: impl Iterator<Item = UnreachableTargets>,
    round: i64,
) -> Vec<UnreachableTargets> {
    let (nodes, mut pollers): (Vec<_>, Vec<_>) =
        UnreachableTargets::merge_all(entries).partition(|entry| site_of(&entry.node).is_empty());
    pollers.sort_by_cached_key(|entry| {
        BuildHasherDefault::<DefaultHasher>::default().hash_one((round, &entry.node))
    });
    UnreachableTargets::merge(
        nodes.into_iter().chain(pollers.into_iter().take(UnreachableTargets::MAX_POLLERS)),
    )
}

impl Checks {
    /// Passes a result to the state machine, or returns it if it is of no concern there.
    pub(super) fn submit_result(
        &mut self,
        eval: &Evaluation,
        check: DeliveredCheck,
        receipt: &Receipt,
    ) -> Option<DeliveredCheck> {
        let (id, slot) = (check.0.module.0, check.0.slot);
        let (state, view) = (&mut self.confirmations.state, LaneView(&eval.cache, &self.subscriptions));
        let is_inherited = |(agent, cached): (&CachedAgent, &CachedModule)| {
            cached.state.last_slot <= agent.owned_since
                && cached.state.missing_data() == Some(MissingData::Unreliable)
        };
        if !state.is_watching(id) && eval.cache.module(check.0.module).is_some_and(is_inherited) {
            state.resume_unreliable(id, &view);
        }
        if check.2.is_none() && !state.is_watching(id) {
            if check.0.found.is_ok() {
                state.note_success(id, receipt.node(), &view);
            }
            return Some(check);
        }
        let Some(finding) = finding(eval, &check, receipt.node()) else { return Some(check) };
        let result = PendingResult { check, receipt: receipt.retain() };
        let run = Run { slot, node: receipt.node().clone(), finding, result };
        self.confirmations.state.submit(id, run, &LaneView(&eval.cache, &self.subscriptions));
        None
    }

    pub(super) fn handle_repeated(&mut self, eval: &Evaluation, node: &Node, results: Vec<RepeatResult>) {
        for RepeatResult { id, outcome, .. } in results {
            let module = eval.cache.module(ModuleId(requested_check(id)));
            let is_boolean =
                module.is_some_and(|(_, cached)| cached.settings.module_type.kind() == ValueKind::Boolean);
            let held = self.confirmations.state.held_for(id).map(|held| &held.check);
            let held = held.map(|(result, _, failure)| (&result.found, failure.map(|failure| failure.kind)));
            let answer =
                outcome.map_or(Answer::Declined, |outcome| answer::classify(held, outcome, is_boolean));
            self.confirmations.state.answer(id, node, answer, &LaneView(&eval.cache, &self.subscriptions));
        }
    }

    pub(super) fn remove_source(&mut self, eval: &Evaluation, id: u64) {
        if let Some(node) = self.subscriptions.remove(id, eval.env.now()) {
            self.confirmations.state.disconnect(&node, &LaneView(&eval.cache, &self.subscriptions));
        }
    }

    /// Carries out the state machine's effects, as far as the open batch has room.
    pub(super) fn apply_verdicts(&mut self, eval: &mut Evaluation, reports: &Reports, now: i64) {
        loop {
            if let Some(Effect::Record(run, _)) = self.confirmations.state.peek_effect()
                && !has_room_for(eval, reports, &run.result.check.0)
            {
                eval.batches.open.is_urgent = true;
                return;
            }
            match self.confirmations.state.pop_effect() {
                None => return,
                Some(Effect::Record(run, verdict)) => self.record_verdict(eval, run, verdict, now),
                Some(Effect::Repeat(check, node, id)) => {
                    let request = repeat_request(&eval.cache, ModuleId(check), id);
                    self.confirmations.requests.entry(node).or_default().extend(request);
                }
                Some(Effect::Assign(check, node)) => {
                    let (module, moved) = (ModuleId(check), &mut self.confirmations.moved);
                    let stand_in = eval.cache.agent_of(module).zip(node);
                    let previous = self.subscriptions.set_stand_in(module, stand_in.clone());
                    for (agent, node) in previous.into_iter().chain(stand_in) {
                        moved.entry(agent).or_default().insert(node.to_string());
                    }
                }
            }
        }
    }

    fn record_verdict(
        &mut self,
        eval: &mut Evaluation,
        run: Run<PendingResult>,
        verdict: Verdict<RepeatOutcome>,
        now: i64,
    ) {
        let Run { mut node, result: PendingResult { mut check, receipt }, .. } = run;
        let (result, details, _) = &mut check;
        let losses = self.confirmations.state.losses(result.module.0);
        let confirmed_from = match verdict {
            // A duplicate is discarded by its slot, like any other.
            Verdict::Unchanged | Verdict::Duplicate => None,
            Verdict::Confirmed(second) => Some(format!("{node} and {second}")),
            Verdict::Lasting => {
                let stored = eval.cache.module(result.module).map(|(_, one)| one.state.last_error.as_str());
                stored.and_then(confirming_nodes).map(str::to_owned)
            }
            Verdict::Refuted(second, outcome) => {
                if boottime_ms() >= self.confirmations.next_log_ms {
                    self.confirmations.next_log_ms = boottime_ms() + LOG_INTERVAL_MS;
                    let (module, error) =
                        (result.module.0, result.found.as_ref().err().unwrap_or(&result.note));
                    tracing::info!(module, %node, %second, ?error, "a check failed, but a second node reached its target");
                }
                if losses.is_some() {
                    let error = ellipsize(remark_of(result), losses::MAX_ERROR_CHARS);
                    self.confirmations.last_errors.insert(result.module.0, error);
                }
                (node, result.found, result.note, *details) =
                    (second, outcome.found, outcome.note, outcome.details);
                None
            }
        };
        if let Some((losses, (agent, cached))) = losses.zip(eval.cache.module(result.module)) {
            let last_error = self.confirmations.last_errors.get(&result.module.0);
            let remark = remark_of(result);
            // A mere note must not displace the reason for a problem.
            if losses.is_unreliable || (remark.is_empty() && cached.state.status == Status::Normal) {
                *remark =
                    losses::remark(&losses, losses::host(&agent.agent, &cached.settings), remark, last_error);
            }
        }
        if let Some(nodes) = confirmed_from {
            add_confirming_nodes(remark_of(result), &nodes);
        }
        if self.process_result(eval, check, &node, now) {
            eval.batches.open.receipts.extend(receipt);
            // A source may have only so many readings retained.
            eval.batches.open.commit_soon();
        } else if let Some(receipt) = receipt {
            receipt.redirect();
        }
    }

    /// Sends the requests and the moved checks that [`Checks::apply_verdicts`] has collected.
    pub(super) fn send_confirmations(&mut self, eval: &Evaluation) {
        while let Some((node, requests)) = self.confirmations.requests.pop_first() {
            self.subscriptions.send_repeats(&node, requests);
        }
        while let Some((agent, nodes)) = self.confirmations.moved.pop_first() {
            if let Some(cached) = eval.cache.get(agent) {
                self.subscriptions.queue_agent_checks(cached, &Vec::from_iter(nodes));
            }
        }
        self.subscriptions.send_changes();
    }

    /// Advances the state machine, and publishes what each node cannot reach. Called once per second.
    pub(super) fn tick_confirmations(&mut self, eval: &Evaluation, is_behind: bool) {
        // A stopping lane reads no answers. The sources deliver its held results again.
        if eval.env.is_stopping() {
            return;
        }
        self.confirmations.state.tick(is_behind, &LaneView(&eval.cache, &self.subscriptions));
        let Confirmations { state, last_errors, .. } = &mut self.confirmations;
        last_errors.retain(|check, _| state.is_watching(*check));
        let unreachable = self.confirmations.state.unreachable().filter_map(|(node, check)| {
            let (agent, cached) = eval.cache.module(ModuleId(check))?;
            let target = losses::host(&agent.agent, &cached.settings);
            let interval_s = effective_interval(&agent.agent, &cached.settings);
            Some(UnreachableTargets {
                node: node.to_string(),
                checks: 1,
                targets: vec![target.to_owned()],
                interval_s,
            })
        });
        let mut by_lane = eval.env.server.unreachable.lock();
        by_lane.insert(eval.env.number, UnreachableTargets::merge_all(unreachable).collect());
        let merged = select_published(by_lane.values().flatten().cloned(), eval.env.now());
        eval.env.server.link.progress().update_metrics(|metrics| metrics.unreachable = merged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pollers_take_turns_in_the_published_list_and_displace_no_node() {
        let names = || (0..100).map(|number| format!("a{number}@site")).chain(["n1".to_owned()]);
        let entries =
            || names().map(|node| UnreachableTargets { node, checks: 1, ..UnreachableTargets::default() });
        let lists = Vec::from_iter((0..1_000).step_by(10).map(|round| select_published(entries(), round)));
        assert!(lists.iter().all(|list| list.len() == 17 && list[16].node == "n1"));
        assert_eq!(
            BTreeSet::from_iter(lists.into_iter().flatten().map(|entry| entry.node)),
            names().collect()
        );
    }
}
