//! Reports of the built-in agent. They follow the same path as any other report, but only the cluster may
//! send them.

use super::incoming::IncomingReport;
use crate::agent_cache::CachedAgent;
use elpis_agentxml::{AgentReport, PackedReport, ReportItem, ReportModule};
use elpis_monitor::self_monitoring::{
    AGENT_ALIAS, AGENT_INTERVAL_S, AGENT_NAME, Definition, Measurement, Observation, is_built_in,
};
use elpis_monitor::{ModuleId, ModuleType, Reading, Threshold, normalize_name};
use std::borrow::Cow;
use std::collections::HashMap;

/// Prefix of the built-in agent's report keys in `treport_done`, which distinguishes them from the keys of
/// other reports.
pub(super) const KEY_PREFIX: &[u8; 8] = b"built-in";
const NOT_MEASURED: &str = "Not measured: its node is down or was removed, or the feature is not in use";

/// A report's observation for each of the built-in agent's modules, with the note to display.
pub(super) type Observations = HashMap<ModuleId, (Observation, String)>;

/// Returns the rejection reason if a report falsely claims to be from the built-in agent.
pub(super) fn impersonation_error(parsed: &IncomingReport) -> Option<String> {
    (parsed.measurements.is_none() && parsed.agent().is_some_and(is_built_in)).then(|| {
        format!("the agent name {AGENT_NAME} is reserved for self-monitoring; give the agent another name")
    })
}

/// Builds the report from which the agent and its missing modules are created. Its values are placeholders:
/// see [`observations`].
pub(super) fn build_report(time: i64, measurements: &[Measurement]) -> PackedReport {
    let attributes = [
        ("agent_name", AGENT_NAME.to_owned()),
        ("agent_alias", AGENT_ALIAS.to_owned()),
        ("description", "Built in: the health of this Elpis cluster".to_owned()),
        ("os_name", "Linux".to_owned()),
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("interval", AGENT_INTERVAL_S.to_string()),
        ("timestamp", time.to_string()),
    ];
    PackedReport::from(&AgentReport {
        attributes: attributes.map(|(name, value)| (name.to_owned(), value)).into(),
        modules: measurements.iter().map(|measurement| module(&measurement.definition)).collect(),
        ..AgentReport::default()
    })
}

fn module(definition: &Definition) -> ReportModule {
    let mut tags: Vec<(Cow<'static, str>, String)> = vec![
        ("description".into(), definition.description.clone()),
        ("unit".into(), definition.unit.clone()),
    ];
    for (level, text) in [("warning", &definition.warning), ("critical", &definition.critical)] {
        match Threshold::parse(text, &definition.unit, false) {
            Ok(threshold) if threshold.is_enabled() => tags.extend([
                (format!("min_{level}").into(), threshold.min.to_string()),
                (format!("max_{level}").into(), threshold.max.to_string()),
                (format!("{level}_inverse").into(), u8::from(threshold.inverse).to_string()),
            ]),
            Ok(_) => {}
            Err(why) => tracing::error!(module = definition.name, why, "a default threshold is invalid"),
        }
    }
    ReportModule {
        name: definition.name.clone(),
        module_type: definition.module_type.name().to_owned(),
        tags,
        items: vec![ReportItem { value: "0".to_owned(), timestamp: None }],
    }
}

/// Assigns the measurements to the agent's modules. A report is always complete, so any module that it omits
/// is not applicable and gets a placeholder in `values`.
pub(super) fn observations(
    agent: &CachedAgent,
    measurements: &[Measurement],
    time: i64,
    values: &mut Vec<(ModuleId, Reading)>,
) -> Observations {
    let by_name: HashMap<String, &Measurement> = measurements
        .iter()
        .map(|measurement| (normalize_name(&measurement.definition.name), measurement))
        .collect();
    let mut observations = Observations::new();
    for cached in &agent.modules {
        let module = &cached.settings;
        if module.disabled || module.is_check() || module.module_type == ModuleType::KEEP_ALIVE {
            continue;
        }
        let observation = match by_name.get(&normalize_name(&module.name)) {
            Some(measurement) => (measurement.observation, measurement.note.clone()),
            None => {
                values.push((cached.id, Reading { time, raw: "0".to_owned(), given_status: None }));
                (Observation::NotApplicable, NOT_MEASURED.to_owned())
            }
        };
        observations.insert(cached.id, observation);
    }
    observations
}
