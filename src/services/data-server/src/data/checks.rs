//! Handles messages from sources and adds their check results to the open batch.

use super::confirmation::Confirmations;
use super::evaluation::Evaluation;
use super::incoming::IncomingReport;
use super::late_samples::track_sample;
use super::metrics::{FurtherValue, limit_new_modules};
use super::poison::{PoisonState, check_result_key};
use super::reports::Reports;
use super::site_intake::{remove_foreign_results, take_overtaken_results};
use super::sources::{DeliveredCheck, Delivery, SourceMessage};
use super::subscriptions::{Subscriptions, agent_checks};
use crate::agent_cache::NodePin;
use crate::lag;
use crate::unknown_detection::Coverage;
use elpis_monitor::{
    AgentId, MissingData, ModuleState, Outcome, Reading, Status, ValueKind, effective_interval,
    process_error, process_polled,
};
use elpis_source_api::CheckResult;
use elpis_store::{AgentUpdate, LoadedAgent, ServerKind};
use std::sync::{Arc, LazyLock};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Maximum interval between updates of the last contact in the agent's row, in seconds.
const MAX_CONTACT_UPDATE_INTERVAL_S: i64 = 30;
/// Stands for all pollers in the run history, which has a row per batch and name.
static POLLERS: LazyLock<Arc<str>> = LazyLock::new(|| "pollers".into());

/// The stage that assigns checks to sources and takes their results to the evaluation.
pub(super) struct Checks {
    pub(super) messages: mpsc::Receiver<SourceMessage>,
    /// When no message was last waiting.
    pub(super) idle_at: Instant,
    pub(super) subscriptions: Subscriptions,
    pub(super) delivery: Option<Delivery>,
    pub(super) confirmations: Confirmations,
}

impl Checks {
    pub(super) fn new(messages: mpsc::Receiver<SourceMessage>) -> Checks {
        let (subscriptions, confirmations) = (Subscriptions::default(), Confirmations::new());
        Checks { messages, idle_at: Instant::now(), subscriptions, delivery: None, confirmations }
    }

    pub(super) fn evict_agent(&mut self, eval: &mut Evaluation, agent: AgentId) {
        let Some(cached) = eval.cache.get(agent) else { return };
        eval.agent_ids.remove(cached.agent.name.trim_end());
        self.subscriptions.withdraw_agent_checks(cached);
        eval.cache.remove(agent);
    }

    /// Caches the current version of an agent and queues its checks for the subscribed sources.
    pub(super) fn update_agent(&mut self, eval: &mut Evaluation, loaded: LoadedAgent) {
        let id = loaded.agent.id;
        let had_checks = eval.cache.get(id).is_some_and(|cached| !agent_checks(cached).checks.is_empty());
        let previous_nodes = eval.cache.get(id).map(|cached| cached.pinned_nodes.clone()).unwrap_or_default();
        if let Some(cached) = eval.cache.get(id).filter(|cached| cached.site != loaded.site) {
            self.subscriptions.withdraw_from_site(&cached.site, cached);
        }
        eval.cache_agent(loaded);
        let Some(cached) = eval.cache.get(id) else { return };
        if had_checks || !agent_checks(cached).checks.is_empty() {
            self.subscriptions.queue_agent_checks(cached, &previous_nodes);
            cached.modules.iter().for_each(|module| self.confirmations.reconsider(module.id));
        }
    }

    /// Sends the checks that safe mode has paused or resumed, and all other queued changes.
    pub(super) fn send_changed(&mut self, eval: &mut Evaluation) {
        while let Some(agent) = eval.alerts.changed_checks.pop_first() {
            if let Some(cached) = eval.cache.get(agent) {
                self.subscriptions.queue_agent_checks(cached, &[]);
            }
        }
        self.subscriptions.send_changes();
    }

