//! The built-in agent through which the cluster monitors itself (docs/reference/self-monitoring.md): its name, the
//! measurements in its reports, and how a measurement changes a module's state.

use crate::event::status_change_event;
use crate::process::{build_outcome, process_number};
use crate::{Agent, Context, Module, ModuleState, ModuleType, Outcome, Status};
use serde::{Deserialize, Serialize};

/// Name of the built-in agent. It is reserved: external reports that use it are rejected.
pub const AGENT_NAME: &str = "elpis-self-monitoring";
/// The built-in agent's initial alias.
pub const AGENT_ALIAS: &str = "Elpis cluster";
/// The built-in agent's interval in seconds. Samples arrive more often, so that a failover does not make the
/// modules unknown.
pub const AGENT_INTERVAL_S: u32 = 30;
/// Name of the module that counts the notifications which were not delivered.
pub const UNDELIVERED_MODULE: &str = "Undeliverable notifications";

/// Returns whether `name` is the reserved name, ignoring case and surrounding spaces.
pub fn is_built_in(name: &str) -> bool {
    name.trim().eq_ignore_ascii_case(AGENT_NAME)
}

/// Returns the name of the module that turns critical when `node` fails.
pub fn node_module(node: &str) -> String {
    format!("Node {node}")
}

/// Returns the name of the module that turns critical when a site is lost.
pub fn site_module(site: &str) -> String {
    format!("Site {site}")
}

/// Returns the name of the module that turns critical when a poller cannot reach targets that another of its site reaches.
pub fn poller_reachability_module(poller: &str, site: &str) -> String {
    format!("Poller {poller}@{site}: reachability")
}

/// Returns the name of the module that turns critical when reports cannot be fetched from a sync remote.
pub fn sync_module(remote: &str) -> String {
    format!("Sync remote {remote}")
}

/// The settings with which a module is created. Later changes by an operator are preserved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    /// Module name.
    pub name: String,
    /// Boolean or numeric.
    pub module_type: ModuleType,
    /// What the module measures.
    pub description: String,
    /// Unit of its values; may be empty.
    pub unit: String,
    /// Warning threshold in the syntax of [`crate::Threshold::parse`]; empty = none.
    pub warning: String,
    /// Critical threshold in the same syntax.
    pub critical: String,
}

/// One module's entry in a report of the built-in agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measurement {
    /// The module.
    pub definition: Definition,
    /// What was measured.
    pub observation: Observation,
    /// Explanation shown next to the value; may be empty.
    pub note: String,
}

/// The result of measuring one metric.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Observation {
    /// A value, evaluated with the module's thresholds.
    Value {
        /// The value.
        value: f64,
        /// The status to use while the module has no thresholds, for metrics that no fixed threshold can
        /// evaluate.
        default_status: Option<Status>,
        /// The worst status that the value may cause, while it is expected or another module reports its cause.
        max_status: Option<Status>,
    },
    /// The metric is not available yet. The module's state is left unchanged.
    Pending,
    /// The metric cannot be read. The module becomes unknown.
    Unreadable,
    /// There is nothing to measure, for example on a node that is down. The module is neither healthy nor a problem.
    NotApplicable,
}

impl Observation {
    /// Applies the observation, made at `time`, to a module. `note` becomes the module's remark.
    pub fn apply(
        self,
        note: &str,
        (agent, module, state): (&Agent, &Module, &ModuleState),
        time: i64,
        ctx: &Context<'_>,
    ) -> Outcome {
        let mut outcome = match self {
            Observation::Pending => return Outcome { state: state.clone(), ..Outcome::default() },
            Observation::Unreadable => set_status(agent, module, state, Status::Unknown, ctx),
            Observation::NotApplicable => set_status(agent, module, state, Status::NotInit, ctx),
            Observation::Value { value, default_status, max_status } => {
                let sample = |given_status| {
                    // A late sample would be stored without changing the state.
                    process_number(
                        (agent, module, state),
                        (time.max(state.timestamp), value),
                        given_status,
                        ctx,
                    )
                };
                let has_thresholds = module.warning.is_enabled() || module.critical.is_enabled();
                let outcome = sample(default_status.filter(|_| !has_thresholds));
                match max_status {
                    Some(max) if severity(outcome.state.last_status) > severity(max) => sample(Some(max)),
                    _ => outcome,
                }
            }
        };
        if outcome.rejection.is_none() {
            note.clone_into(&mut outcome.state.last_error);
        }
        if outcome.state.last_error != state.last_error {
            (outcome.state_row_changed, outcome.only_value_changed) = (true, false);
        }
        outcome
    }
}

