//! Decides what a user's statement may do. Performs no I/O.
//!
//! The account's privileges prevent writing. These rules add what privileges cannot: no statement may take a lock, or
//! change the session that holds its limits. Strings and comments are recognised as the server does in the fixed SQL mode.

/// Maximum size of a statement.
pub const MAX_STATEMENT_BYTES: usize = 64 * 1024;

/// What clients set when they connect. Except for `SQL_SELECT_LIMIT`, which the manual lists as a limitation, none of it
/// affects a result that is read in one statement and sent as UTF-8.
const IGNORED_SETTINGS: [&str; 18] = [
    "AUTOCOMMIT",
    "CHARACTER",
    "CHARACTER_SET_CLIENT",
    "CHARACTER_SET_CONNECTION",
    "CHARACTER_SET_RESULTS",
    "COLLATION_CONNECTION",
    "NAMES",
    "NET_WRITE_TIMEOUT",
    "SESSION_TRACK_SCHEMA",
    "SESSION_TRACK_SYSTEM_VARIABLES",
    "SQL_AUTO_IS_NULL",
    "SQL_MODE",
    "SQL_SELECT_LIMIT",
    "TRANSACTION",
    "TRANSACTION_ISOLATION",
    "TRANSACTION_READ_ONLY",
    "TX_ISOLATION",
    "WAIT_TIMEOUT",
];

/// A statement that only reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query(pub(super) String);

impl Query {
    /// Returns a query that reads no table, for testing the settings of a session.
    pub fn probe() -> Query {
        Query("SELECT 1".to_owned())
    }
}

/// An accepted statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Statement {
    /// A statement for the database.
    Query(Query),
    /// `USE`, with the schema's name.
    Use(String),
    /// `SET time_zone`, with a value that needs no escaping.
    SetTimeZone(String),
    /// A transaction statement or a client's setting, which is confirmed and has no effect.
    Ignored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token<'a> {
    Word(&'a str),
    /// The content of a string or of a quoted name.
    Quoted(&'a str),
    Symbol(u8),
    /// A comment whose content the server executes.
    Directive,
    /// A string or comment without an end.
    Unterminated,
}

impl Token<'_> {
    /// Returns the word in upper case, or nothing for another token.
    fn keyword(&self) -> String {
        if let Token::Word(word) = self { word.to_ascii_uppercase() } else { String::new() }
    }
}

/// Returns the length of the quoted text at the start of `bytes`, including both quotes.
fn quoted_len(bytes: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *bytes.get(at)? != bytes[0] {
        at += if bytes[at] == b'\\' && bytes[0] != b'`' { 2 } else { 1 };
    }
    Some(at + 1)
}

/// Returns the tokens, each with the offset of its end.
fn tokenize(text: &str) -> Vec<(Token<'_>, usize)> {
    let is_word_byte = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
    let (mut tokens, mut at) = (Vec::new(), 0);
    while at < text.len() {
        let (rest, bytes) = (&text[at..], &text.as_bytes()[at..]);
        let line_len = || rest.find('\n').unwrap_or(rest.len());
        let (token, len) = match bytes {
            [b'#', ..] | [b'-', b'-'] | [b'-', b'-', ..=b' ' | 0x7f, ..] => (None, line_len()),
            [b'/', b'*', b'!' | b'+', ..] | [b'/', b'*', b'M', b'!', ..] => (Some(Token::Directive), 2),
            [b'/', b'*', ..] => match rest[2..].find("*/") {
                Some(end) => (None, end + 4),
                None => (Some(Token::Unterminated), rest.len()),
            },
            [b'\'' | b'"' | b'`', ..] => match quoted_len(bytes) {
                Some(len) => (Some(Token::Quoted(&rest[1..len - 1])), len),
                None => (Some(Token::Unterminated), rest.len()),
            },
            [..=b' ', ..] => (None, 1),
            _ => match bytes.iter().take_while(|byte| is_word_byte(byte)).count() {
                0 => (Some(Token::Symbol(bytes[0])), 1),
                len => (Some(Token::Word(&rest[..len])), len),
            },
        };
        at += len;
        tokens.extend(token.map(|token| (token, at)));
    }
    tokens
}

/// Splits a script into the statements that end with a semicolon, and the rest, which is empty unless it begins a statement.
pub fn split_statements(script: &str) -> (Vec<&str>, &str) {
    let (mut statements, mut start, mut has_content) = (Vec::new(), 0, false);
    for (token, end) in tokenize(script) {
        if token == Token::Symbol(b';') {
            statements.extend(has_content.then(|| script[start..end - 1].trim()));
            start = end;
        }
        has_content = token != Token::Symbol(b';');
    }
    (statements, if has_content { &script[start..] } else { "" })
}

