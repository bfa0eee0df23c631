//! Limits on the agents and modules that reports create (docs/monitoring.md, "Limits on new agents and modules").

use super::auto_create::Lack;
use super::convert::Facts;
use super::intake_sync::Intake;
use crate::context::Base;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::{Agent, Settings};
use elpis_store::{CommitError, LimitHit, LimitKind, Writer};
use std::time::Duration;

const RETRY: Duration = Duration::from_millis(100);

/// Returns how many more modules reports may create for an agent that has `existing` modules.
pub(super) fn modules_allowed(settings: &Settings, facts: &Facts, existing: usize) -> usize {
    match settings.max_modules_per_agent {
        0 => usize::MAX,
        _ if is_built_in(&facts.name) => usize::MAX,
        limit => (limit as usize).saturating_sub(existing),
    }
}

/// Builds a limit hit that expires once two reporting intervals pass without a report that renews it.
pub(super) fn hit(kind: LimitKind, limit: u32, agent: &Agent, now: i64) -> LimitHit {
    let lasts_s = (2 * i64::from(agent.interval_s)).clamp(60, 2 * 86_400) + 10;
    LimitHit { kind, agent: agent.id, agent_name: agent.name.clone(), limit, until: now + lasts_s }
}

/// Splits the requests into those that the hourly limit on new agents allows and those that it rejects, with
/// the reason.
pub(super) async fn admit_agents(
    (base, writer, intake): (&Base, &Writer, &Intake),
    mut lacking: Vec<Lack>,
    limit: u32,
    now: i64,
) -> Result<(Vec<Lack>, Vec<(Lack, String)>), CommitError> {
    let counts = |lack: &Lack| lack.stands.is_none() && !is_built_in(&lack.facts.name);
    let wanted = u32::try_from(lacking.iter().filter(|lack| counts(lack)).count()).unwrap_or(u32::MAX);
    if limit == 0 || wanted == 0 {
        return Ok((lacking, Vec::new()));
    }
    let granted = loop {
        match base.store.reserve_new_agents(writer, wanted, limit, now).await {
            Ok(granted) => break granted,
            Err(CommitError::Fenced) => return Err(CommitError::Fenced),
            Err(CommitError::NoLease) => {}
            Err(CommitError::Unknown(why) | CommitError::NotDone(why)) => {
                base.health.failed("agent limit", &why);
            }
        }
        tokio::time::sleep(RETRY).await;
    };
    base.health.ok("agent limit");
    let mut seen = 0;
    let is_rejected = |lack: &mut Lack| {
        seen += u32::from(counts(lack));
        counts(lack) && seen > granted
    };
    let reject = |lack: Lack| {
        let hit = hit(LimitKind::NewAgents, limit, &lack.facts.agent, now);
        let reason = hit.to_string();
        intake.record_hit(hit);
        (lack, reason)
    };
    let rejected = lacking.extract_if(.., is_rejected).map(reject).collect();
    Ok((lacking, rejected))
}
