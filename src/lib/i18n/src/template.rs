//! Messages with placeholders, such as `{name} is down`. A literal brace is doubled.

/// A part of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// Literal text.
    Text(&'a str),
    /// What is between a pair of braces.
    Placeholder(&'a str),
}

/// Splits a message.
pub fn pieces(mut rest: &str) -> impl Iterator<Item = Piece<'_>> {
    std::iter::from_fn(move || {
        let (piece, length) = match rest.bytes().position(|byte| byte == b'{' || byte == b'}') {
            _ if rest.is_empty() => return None,
            None => (Piece::Text(rest), rest.len()),
            Some(0) if rest.starts_with("{{") || rest.starts_with("}}") => (Piece::Text(&rest[..1]), 2),
            Some(0) => match rest.find('}') {
                Some(end @ 1..) => (Piece::Placeholder(&rest[1..end]), end + 1),
                _ => (Piece::Text(&rest[..1]), 1),
            },
            Some(at) => (Piece::Text(&rest[..at]), at),
        };
        rest = &rest[length..];
        Some(piece)
    })
}

/// Replaces a message's placeholders. One without a value remains visible.
pub fn fill(template: &str, values: &[(&str, String)]) -> String {
    let mut output = String::with_capacity(template.len() * 2);
    for piece in pieces(template) {
        match piece {
            Piece::Text(text) => output += text,
            // The same message may also be a pattern of `localize`.
            Piece::Placeholder(name) => {
                match values.iter().find(|(one, _)| *one == name.trim_start_matches('+')) {
                    Some((_, value)) => output += value,
                    None => output.extend(["{", name, "}"]),
                }
            }
        }
    }
    output
}

/// Like [`fill`] for values that are HTML. The message is escaped, so a translation cannot add markup.
pub fn fill_html(template: &str, values: &[(&str, String)]) -> String {
    if !template.bytes().any(|byte| matches!(byte, b'&' | b'<' | b'>' | b'"')) {
        return fill(template, values);
    }
    fill(
        &template.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;"),
        values,
    )
}
