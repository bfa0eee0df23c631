//! The attributes of a module that reports can set, but configuration files cannot.

use super::MODULE_ATTRIBUTES;
use crate::{Item, Row};
use elpis_monitor::Module;
use elpis_monitor::tags::is_tag_line;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const MAX_TEXT_CHARS: usize = 16_000;

/// An entry of the section [`MODULE_ATTRIBUTES`]. The fields are those of [`Module`].
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModuleAttributes {
    /// The names of the agent and the module.
    pub module: (String, String),
    cron: String,
    extended_info: String,
    warning_time: u32,
    keep_counters: bool,
    flip_flop_timeout_s: u32,
    flip_flop_interval_s: u32,
    disabled_events: Vec<String>,
    instructions: [String; 3],
}

impl ModuleAttributes {
    /// Sets the attributes of a new module.
    pub fn apply(self, module: &mut Module) {
        module.cron = self.cron;
        module.extended_info = self.extended_info;
        module.warning_time = self.warning_time;
        module.flip_flop.keep_counters = self.keep_counters;
        module.flip_flop.timeout_s = self.flip_flop_timeout_s;
        module.flip_flop.interval_s = self.flip_flop_interval_s;
        module.disabled_events = self.disabled_events;
        [module.critical_instructions, module.warning_instructions, module.unknown_instructions] =
            self.instructions;
    }
}

/// Adds the entry, unless all attributes have their defaults.
pub(super) fn add(item: &mut Item, row: &Row, is_reported: bool) {
    let count = |column| u32::try_from(row.int(column)).unwrap_or(0);
    let text = |column| row.text(column).trim().chars().take(MAX_TEXT_CHARS).collect::<String>();
    let mut cron = text("cron_interval");
    if cron.split_whitespace().all(|field| field == "*") {
        cron.clear();
    } else if !is_reported {
        item.differs(format!(
            "It runs at all times, not only at \"{cron}\". Limit the hours of its alert rules, or add a recurring downtime."
        ));
        cron.clear();
    }
    let attributes = ModuleAttributes {
        module: Default::default(),
        cron,
        // Agents supply this text, and must not assign tags with it.
        extended_info: text("extended_info")
            .lines()
            .filter(|line| !is_tag_line(line))
            .collect::<Vec<_>>()
            .join("\n"),
        warning_time: count("warning_time"),
        keep_counters: row.flag("ff_type"),
        flip_flop_timeout_s: count("ff_timeout"),
        flip_flop_interval_s: count("module_ff_interval"),
        disabled_events: disabled_events(&row.text("disabled_types_event")),
        instructions: ["critical_instructions", "warning_instructions", "unknown_instructions"].map(text),
    };
    if attributes != ModuleAttributes::default() {
        let attributes = ModuleAttributes { module: (item.agent.clone(), item.name.clone()), ..attributes };
        item.add(MODULE_ATTRIBUTES, json!(attributes));
    }
}

/// Reads an object such as `{"going_unknown":1}`.
fn disabled_events(text: &str) -> Vec<String> {
    let Ok(Value::Object(types)) = serde_json::from_str(text) else { return Vec::new() };
    types.into_iter().filter(|(_, flag)| is_set(flag)).map(|(name, _)| name).collect()
}

/// Returns whether a flag in a JSON column is on. Its type depends on the writer.
pub(super) fn is_set(flag: &Value) -> bool {
    *flag == 1 || *flag == "1" || flag.as_bool() == Some(true)
}
