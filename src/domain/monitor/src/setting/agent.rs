//! Agent settings.

use super::{FieldType, Setting, check_length, format_bool, parse_bool, parse_line};
use crate::tags::Tags;
use crate::time::{Unit, parse_duration_in};
use crate::{Agent, AgentMode, ModuleId, custom_field};
use elpis_i18n::mark;
use serde::{Deserialize, Serialize};

/// Maximum number of additional addresses, and of custom fields, per agent.
const MAX_ENTRIES: usize = 100;
/// Maximum interval in seconds: one month.
const MAX_INTERVAL_S: u32 = 31 * 86_400;

/// Operator settings of an agent that have no column in its row. Stored as JSON (`tagent_own.own`): fields
/// may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentOverrides {
    /// Custom fields, as (name, value). They override those from reports.
    pub fields: Vec<(String, String)>,
    /// Addresses in addition to the main one and those from reports.
    pub addresses: Vec<String>,
    /// Settings that an operator has set and that reports must not overwrite, as (module, setting); module
    /// 0 = the agent.
    #[serde(rename = "kept")]
    pub pinned: Vec<(ModuleId, String)>,
    /// Name of the safe mode module: while it is critical, the other modules are not evaluated; empty = none.
    pub safe_mode: String,
    /// Name of the only parent module whose alerts suppress this agent's alerts; empty = any module.
    pub cascade_module: String,
    /// Names of the only nodes that may run the agent's checks; empty = the group's setting applies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pinned_nodes: Vec<String>,
    /// Whether other nodes run the checks that the pinned nodes cannot.
    #[serde(rename = "pin_fallback", skip_serializing_if = "std::ops::Not::not")]
    pub has_pin_fallback: bool,
    /// The [site](crate::site::parse_setting) whose pollers run the agent's checks; empty = the group's setting applies.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub site: String,
    /// The agent's tags.
    #[serde(skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
}

impl AgentOverrides {
    /// Returns whether this setting is protected from changes by reports.
    pub fn is_pinned(&self, module: ModuleId, setting: &str) -> bool {
        self.pinned.iter().any(|(pinned_module, name)| *pinned_module == module && name == setting)
    }

    /// Protects this setting from changes by reports.
    pub fn pin(&mut self, module: ModuleId, setting: &str) {
        if !self.is_pinned(module, setting) {
            self.pinned.push((module, setting.to_owned()));
        }
    }
}

/// The agent and module settings that reports can overwrite.
pub const REPORTED_SETTINGS: [&str; 4] = ["interval", "parent", "description", "module_group"];

/// An agent's settings as users edit them, with the group and the parent given by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentSettings {
    /// The agent's row.
    pub agent: Agent,
    /// The group's name.
    pub group: String,
    /// The parent's name; empty = none.
    pub parent: String,
    /// The settings that have no column in the agent's row.
    pub overrides: AgentOverrides,
}

const MODES: [(&str, AgentMode); 3] = [
    ("learning", AgentMode::Learning),
    ("fixed", AgentMode::Normal),
    ("auto-disable", AgentMode::AutoDisable),
];

/// The names of the operating systems in `tconfig_os`.
const OS_NAMES: [&str; 13] = [
    "Other", "AIX", "Android", "BSD", "Cisco", "Embedded", "HP-UX", "Linux", "MacOS", "Network", "Octopods",
    "Solaris", "Windows",
];
/// The ID of each system in [`OS_NAMES`].
const OS_IDS: [u16; 13] = [10, 3, 15, 4, 7, 14, 5, 1, 8, 11, 13, 2, 9];

fn os_name(id: u16) -> &'static str {
    OS_IDS.into_iter().zip(OS_NAMES).find(|(one, _)| *one == id).map_or("Other", |(_, name)| name)
}

fn set_os(agent: &mut AgentSettings, input: &str) -> Result<(), String> {
    let found = OS_IDS.into_iter().zip(OS_NAMES).find(|(_, name)| name.eq_ignore_ascii_case(input.trim()));
    let (id, name) = found.ok_or_else(|| {
        format!("{input:?} is not a known operating system; use one of {}", OS_NAMES.join(", "))
    })?;
    // An ID that is not listed appears as "Other", and is left unchanged.
    if name != os_name(agent.agent.os) {
        agent.agent.os = id;
    }
    Ok(())
}

fn always(_: &AgentSettings) -> bool {
    true
}

