//! Single-pass parser for the layout that nearly all reports use: modules made of simple tags, each
//! containing text or one CDATA section. Everything else falls back to the tree parser, which also produces
//! the error messages.

use crate::{Limits, PackedReport};
use memchr::memchr2_iter;

/// Nesting depth of a tag inside a module.
const DEPTH: usize = 3;
/// Lookup table of the bytes that may appear in a name.
static OF_NAMES: [bool; 256] = {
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
    if limits.depth < DEPTH {
        return None;
    }
    let mut rest = Rest { text, elements: 1, limits };
    rest.blanks();
    if rest.text.starts_with("<?xml ") {
        rest.text = rest.text.split_once("?>")?.1;
        rest.blanks();
    }
    rest.take("<agent_data")?;
    let mut report = PackedReport::for_file(text.len());
    rest.attributes(&mut report)?;
    loop {
        rest.blanks();
        if rest.take("<module>").is_none() {
            break;
        }
        rest.elements += 1;
        if report.modules().len() >= limits.modules {
            return None;
        }
        rest.module(&mut report)?;
    }
    rest.take("</agent_data>")?;
    rest.blanks();
    (rest.text.is_empty() && rest.elements <= limits.elements).then_some(report)
}

/// A cursor over the remaining input.
struct Rest<'t, 'l> {
    text: &'t str,
    elements: usize,
    limits: &'l Limits,
}

impl<'t> Rest<'t, '_> {
    fn take(&mut self, word: &str) -> Option<()> {
        self.text = self.text.strip_prefix(word)?;
        Some(())
    }

    fn blanks(&mut self) {
        let end = self.text.bytes().position(|byte| !is_blank(byte)).unwrap_or(self.text.len());
        self.text = &self.text[end..];
    }

    fn name(&mut self) -> Option<&'t str> {
        let name = self.up_to(self.text.bytes().position(|byte| !OF_NAMES[usize::from(byte)])?);
        name.starts_with(|c: char| !c.is_ascii_digit()).then_some(name)
    }

    /// Parses the attributes of the root element, up to and including the closing `>`.
    fn attributes(&mut self, report: &mut PackedReport) -> Option<()> {
        loop {
            let before = self.text.len();
            self.blanks();
            if self.take(">").is_some() {
                return Some(());
            }
            if before == self.text.len() || report.attributes().len() >= self.limits.attributes {
                return None;
            }
            let name = self.name()?;
            self.take("=")?;
            let quote = self.text.chars().next().filter(|c| matches!(c, '"' | '\''))?;
            let (value, rest) = self.text[1..].split_once(quote)?;
            // Leave values that need normalization to the tree parser: line breaks become spaces, and
            // references become characters.
            let is_odd = value.bytes().any(|byte| byte < b' ' || matches!(byte, b'&' | b'<'));
            if is_odd || report.attributes().any(|(other, _)| other == name) {
                return None;
            }
            report.add_attribute(name, value);
            self.text = rest;
        }
    }

    /// Parses a module, up to and including its end tag.
    fn module(&mut self, report: &mut PackedReport) -> Option<()> {
        let (mut name, mut module_type, mut value) = (None, None, None);
        loop {
            self.blanks();
            if self.take("</module>").is_some() {
                break;
            }
            self.take("<")?;
            let tag = self.name()?;
            self.take(">")?;
            let text = self.content()?;
            self.take("</")?;
            self.take(tag)?;
            self.take(">")?;
            self.elements += 1;
            match tag {
                "name" => _ = name.get_or_insert(text),
                "type" => _ = module_type.get_or_insert(text),
                "data" => _ = value.get_or_insert(text),
                "datalist" => return None,
                _ => report.add_tag(tag, text),
            }
        }
        report.end_module(name.unwrap_or_default(), module_type.unwrap_or_default(), value);
        Some(())
    }

    /// Consumes the text of a tag, up to its end or to the first construct that the fast path does not
    /// support.
    fn content(&mut self) -> Option<&'t str> {
        // Stop at `\r` and at references: the tree parser has to convert Windows line breaks and references
        // to single characters.
        let text = if self.take("<![CDATA[").is_some() {
            let bytes = self.text.as_bytes();
            let ends = |at: &usize| bytes[*at] == b'\r' || bytes[*at..].starts_with(b"]]>");
            let text = self.up_to(memchr2_iter(b']', b'\r', bytes).find(ends)?);
            self.take("]]>")?;
            text
        } else {
            self.up_to(self.text.bytes().position(|byte| matches!(byte, b'<' | b'&' | b']' | b'\r'))?)
        };
        (text.len() <= self.limits.text).then_some(text)
    }

    /// Consumes and returns the input before `end`, which must be the offset of an ASCII character.
    fn up_to(&mut self, end: usize) -> &'t str {
        let text;
        (text, self.text) = self.text.split_at(end);
        text
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use crate::tree::characters;
    use crate::{AgentReport, Limits, XmlError};
    use proptest::prelude::*;

    fn parse(text: &str, limits: &Limits) -> Option<AgentReport> {
        super::parse(text, limits).as_ref().map(AgentReport::from)
    }

    fn by_tree(text: &str, limits: &Limits) -> Result<AgentReport, XmlError> {
        Ok(AgentReport::from(&crate::parser::by_tree(text, limits)?))
    }

    const USUAL: &str = "<?xml version='1.0' encoding='UTF-8'?>\n<agent_data agent_name=\"web-1\" interval='300' \
        os_version='Debian GNU/Linux 12'>\r\n<module>\r\n<name><![CDATA[CPU <all>]]></name>\n\
        <type>generic_data</type><data><![CDATA[5.1]]></data>\n<unit>%</unit><odd_tag>\n1 > 0</odd_tag></module>\n\
        <module><type>async_string</type><name>Köln</name><data></data><timestamp>2026/12/24 10:00:00</timestamp>\
        </module><module><data>1</data></module></agent_data>\n";

    #[test]
    fn a_usual_report_needs_no_tree() {
        let report = parse(USUAL, &Limits::default()).unwrap();
        assert_eq!(report.modules.len(), 2, "the module without a name must be omitted");
        assert_eq!(Ok(report), by_tree(USUAL, &Limits::default()));
    }

    #[test]
    fn what_is_past_a_limit_is_left_to_who_can_say_so() {
        let least =
            Limits { bytes: USUAL.len(), depth: 3, elements: 14, attributes: 3, modules: 3, text: 19 };
        assert!(parse(USUAL, &least).is_some());
        for past in [
            Limits { depth: 2, ..least },
            Limits { elements: 13, ..least },
            Limits { attributes: 2, ..least },
            Limits { modules: 1, ..least },
            Limits { text: 18, ..least },
        ] {
            assert_eq!(parse(USUAL, &past), None, "{past:?}");
        }
    }

    /// Generates random sequences of report fragments.
    fn pieces() -> impl Strategy<Value = String> {
        let piece = prop::sample::select(vec![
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
        prop::collection::vec(piece, 0..12).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn what_it_reads_is_what_the_tree_says(
            start in "(<\\?xml [a-z?> ]{0,4}\\?>)?[ x]?",
            attributes in "( [ab]=('[&<x\n]?'|\"'\")){0,3}",
            one in pieces(),
            two in pieces(),
        ) {
            let text = format!(
                "{start}<agent_data agent_name='a'{attributes}><module>{one}</module><module><name>n</name>{two}</module></agent_data>"
            );
            let limits = Limits::default();
            if let (Some(report), Ok(())) = (parse(&text, &limits), characters(&text)) {
                prop_assert_eq!(by_tree(&text, &limits), Ok(report), "{}", text);
            }
        }
    }
}
