//! Escapes text for XML.

/// Returns whether XML 1.0 allows the character.
pub(crate) fn is_allowed(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | ' '..='\u{D7FF}' | '\u{E000}'..='\u{FFFD}' | '\u{10000}'..)
}

/// Returns the character, or U+FFFD if XML cannot represent it.
pub(crate) fn allowed_or_replacement(c: char) -> char {
    if is_allowed(c) { c } else { char::REPLACEMENT_CHARACTER }
}

/// Appends ` name='value'`.
pub(crate) fn push_attribute(xml: &mut String, name: &str, value: &str) {
    xml.extend([" ", name, "='"]);
    for c in value.chars() {
        match c {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '\'' => xml.push_str("&apos;"),
            // A parser would turn these into spaces.
            '\t' => xml.push_str("&#9;"),
            '\n' => xml.push_str("&#10;"),
            '\r' => xml.push_str("&#13;"),
            _ => xml.push(allowed_or_replacement(c)),
        }
    }
    xml.push('\'');
}

/// Appends `<name>text</name>`, with the text in CDATA sections unless it is plain.
pub(crate) fn push_element(xml: &mut String, name: &str, text: &str) {
    xml.extend(["<", name, ">"]);
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-+".contains(&byte)) {
        xml.push_str(text);
    } else {
        xml.push_str("<![CDATA[");
        for (index, part) in text.split("]]>").enumerate() {
            if index > 0 {
                xml.push_str("]]]]><![CDATA[>");
            }
            xml.extend(part.chars().map(allowed_or_replacement));
        }
        xml.push_str("]]>");
    }
    xml.extend(["</", name, ">"]);
}

/// Shortens text to at most `max_chars` characters, and marks the cut with an ellipsis.
pub(crate) fn shorten(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some(_) => text.chars().take(max_chars.saturating_sub(1)).chain(['…']).collect(),
        None => text.to_owned(),
    }
}