/// The agent settings, in the order in which they are applied and displayed.
pub static AGENT_SETTINGS: &[Setting<AgentSettings>] = &[
    Setting {
        name: "alias",
        label: "Display name",
        help: "Name to display for the agent. The name in its reports is not affected",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.agent.alias.clone(),
        set: |a, input| {
            let alias = parse_line(input, 255)?;
            a.agent.alias = if alias.is_empty() { a.agent.name.clone() } else { alias };
            Ok(())
        },
    },
    Setting {
        name: "group",
        label: "Group",
        help: "Name of the agent's group",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.group.clone(),
        set: |a, input| {
            a.group = parse_line(input, 100)?;
            Ok(())
        },
    },
    Setting {
        name: "tags",
        label: "Tags",
        help: super::TAGS_HELP,
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.overrides.tags.as_str().to_owned(),
        set: |a, input| {
            a.overrides.tags = a.overrides.tags.edited(input)?;
            a.agent.tags = a.overrides.tags.clone();
            Ok(())
        },
    },
    Setting {
        name: "parent",
        label: "Parent",
        help: "The agent that this agent depends on, such as its switch; empty = none",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.parent.clone(),
        set: |a, input| {
            a.parent = parse_line(input, 255)?;
            Ok(())
        },
    },
    Setting {
        name: "description",
        label: "Description",
        help: "Free-text description",
        field_type: FieldType::Multiline,
        applies_to: always,
        get: |a| a.agent.comments.clone(),
        set: |a, input| {
            a.agent.comments = check_length(input.trim(), 16_000)?;
            Ok(())
        },
    },
    Setting {
        name: "address",
        label: "Address",
        help: "Main IP address or host name. Once set, reports no longer change it; empty = use the reported \
            address",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.agent.address.clone(),
        set: |a, input| {
            let address = parse_line(input, 255)?;
            if address != a.agent.address {
                a.agent.fixed_ip = !address.is_empty();
                a.agent.address = address;
            }
            Ok(())
        },
    },
    Setting {
        name: "other_addresses",
        label: "Other addresses",
        help: "Additional addresses, separated by commas",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.overrides.addresses.join(", "),
        set: |a, input| {
            let list: Vec<String> = input
                .split([',', '\n'])
                .map(str::trim)
                .filter(|one| !one.is_empty())
                .map(str::to_owned)
                .collect();
            if list.len() > MAX_ENTRIES {
                return Err(format!("too many addresses ({}); the maximum is {MAX_ENTRIES}", list.len()));
            }
            for one in &list {
                parse_line(one, 255)?;
            }
            a.overrides.addresses = list;
            Ok(())
        },
    },
    Setting {
        name: "os",
        label: "Operating system",
        help: "Operating system, such as Linux, Windows, Network or Other. Only the agent's first report sets it",
        field_type: FieldType::Choice(&OS_NAMES),
        applies_to: always,
        get: |a| os_name(a.agent.os).to_owned(),
        set: set_os,
    },
    Setting {
        name: "interval",
        label: "Interval",
        help: "Time between reports and between check runs, in seconds or as a duration such as 5m. Modules \
            become unknown after two intervals without data",
        field_type: FieldType::Duration,
        applies_to: always,
        get: |a| a.agent.interval_s.to_string(),
        set: |a, input| {
            // Accept the current value unchanged: it may be 0, which means the default interval.
            if input.trim() != a.agent.interval_s.to_string() {
                a.agent.interval_s = parse_duration_in(input, Unit::Seconds, 1..=MAX_INTERVAL_S)?;
            }
            Ok(())
        },
    },
    Setting {
        name: "mode",
        label: "Mode",
        help: "learning = reports can add modules and update the agent; fixed = reports only deliver values; \
            auto-disable = like learning, but the agent is disabled when it stops reporting",
        field_type: FieldType::Choice(&[mark("learning"), mark("fixed"), mark("auto-disable")]),
        applies_to: always,
        get: |a| {
            MODES
                .iter()
                .find(|(_, mode)| *mode == a.agent.mode)
                .map_or("learning", |(word, _)| word)
                .to_owned()
        },
        set: |a, input| {
            let found = MODES.iter().find(|(word, _)| *word == input.trim());
            let (_, mode) = found.ok_or_else(|| {
                format!("{input:?} is not a valid mode; use learning, fixed or auto-disable")
            })?;
            a.agent.mode = *mode;
            Ok(())
        },
    },
    Setting {
        name: "disabled",
        label: "Disabled",
        help: "A disabled agent accepts no data and runs no checks",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |a| format_bool(a.agent.disabled),
        set: |a, input| {
            a.agent.disabled = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "quiet",
        label: "Quiet",
        help: "Mute the agent's events and alerts. Its status is still shown",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |a| format_bool(a.agent.quiet),
        set: |a, input| {
            a.agent.quiet = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "ignore_unknown",
        label: "Ignore missing data",
        help: "Modules keep their last status when no data arrives, instead of becoming unknown",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |a| format_bool(a.agent.ignore_unknown),
        set: |a, input| {
            a.agent.ignore_unknown = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "cascade_protection",
        label: "Suppress when parent is down",
        help: "Suppress this agent's alerts while its parent has a fired critical alert (cascade protection)",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |a| format_bool(a.agent.cascade_protection),
        set: |a, input| {
            a.agent.cascade_protection = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "cascade_module",
        label: "Dependency module",
        help: "Name of a module of the parent agent. Only alerts of that module suppress this agent's \
            alerts; empty = any module",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| if a.parent.is_empty() { String::new() } else { a.overrides.cascade_module.clone() },
        set: |a, input| {
            let module = parse_line(input, 600)?;
            match (a.parent.is_empty(), module.is_empty()) {
                // Keep the stored name, so that it applies again when a parent is set or the change is
                // undone.
                (true, true) => {}
                (true, false) => return Err("the agent has no parent; set a parent too".to_owned()),
                (false, _) => a.overrides.cascade_module = module,
            }
            Ok(())
        },
    },
    Setting {
        name: "safe_mode",
        label: "Safe mode",
        help: "Name of one of the agent's modules. While that module is critical, the other modules are not \
            evaluated; empty = off",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.overrides.safe_mode.clone(),
        set: |a, input| {
            a.overrides.safe_mode = parse_line(input, 600)?;
            Ok(())
        },
    },
    Setting {
        name: "site",
        label: "Site",
        help: "The site whose pollers run the agent's checks; empty = that of its group, cluster = the cluster's nodes",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.overrides.site.clone(),
        set: |a, input| crate::site::parse_setting(input).map(|site| a.overrides.site = site),
    },
    Setting {
        name: "pinned_nodes",
        label: "Pinned nodes",
        help: "The only nodes that may run the agent's checks, separated by commas; empty = the nodes to which its \
            group is pinned, or any node",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.overrides.pinned_nodes.join(", "),
        set: |a, input| {
            a.overrides.pinned_nodes = crate::pinning::parse_nodes(input)?;
            a.overrides.has_pin_fallback &= !a.overrides.pinned_nodes.is_empty();
            Ok(())
        },
    },
    Setting {
        name: "pin_fallback",
        label: "Fall back to any node",
        help: "Let other nodes run the checks while the pinned nodes are unavailable or cannot reach the target",
        field_type: FieldType::Boolean,
        applies_to: always,
        get: |a| format_bool(a.overrides.has_pin_fallback),
        set: |a, input| {
            a.overrides.has_pin_fallback = crate::pinning::parse_fallback(input, &a.overrides.pinned_nodes)?;
            Ok(())
        },
    },
    Setting {
        name: "custom_id",
        label: "Custom ID",
        help: "An identifier for use by external systems",
        field_type: FieldType::Text,
        applies_to: always,
        get: |a| a.agent.custom_id.clone(),
        set: |a, input| {
            a.agent.custom_id = parse_line(input, 255)?;
            Ok(())
        },
    },
    Setting {
        name: "fields",
        label: "Custom fields",
        help: "One field per line, or separated by semicolons: \"Rack: 12; Contact: https://wiki/web\". \
            For a value with a semicolon, write Rooms; \"A; B\". Replaces the existing list",
        field_type: FieldType::Multiline,
        applies_to: always,
        get: |a| custom_field::format_list(&a.overrides.fields),
        set: set_fields,
    },
];

fn set_fields(agent: &mut AgentSettings, input: &str) -> Result<(), String> {
    let fields = custom_field::parse_list(input)?;
    if fields.len() > MAX_ENTRIES {
        return Err(format!("too many fields ({}); the maximum is {MAX_ENTRIES}", fields.len()));
    }
    agent.overrides.fields = fields;
    Ok(())
}
