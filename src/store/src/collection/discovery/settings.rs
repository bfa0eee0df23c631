//! The settings of a discovery task. Performs no I/O.

use super::{HostSummary, SnmpAccess};
use elpis_i18n::mark;
use elpis_monitor::alert::matches_wildcard;
use elpis_monitor::setting::{
    FieldType, Invalid, Setting, check_length, format_bool, parse_bool, parse_line, parse_u32,
};
use elpis_monitor::site::{parse_setting, selected_by};
use elpis_monitor::tags::Tags;
use elpis_monitor::time::{Unit, format_duration, parse_duration_in};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const ACCEPTANCE_CHOICES: &[&str] = &[mark("review"), mark("all"), mark("matching")];

const MAX_LIST_CHARS: usize = 3_000;
const MIN_INTERVAL_S: u32 = 300;
const MAX_INTERVAL_S: u32 = 90 * 86_400;

/// Which new hosts become agents without review.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Acceptance {
    /// Every new host.
    All,
    /// Those that meet the task's conditions.
    Matching,
    /// None.
    #[default]
    #[serde(other)]
    Review,
}

impl Acceptance {
    /// Returns the name by which it is entered.
    pub fn name(self) -> &'static str {
        match self {
            Acceptance::Review => "review",
            Acceptance::All => "all",
            Acceptance::Matching => "matching",
        }
    }
}

/// The settings of a task, as described in [`TASK_SETTINGS`]. Those without a column of their own are stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskSettings {
    /// The unique name.
    #[serde(skip)]
    pub name: String,
    /// The name of the group that owns the task and gets its agents.
    #[serde(skip)]
    pub group: String,
    /// Seconds between scans; 0 = only on request.
    #[serde(skip)]
    pub interval_s: u32,
    /// The ranges to scan.
    pub network: String,
    /// The ranges to leave out.
    pub exclude: String,
    /// The TCP ports; empty = the scanner's default.
    pub ports: String,
    /// The SNMP credentials, in the order in which they are tried.
    pub snmp: Vec<SnmpAccess>,
    /// The UDP port for SNMP.
    pub snmp_port: u16,
    /// Probes per second.
    pub rate: u32,
    /// Whether names are looked up in the DNS.
    pub resolve_names: bool,
    /// Which hosts are accepted automatically.
    pub accept: Acceptance,
    /// Device types for [`Acceptance::Matching`].
    pub accept_types: Vec<String>,
    /// Patterns of template names for [`Acceptance::Matching`].
    pub accept_templates: Vec<String>,
    /// Patterns of host names for [`Acceptance::Matching`].
    pub accept_names: Vec<String>,
    /// The tags of the agents that the task creates.
    #[serde(skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
    /// The site setting. Saving a task replaces an empty one with its group's site, if that has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub site: String,
}

impl Default for TaskSettings {
    fn default() -> TaskSettings {
        TaskSettings {
            name: String::new(),
            group: String::new(),
            interval_s: 0,
            network: String::new(),
            exclude: String::new(),
            ports: String::new(),
            snmp: Vec::new(),
            snmp_port: 161,
            rate: TaskSettings::DEFAULT_RATE,
            resolve_names: true,
            accept: Acceptance::Review,
            accept_types: Vec::new(),
            accept_templates: Vec::new(),
            accept_names: Vec::new(),
            tags: Tags::default(),
            site: String::new(),
        }
    }
}

impl TaskSettings {
    /// The default number of probes per second.
    pub const DEFAULT_RATE: u32 = 500;
    /// The highest number of probes per second.
    pub const MAX_RATE: u32 = 10_000;

    /// Returns the site whose pollers scan, and which gets the agents; empty = the cluster's nodes scan.
    pub fn scanned_site(&self) -> &str {
        selected_by(&self.site)
    }

    /// Returns whether a new host is accepted without review.
    pub fn accepts(&self, host: &HostSummary) -> bool {
        let matches = |patterns: &[String], names: &[String]| {
            patterns.is_empty()
                || patterns.iter().any(|pattern| names.iter().any(|name| matches_wildcard(pattern, name)))
        };
        match self.accept {
            Acceptance::Review => false,
            Acceptance::All => true,
            Acceptance::Matching => {
                (self.accept_types.is_empty() || self.accept_types.contains(&host.device_type))
                    && matches(&self.accept_templates, &host.templates)
                    && matches(&self.accept_names, std::slice::from_ref(&host.name))
            }
        }
    }

