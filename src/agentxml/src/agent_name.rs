//! Extracts the agent name from a report that cannot be parsed.

/// Number of leading bytes to search. The name is an attribute of the root element.
const MAX_SEARCH_BYTES: usize = 4096;

/// Extracts the agent name from a malformed report, if possible, so that the error can be shown to the
/// agent's operator.
pub fn extract_agent_name(bytes: &[u8]) -> Option<String> {
    // Drop zero bytes: in UTF-16, every second byte of an ASCII name is 0.
    let head: Vec<u8> = bytes.iter().take(MAX_SEARCH_BYTES).copied().filter(|byte| *byte != 0).collect();
    let head = String::from_utf8_lossy(&head);
    let rest = head.split_once("agent_name")?.1.trim_start().strip_prefix('=')?.trim_start();
    let quote = rest.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let name = rest[1..].split_once(quote)?.0;
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    let name = entities
        .iter()
        .fold(name.trim().to_owned(), |name, (entity, character)| name.replace(entity, character));
    (!name.is_empty() && name.chars().count() <= 255).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_agent_name_from_malformed_xml() {
        let file = |text: &str| extract_agent_name(text.as_bytes());
        assert_eq!(
            file("<agent_data agent_name='clinic-pc' interval='3'><data>a & b").as_deref(),
            Some("clinic-pc")
        );
        assert_eq!(file("<agent_data interval='3' agent_name = \"a &amp; b\">").as_deref(), Some("a & b"));
        let utf16: Vec<u8> = "<a agent_name='x'".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(extract_agent_name(&utf16).as_deref(), Some("x"));
        assert_eq!((file("<agent_data>"), file("agent_name='"), file("")), (None, None, None));
    }
}