    pub(super) fn handle_source_message(&mut self, eval: &Evaluation, message: SourceMessage) {
        match message {
            SourceMessage::Connected(id, sender) => {
                let owned = eval.shards.active().map(|(shard, _)| shard).collect();
                self.subscriptions.add(id, sender, owned);
            }
            SourceMessage::CheckTypes(id, names) => self.subscriptions.set_check_types(id, names),
            SourceMessage::Poller(id, state) => {
                self.subscriptions.set_poller_state(id, state, eval.env.now());
            }
            SourceMessage::Subscribe(id, shards, pinned) => {
                let new = self.subscriptions.subscribe(id, &shards, &pinned, eval.env.now());
                let active = Vec::from_iter(new.into_iter().filter(|shard| eval.shards.is_active(*shard)));
                self.subscriptions.assign_shards_to(id, &active, &eval.cache);
            }
            SourceMessage::Running(id, modules) => self.subscriptions.set_in_flight(id, modules),
            SourceMessage::Drained(id, shards) => self.subscriptions.finish_drain(id, &shards),
            SourceMessage::Disconnected(id) => self.remove_source(eval, id),
            SourceMessage::Repeated(node, results) => self.handle_repeated(eval, &node, results),
            SourceMessage::Readings(delivery) => self.delivery = Some(delivery),
        }
    }

    /// Adds the results whose confirmation has ended to the open batch, and then the pending delivery.
    pub(super) fn process_delivery(&mut self, eval: &mut Evaluation, queue: &mut Reports) {
        let now_ms = eval.env.now_ms();
        let now = now_ms.div_euclid(1000);
        self.apply_verdicts(eval, queue, now);
        let Some(Delivery { receipt, run, mut checks, reports }) = self.delivery.take() else { return };
        let site = elpis_monitor::site::site_of(receipt.node());
        if !site.is_empty() {
            remove_foreign_results(eval, &mut checks, &receipt, site);
            queue.waiting.extend(take_overtaken_results(eval, &mut checks, &receipt));
        }
        for report in reports {
            queue.waiting.push_back(IncomingReport::from_source(receipt.part(), &run, report, now_ms));
        }
        let (mut checks, mut must_redirect) = (checks.into_iter(), false);
        // A result must not overtake an earlier one that was held.
        while !self.confirmations.has_work()
            && checks.as_slice().first().is_some_and(|next| has_room_for(eval, queue, &next.0))
            && let Some(check) = checks.next()
        {
            match self.submit_result(eval, check, &receipt) {
                Some(check) => must_redirect |= !self.process_result(eval, check, receipt.node(), now),
                None => self.apply_verdicts(eval, queue, now),
            }
        }
        if must_redirect {
            receipt.part().redirect();
        }
        if checks.as_slice().is_empty() {
            eval.batches.open.receipts.push(receipt);
        } else {
            eval.batches.open.is_urgent = true;
            self.delivery = Some(Delivery { receipt, run, checks: checks.collect(), reports: Vec::new() });
        }
    }

    /// Processes one result from a node. Returns `false` if this lane does not own the result's shard.
    pub(super) fn process_result(
        &mut self,
        eval: &mut Evaluation,
        mut check: DeliveredCheck,
        node: &Arc<str>,
        now: i64,
    ) -> bool {
        let (result, details, _) = &mut check;
        if !eval.accepts_results(result.shard) {
            return false;
        }
        let poison_state = result_poison_state(eval, result);
        if let Some(PoisonState::Confirmed(why)) = &poison_state {
            let text = format!("the database rejected the check's value: {why}");
            (result.found, result.note, *details) = (Err(text), String::new(), None);
        }
        // The result is dropped if its module no longer exists.
        self.record_result(eval, &mut check, node, now);
        eval.batches.open.is_isolated =
            poison_state == Some(PoisonState::Suspected) && !eval.batches.open.is_empty();
        true
    }

