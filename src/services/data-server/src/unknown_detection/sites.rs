//! Unknown detection for the modules whose values come from a site's pollers.

use super::Coverage;
use crate::agent_cache::{CachedModule, NodePin, is_probed};
use elpis_monitor::site::{self, LOST_AFTER_S};
use elpis_monitor::{Agent, Context, Module, ModuleState, Outcome, effective_interval};
use std::ops::ControlFlow;

/// Seconds within which a poller that has returned must deliver the result of an overdue check.
const RETURN_TIMEOUT_S: i64 = 360;
const NO_RESULT: &str = "no result has arrived since its site was unreachable; test the check";

/// Returns whether [`review`] applies to a module. Its agent may have left a site that was lost.
pub(super) fn needs_review(pin: NodePin<'_>, module: &CachedModule) -> bool {
    site::is_unreachable(module.state.status, &module.state.last_error)
        || (!pin.site.is_empty() && is_probed(&module.settings))
}

/// Returns the change that the state of a module's site causes, or continues with ordinary detection. `observed_since` is
/// the time from which this process would have noticed a poller.
pub(super) fn review(
    (agent, module, state): (&Agent, &Module, &ModuleState),
    site: &str,
    coverage: Option<&Coverage>,
    observed_since: i64,
    ctx: &Context<'_>,
) -> ControlFlow<Option<Outcome>> {
    let validity_s = i64::from(ctx.settings.unknown_interval) * i64::from(effective_interval(agent, module));
    ControlFlow::Break(match coverage.cloned() {
        Some(Coverage::SiteAbsent(since))
            if since.max(observed_since) + LOST_AFTER_S < ctx.now && !agent.disabled =>
        {
            site::mark_unreachable(module, state, site, ctx.now)
        }
        // Results may be waiting in a buffer.
        Some(Coverage::SiteAbsent(_)) | None => None,
        Some(Coverage::Monitored(since) | Coverage::Running(since))
            if site::is_unreachable(state.status, &state.last_error) =>
        {
            if state.utimestamp + validity_s >= ctx.now {
                site::restore(state)
            } else {
                (since.max(observed_since) + RETURN_TIMEOUT_S < ctx.now).then(|| {
                    let state = ModuleState { last_error: NO_RESULT.to_owned(), ..state.clone() };
                    Outcome { state, state_row_changed: true, ..Outcome::default() }
                })
            }
        }
        Some(_) => return ControlFlow::Continue(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::{GlobalSettings, ModuleType, Status};

    #[test]
    fn a_lost_site_excuses_a_module_only_until_it_returns() {
        let (agent, settings) = (Agent { interval_s: 300, ..Agent::default() }, GlobalSettings::default());
        let module = Module::with_defaults(agent.id, "ping", ModuleType::GENERIC_PROC);
        let next = |state: &ModuleState, coverage: Option<Coverage>, now| {
            let ctx = Context { now, local_offset_s: 0, mute: false, settings: &settings };
            let outcome =
                review((&agent, &module, state), "a", coverage.as_ref(), 1_000, &ctx).break_value().unwrap();
            outcome.map(|outcome| outcome.state)
        };
        let normal = ModuleState { status: Status::Normal, utimestamp: 1_000, ..ModuleState::default() };
        assert_eq!(next(&normal, Some(Coverage::SiteAbsent(0)), 1_030), None);
        let lost = next(&normal, Some(Coverage::SiteAbsent(0)), 1_031).unwrap();
        assert!(site::is_unreachable(lost.status, &lost.last_error));
        assert_eq!(next(&lost, None, 1_100), None, "a replay is in progress");
        assert_eq!(next(&lost, Some(Coverage::Monitored(1_100)), 1_100).unwrap().status, Status::Normal);
        assert_eq!(next(&lost, Some(Coverage::Monitored(5_000)), 5_001), None, "the value has expired");
        let silent = next(&lost, Some(Coverage::Monitored(5_000)), 6_000).unwrap();
        assert_eq!((silent.status, silent.missing_data()), (Status::Unknown, None));
    }
}
