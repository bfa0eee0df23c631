//! Splits the text of a MIB file into tokens.

/// Bounds the memory that one file needs. Real files of the maximum size have about a quarter as many.
const MAX_TOKENS: usize = 1_000_000;
const MAX_WORD_BYTES: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    /// A name, keyword or number.
    Word(&'a str),
    /// The content of a quoted string.
    Text(&'a str),
    /// `::=`
    Assign,
    Symbol(u8),
}

/// The tokens of a file, and the line on which each begins.
#[derive(Debug, Default)]
pub(crate) struct Tokens<'a> {
    pub(crate) tokens: Vec<Token<'a>>,
    pub(crate) lines: Vec<u32>,
}

pub(crate) fn tokenize(text: &str) -> Result<Tokens<'_>, String> {
    let (mut result, mut rest, mut line) = (Tokens::default(), text, 1);
    while let Some(first) = rest.chars().next() {
        let (token, length) = if rest.starts_with("--") {
            (None, comment_length(rest))
        } else if rest.starts_with("::=") {
            (Some(Token::Assign), 3)
        } else if first == '"' {
            // An unterminated string swallows the module's END, which the parser reports.
            let end = rest[1..].find('"').map_or(rest.len(), |length| length + 1);
            (Some(Token::Text(&rest[1..end])), (end + 1).min(rest.len()))
        } else if first.is_ascii_alphanumeric() || first == '-' {
            let word = &rest[..word_length(rest.as_bytes())];
            (
                Some(if word.len() > MAX_WORD_BYTES { Token::Symbol(b'?') } else { Token::Word(word) }),
                word.len(),
            )
        } else {
            (first.is_ascii_punctuation().then_some(Token::Symbol(first as u8)), first.len_utf8())
        };
        if let Some(token) = token {
            if result.tokens.len() == MAX_TOKENS {
                return Err(format!(
                    "it has more than {MAX_TOKENS} words and symbols; split it into its modules"
                ));
            }
            result.tokens.push(token);
            result.lines.push(line);
        }
        let bytes = rest.as_bytes();
        let ends_line =
            |at: &usize| bytes[*at] == b'\n' || bytes[*at] == b'\r' && bytes.get(at + 1) != Some(&b'\n');
        line += (0..length).filter(ends_line).count() as u32;
        rest = &rest[length..];
    }
    Ok(result)
}

fn word_length(bytes: &[u8]) -> usize {
    let is_end = |at: &usize| match bytes[*at] {
        b'-' => bytes.get(at + 1) == Some(&b'-'),
        byte => !byte.is_ascii_alphanumeric() && byte != b'_',
    };
    (1..bytes.len()).find(is_end).unwrap_or(bytes.len())
}

/// Returns the length of the comment at the start of `text`. In ASN.1, a second `--` ends a comment, but many files
/// have prose or a row of dashes after it. It therefore ends the comment only if a definition follows.
fn comment_length(text: &str) -> usize {
    let line = &text[..text.find(['\n', '\r']).unwrap_or(text.len())];
    match line[2..].split_once("--") {
        Some((comment, code))
            if !comment.trim().is_empty() && code.contains("::=") && !code.contains("--") =>
        {
            line.len() - code.len()
        }
        _ => line.len(),
    }
}
