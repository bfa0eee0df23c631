//! Single-pass parser for the layout that nearly all reports use: modules made of simple tags, each
//! containing text or one CDATA section. Everything else falls back to the tree parser, which also produces
//! the error messages.

use crate::{Limits, PackedReport};
use memchr::memchr2_iter;

/// Nesting depth of a tag inside a module.
const MODULE_TAG_DEPTH: usize = 3;
/// Lookup table of the bytes that may appear in a name.
static IS_NAME_BYTE: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0_u8);
    while byte.is_ascii() {
        table[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'_';
        byte += 1;
    }
    table
};

/// Parses a report with the common layout. Returns `None` if the report has another layout or exceeds a
/// limit. The caller must have checked that all characters are allowed in XML.
pub(crate) fn parse(text: &str, limits: &Limits) -> Option<PackedReport> {
    if limits.depth < MODULE_TAG_DEPTH {
        return None;
    }
    let mut cursor = Cursor { text, elements: 1, limits };
    cursor.skip_whitespace();
    if cursor.text.starts_with("<?xml ") {
        cursor.text = cursor.text.split_once("?>")?.1;
        cursor.skip_whitespace();
    }
    cursor.consume("<agent_data")?;
    let mut report = PackedReport::with_capacity_for(text.len());
    cursor.parse_attributes(&mut report)?;
    loop {
        cursor.skip_whitespace();
        if cursor.consume("<module>").is_none() {
            break;
        }
        cursor.elements += 1;
        if report.modules().len() >= limits.modules {
            return None;
        }
        cursor.parse_module(&mut report)?;
    }
    cursor.consume("</agent_data>")?;
    cursor.skip_whitespace();
    (cursor.text.is_empty() && cursor.elements <= limits.elements).then_some(report)
}

/// A cursor over the remaining input.
struct Cursor<'t, 'l> {
    text: &'t str,
    elements: usize,
    limits: &'l Limits,
}

impl<'t> Cursor<'t, '_> {
    fn consume(&mut self, prefix: &str) -> Option<()> {
        self.text = self.text.strip_prefix(prefix)?;
        Some(())
    }

    fn skip_whitespace(&mut self) {
        let end = self.text.bytes().position(|byte| !is_whitespace(byte)).unwrap_or(self.text.len());
        self.text = &self.text[end..];
    }

    fn parse_name(&mut self) -> Option<&'t str> {
        let name = self.consume_until(self.text.bytes().position(|byte| !IS_NAME_BYTE[usize::from(byte)])?);
        name.starts_with(|c: char| !c.is_ascii_digit()).then_some(name)
    }

    /// Parses the attributes of the root element, up to and including the closing `>`.
    fn parse_attributes(&mut self, report: &mut PackedReport) -> Option<()> {
        loop {
            let before = self.text.len();
            self.skip_whitespace();
            if self.consume(">").is_some() {
                return Some(());
            }
            if before == self.text.len() || report.attributes().len() >= self.limits.attributes {
                return None;
            }
            let name = self.parse_name()?;
            self.consume("=")?;
            let quote = self.text.chars().next().filter(|c| matches!(c, '"' | '\''))?;
            let (value, rest) = self.text[1..].split_once(quote)?;
            // Leave values that need normalization to the tree parser: line breaks become spaces, and
            // references become characters.
            let needs_tree = value.bytes().any(|byte| byte < b' ' || matches!(byte, b'&' | b'<'));
            if needs_tree || report.attributes().any(|(other, _)| other == name) {
                return None;
            }
            report.add_attribute(name, value);
            self.text = rest;
        }
    }

    /// Parses a module, up to and including its end tag.
    fn parse_module(&mut self, report: &mut PackedReport) -> Option<()> {
        let (mut name, mut module_type, mut value) = (None, None, None);
        loop {
            self.skip_whitespace();
            if self.consume("</module>").is_some() {
                break;
            }
            self.consume("<")?;
            let tag = self.parse_name()?;
            self.consume(">")?;
            let text = self.parse_content()?;
            self.consume("</")?;
            self.consume(tag)?;
            self.consume(">")?;
            self.elements += 1;
            match tag {
                "name" => _ = name.get_or_insert(text),
                "type" => _ = module_type.get_or_insert(text),
                "data" => _ = value.get_or_insert(text),
                "datalist" => return None,
                _ => report.add_tag(tag, text),
            }
        }
        report.finish_module(name.unwrap_or_default(), module_type.unwrap_or_default(), value);
        Some(())
    }

    /// Consumes the text of a tag, up to its end or to the first construct that the fast path does not
    /// support.
    fn parse_content(&mut self) -> Option<&'t str> {
        // Stop at `\r` and at references: the tree parser has to convert Windows line breaks and references
        // to single characters.
        let text = if self.consume("<![CDATA[").is_some() {
            let bytes = self.text.as_bytes();
            let is_end = |at: &usize| bytes[*at] == b'\r' || bytes[*at..].starts_with(b"]]>");
            let text = self.consume_until(memchr2_iter(b']', b'\r', bytes).find(is_end)?);
            self.consume("]]>")?;
            text
        } else {
            self.consume_until(self.text.bytes().position(|byte| matches!(byte, b'<' | b'&' | b']' | b'\r'))?)
        };
        (text.len() <= self.limits.text).then_some(text)
    }

    /// Consumes and returns the input before `end`, which must be the offset of an ASCII character.
    fn consume_until(&mut self, end: usize) -> &'t str {
        let text;
        (text, self.text) = self.text.split_at(end);
        text
    }
}

fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use crate::tree::check_characters;
    use crate::{AgentReport, Limits, XmlError};
    use proptest::prelude::*;

    fn parse(text: &str, limits: &Limits) -> Option<AgentReport> {
        super::parse(text, limits).as_ref().map(AgentReport::from)
    }

    fn parse_with_tree(text: &str, limits: &Limits) -> Result<AgentReport, XmlError> {
        Ok(AgentReport::from(&crate::parser::parse_with_tree(text, limits)?))
    }

    const TYPICAL_REPORT: &str = "<?xml version='1.0' encoding='UTF-8'?>\n<agent_data agent_name=\"web-1\" interval='300' \
        os_version='Debian GNU/Linux 12'>\r\n<module>\r\n<name><![CDATA[CPU <all>]]></name>\n\
        <type>generic_data</type><data><![CDATA[5.1]]></data>\n<unit>%</unit><odd_tag>\n1 > 0</odd_tag></module>\n\
        <module><type>async_string</type><name>Köln</name><data></data><timestamp>2026/12/24 10:00:00</timestamp>\
        </module><module><data>1</data></module></agent_data>\n";

    #[test]
    fn parses_typical_report_without_tree() {
        let report = parse(TYPICAL_REPORT, &Limits::default()).unwrap();
        assert_eq!(report.modules.len(), 2, "the module without a name must be omitted");
        assert_eq!(Ok(report), parse_with_tree(TYPICAL_REPORT, &Limits::default()));
    }

    #[test]
    fn falls_back_when_limit_is_exceeded() {
        let tightest = Limits {
            bytes: TYPICAL_REPORT.len(),
            depth: 3,
            elements: 14,
            attributes: 3,
            modules: 3,
            text: 19,
        };
        assert!(parse(TYPICAL_REPORT, &tightest).is_some());
        for exceeded in [
            Limits { depth: 2, ..tightest },
            Limits { elements: 13, ..tightest },
            Limits { attributes: 2, ..tightest },
            Limits { modules: 1, ..tightest },
            Limits { text: 18, ..tightest },
        ] {
            assert_eq!(parse(TYPICAL_REPORT, &exceeded), None, "{exceeded:?}");
        }
    }

    /// Generates random sequences of report fragments.
    fn fragments() -> impl Strategy<Value = String> {
        let fragment = prop::sample::select(vec![
            "<agent_data agent_name='a'>",
            "</agent_data>",
            "<module>",
            "</module>",
            "<name>",
            "</name>",
            "<data>",
            "</data>",
            "<data/>",
            "<datalist>",
            "</datalist>",
            "<![CDATA[",
            "]]>",
            "]]",
            "&amp;",
            "&#10;",
            "<!-- -->",
            "<?x?>",
            "x",
            " ",
            "\r\n",
            "<name>n</name>",
            "<data>1</data>",
            "<type>log4x</type>",
            "<severity>3</severity>",
            "<module a='1'>",
            ">",
            "é",
        ]);
        prop::collection::vec(fragment, 0..12).prop_map(|fragments| fragments.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn matches_tree_parser(
            start in "(<\\?xml [a-z?> ]{0,4}\\?>)?[ x]?",
            attributes in "( [ab]=('[&<x\n]?'|\"'\")){0,3}",
            one in fragments(),
            two in fragments(),
        ) {
            let text = format!(
                "{start}<agent_data agent_name='a'{attributes}><module>{one}</module><module><name>n</name>{two}</module></agent_data>"
            );
            let limits = Limits::default();
            if let (Some(report), Ok(())) = (parse(&text, &limits), check_characters(&text)) {
                prop_assert_eq!(parse_with_tree(&text, &limits), Ok(report), "{}", text);
            }
        }
    }
}
