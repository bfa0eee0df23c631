//! The XML reports of the simulated agents.

use super::agents::{SimulatedAgent, SimulatedModule};

pub(super) const INTERVAL_S: u64 = 15;
/// The module that comes last in each report, and has no history.
pub(super) const LAST_MODULE: &str = "Agent running";
/// The age and the spacing of the historical samples, in seconds. Recent ones are denser, as their graphs need.
const HISTORY_STEPS: [(i64, i64, usize); 3] =
    [(7 * 86_400, 86_400, 1800), (86_400, 3600, 600), (3600, 0, 60)];

/// Returns a report with a week of samples that ends at `now`. Its interval is their widest spacing, so that the time
/// between them does not count as unknown. Send a [`current`] report afterwards to set the real interval.
pub(super) fn history(agent: &SimulatedAgent, now: i64) -> String {
    let times = || {
        HISTORY_STEPS
            .into_iter()
            .flat_map(|(oldest, newest, step)| (now - oldest..now - newest).step_by(step))
    };
    build(agent, now, HISTORY_STEPS[0].2 as u64, |module| {
        let sample = |at| {
            format!(
                "<data><value>{}</value><timestamp>{at}</timestamp></data>",
                format_value(module, now, at)
            )
        };
        format!("<datalist>{}</datalist>", times().map(sample).collect::<String>())
    })
}

/// Returns a report with the values at `now`.
pub(super) fn current(agent: &SimulatedAgent, started: i64, now: i64) -> String {
    build(agent, now, INTERVAL_S, |module| format!("<data>{}</data>", format_value(module, started, now)))
}

fn format_value(module: &SimulatedModule, started: i64, at: i64) -> String {
    let decimals = usize::from(matches!(module.unit, "%" | "°C"));
    format!("{:.decimals$}", module.value(started, at))
}

fn build(
    agent: &SimulatedAgent,
    now: i64,
    interval_s: u64,
    data: impl Fn(&SimulatedModule) -> String,
) -> String {
    let SimulatedAgent { name, group, address, parent, .. } = agent;
    let module = |module: &SimulatedModule| {
        let SimulatedModule { name, module_group, unit, thresholds, .. } = module;
        let thresholds = thresholds.map_or_else(String::new, |(warning, critical)| {
            format!("<min_warning>{warning}</min_warning><min_critical>{critical}</min_critical>")
        });
        format!(
            "<module><name>{name}</name><type>generic_data</type><unit>{unit}</unit><module_group>{module_group}</module_group>\
             {thresholds}{}</module>\n",
            data(module)
        )
    };
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<agent_data agent_name=\"{name}\" agent_alias=\"{name}\" group=\"{group}\" \
         parent_agent_name=\"{parent}\" address=\"{address}\" description=\"Simulated for the demo\" os_name=\"Linux\" \
         interval=\"{interval_s}\" timestamp=\"{now}\">\n{}\
         <module><name>{LAST_MODULE}</name><type>generic_proc</type><module_group>System</module_group><data>1</data></module>\n</agent_data>\n",
        agent.modules.iter().map(module).collect::<String>()
    )
}
