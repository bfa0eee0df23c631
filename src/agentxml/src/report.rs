//! A report whose parts are values of their own: simple to make and to compare, and slower than a [`PackedReport`].

use crate::{Limits, PackedReport, XmlError, form};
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

    /// Name of a server when this is a server's keep-alive and not an agent's report.
    pub fn server_name(&self) -> Option<&str> {
        self.attribute("server_name")
    }
}

impl ReportModule {
    /// Text of a tag, if it is there and not blank.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.trim().is_empty())
    }
}

/// Reads a decoded file.
pub fn parse(text: &str, limits: &Limits) -> Result<AgentReport, XmlError> {
    Ok(AgentReport::from(&form::parse(text, limits)?))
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
            unused: report.unused.clone(),
            mended: report.mended.clone(),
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
        packed.unused.clone_from(&report.unused);
        packed.mended.clone_from(&report.mended);
        packed
    }
}
