//! What applies only to the deliveries of pollers: they are confined to their site, and may arrive after later results.

use super::admission::Refusal;
use super::convert::ReportHeader;
use super::evaluation::Evaluation;
use super::incoming::{Forwarded, IncomingReport, Origin};
use super::late_samples::merge_late_sample;
use super::metrics::late_readings;
use super::reports::{ReportOutcome, Reports};
use super::sources::{DeliveredCheck, Receipt};
use crate::agent_cache::CachedModule;
use elpis_monitor::site::{LOST_AFTER_S, forwarded_name, site_of};
use elpis_monitor::trap::CATCH_ALL_AGENT;
use elpis_monitor::{AcceptedSample, AgentId, ModuleId, Reading, Remark};
use std::collections::{BTreeMap, HashSet};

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

/// The values of an agent's checks that later results have overtaken.
#[derive(Debug, Default)]
pub(super) struct LateResults {
    /// Sorted by time.
    pub(super) values: Vec<(ModuleId, Reading)>,
    /// The modules and times of those that come from a network failure.
    failures: HashSet<(ModuleId, i64)>,
}

/// Removes the values that look like duplicates, and returns them as reports of late samples. Their poller may have been away when
/// another took its checks over. Only the stored series can tell.
pub(super) fn take_overtaken_results(
    eval: &Evaluation,
    checks: &mut Vec<DeliveredCheck>,
    receipt: &Receipt,
) -> Vec<IncomingReport> {
    let mut by_agent: BTreeMap<&str, LateResults> = BTreeMap::new();
    checks.retain(|(result, details, failure)| {
        let (Some((agent, module)), Ok(raw)) = (eval.cache.module(result.module), &result.found) else {
            return true;
        };
        let newest = AcceptedSample::newest(&module.state).time;
        // These are duplicates for certain, which spares a query after most reconnections.
        let without_gap =
            module.report_state.gaps.last_gap().last().map_or(newest, |end| end.sample.time)..=newest;
        if result.slot > module.state.last_slot
            || without_gap.contains(&result.slot)
            || !module.settings.is_polled()
        {
            return true;
        }
        let given_status =
            details.as_ref().and_then(|details| module.to_module().reported_status(details.status, raw));
        let reading = Reading { time: result.slot, raw: raw.clone(), given_status };
        let further =
            details.iter().flat_map(|details| late_readings(agent, &module.settings, details, result.slot));
        let late = by_agent.entry(&agent.agent.name).or_default();
        for (module, reading) in further.chain([(result.module, reading)]) {
            late.failures.extend(failure.map(|_| (module, reading.time)));
            late.values.push((module, reading));
        }
        false
    });
    let report = |(agent, mut results): (&str, LateResults)| {
        results.values.sort_by_key(|(_, reading)| reading.time);
        IncomingReport::from_late_results(receipt.part(), agent.to_owned(), results, eval.env.now_ms())
    };
    by_agent.into_iter().map(report).collect()
}

/// Returns whether an overtaken value belongs into its module's history, or `None` if that cannot be determined.
fn fills_gap(cached: &mut CachedModule, time: i64, is_failure: bool) -> Option<bool> {
    let Some(late) = cached.report_state.late_series.as_mut().filter(|late| late.series.covers(time)) else {
        return match cached.report_state.gaps.last_gap() {
            [before, after] if (before.sample.time + 1..after.sample.time).contains(&time) => {
                Some(!is_failure || after.sample.time - before.sample.time > LOST_AFTER_S)
            }
            _ => (!cached.settings.history_data).then_some(false),
        };
    };
    let Some(gap) = late.series.gap_at(time) else {
        // Only errors follow a value that is newer than all others.
        return (time <= AcceptedSample::newest(&cached.state).time).then_some(false);
    };
    // A gap shrinks while it is being filled.
    if gap.after.time - gap.before.time > LOST_AFTER_S {
        late.long_gap_end = gap.after.time;
    }
    // If another poller took over at once, a network failure was probably this one's own. If the site was lost, it counts as it does
    // in any other replay.
    Some(!is_failure || late.long_gap_end == gap.after.time)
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
    /// Adds those [overtaken results](take_overtaken_results) to the history that are no duplicates.
    pub(super) fn merge_late_results(&mut self, agent: AgentId, results: &LateResults) {
        let (ctx, batch) = (self.env.current_context().0, &mut self.batches.open.builder);
        let Some(agent) = self.cache.get_mut(agent) else { return };
        let mut rejected = 0;
        for (module, reading) in &results.values {
            let Some(cached) = agent.module_index(*module).and_then(|index| agent.modules.get_mut(index))
            else {
                continue;
            };
            let is_failure = results.failures.contains(&(*module, reading.time));
            rejected += u64::from(fills_gap(cached, reading.time, is_failure).is_none_or(|fills| {
                fills && merge_late_sample(&agent.agent, cached, reading, &ctx, batch).is_some()
            }));
        }
        self.env.server.link.progress().add_rejected(rejected);
    }
}
