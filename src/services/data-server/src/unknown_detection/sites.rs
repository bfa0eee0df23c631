//! Unknown detection for the modules of a site. A software agent's values may come through a poller or directly.

use super::Coverage;
use crate::agent_cache::{CachedModule, NodePin, is_probed};
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::site::{self, LOST_AFTER_S};
use elpis_monitor::{Agent, Context, Module, ModuleState, Outcome, detect_unknown, effective_interval};
use std::num::NonZeroI64;
use std::ops::ControlFlow;

/// Seconds within which a poller that has returned must deliver the result of an overdue check.
const RETURN_TIMEOUT_S: i64 = 360;
const NO_RESULT: &str =
    "no result has arrived since its site was unreachable; test the check, or start the agent";

/// Returns the pin that decides about a module. A site excuses nothing of the built-in agent, nor a module that is missing
/// from the reports which its agent sends directly.
pub(super) fn pin_of<'a>(
    pin: NodePin<'a>,
    agent: &Agent,
    module: &CachedModule,
    last_direct_report: i64,
) -> NodePin<'a> {
    let is_omitted = || {
        !is_probed(&module.settings)
            && last_direct_report
                > module.state.utimestamp + i64::from(effective_interval(agent, &module.settings))
    };
    if !pin.site.is_empty() && (is_built_in(&agent.name) || is_omitted()) {
        NodePin { site: "", ..pin }
    } else {
        pin
    }
}

/// Returns whether [`review`] applies to a module. Its agent may have left a site that was lost.
pub(super) fn needs_review(pin: NodePin<'_>, module: &CachedModule) -> bool {
    site::is_unreachable(module.state.status, &module.state.last_error)
        || (!pin.site.is_empty() && (is_probed(&module.settings) || module.settings.is_reported()))
}

/// Returns the change that the state of a module's site causes, or continues with ordinary detection. `observed_since` is
/// the time from which this process would have noticed a poller. `returned_at` remembers when the lost site came back.
pub(super) fn review(
    (agent, module, state): (&Agent, &Module, &ModuleState),
    site: &str,
    coverage: Option<&Coverage>,
    (observed_since, returned_at): (i64, &mut Option<NonZeroI64>),
    ctx: &Context<'_>,
) -> ControlFlow<Option<Outcome>> {
    let validity_s = i64::from(ctx.settings.unknown_interval) * i64::from(effective_interval(agent, module));
    let is_expired = state.utimestamp + validity_s < ctx.now;
    let is_cut_off = || {
        is_probed(module)
            || (!module.module_type.is_async() && detect_unknown(agent, module, state, ctx).is_some())
    };
    ControlFlow::Break(match coverage.cloned() {
        Some(Coverage::SiteAbsent(since)) if since.max(observed_since) + LOST_AFTER_S < ctx.now => {
            *returned_at = None;
            site::mark_unreachable(module, state, site, ctx.now).filter(|_| is_cut_off() && !agent.disabled)
        }
        // Results may be waiting in a buffer.
        Some(Coverage::SiteAbsent(_)) | None => None,
        Some(Coverage::Monitored(since) | Coverage::Running(since))
            if site::is_unreachable(state.status, &state.last_error) =>
        {
            if is_expired {
                // Short interruptions since then do not extend the time.
                let returned_at =
                    returned_at.get_or_insert(NonZeroI64::new(since).unwrap_or(NonZeroI64::MIN)).get();
                (returned_at.max(observed_since) + RETURN_TIMEOUT_S < ctx.now).then(|| {
                    let state = ModuleState { last_error: NO_RESULT.to_owned(), ..state.clone() };
                    Outcome { state, state_row_changed: true, ..Outcome::default() }
                })
            } else {
                site::restore(state)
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
        let reported = Module::with_defaults(agent.id, "up", ModuleType::GENERIC_PROC);
        let module = elpis_monitor::check::definition::parse("ping 10.0.0.1", None, 0).unwrap();
        let next = |state: &ModuleState, coverage: Option<Coverage>, now| {
            let ctx = Context { now, local_offset_s: 0, mute: false, settings: &settings };
            let outcome = review((&agent, &module, state), "a", coverage.as_ref(), (1_000, &mut None), &ctx)
                .break_value()
                .unwrap();
            outcome.map(|outcome| outcome.state)
        };
        let normal = ModuleState { status: Status::Normal, utimestamp: 1_000, ..ModuleState::default() };
        let is_lost = |now| {
            let ctx = Context { now, local_offset_s: 0, mute: false, settings: &settings };
            matches!(
                review(
                    (&agent, &reported, &normal),
                    "a",
                    Some(&Coverage::SiteAbsent(0)),
                    (1_000, &mut None),
                    &ctx
                ),
                ControlFlow::Break(Some(_))
            )
        };
        assert_eq!([1_100, 5_000].map(is_lost), [false, true], "an agent may be reporting directly");
        assert_eq!(next(&normal, Some(Coverage::SiteAbsent(0)), 1_030), None);
        let lost = next(&normal, Some(Coverage::SiteAbsent(0)), 1_031).unwrap();
        assert!(site::is_unreachable(lost.status, &lost.last_error));
        assert_eq!(next(&lost, None, 1_100), None, "a replay is in progress");
        assert_eq!(next(&lost, Some(Coverage::Monitored(1_100)), 1_100).unwrap().status, Status::Normal);
        assert_eq!(next(&lost, Some(Coverage::Monitored(5_000)), 5_001), None, "the value has expired");
        let (mut returned_at, ctx) = (
            NonZeroI64::new(5_000),
            Context { now: 6_000, local_offset_s: 0, mute: false, settings: &settings },
        );
        let after_a_blip = review(
            (&agent, &module, &lost),
            "a",
            Some(&Coverage::Monitored(5_990)),
            (1_000, &mut returned_at),
            &ctx,
        );
        assert!(after_a_blip.break_value().unwrap().is_some());
        let silent = next(&lost, Some(Coverage::Monitored(5_000)), 6_000).unwrap();
        assert_eq!((silent.status, silent.missing_data()), (Status::Unknown, None));
    }
}
