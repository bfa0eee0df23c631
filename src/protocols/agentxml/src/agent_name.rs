//! Extracts the agent name from a report that cannot be parsed.

/// Number of leading bytes to search. The name is an attribute of the root element.
const MAX_SEARCH_BYTES: usize = 4096;

/// Extracts the agent name without parsing the report, so it also works for a malformed one.
pub fn extract_agent_name(bytes: &[u8]) -> Option<String> {
    // Drop zero bytes: in UTF-16, every second byte of an ASCII name is 0.
    let head: Vec<u8> = bytes.iter().take(MAX_SEARCH_BYTES).copied().filter(|byte| *byte != 0).collect();
    // An incomplete character at the end is only the effect of the cut; any other error means Latin-1.
    let head = match std::str::from_utf8(&head) {
        Err(error) if error.error_len().is_some() => head.iter().copied().map(char::from).collect(),
        _ => String::from_utf8_lossy(&head).into_owned(),
    };
    let (at, key) = head.match_indices("agent_name").find(|(at, _)| !head[..*at].ends_with('_'))?;
    let rest = head[at + key.len()..].trim_start().strip_prefix('=')?.trim_start();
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
    fn skips_the_parent_and_reads_latin_1() {
        assert_eq!(
            extract_agent_name(b"<agent_data parent_agent_name='p' agent_name='caf\xe9'>").unwrap(),
            "café"
        );
    }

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
