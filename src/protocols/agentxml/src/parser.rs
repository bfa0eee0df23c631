//! Parses a report: in a single pass if it has the common layout, otherwise through an element tree.

use crate::tree::{self, Element};
use crate::{InventorySection, Limits, LogSection, PackedReport, XmlError, fast_path};

/// Maximum number of unused section names to record. A report can contain 200,000 distinct ones.
const MAX_UNUSED_SECTIONS: usize = 16;

/// Parses a decoded report.
pub(crate) fn parse(text: &str, limits: &Limits) -> Result<PackedReport, XmlError> {
    tree::check_characters(text)?;
    fast_path::parse(text, limits).map_or_else(|| parse_with_tree(text, limits), Ok)
}

pub(crate) fn parse_with_tree(text: &str, limits: &Limits) -> Result<PackedReport, XmlError> {
    let root = tree::parse(text, limits)?;
    let mut report = PackedReport::default();
    for (name, value) in &root.attributes {
        report.add_attribute(name, value);
    }
    for child in &root.children {
        match &*child.name {
            "module" if report.modules().len() >= limits.modules => {
                return Err(XmlError::Limit { line: 1, what: "modules", limit: limits.modules });
            }
            "module" => add_module(&mut report, child),
            "custom_fields" => {
                let fields = child.children_named("field").filter_map(|f| {
                    Some((f.child_text("name")?.to_owned(), f.child_text("value")?.to_owned()))
                });
                report.custom_fields.extend(fields);
            }
            "log_module" => report.logs.push(LogSection::parse(child)),
            "inventory" => {
                report
                    .inventory
                    .extend(child.children_named("inventory_module").map(InventorySection::parse));
            }
            _ if report.unused_sections.len() >= MAX_UNUSED_SECTIONS => {}
            other if !report.unused_sections.iter().any(|name| name == other) => {
                report.unused_sections.push(other.to_owned());
            }
            _ => {}
        }
    }
    Ok(report)
}

/// Adds a module to the report. Its tags may be child elements or attributes of `element`.
fn add_module(report: &mut PackedReport, element: &Element<'_>) {
    let attributes =
        element.attributes.iter().filter(|(key, _)| element.children_named(key).next().is_none());
    let children = element.children.iter().map(|child| (&*child.name, &*child.text));
    for (name, text) in attributes.map(|(key, value)| (&**key, &**value)).chain(children) {
        if !matches!(name, "name" | "type" | "data" | "datalist") {
            report.add_tag(name, text);
        }
    }
    // An item of a data list has either `<value>` and `<timestamp>` children, or only text.
    for data in element.children_named("datalist").flat_map(|list| list.children_named("data")) {
        report.add_item(text(data, "value").unwrap_or(&data.text), text(data, "timestamp"));
    }
    let [name, module_type] = ["name", "type"].map(|name| text(element, name).unwrap_or_default());
    report.finish_module(name, module_type, text(element, "data"));
}

fn text<'e>(element: &'e Element<'_>, name: &'e str) -> Option<&'e str> {
    element.child_text(name).or_else(|| element.attribute(name))
}
