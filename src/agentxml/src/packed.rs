//! A report as a server holds it: one text, and places in it. With a string of its own for each tag, allocating and freeing
//! were a quarter of a data server's work.

use crate::XmlError;
use std::ops::Range;

/// A part of the report's text.
type Span = Range<usize>;

/// A data file: header attributes and modules, as written; rules come later.
#[derive(Clone, Debug, Default)]
pub struct PackedReport {
    text: String,
    attributes: Vec<(Span, Span)>,
    modules: Vec<Places>,
    /// Of all modules, one after the other; behind them, those of the module that is being read.
    tags: Vec<(Span, Span)>,
    /// Values and their own times, in the same way.
    items: Vec<(Span, Option<Span>)>,
    /// `<custom_fields>`: name and value.
    pub custom_fields: Vec<(String, String)>,
    /// Sections that were in the file and are not used here, by element name.
    pub unused: Vec<String>,
    /// What was wrong with single characters of the file, which were mended.
    pub mended: Option<XmlError>,
}

/// Where the parts of a module are.
#[derive(Clone, Debug)]
struct Places {
    name: Span,
    module_type: Span,
    tags: Range<usize>,
    items: Range<usize>,
}

/// One module of a report.
#[derive(Clone, Copy, Debug)]
pub struct PackedModule<'r> {
    report: &'r PackedReport,
    places: &'r Places,
}

impl PackedReport {
    /// All attributes of the root element, in order.
    pub fn attributes(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.pairs(&self.attributes)
    }

    /// An attribute of the root element, if it is there and not empty.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.find(&self.attributes, name).filter(|value| !value.is_empty())
    }

    /// The agent's name.
    pub fn agent_name(&self) -> Result<&str, XmlError> {
        self.attribute("agent_name").ok_or(XmlError::NoAgentName)
    }

    /// Name of a server when this is a server's keep-alive and not an agent's report.
    pub fn server_name(&self) -> Option<&str> {
        self.attribute("server_name")
    }

    /// Whether the report, or a value in it, says when it was made.
    pub fn has_time(&self) -> bool {
        let header = self.attribute("timestamp").is_some_and(|text| !text.contains("AUTO"));
        header || self.items.iter().any(|(_, timestamp)| timestamp.is_some())
    }

    /// Modules in order; those without a name are left out.
    #[inline]
    pub fn modules(&self) -> impl ExactSizeIterator<Item = PackedModule<'_>> {
        self.modules.iter().map(|places| PackedModule { report: self, places })
    }

    /// How many values its modules have.
    pub fn values(&self) -> usize {
        self.items.len()
    }

    #[inline]
    fn at(&self, span: &Span) -> &str {
        &self.text[span.clone()]
    }

    #[inline]
    fn pairs<'r>(&'r self, pairs: &'r [(Span, Span)]) -> impl ExactSizeIterator<Item = (&'r str, &'r str)> {
        pairs.iter().map(|(name, text)| (self.at(name), self.at(text)))
    }

    #[inline]
    fn find(&self, pairs: &[(Span, Span)], name: &str) -> Option<&str> {
        let found = pairs.iter().find(|(key, _)| key.len() == name.len() && self.at(key) == name);
        found.map(|(_, text)| self.at(text))
    }

    #[inline]
    fn tag(&self, tags: Range<usize>, name: &str) -> Option<&str> {
        self.find(&self.tags[tags], name).filter(|text| !text.trim().is_empty())
    }
}

/// How a report is put together: tags and listed values of a module first, then its end.
impl PackedReport {
    /// With room for what a usual file of so many bytes holds.
    pub(crate) fn for_file(bytes: usize) -> PackedReport {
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
        let pair = (self.add(name), self.add(value));
        self.attributes.push(pair);
    }

    pub(crate) fn add_tag(&mut self, name: &str, text: &str) {
        let pair = (self.add(name), self.add(text));
        self.tags.push(pair);
    }

    pub(crate) fn add_item(&mut self, value: &str, timestamp: Option<&str>) {
        let item = (self.add(value), timestamp.map(|timestamp| self.add(timestamp)));
        self.items.push(item);
    }

    /// Ends a module of a file. `value` counts where there is no list; without a name the module is left out.
    pub(crate) fn end_module(&mut self, name: &str, module_type: &str, value: Option<&str>) {
        let (tags, items) = self.open();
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

    /// Ends a module as it is.
    pub(crate) fn add_module(&mut self, name: &str, module_type: &str) {
        let (tags, items) = self.open();
        let places = Places { name: self.add(name), module_type: self.add(module_type), tags, items };
        self.modules.push(places);
    }

    /// Tags and items that no module has yet.
    fn open(&self) -> (Range<usize>, Range<usize>) {
        let (tags, items) = self.modules.last().map_or((0, 0), |last| (last.tags.end, last.items.end));
        (tags..self.tags.len(), items..self.items.len())
    }

    fn add(&mut self, text: &str) -> Span {
        let start = self.text.len();
        self.text.push_str(text);
        start..self.text.len()
    }
}

impl<'r> PackedModule<'r> {
    /// Name without line breaks.
    #[inline]
    pub fn name(self) -> &'r str {
        self.report.at(&self.places.name)
    }

    /// Type as written; empty = default.
    #[inline]
    pub fn module_type(self) -> &'r str {
        self.report.at(&self.places.module_type)
    }

    /// Every other tag with its text, in order (name, type and values left out).
    #[inline]
    pub fn tags(self) -> impl Iterator<Item = (&'r str, &'r str)> {
        self.report.pairs(&self.report.tags[self.places.tags.clone()])
    }

    /// Text of a tag, if it is there and not blank.
    #[inline]
    pub fn tag(self, name: &str) -> Option<&'r str> {
        self.report.tag(self.places.tags.clone(), name)
    }

    /// Its values in the order written, each with its own time if it has one.
    #[inline]
    pub fn items(self) -> impl ExactSizeIterator<Item = (&'r str, Option<&'r str>)> {
        let at = |span| self.report.at(span);
        let items = self.report.items[self.places.items.clone()].iter();
        items.map(move |(value, timestamp)| (at(value), timestamp.as_ref().map(at)))
    }
}

#[cfg(test)]
mod tests {
    use crate::{AgentReport, Limits, PackedReport, read};

    #[test]
    fn a_module_without_a_name_leaves_nothing_to_the_next() {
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
        assert_eq!((report.values(), report.has_time()), (2, false));
        let owned = AgentReport::from(&report);
        assert_eq!(AgentReport::from(&PackedReport::from(&owned)), owned);
    }
}
