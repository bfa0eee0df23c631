//! What applies only to the deliveries of pollers: they are confined to their site, and may arrive after later results.

use super::admission::Refusal;
use super::convert::ReportHeader;
use super::evaluation::Evaluation;
use super::incoming::{Forwarded, IncomingReport, Origin};
use super::late_samples::merge_late_sample;
use super::metrics::late_readings;
use super::reports::{ReportOutcome, Reports};
use super::sources::{DeliveredCheck, Receipt};
use elpis_monitor::site::{LOST_AFTER_S, forwarded_name, site_of};
use elpis_monitor::trap::CATCH_ALL_AGENT;
use elpis_monitor::{AgentId, ModuleId, Reading, Remark};
use std::collections::BTreeMap;

/// Discards a poller's results for agents outside its site, and has its gateway audit them.
pub(super) fn remove_foreign_results(
    eval: &Evaluation,
    checks: &mut Vec<DeliveredCheck>,
    receipt: &Receipt,
    site: &str,
) {
    let mut refused = Vec::new();
    checks.retain(|(result, ..)| {
        // A deleted module is ignored like any source's.
        let Some((agent, _)) = eval.cache.module(result.module) else { return true };
        let is_own = agent.site == site && agent.shard == result.shard;
        refused.extend((!is_own && agent.former_site != site).then_some(result.module));
        is_own
    });
    if !refused.is_empty() {
        receipt.refuse(refused);
    }
}

/// Removes the values that fall into their check's last gap, and returns them as reports of late samples. Their poller was
/// away when another took its checks over, so they would look like duplicates.
pub(super) fn take_overtaken_results(
    eval: &Evaluation,
    checks: &mut Vec<DeliveredCheck>,
    receipt: &Receipt,
) -> Vec<IncomingReport> {
    let mut by_agent: BTreeMap<&str, Vec<(ModuleId, Reading)>> = BTreeMap::new();
    checks.retain(|(result, details, failure)| {
        let (Some((agent, module)), Ok(raw)) = (eval.cache.module(result.module), &result.found) else {
            return true;
        };
        let [before, after] = module.report_state.gaps.last_gap() else { return true };
        let is_in_gap = (before.sample.time + 1..after.sample.time).contains(&result.slot);
        // If another poller took over at once, a network failure was probably this one's own. If the site was lost, it counts as
        // it does in any other replay.
        let is_credible = failure.is_none() || after.sample.time - before.sample.time > LOST_AFTER_S;
        if is_in_gap && is_credible && module.settings.is_polled() {
            let given_status =
                details.as_ref().and_then(|details| module.to_module().reported_status(details.status, raw));
            let reading = Reading { time: result.slot, raw: raw.clone(), given_status };
            let further = details
                .iter()
                .flat_map(|details| late_readings(agent, &module.settings, details, result.slot));
            by_agent.entry(&agent.agent.name).or_default().extend(further.chain([(result.module, reading)]));
        }
        !is_in_gap
    });
    let report = |(agent, mut results): (&str, Vec<(ModuleId, Reading)>)| {
        results.sort_by_key(|(_, reading)| reading.time);
        IncomingReport::from_late_results(receipt.part(), agent.to_owned(), results, eval.env.now_ms())
    };
    by_agent.into_iter().map(report).collect()
}

/// Removes what would let a forwarded report reach beyond its site.
pub(super) fn confine(header: &mut ReportHeader, Forwarded { site, agent }: &Forwarded) {
    (header.name, header.agent.name) = (agent.clone(), agent.clone());
    if !header.agent.alias.is_empty() {
        header.agent.alias = forwarded_name(&header.agent.alias, site);
    }
    header.group.clear();
    if !std::mem::take(&mut header.parent).is_empty() {
        let text = "the parent in a report that a poller forwards is ignored; set it in the agent's settings";
        header.info.remarks.push(Remark {
            module: String::new(),
            about: "parent".to_owned(),
            text: text.to_owned(),
        });
    }
}

/// Returns whether a poller has forwarded a report for an agent that is outside its site. The poller's gateway has chosen the
/// name. Unless that ends with the site, the gateway has just found the agent there, and the cache knows better only if it has left.
pub(super) fn is_foreign(eval: &Evaluation, report: &IncomingReport) -> bool {
    report.forwarded.as_deref().is_some_and(|Forwarded { site, agent }| {
        let elsewhere = eval.agent_named(agent).filter(|cached| cached.site != *site);
        agent == CATCH_ALL_AGENT
            || elsewhere.is_some_and(|cached| site_of(agent) == site || cached.former_site == *site)
    })
}

impl Reports {
    /// Refuses a [foreign](is_foreign) report, and has its gateway audit that.
    pub(super) fn refuse_foreign(
        &mut self,
        eval: &mut Evaluation,
        mut report: IncomingReport,
    ) -> ReportOutcome {
        if let Origin::Source(receipt) = &report.origin {
            receipt.refuse(vec![ModuleId(0)]);
        }
        let Some(Forwarded { site, agent }) = report.forwarded.take().map(|one| *one) else {
            return ReportOutcome::Done;
        };
        let refusal = Refusal::OtherSite(site);
        self.refuse(eval, report, &agent, refusal)
    }
}

impl Evaluation {
    /// Adds [overtaken results](take_overtaken_results) to the history.
    pub(super) fn merge_late_results(&mut self, agent: AgentId, results: &[(ModuleId, Reading)]) {
        let (ctx, batch) = (self.env.current_context().0, &mut self.batches.open.builder);
        let Some(agent) = self.cache.get_mut(agent) else { return };
        let mut rejected = 0;
        for (module, reading) in results {
            let Some(cached) = agent.module_index(*module).and_then(|index| agent.modules.get_mut(index))
            else {
                continue;
            };
            rejected += u64::from(merge_late_sample(&agent.agent, cached, reading, &ctx, batch).is_some());
        }
        self.env.server.link.progress().add_rejected(rejected);
    }
}