    fn record_result(
        &mut self,
        eval: &mut Evaluation,
        (result, details, _): &mut DeliveredCheck,
        node: &Arc<str>,
        now: i64,
    ) -> Option<()> {
        // The check ran before the clock was set back. Its slot would block all others until that time.
        if result.slot > now + elpis_monitor::clock::TOLERANCE_S {
            return None;
        }
        let id = eval.cache.agent_of(result.module)?;
        let agent = eval.cache.get_mut(id)?;
        // A node that has not learned of the pin yet may be unable to reach the target, so its result means nothing.
        if !agent.pin().allows(node) {
            return None;
        }
        let index = agent.module_index(result.module)?;
        // A replay may consist of duplicates, so they must be cheap.
        if result.slot <= agent.modules.get(index)?.state.last_slot {
            return None;
        }
        eval.alerts.restore_module(agent, index, now, &mut eval.batches.open.builder);
        let is_paused = agent.safe_mode_trigger().is_some_and(|safe| safe != result.module);
        if let Some(details) = details.as_mut() {
            limit_new_modules(agent, &agent.modules.get(index)?.settings, details, &mut result.note);
        }
        let pin =
            NodePin { site: &agent.site, nodes: &agent.pinned_nodes, has_fallback: agent.has_pin_fallback };
        let cached = agent.modules.get_mut(index)?;
        if cached.settings.disabled || agent.agent.disabled || !cached.settings.is_polled() {
            return None;
        }
        let module = cached.to_module();
        let ctx = eval.env.context(now);
        let value = std::mem::replace(&mut result.found, Ok(String::new()));
        let has_responded = value.is_ok();
        // A boolean check reports an unreachable target as 0.
        let is_contact =
            value.as_ref().is_ok_and(|raw| raw != "0" || module.module_type.kind() != ValueKind::Boolean);
        let mut confirmed = None;
        let outcome = match value {
            // Paused by safe mode: record only that the check ran.
            _ if is_paused => {
                let state = ModuleState { last_slot: result.slot, ..cached.state.clone() };
                Outcome { state, state_row_changed: true, ..Outcome::default() }
            }
            Ok(raw) => {
                let given_status =
                    details.as_ref().and_then(|details| module.reported_status(details.status, &raw));
                let mut reading = Reading { time: result.slot, raw, given_status };
                // `last_error` may hold an informational note, which must not affect the evaluation.
                let before = std::mem::take(&mut cached.state.last_error);
                let process =
                    |reading: &Reading| process_polled(&agent.agent, &module, &cached.state, reading, &ctx);
                let (mut held, mut outcome) = process(&reading);
                if MissingData::from_remark(&result.note) == Some(MissingData::Unreliable)
                    && outcome.state.last_known_status == Status::Normal
                {
                    reading.given_status = MissingData::Unreliable.problem_status();
                    (held, outcome) = process(&reading);
                }
                confirmed = held.map(|held| with_note(held, &before, before.clone()));
                let outcome = with_note(outcome, &before, std::mem::take(&mut result.note));
                cached.state.last_error = before;
                outcome
            }
            Err(why) => process_error(&agent.agent, &module, &cached.state, result.slot, &why, &ctx),
        };
        if outcome.duplicate {
            return None;
        }
        cached.report_state.last_scrape =
            details.as_ref().and_then(|details| Some((now, details.extent?))).filter(|_| !is_paused);
        let interval_s = effective_interval(&agent.agent, &module);
        let skipped_s = cached.report_state.skipped_s.saturating_add(lag::skipped_s(
            &cached.state,
            result.slot,
            interval_s,
        ));
        if outcome.state.utimestamp == now && has_responded {
            cached.report_state.lag_s = lag::clamp_lag(now - result.slot);
            cached.report_state.skipped_s = 0;
        } else {
            cached.report_state.skipped_s = skipped_s;
        }
        // Runs that were missed during a failover or restart, or while the check was unknown, remain a gap.
        let was_covered = || {
            module.check.as_ref()?;
            match self.subscriptions.coverage(agent.shard, pin, &module)? {
                Coverage::Monitored(since) | Coverage::Running(since) => {
                    Some(since.max(agent.monitored_since) <= cached.state.utimestamp)
                }
                Coverage::Unsupported(_) | Coverage::PinnedNodesUnavailable(_) | Coverage::SiteAbsent(_) => {
                    None
                }
            }
        };
        let is_stretched =
            skipped_s > 0 && cached.state.status != Status::Unknown && was_covered() == Some(true);
        let stretched_s = if is_stretched { skipped_s } else { 0 };
        lag::bridge_skipped_runs(&mut cached.state, interval_s, stretched_s, ctx.settings.unknown_interval);
        let is_first_here = cached.state.last_slot <= agent.owned_since;
        eval.batches.open.limit_delay_for_check(interval_s, result.forced || is_first_here);
        let batch = &mut eval.batches.open.builder;
        let now_ms = eval.env.now_ms();
        if is_paused {
            cached.state = batch.add_outcome(&agent.agent, &module, outcome);
        } else {
            for outcome in confirmed.into_iter().chain([outcome]) {
                // Only a poller's results can arrive late, and then fill a gap.
                if let Some(cached) = agent.modules.get_mut(index).filter(|_| !agent.site.is_empty()) {
                    track_sample(&agent.agent, cached, &outcome, now, batch);
                }
                eval.alerts.apply_outcome(agent, (index, &module), outcome, (&ctx, now_ms), batch);
            }
        }
        let remote_node = (**node != *eval.env.server.link.welcome().name).then_some(node);
        let runner = if agent.site.is_empty() { remote_node } else { Some(&*POLLERS) };
        batch.record_execution(result.module, result.slot, result.forced, runner);
        batch.record_contact(id, ServerKind::Network, remote_node);
        if is_contact && eval.env.settings.record_contacts {
            // The processing time varies, so it could put consecutive results into one minute and none into the next.
            agent.record_contact_minute(ServerKind::Network, result.slot, &mut batch.contact_minutes);
        }
        if result.forced
            && let Some(cached) = agent.modules.get_mut(index)
            && let Some(check) = &mut Arc::make_mut(&mut cached.settings).check
        {
            check.forced = false;
        }
        // The contact row records every contact. The agent's row is updated less often, so that it is not
        // written a thousand times per second.
        let update_interval_s = i64::from(agent.agent.interval_s / 2).clamp(1, MAX_CONTACT_UPDATE_INTERVAL_S);
        if has_responded && now - agent.agent.last_contact >= update_interval_s {
            agent.agent.last_contact = now;
            batch.update_agent(AgentUpdate {
                agent: id,
                last_contact: now,
                last_remote_contact: now,
                from_check: true,
                ..AgentUpdate::default()
            });
        }
        if let Some(details) = details.take().filter(|_| !is_paused) {
            eval.record_metrics(result.module, (result.slot, stretched_s), FurtherValue::all(*details));
        }
        Some(())
    }
}

fn result_poison_state(eval: &Evaluation, result: &CheckResult) -> Option<PoisonState> {
    eval.env.poison.state(&check_result_key(result.module, result.slot))
}

/// Returns whether a result may join the open batch. A suspected poison result gets a batch of its own.
pub(super) fn has_room_for(eval: &Evaluation, reports: &Reports, result: &CheckResult) -> bool {
    eval.batches.open.has_room()
        && !reports.is_isolating()
        && (result_poison_state(eval, result) != Some(PoisonState::Suspected) || eval.batches.open.is_empty())
}

/// Attaches a note to the outcome of an accepted value.
fn with_note(mut outcome: Outcome, before: &str, note: String) -> Outcome {
    if outcome.duplicate || !outcome.state.last_error.is_empty() {
        return outcome;
    }
    if before != note {
        (outcome.state_row_changed, outcome.only_value_changed) = (true, false);
    }
    outcome.state.last_error = note;
    outcome
}