    /// Returns the names of the credentials that the task uses, in lower case.
    pub fn credentials(&self) -> BTreeSet<String> {
        self.snmp.iter().flat_map(SnmpAccess::credentials).map(|name| name.to_ascii_lowercase()).collect()
    }

    /// Checks the rules that involve several settings.
    pub(super) fn validate(&self) -> Result<(), Invalid> {
        let conditions = [&self.accept_types, &self.accept_templates, &self.accept_names];
        if self.accept == Acceptance::Matching && conditions.iter().all(|list| list.is_empty()) {
            return Err(Invalid::field(
                "acceptance",
                "matching needs at least one device type, template or name pattern",
            ));
        }
        Ok(())
    }
}

/// Normalizes a list that is separated by commas, semicolons or line breaks.
fn parse_list(input: &str) -> Result<Vec<String>, String> {
    check_length(input, MAX_LIST_CHARS)?;
    let items = input.split([',', ';', '\n', '\r', '\t']).map(str::trim).filter(|item| !item.is_empty());
    items.map(|item| parse_line(item, MAX_LIST_CHARS)).collect()
}

fn parse_name(input: &str) -> Result<String, String> {
    let name = parse_line(input, 100)?;
    if name.contains(char::is_alphanumeric) {
        Ok(name)
    } else {
        Err("enter at least one letter or digit".to_owned())
    }
}

fn parse_interval(input: &str) -> Result<u32, String> {
    match input.trim().to_lowercase().as_str() {
        "" | "0" | "manual" => Ok(0),
        text => parse_duration_in(text, Unit::Seconds, MIN_INTERVAL_S..=MAX_INTERVAL_S),
    }
}

fn parse_acceptance(input: &str) -> Result<Acceptance, String> {
    let mut all = [Acceptance::Review, Acceptance::All, Acceptance::Matching].into_iter();
    all.find(|one| one.name().eq_ignore_ascii_case(input.trim()))
        .ok_or_else(|| "use review, all or matching".to_owned())
}

