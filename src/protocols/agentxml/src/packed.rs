//! Compact representation of a report: one text buffer and ranges into it. With a separate `String` per tag,
//! allocation and deallocation took a quarter of the data server's CPU time.

use crate::{InventorySection, LogSection, XmlError};
use std::ops::Range;

/// A byte range in the report's text buffer.
type Span = Range<usize>;

/// A parsed report: header attributes and modules exactly as written. Validation and evaluation happen later.
#[derive(Clone, Debug, Default)]
pub struct PackedReport {
    text: String,
    attributes: Vec<(Span, Span)>,
    modules: Vec<ModuleSpans>,
    /// Tags of all finished modules in order, followed by those of the module being parsed.
    tags: Vec<(Span, Span)>,
    /// Values with their optional timestamps, in the same order as `tags`.
    items: Vec<(Span, Option<Span>)>,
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

/// Locations of a module's parts in the report.
#[derive(Clone, Debug)]
struct ModuleSpans {
    name: Span,
    module_type: Span,
    tags: Range<usize>,
    items: Range<usize>,
}

/// One module of a report.
#[derive(Clone, Copy, Debug)]
pub struct PackedModule<'r> {
    report: &'r PackedReport,
    spans: &'r ModuleSpans,
}

impl PackedReport {
    /// Returns all attributes of the root element, in order.
    pub fn attributes(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.pairs(&self.attributes)
    }

    /// Returns an attribute of the root element, unless it is missing or empty.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.find(&self.attributes, name).filter(|value| !value.is_empty())
    }

    /// Returns the agent's name.
    pub fn agent_name(&self) -> Result<&str, XmlError> {
        self.attribute("agent_name").ok_or(XmlError::NoAgentName)
    }

    /// Returns the server name if this is a server's keep-alive rather than an agent's report.
    pub fn server_name(&self) -> Option<&str> {
        self.attribute("server_name")
    }

    /// Returns whether the report or any of its values has a timestamp.
    pub fn has_timestamp(&self) -> bool {
        let header = self.attribute("timestamp").is_some_and(|text| !text.contains("AUTO"));
        header || self.items.iter().any(|(_, timestamp)| timestamp.is_some())
    }

    /// Returns the modules in order. Modules without a name are omitted.
    #[inline]
    pub fn modules(&self) -> impl ExactSizeIterator<Item = PackedModule<'_>> {
        self.modules.iter().map(|spans| PackedModule { report: self, spans })
    }

    /// Returns the total number of values in all modules.
    pub fn value_count(&self) -> usize {
        self.items.len()
    }

    #[inline]
    fn slice(&self, span: &Span) -> &str {
        &self.text[span.clone()]
    }

    #[inline]
    fn pairs<'r>(&'r self, pairs: &'r [(Span, Span)]) -> impl ExactSizeIterator<Item = (&'r str, &'r str)> {
        pairs.iter().map(|(name, text)| (self.slice(name), self.slice(text)))
    }

    #[inline]
    fn find(&self, pairs: &[(Span, Span)], name: &str) -> Option<&str> {
        let found = pairs.iter().find(|(key, _)| key.len() == name.len() && self.slice(key) == name);
        found.map(|(_, text)| self.slice(text))
    }

    #[inline]
    fn tag(&self, tags: Range<usize>, name: &str) -> Option<&str> {
        self.find(&self.tags[tags], name).filter(|text| !text.trim().is_empty())
    }
}

/// Methods that build a report. For each module, add its tags and listed values first, then finish the
/// module.
impl PackedReport {
    /// Creates an empty report with enough capacity for a typical file of `bytes` bytes.
    pub(crate) fn with_capacity_for(bytes: usize) -> PackedReport {
        const MODULE_BYTES: usize = 200;
        let modules = bytes / MODULE_BYTES;
        PackedReport {
            text: String::with_capacity(bytes / 2),
            attributes: Vec::with_capacity(16),
            modules: Vec::with_capacity(modules),
            tags: Vec::with_capacity(modules * 3),
            items: Vec::with_capacity(modules),
            ..PackedReport::default()
        }
    }

    pub(crate) fn add_attribute(&mut self, name: &str, value: &str) {
        let pair = (self.push_text(name), self.push_text(value));
        self.attributes.push(pair);
    }

    pub(crate) fn add_tag(&mut self, name: &str, text: &str) {
        let pair = (self.push_text(name), self.push_text(text));
        self.tags.push(pair);
    }

