//! From the tree to what a data file says.

use crate::tree::{self, Element};
use crate::{Limits, XmlError, plain};
use std::borrow::Cow;

/// A data file: header attributes and modules, as written; rules come later.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentReport {
    /// All attributes of the root element, in order.
    pub attributes: Vec<(String, String)>,
    /// Modules in order; those without a name are left out.
    pub modules: Vec<ReportModule>,
    /// `<custom_fields>`: name and value.
    pub custom_fields: Vec<(String, String)>,
    /// Sections that were in the file and are not used here, by element name.
    pub unused: Vec<String>,
    /// What was wrong with single characters of the file, which were mended.
    pub mended: Option<XmlError>,
}

/// One module of a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportModule {
    /// Name without line breaks.
    pub name: String,
    /// Type as written; empty = default.
    pub module_type: String,
    /// Every other tag with text, in order (name, type and values left out).
    pub tags: Vec<(Cow<'static, str>, String)>,
    /// Its values in the order written.
    pub items: Vec<ReportItem>,
}

/// One value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportItem {
    /// Text as written.
    pub value: String,
    /// Its own time as written.
    pub timestamp: Option<String>,
}

impl AgentReport {
    /// An attribute of the root element, if it is there and not empty.
    #[inline]
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// The agent's name.
    pub fn agent_name(&self) -> Result<&str, XmlError> {
        self.attribute("agent_name").ok_or(XmlError::NoAgentName)
    }

    /// Whether the report, or a value in it, says when it was made.
    pub fn has_time(&self) -> bool {
        let header = self.attribute("timestamp").is_some_and(|text| !text.contains("AUTO"));
        header || self.modules.iter().flat_map(|module| &module.items).any(|item| item.timestamp.is_some())
    }

    /// Name of a server when this is a server's keep-alive and not an agent's report.
    pub fn server_name(&self) -> Option<&str> {
        self.attribute("server_name")
    }
}

impl ReportModule {
    /// Text of a tag, if it is there and not blank.
    #[inline]
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.trim().is_empty())
    }

    /// Its tags, and its data list if it has one, with the rest; `None` = the name is blank.
    pub(crate) fn of(mut self, name: &str, module_type: &str, value: Option<&str>) -> Option<ReportModule> {
        if name.trim().is_empty() {
            return None;
        }
        let has_breaks = name.bytes().any(|byte| matches!(byte, b'\n' | b'\r'));
        self.name = if has_breaks { name.replace(['\n', '\r'], "") } else { name.to_owned() };
        self.module_type = module_type.to_owned();
        if self.items.is_empty() {
            let is_log = || module_type.trim().eq_ignore_ascii_case("log4x");
            let value = value.or_else(|| self.tag("severity").filter(|_| is_log()));
            let timestamp = || self.tag("timestamp").map(str::to_owned);
            let item = value.map(|value| ReportItem { value: value.to_owned(), timestamp: timestamp() });
            self.items = item.into_iter().collect();
        }
        Some(self)
    }
}

/// Reads a decoded file.
pub fn parse(text: &str, limits: &Limits) -> Result<AgentReport, XmlError> {
    tree::characters(text)?;
    plain::parse(text, limits).map_or_else(|| by_tree(text, limits), Ok)
}

/// Reads whatever form a report has.
pub(crate) fn by_tree(text: &str, limits: &Limits) -> Result<AgentReport, XmlError> {
    let root = tree::read(text, limits)?;
    let mut report = AgentReport::default();
    for child in root.children {
        match &*child.name {
            "module" if report.modules.len() >= limits.modules => {
                return Err(XmlError::Limit { line: 1, what: "modules", limit: limits.modules });
            }
            "module" => report.modules.extend(module(&child)),
            "custom_fields" => {
                let fields = child.children_named("field").filter_map(|f| {
                    Some((f.child_text("name")?.to_owned(), f.child_text("value")?.to_owned()))
                });
                report.custom_fields.extend(fields);
            }
            other if !report.unused.iter().any(|name| name == other) => report.unused.push(other.to_owned()),
            _ => {}
        }
    }
    report.attributes =
        root.attributes.into_iter().map(|(key, value)| (key.into_owned(), value.into_owned())).collect();
    Ok(report)
}

/// A module; tags may also be attributes of the element.
fn module(element: &Element<'_>) -> Option<ReportModule> {
    let text = |name: &str| element.child_text(name).or_else(|| element.attribute(name));
    let taken = |name: &str| matches!(name, "name" | "type" | "data" | "datalist");
    let attributes =
        element.attributes.iter().filter(|(key, _)| element.children_named(key).next().is_none());
    let attributes =
        attributes.filter(|(key, _)| !taken(key)).map(|(key, value)| (tag_name(key), value.to_string()));
    let children = element.children.iter().filter(|child| !taken(&child.name));
    let children = children.map(|child| (tag_name(&child.name), child.text.to_string()));
    let lists = element.children_named("datalist").flat_map(|list| list.children_named("data"));
    let module = ReportModule {
        tags: attributes.chain(children).collect(),
        items: lists.map(list_item).collect(),
        ..ReportModule::default()
    };
    module.of(text("name")?, text("type").unwrap_or_default(), text("data"))
}

/// A tag's name, not copied where it is a usual one.
pub(crate) fn tag_name(name: &str) -> Cow<'static, str> {
    macro_rules! usual {
        ($($usual:literal,)*) => {
            match name {
                $($usual => Cow::Borrowed($usual),)*
                _ => Cow::Owned(name.to_owned()),
            }
        };
    }
    usual![
        "critical_instructions",
        "critical_inverse",
        "crontab",
        "custom_id",
        "description",
        "disabled",
        "each_ff",
        "ff_timeout",
        "ff_type",
        "max",
        "max_critical",
        "max_warning",
        "min",
        "min_critical",
        "min_ff_event",
        "min_ff_event_critical",
        "min_ff_event_normal",
        "min_ff_event_warning",
        "min_warning",
        "module_ff_interval",
        "module_group",
        "module_interval",
        "module_parent",
        "post_process",
        "quiet",
        "status",
        "str_critical",
        "str_warning",
        "tags",
        "timestamp",
        "unit",
        "unknown_instructions",
        "warning_instructions",
        "warning_inverse",
    ]
}

/// An item of a data list: `<value>` and `<timestamp>`, or its bare text.
fn list_item(data: &Element<'_>) -> ReportItem {
    let value = data.child_text("value").or_else(|| data.attribute("value")).unwrap_or(&data.text);
    let timestamp = data.child_text("timestamp").or_else(|| data.attribute("timestamp"));
    ReportItem { value: value.to_owned(), timestamp: timestamp.map(str::to_owned) }
}