/// Replaces the content of each string with a question mark, and likewise everything from an unterminated string or
/// comment on. Names in backticks remain.
pub fn mask_strings(text: &str) -> String {
    let (mut masked, mut copied, mut previous_end) = (String::new(), 0, 0);
    for (token, end) in tokenize(text) {
        let hidden = match token {
            Token::Quoted(content) if !text[..end].ends_with('`') => Some(end - 1 - content.len()..end - 1),
            Token::Unterminated => Some(previous_end..end),
            _ => None,
        };
        if let Some(hidden) = hidden {
            masked.push_str(&text[copied..hidden.start]);
            masked.push('?');
            copied = hidden.end;
        }
        previous_end = end;
    }
    masked.push_str(&text[copied..]);
    masked
}

/// Classifies one statement.
///
/// # Errors
/// If it is not allowed, with the reason.
pub fn classify(text: &str) -> Result<Statement, String> {
    if text.len() > MAX_STATEMENT_BYTES || text.contains('\0') {
        return Err(format!("a statement must have at most {MAX_STATEMENT_BYTES} bytes, and no zero byte"));
    }
    let text = match split_statements(text) {
        (statements, "") if statements.len() == 1 => statements[0],
        (statements, "") if statements.is_empty() => return Err("the statement is empty".to_owned()),
        (statements, rest) if statements.is_empty() => rest.trim(),
        _ => return Err("send one statement at a time".to_owned()),
    };
    let tokens: Vec<Token<'_>> = tokenize(text).into_iter().map(|(token, _)| token).collect();
    if tokens.contains(&Token::Unterminated) {
        return Err("a quote or a comment is not closed".to_owned());
    }
    if tokens.contains(&Token::Directive) {
        return Err("executable comments and optimizer hints are not allowed; remove them".to_owned());
    }
    let first =
        tokens.iter().find(|token| **token != Token::Symbol(b'(')).map(Token::keyword).unwrap_or_default();
    match (first.as_str(), tokens.get(1..).unwrap_or_default()) {
        ("SELECT" | "WITH" | "SHOW" | "DESCRIBE" | "DESC", _) => {
            check_query(&tokens).map(|()| Statement::Query(Query(text.to_owned())))
        }
        ("USE", [Token::Word(name) | Token::Quoted(name)]) => Ok(Statement::Use((*name).to_owned())),
        ("SET", assignments) => classify_set(assignments),
        ("BEGIN" | "COMMIT" | "ROLLBACK", [] | [_]) => Ok(Statement::Ignored),
        ("START", [what, ..]) if what.keyword() == "TRANSACTION" => Ok(Statement::Ignored),
        _ => Err("unknown or unsupported statement; use one of the read-only statements SELECT, WITH, SHOW and DESCRIBE"
            .to_owned()),
    }
}

