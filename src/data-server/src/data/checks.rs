//! Handles messages from sources and adds their check results to the open batch.

use super::incoming::Parsed;
use super::lane::Lane;
use super::poison::{Suspicion, key_of_check};
use super::sources::{Delivery, FromSource};
use super::subscriptions::checks_of;
use elpis_monitor::{Context, ModuleState, Outcome, Reading, process, process_error};
use elpis_source_api::Checked;
use elpis_store::{AgentSeen, ServerKind};
use std::sync::Arc;

/// Maximum interval between updates of the last contact in the agent's row, in seconds.
const CONTACT_STEP_S: i64 = 30;

impl Lane {
    pub(super) fn hear(&mut self, said: FromSource) {
        match said {
            FromSource::Came(id, voice) => {
                let judged = self.shards.held().map(|(shard, _)| shard).collect();
                self.attendants.came(id, voice, judged);
            }
            FromSource::Wants(id, shards) => {
                let now = self.base.link.cluster_now_ms().div_euclid(1000);
                let new = self.attendants.wants(id, &shards, now);
                let held: Vec<u16> = new.into_iter().filter(|shard| self.shards.is_held(*shard)).collect();
                self.feed(&held);
            }
            FromSource::UnderWay(id, modules) => self.attendants.under_way(id, modules),
            FromSource::Finished(id, shards) => self.attendants.finished(id, &shards),
            FromSource::Gone(id) => self.attendants.gone(id),
            FromSource::Readings(delivery) => self.delivery = Some(delivery),
        }
    }

    /// Sends the checks of these shards to the subscribed sources.
    pub(super) fn feed(&mut self, shards: &[u16]) {
        let roster = &self.roster;
        self.attendants.feed(shards, |shard| {
            let agents = roster.shard_agents(shard).iter().filter_map(|agent| roster.get(*agent));
            agents.map(checks_of).filter(|agent| !agent.checks.is_empty()).collect()
        });
    }

    /// Adds the pending delivery to the open batch. A suspected poison result gets a batch of its own.
    pub(super) fn take_delivery(&mut self) {
        let Some(Delivery { receipt, run, mut checks, reports }) = self.delivery.take() else { return };
        let now = self.base.link.cluster_now_ms();
        for report in reports {
            let parsed = Parsed::of_source(receipt.part(), &run, report, now);
            self.reports.waiting.push_back(parsed);
        }
        let by = Some(receipt.node().clone()).filter(|node| **node != *self.base.link.welcome().name);
        let mut is_back = false;
        let mut taken = 0;
        for checked in &mut checks {
            let suspicion = self.suspects.of(&key_of_check(checked.module, checked.slot));
            let is_suspect = suspicion == Some(Suspicion::Alone);
            if !self.open.has_room() || self.is_isolating() || (is_suspect && !self.open.is_empty()) {
                self.open.hurries = true;
                break;
            }
            taken += 1;
            if let Some(Suspicion::Guilty(why)) = suspicion {
                let text = format!("the database rejected the check's value: {why}");
                (checked.found, checked.note) = (Err(text), String::new());
            }
            is_back |= !self.take_result(checked, by.as_ref(), now.div_euclid(1000));
            self.open.is_alone = is_suspect && !self.open.is_empty();
        }
        checks.drain(..taken);
        if is_back {
            receipt.part().back();
        }
        if checks.is_empty() {
            self.open.receipts.push(receipt);
        } else {
            self.delivery = Some(Delivery { receipt, run, checks, reports: Vec::new() });
        }
    }

    /// Processes one check result. Returns `false` if this lane does not own the result's shard.
    fn take_result(&mut self, checked: &mut Checked, by: Option<&Arc<str>>, now: i64) -> bool {
        if !self.takes(checked.shard) {
            return false;
        }
        // The result is dropped if its module no longer exists.
        self.record(checked, by, now);
        true
    }

    fn record(&mut self, checked: &mut Checked, by: Option<&Arc<str>>, now: i64) -> Option<()> {
        let id = self.roster.agent_of(checked.module)?;
        let agent = self.roster.get_mut(id)?;
        let at = agent.position(checked.module)?;
        let is_stopped = agent.stopped_but().is_some_and(|safe| safe != checked.module);
        let held = agent.modules.get_mut(at)?;
        if held.settings.disabled || agent.agent.disabled || !held.settings.is_check() {
            return None;
        }
        let module = held.module();
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let found = std::mem::replace(&mut checked.found, Ok(String::new()));
        let answers = found.is_ok();
        let outcome = match found {
            // Paused by safe mode: record only that the check ran.
            _ if is_stopped && checked.slot > held.state.last_slot => {
                let state = ModuleState { last_slot: checked.slot, ..held.state.clone() };
                Outcome { state, state_row_changed: true, ..Outcome::default() }
            }
            _ if is_stopped => return None,
            Ok(raw) => {
                let reading = Reading { time: checked.slot, raw, given_status: None };
                // `last_error` may hold an informational note, which must not affect the evaluation.
                let before = std::mem::take(&mut held.state.last_error);
                let outcome = process(&agent.agent, &module, &held.state, &reading, &ctx);
                let outcome = remarked(outcome, &before, std::mem::take(&mut checked.note));
                held.state.last_error = before;
                outcome
            }
            Err(why) => process_error(&agent.agent, &module, &held.state, checked.slot, &why, &ctx),
        };
        if outcome.duplicate {
            return None;
        }
        let pack = &mut self.open.pack;
        let now_ms = self.base.link.cluster_now_ms();
        if is_stopped {
            held.state = pack.add(&agent.agent, &module, outcome);
        } else {
            self.alerts.settle(agent, (at, &module), outcome, (&ctx, now_ms), pack);
        }
        pack.executed(checked.module, checked.slot, checked.forced, by);
        pack.touch(id, ServerKind::Network, by);
        if checked.forced
            && let Some(held) = agent.modules.get_mut(at)
            && let Some(check) = &mut Arc::make_mut(&mut held.settings).check
        {
            check.forced = false;
        }
        // The contact row records every contact. The agent's row is updated less often, so that it is not
        // written a thousand times per second.
        let step = i64::from(agent.agent.interval_s / 2).clamp(1, CONTACT_STEP_S);
        if answers && now - agent.agent.last_contact >= step {
            agent.agent.last_contact = now;
            pack.learn(AgentSeen {
                agent: id,
                last_contact: now,
                last_remote_contact: now,
                of_check: true,
                ..AgentSeen::default()
            });
        }
        Some(())
    }
}

/// Attaches a note to the outcome of an accepted value.
fn remarked(mut outcome: Outcome, before: &str, remark: String) -> Outcome {
    if outcome.duplicate || !outcome.state.last_error.is_empty() {
        return outcome;
    }
    if before != remark {
        (outcome.state_row_changed, outcome.only_value_changed) = (true, false);
    }
    outcome.state.last_error = remark;
    outcome
}