    pub(crate) fn add_item(&mut self, value: &str, timestamp: Option<&str>) {
        let item = (self.push_text(value), timestamp.map(|timestamp| self.push_text(timestamp)));
        self.items.push(item);
    }

    /// Finishes a parsed module. `value` is used only if the module has no data list. A module without a name
    /// is discarded.
    pub(crate) fn finish_module(&mut self, name: &str, module_type: &str, value: Option<&str>) {
        let (tags, items) = self.pending_ranges();
        if name.trim().is_empty() {
            self.tags.truncate(tags.start);
            return self.items.truncate(items.start);
        }
        if items.is_empty() {
            let tag = |name| self.tag(tags.clone(), name).map(str::to_owned);
            let is_log = value.is_none() && module_type.trim().eq_ignore_ascii_case("log4x");
            let (severity, timestamp) = (is_log.then(|| tag("severity")).flatten(), tag("timestamp"));
            if let Some(value) = value.or(severity.as_deref()) {
                self.add_item(value, timestamp.as_deref());
            }
        }
        match name.bytes().any(|byte| matches!(byte, b'\n' | b'\r')) {
            true => self.add_module(&name.replace(['\n', '\r'], ""), module_type),
            false => self.add_module(name, module_type),
        }
    }

    /// Finishes a module without validating or normalizing it.
    pub(crate) fn add_module(&mut self, name: &str, module_type: &str) {
        let (tags, items) = self.pending_ranges();
        let spans =
            ModuleSpans { name: self.push_text(name), module_type: self.push_text(module_type), tags, items };
        self.modules.push(spans);
    }

    /// Returns the ranges of the tags and items that do not belong to a finished module yet.
    fn pending_ranges(&self) -> (Range<usize>, Range<usize>) {
        let (tags, items) = self.modules.last().map_or((0, 0), |last| (last.tags.end, last.items.end));
        (tags..self.tags.len(), items..self.items.len())
    }

    fn push_text(&mut self, text: &str) -> Span {
        let start = self.text.len();
        self.text.push_str(text);
        start..self.text.len()
    }
}

impl<'r> PackedModule<'r> {
    /// Returns the name, with line breaks removed.
    #[inline]
    pub fn name(self) -> &'r str {
        self.report.slice(&self.spans.name)
    }

    /// Returns the type as written. An empty string means the default type.
    #[inline]
    pub fn module_type(self) -> &'r str {
        self.report.slice(&self.spans.module_type)
    }

    /// Returns all tags with their text, in order, except for the name, the type and the values.
    #[inline]
    pub fn tags(self) -> impl Iterator<Item = (&'r str, &'r str)> {
        self.report.pairs(&self.report.tags[self.spans.tags.clone()])
    }

    /// Returns the text of a tag, unless it is missing or blank.
    #[inline]
    pub fn tag(self, name: &str) -> Option<&'r str> {
        self.report.tag(self.spans.tags.clone(), name)
    }

    /// Returns the values in document order, each with its own timestamp if it has one.
    #[inline]
    pub fn items(self) -> impl ExactSizeIterator<Item = (&'r str, Option<&'r str>)> {
        let slice = |span| self.report.slice(span);
        let items = self.report.items[self.spans.items.clone()].iter();
        items.map(move |(value, timestamp)| (slice(value), timestamp.as_ref().map(slice)))
    }
}

#[cfg(test)]
mod tests {
    use crate::{AgentReport, Limits, PackedReport, read};

    #[test]
    fn unnamed_module_does_not_leak_into_next_module() {
        let nameless = "<module><unit>%</unit><datalist><data><value>1</value><timestamp>5</timestamp></data>\
            </datalist></module>";
        let file = format!(
            "<agent_data agent_name='a'>{nameless}<module><name>two\nlines</name><data>2</data></module>\
             <module><name>log</name><type>log4x</type><severity>WARN</severity></module>{nameless}</agent_data>"
        );
        let report = read(file.as_bytes(), &Limits::default()).unwrap();
        let modules: Vec<_> =
            report.modules().map(|m| (m.name(), m.tag("unit"), m.items().collect())).collect();
        assert_eq!(modules, [("twolines", None, vec![("2", None)]), ("log", None, vec![("WARN", None)])]);
        assert_eq!((report.value_count(), report.has_timestamp()), (2, false));
        let owned = AgentReport::from(&report);
        assert_eq!(AgentReport::from(&PackedReport::from(&owned)), owned);
    }
}
