//! The logs and inventory that a report can carry beside its modules.

use crate::tree::Element;

/// A `<log_module>`: lines that the agent read from a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSection {
    /// The name of the log. May be empty.
    pub source: String,
    /// The decoded lines, or `None` if the data is not valid in its declared encoding.
    pub text: Option<String>,
}

/// An `<inventory_module>`: the complete list of one kind of item, such as the installed software.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InventorySection {
    /// The name of the section. May be empty.
    pub name: String,
    /// The items, one per line, with columns separated by semicolons.
    pub items: String,
}

/// Returns the text of each `<data>`, whether it is a direct child or part of a `<datalist>`.
fn data_texts<'e>(element: &'e Element<'_>) -> impl Iterator<Item = &'e str> {
    let listed = element.children_named("datalist").flat_map(|list| list.children_named("data"));
    element.children_named("data").chain(listed).map(|data| data.child_text("value").unwrap_or(&data.text))
}

impl LogSection {
    pub(crate) fn parse(element: &Element<'_>) -> LogSection {
        let encoding = element.child_text("encoding").unwrap_or_default().trim();
        let decode = |data: &str| match encoding.eq_ignore_ascii_case("base64") {
            true => decode_base64(data).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
            false => Some(data.to_owned()),
        };
        let parts: Option<Vec<String>> = data_texts(element).map(decode).collect();
        LogSection {
            source: element.child_text("source").unwrap_or_default().trim().to_owned(),
            text: parts.map(|parts| parts.join("\n")),
        }
    }
}

impl InventorySection {
    pub(crate) fn parse(element: &Element<'_>) -> InventorySection {
        let items = data_texts(element).map(str::trim).filter(|item| !item.is_empty());
        InventorySection {
            name: element.child_text("name").unwrap_or_default().trim().to_owned(),
            items: items.map(|item| item.replace(['\r', '\n'], " ")).collect::<Vec<_>>().join("\n"),
        }
    }
}

/// Decodes Base64 as scripts write it: with any line breaks, with or without padding, or in several padded pieces.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut buffer, mut bits) = (Vec::with_capacity(text.len() / 4 * 3), 0u32, 0);
    for byte in text.bytes().filter(|byte| !byte.is_ascii_whitespace()) {
        let digit = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            b'=' => {
                bits = 0;
                continue;
            }
            _ => return None,
        };
        (buffer, bits) = (buffer << 6 | u32::from(digit), bits + 6);
        if bits >= 8 {
            bits -= 8;
            bytes.push((buffer >> bits) as u8);
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use crate::{Limits, read};

    #[test]
    fn reads_plain_and_encoded_logs() {
        let encoded = |data: &str| format!("<encoding>base64</encoding><data>{data}</data>");
        for (content, text) in [
            ("<data>a\nb</data>".to_owned(), Some("a\nb")),
            ("<datalist><data><value>a</value></data><data>b</data></datalist>".to_owned(), Some("a\nb")),
            (encoded("Tm92IDIw\n IGEK"), Some("Nov 20 a\n")),
            (encoded("YQ==Yg"), Some("ab")),
            (encoded("/w=="), Some("\u{fffd}")),
            (encoded("not base64!"), None),
        ] {
            let file =
                format!("<agent_data><log_module><source> s </source>{content}</log_module></agent_data>");
            let report = read(file.as_bytes(), &Limits::default()).unwrap();
            assert_eq!((report.logs[0].source.as_str(), report.logs[0].text.as_deref()), ("s", text));
            assert!(report.unused_sections.is_empty());
        }
    }

    #[test]
    fn puts_each_inventory_item_on_one_line() {
        let file =
            b"<agent_data><inventory><inventory_module><name>CPU</name><datalist><data>a;1</data><data/>\
            <data>b\nc;2</data></datalist></inventory_module></inventory></agent_data>";
        let report = read(file, &Limits::default()).unwrap();
        assert_eq!(
            (report.inventory[0].name.as_str(), report.inventory[0].items.as_str()),
            ("CPU", "a;1\nb c;2")
        );
    }
}