const fn setting(
    [name, label, help]: [&'static str; 3],
    field_type: FieldType,
    get: fn(&TaskSettings) -> String,
    set: fn(&mut TaskSettings, &str) -> Result<(), String>,
) -> Setting<TaskSettings> {
    Setting { name, label, help, field_type, applies_to: |_| true, get, set }
}

/// The settings of a discovery task.
pub static TASK_SETTINGS: &[Setting<TaskSettings>] = &[
    setting(
        ["name", "Name", "The task's name"],
        FieldType::Text,
        |task| task.name.clone(),
        |task, input| parse_name(input).map(|name| task.name = name),
    ),
    setting(
        [
            "network",
            "Network",
            "Networks, ranges and addresses to scan, separated by commas, such as 192.168.1.0/24 or 10.0.0.5-20",
        ],
        FieldType::Text,
        |task| task.network.clone(),
        |task, input| parse_list(input).map(|list| task.network = list.join(", ")),
    ),
    setting(
        ["exclude", "Exclude", "Networks, ranges and addresses that are never contacted"],
        FieldType::Text,
        |task| task.exclude.clone(),
        |task, input| parse_list(input).map(|list| task.exclude = list.join(", ")),
    ),
    setting(
        [
            "ports",
            "TCP ports",
            "Ports to try, such as 22,80,8000-8010; empty = common ports; none = no TCP probes",
        ],
        FieldType::Text,
        |task| task.ports.clone(),
        |task, input| parse_list(input).map(|list| task.ports = list.join(",")),
    ),
    setting(
        [
            "snmp_credentials",
            "SNMP credentials",
            "Names of stored credentials to try, separated by commas: NAME for a community, NAME:sha256:aes128 for SNMPv3",
        ],
        FieldType::Text,
        |task| task.snmp.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        |task, input| SnmpAccess::parse_list(input).map(|list| task.snmp = list),
    ),
    setting(
        ["snmp_port", "SNMP port", "UDP port for SNMP; 161 by default"],
        FieldType::Number,
        |task| task.snmp_port.to_string(),
        |task, input| {
            parse_u32(input, 1, 65_535).map(|port| task.snmp_port = u16::try_from(port).unwrap_or(u16::MAX))
        },
    ),
    setting(
        [
            "group",
            "Group",
            "The group for new agents, whose users can see the results; empty = the default group",
        ],
        FieldType::Text,
        |task| task.group.clone(),
        |task, input| parse_line(input, 100).map(|name| task.group = name),
    ),
    setting(
        ["tags", "Tags", "Tags for new agents, such as site:berlin"],
        FieldType::Text,
        |task| task.tags.as_str().to_owned(),
        |task, input| task.tags.edited(input).map(|tags| task.tags = tags),
    ),
    setting(
        [
            "interval",
            "Interval",
            "Time between scans, from 5m to 90d; manual = only on request, which is the default",
        ],
        FieldType::Duration,
        |task| if task.interval_s == 0 { "manual".to_owned() } else { format_duration(task.interval_s) },
        |task, input| parse_interval(input).map(|seconds| task.interval_s = seconds),
    ),
    setting(
        ["rate", "Rate limit", "Probes per second, up to 10000; 500 by default"],
        FieldType::Number,
        |task| task.rate.to_string(),
        |task, input| parse_u32(input, 1, TaskSettings::MAX_RATE).map(|rate| task.rate = rate),
    ),
    setting(
        ["resolve_names", "Resolve names", "Look up the name of each host in the DNS; yes by default"],
        FieldType::Boolean,
        |task| format_bool(task.resolve_names),
        |task, input| parse_bool(input).map(|is_on| task.resolve_names = is_on),
    ),
    setting(
        [
            "acceptance",
            "Accept new hosts",
            "review (the default) = after you select them; all = automatically; matching = automatically if they meet \
             every condition that is set",
        ],
        FieldType::Choice(ACCEPTANCE_CHOICES),
        |task| task.accept.name().to_owned(),
        |task, input| parse_acceptance(input).map(|accept| task.accept = accept),
    ),
    setting(
        [
            "accept_types",
            "Device types",
            "Condition: the host has one of these types, such as router, switch",
        ],
        FieldType::Text,
        |task| task.accept_types.join(", "),
        |task, input| {
            parse_list(&input.to_lowercase().replace('-', "_")).map(|list| task.accept_types = list)
        },
    ),
    setting(
        [
            "accept_templates",
            "Templates",
            "Condition: one of these templates is suggested; * stands for any text",
        ],
        FieldType::Text,
        |task| task.accept_templates.join(", "),
        |task, input| parse_list(input).map(|list| task.accept_templates = list),
    ),
    setting(
        ["accept_names", "Host names", "Condition: the name matches one of these patterns, such as web-*"],
        FieldType::Text,
        |task| task.accept_names.join(", "),
        |task, input| parse_list(input).map(|list| task.accept_names = list),
    ),
    setting(
        [
            "site",
            "Site",
            "The site whose pollers scan, and which gets the new agents; cluster = the nodes scan; empty = that of the group",
        ],
        FieldType::Text,
        |task| task.site.clone(),
        |task, input| parse_setting(input).map(|site| task.site = site),
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::setting::apply_changes;

    fn settings(values: &[(&str, &str)]) -> Result<TaskSettings, String> {
        let mut task = TaskSettings::default();
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        apply_changes(TASK_SETTINGS, &mut task, &values)?;
        Ok(task.validate().map(|()| task)?)
    }

    #[test]
    fn a_host_must_meet_every_condition() {
        let host = HostSummary {
            name: "Core-1".into(),
            device_type: "switch".into(),
            templates: vec!["Ping".into(), "Network switch".into()],
            ..HostSummary::default()
        };
        let matching = ("acceptance", "matching");
        for (values, is_accepted) in [
            (&[("accept_names", "*")][..], false),
            (&[("acceptance", "all"), ("accept_types", "ups")], true),
            (&[matching, ("accept_types", "Router, Switch"), ("accept_names", "core-*")], true),
            (&[matching, ("accept_types", "switch"), ("accept_names", "web-*")], false),
            (&[matching, ("accept_templates", "UPS, network *")], true),
            (&[matching, ("accept_templates", "UPS")], false),
        ] {
            assert_eq!(settings(values).unwrap().accepts(&host), is_accepted, "{values:?}");
        }
        assert!(settings(&[matching]).unwrap_err().starts_with("acceptance: "));
        assert!(settings(&[("interval", "10s")]).unwrap_err().starts_with("interval: "));
    }
}
