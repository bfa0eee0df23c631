//! A report with owned fields. It is easier to construct and compare than a [`PackedReport`], but slower.

use crate::{InventorySection, Limits, LogSection, PackedReport, XmlError, parser};
use std::borrow::Cow;

/// A parsed report: header attributes and modules exactly as written. Validation and evaluation happen later.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentReport {
    /// All attributes of the root element, in order.
    pub attributes: Vec<(String, String)>,
    /// The modules in order. Modules without a name are omitted.
    pub modules: Vec<ReportModule>,
    /// Name and value of each field in `<custom_fields>`.
    pub custom_fields: Vec<(String, String)>,
    /// The `<log_module>` sections, in order.
    pub logs: Vec<LogSection>,
    /// The sections in `<inventory>`, in order.
    pub inventory: Vec<InventorySection>,
    /// Element names of the report's sections that Elpis does not use.
    pub unused_sections: Vec<String>,
    /// The character or encoding error that was repaired while reading the report, if any.
    pub repaired: Option<XmlError>,
}

/// One module of a report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportModule {
    /// The name, with line breaks removed.
    pub name: String,
    /// The type as written. An empty string means the default type.
    pub module_type: String,
    /// All tags with their text, in order, except for the name, the type and the values.
    pub tags: Vec<(Cow<'static, str>, String)>,
    /// The values in document order.
    pub items: Vec<ReportItem>,
}

/// One value of a module.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportItem {
    /// The value as written.
    pub value: String,
    /// The value's own timestamp as written, if it has one.
    pub timestamp: Option<String>,
}

impl AgentReport {
    /// Returns an attribute of the root element, unless it is missing or empty.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// Returns the agent's name.
    pub fn agent_name(&self) -> Result<&str, XmlError> {
        self.attribute("agent_name").ok_or(XmlError::NoAgentName)
    }

    /// Returns the server name if this is a server's keep-alive rather than an agent's report.
    pub fn server_name(&self) -> Option<&str> {
        self.attribute("server_name")
    }
}

impl ReportModule {
    /// Returns the text of a tag, unless it is missing or blank.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.trim().is_empty())
    }
}

/// Parses a decoded report.
pub fn parse(text: &str, limits: &Limits) -> Result<AgentReport, XmlError> {
    Ok(AgentReport::from(&parser::parse(text, limits)?))
}

impl From<&PackedReport> for AgentReport {
    fn from(report: &PackedReport) -> AgentReport {
        let item = |(value, timestamp): (&str, Option<&str>)| ReportItem {
            value: value.to_owned(),
            timestamp: timestamp.map(str::to_owned),
        };
        let modules = report.modules().map(|module| ReportModule {
            name: module.name().to_owned(),
            module_type: module.module_type().to_owned(),
            tags: module.tags().map(|(name, text)| (name.to_owned().into(), text.to_owned())).collect(),
            items: module.items().map(item).collect(),
        });
        AgentReport {
            attributes: report
                .attributes()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            modules: modules.collect(),
            custom_fields: report.custom_fields.clone(),
            logs: report.logs.clone(),
            inventory: report.inventory.clone(),
            unused_sections: report.unused_sections.clone(),
            repaired: report.repaired.clone(),
        }
    }
}

impl From<&AgentReport> for PackedReport {
    fn from(report: &AgentReport) -> PackedReport {
        let mut packed = PackedReport::default();
        report.attributes.iter().for_each(|(name, value)| packed.add_attribute(name, value));
        for module in &report.modules {
            module.tags.iter().for_each(|(name, text)| packed.add_tag(name, text));
            module.items.iter().for_each(|item| packed.add_item(&item.value, item.timestamp.as_deref()));
            packed.add_module(&module.name, &module.module_type);
        }
        packed.custom_fields.clone_from(&report.custom_fields);
        packed.logs.clone_from(&report.logs);
        packed.inventory.clone_from(&report.inventory);
        packed.unused_sections.clone_from(&report.unused_sections);
        packed.repaired.clone_from(&report.repaired);
        packed
    }
}