fn check_query(tokens: &[Token<'_>]) -> Result<(), String> {
    for (at, token) in tokens.iter().enumerate().skip(1) {
        let before = tokens[at - 1];
        let takes_lock = match token.keyword().as_str() {
            "INTO" => return Err("INTO is not allowed; results can only be sent to the client".to_owned()),
            "UPDATE" => true,
            // The server also reads `1e0FOR` as two tokens.
            "SHARE" => before.keyword() == "IN" || before.keyword().ends_with("FOR"),
            _ => match (before, token) {
                (Token::Word(name) | Token::Quoted(name), Token::Symbol(b'(')) => {
                    name.to_ascii_uppercase().ends_with("GET_LOCK")
                }
                _ => false,
            },
        };
        if takes_lock {
            return Err(
                "statements that take locks are not allowed, because they would delay monitoring".to_owned()
            );
        }
    }
    Ok(())
}

fn classify_set(tokens: &[Token<'_>]) -> Result<Statement, String> {
    let mut depth = 0_i32;
    let is_separator = |token: &Token<'_>| {
        depth += i32::from(*token == Token::Symbol(b'(')) - i32::from(*token == Token::Symbol(b')'));
        depth == 0 && *token == Token::Symbol(b',')
    };
    let mut statement = Statement::Ignored;
    for assignment in tokens.split(is_separator) {
        let mut words = assignment.iter().map(Token::keyword);
        let name = words.find(|word| !["", "SESSION", "LOCAL"].contains(&word.as_str())).unwrap_or_default();
        let needs_no_escaping =
            |zone: &str| zone.chars().all(|c| c.is_ascii_alphanumeric() || "+-:/_".contains(c));
        match (name.as_str(), assignment) {
            ("TIME_ZONE", [.., Token::Symbol(b'='), Token::Quoted(zone)]) if needs_no_escaping(zone) => {
                statement = Statement::SetTimeZone((*zone).to_owned());
            }
            // The further characteristics of `SET TRANSACTION`.
            ("READ" | "ISOLATION", _) => {}
            (name, _) if IGNORED_SETTINGS.contains(&name) => {}
            _ => {
                return Err("only the time zone can be set, as in SET time_zone='+02:00'".to_owned());
            }
        }
    }
    Ok(statement)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_queries_and_the_settings_that_clients_send() {
        for query in [
            "select 1",
            "(SELECT 'for update; \\' into', \"/*! é\") UNION SELECT `update`, 1--1 AS share",
            "/* client */ WITH a AS (SELECT 1) SELECT * FROM a # ; lock in share mode",
            "SHOW TABLES",
        ] {
            assert_eq!(classify(query), Ok(Statement::Query(Query(query.to_owned()))));
        }
        assert_eq!(classify(" DESC tagent ; -- done"), Ok(Statement::Query(Query("DESC tagent".to_owned()))));
        for ignored in [
            "SET NAMES utf8mb4 COLLATE utf8mb4_general_ci",
            "set sql_mode=CONCAT(@@sql_mode, ',STRICT_TRANS_TABLES'), @@session.autocommit=0",
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY",
            "START TRANSACTION READ ONLY",
            "commit",
        ] {
            assert_eq!(classify(ignored), Ok(Statement::Ignored), "{ignored}");
        }
        assert_eq!(
            classify("SET autocommit=1, time_zone = '+02:00'"),
            Ok(Statement::SetTimeZone("+02:00".to_owned()))
        );
        assert_eq!(classify("use `a`"), Ok(Statement::Use("a".to_owned())));
    }

    #[test]
    fn refuses_writes_locks_and_changes_of_limits() {
        for (statement, reason) in [
            ("SELEC 1", "unknown or unsupported statement"),
            ("DELETE FROM tagent", "read-only"),
            ("LOCK TABLES tagent READ", "read-only"),
            ("BEGIN NOT ATOMIC SELECT 1 END", "read-only"),
            ("SELECT 1; SELECT 2", "one statement"),
            ("SELECT `a\\`; SET x=1 -- `", "one statement"),
            ("SELECT 1--1; SELECT 2", "one statement"),
            ("SELECT * FROM tagent FOR/**/UPDATE", "locks"),
            ("SELECT * FROM tagent WHERE 1e0FOR SHARE", "locks"),
            ("SELECT * FROM tagent lock in\nshare mode", "locks"),
            ("SELECT `get_lock` ('a', 1)", "locks"),
            ("SELECT 1 INTO OUTFILE 'a'", "INTO"),
            ("SELECT /*+ MAX_EXECUTION_TIME(0) */ 1", "hints"),
            ("SELECT 1 /*M! FOR UPDATE */", "executable"),
            ("SET max_statement_time=0", "time zone"),
            ("SET NAMES utf8, @@max_execution_time=0", "time zone"),
            ("SET STATEMENT max_statement_time=0 FOR SELECT 1", "time zone"),
            ("SET time_zone='a\\'b'", "time zone"),
            ("SELECT 'é\\", "not closed"),
            ("; -- nothing", "empty"),
            ("SELECT \0", "zero byte"),
        ] {
            assert!(
                classify(statement).is_err_and(|why| why.contains(reason)),
                "{statement}: {:?}",
                classify(statement)
            );
        }
    }

    #[test]
    fn masks_strings_but_not_names() {
        assert_eq!(mask_strings("é `a` 'b\\'é', \"\" c"), "é `a` '?', \"?\" c");
        assert_eq!(mask_strings("USER 'a' BY 'secret\\'"), "USER '?' BY?");
    }

    #[test]
    fn splits_scripts_outside_strings_and_comments() {
        assert_eq!(split_statements("a ';';; b -- ;\n; c 'd;"), (vec!["a ';'", "b -- ;"], " c 'd;"));
        assert_eq!(split_statements("a; /* ; */\n"), (vec!["a"], ""));
    }
}
