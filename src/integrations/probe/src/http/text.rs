//! Decodes a body as text, and resolves its escapes as a browser or a JSON client does. Performs no I/O.

use encoding_rs::Encoding;
use std::cell::OnceCell;

/// Within this many bytes, a declaration of the encoding counts even after the start of the HTML body.
const PRESCAN_BYTES: usize = 1024;
const NO_BREAK_SPACE: char = '\u{a0}';
const SOFT_HYPHEN: char = '\u{ad}';

/// The text of a body.
pub(super) struct Text {
    pub(super) source: String,
    is_markup: bool,
    unescaped: OnceCell<Option<String>>,
}

impl Text {
    /// A byte order mark overrides `charset`, which overrides the document's own declaration.
    pub(super) fn decode(bytes: &[u8], media_type: &str, charset: Option<&'static Encoding>) -> Text {
        let is_markup = media_type.is_empty()
            || media_type.ends_with("html")
            || media_type.ends_with("xml")
            || bytes.trim_ascii_start().starts_with(b"<");
        let charset = Encoding::for_bom(bytes).map(|(encoding, _)| encoding).or(charset);
        let source = match charset.or_else(|| is_markup.then(|| declared_encoding(bytes)).flatten()) {
            Some(charset) => charset.decode(bytes).0,
            None => elpis_text::decode(bytes),
        };
        Text { source: source.into_owned(), is_markup, unescaped: OnceCell::new() }
    }

    /// Returns the text with its JSON escapes or character references resolved, if that changes it.
    pub(super) fn unescaped(&self) -> Option<&str> {
        let source = &self.source;
        let json = || serde_json::from_str::<serde_json::Value>(source).ok().map(|json| json.to_string());
        let markup = || {
            html_escape::decode_html_entities(source).replace(NO_BREAK_SPACE, " ").replace(SOFT_HYPHEN, "")
        };
        let unescaped = self.unescaped.get_or_init(|| {
            let text = source.contains('\\').then(json).flatten().or_else(|| self.is_markup.then(markup));
            text.filter(|text| text != source)
        });
        unescaped.as_deref()
    }

    /// Returns whether the source, or the text as it is displayed, contains `wanted`. Case is ignored.
    pub(super) fn contains(&self, wanted: &str) -> bool {
        contains_ignoring_case(&self.source, wanted)
            || self.unescaped().is_some_and(|text| contains_ignoring_case(text, wanted))
            || (self.is_markup && wanted.contains(char::is_whitespace) && {
                let text = self.unescaped().unwrap_or(&self.source);
                contains_ignoring_case(&collapse_whitespace(text), &collapse_whitespace(wanted))
            })
    }
}

pub(super) fn contains_ignoring_case(text: &str, wanted: &str) -> bool {
    text.to_lowercase().contains(&wanted.to_lowercase())
}

fn collapse_whitespace(text: &str) -> String {
    let mut collapsed = String::with_capacity(text.len());
    for c in text.chars() {
        if !c.is_whitespace() {
            collapsed.push(c);
        } else if !collapsed.ends_with(' ') {
            collapsed.push(' ');
        }
    }
    collapsed
}

/// Returns the encoding that follows `attribute=` in a header or tag.
pub(super) fn named_encoding(text: &str, attribute: &str) -> Option<&'static Encoding> {
    let value = text.split(attribute).skip(1).find_map(|rest| rest.trim_start().strip_prefix('='))?;
    let label =
        value.split(|c: char| c.is_whitespace() || "\"';/".contains(c)).find(|part| !part.is_empty())?;
    Encoding::for_label_no_replacement(label.as_bytes())
}

/// Returns the encoding that an XML declaration, or a `meta` element in the head of a page, names.
fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let document = String::from_utf8_lossy(bytes).to_ascii_lowercase();
    let mut rest = document.as_str();
    loop {
        rest = rest.split_once('<')?.1;
        let tag = rest.split(['<', '>']).next()?;
        let mut encoding = None;
        match tag.split(|c: char| c.is_whitespace() || c == '/').next()? {
            name if name.starts_with("!--") => rest = rest.split_once("-->")?.1,
            "script" => rest = rest.split_once("</script")?.1,
            "body" => {
                let remaining = PRESCAN_BYTES.saturating_sub(document.len() - rest.len());
                rest = &rest[..rest.floor_char_boundary(remaining)];
            }
            "?xml" => encoding = named_encoding(tag, "encoding"),
            "meta" if tag.contains("text/html") || tag.contains("content-type") => {
                encoding = named_encoding(tag, "charset");
            }
            // The content of another `meta` element, such as a description, declares nothing.
            "meta" => encoding = named_encoding(&without_content(tag), "charset"),
            _ => {}
        }
        if let Some(encoding) = encoding {
            // A declaration that is readable as ASCII cannot be in UTF-16, whatever it says.
            return Some(encoding.output_encoding());
        }
    }
}

fn without_content(tag: &str) -> String {
    let outside =
        tag.split_once("content=\"").and_then(|(before, rest)| Some([before, rest.split_once('"')?.1]));
    outside.map_or_else(|| tag.to_owned(), |parts| parts.concat())
}