fn severity(status: Status) -> u8 {
    match status {
        Status::Critical => 2,
        Status::Warning => 1,
        _ => 0,
    }
}

/// Sets a status without a sample. This counts as contact, so the module turns unknown only if reports stop.
fn set_status(
    agent: &Agent,
    module: &Module,
    state: &ModuleState,
    status: Status,
    ctx: &Context<'_>,
) -> Outcome {
    let mut next = state.clone();
    (next.status, next.known_status, next.last_status, next.last_known_status) =
        (status, status, status, status);
    (next.status_changes, next.utimestamp) = (0, ctx.now);
    if status == Status::NotInit {
        // A dead node's services must not keep the value "up".
        next.data.clear();
    }
    let changed = state.status != status;
    let event =
        changed.then(|| status_change_event(agent, module, state.status, status, true, &state.data, ctx));
    build_outcome(state, next, None, false, event.flatten().into_iter().collect(), ctx.now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, GlobalSettings, Threshold, detect_unknown};
    use Status::{Critical, Normal, NotInit, Unknown, Warning};

    fn module(critical: &str) -> Module {
        let mut module = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        module.critical = Threshold::parse(critical, "", false).unwrap();
        module
    }

    fn value(value: f64, default_status: Option<Status>, max_status: Option<Status>) -> Observation {
        Observation::Value { value, default_status, max_status }
    }

    fn apply(module: &Module, state: &ModuleState, observation: Observation, now: i64) -> ModuleState {
        let ctx = Context { now, local_offset_s: 0, mute: false, settings: &GlobalSettings::default() };
        observation.apply("why", (&Agent::default(), module, state), now, &ctx).state
    }

    #[test]
    fn thresholds_win_over_the_default_status_and_the_maximum_wins_over_both() {
        for (critical, observation, expected) in [
            ("10..", value(11.0, None, None), Critical),
            ("10..", value(11.0, None, Some(Warning)), Warning),
            ("10..", value(11.0, None, Some(Normal)), Normal),
            ("10..", value(9.0, None, Some(Warning)), Normal),
            ("10..", value(9.0, Some(Critical), None), Normal),
            ("", value(9.0, Some(Critical), None), Critical),
            ("", value(9.0, Some(Critical), Some(Normal)), Normal),
        ] {
            let module = module(critical);
            let state = apply(&module, &ModuleState::new(&module), observation, 1000);
            assert_eq!((state.status, state.last_error.as_str()), (expected, "why"), "{observation:?}");
        }
    }

    #[test]
    fn a_module_without_a_value_is_never_healthy_and_recovers_with_the_next_value() {
        let module = module("10..");
        let (mut state, mut now) = (ModuleState::new(&module), 1000);
        for (observation, expected) in [
            (Observation::Pending, NotInit),
            (Observation::Unreadable, Unknown),
            (value(1.0, None, None), Normal),
            (Observation::NotApplicable, NotInit),
            (value(11.0, None, None), Critical),
            (Observation::Pending, Critical),
            (Observation::Unreadable, Unknown),
            (value(1.0, None, None), Normal),
            (Observation::NotApplicable, NotInit),
        ] {
            now += 5;
            state = apply(&module, &state, observation, now);
            assert_eq!(state.status, expected, "{observation:?}");
        }
        let later =
            Context { now: now + 1000, local_offset_s: 0, mute: false, settings: &GlobalSettings::default() };
        assert_eq!(detect_unknown(&Agent::default(), &module, &state, &later).unwrap().state.status, Unknown);
    }
}
