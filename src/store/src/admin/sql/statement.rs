//! Decides what a user's statement may do. Performs no I/O.
//!
//! The account's privileges prevent writing. These rules add what privileges cannot: no statement may take a lock, or
//! change the session that holds its limits. Strings and comments are recognised as the server does in the fixed SQL mode.

use super::Assignment;

/// Maximum size of a statement.
pub const MAX_STATEMENT_BYTES: usize = 64 * 1024;

/// What clients set when they connect. None of it affects a result that is read in one statement and sent as UTF-8.
const IGNORED_SETTINGS: [&str; 17] = [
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
    "TRANSACTION",
    "TRANSACTION_ISOLATION",
    "TRANSACTION_READ_ONLY",
    "TX_ISOLATION",
    "WAIT_TIMEOUT",
];

/// A statement that only reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    pub(super) text: String,
    /// The assignments of a `SET STATEMENT … FOR` prefix, which is not part of the text.
    pub(super) assignments: Vec<Assignment>,
}

impl Query {
    fn new(text: &str) -> Query {
        Query { text: text.to_owned(), assignments: Vec::new() }
    }

    /// Returns a query that reads no table, for testing the settings of a session.
    pub fn probe() -> Query {
        Query::new("SELECT 1")
    }

    /// Returns whether this is `SHOW WARNINGS` or `SHOW ERRORS`.
    pub(super) fn shows_warnings(&self) -> bool {
        matches!(&tokens(&self.text)[..], [show, what, ..]
            if show.keyword() == "SHOW" && ["WARNINGS", "ERRORS"].contains(&what.keyword().as_str()))
    }

    /// Returns the `m` of each item in the select list that has the form `m.name`, and `None` for the other items.
    pub(super) fn qualifiers(&self) -> Vec<Option<&str>> {
        let tokens = tokens(&self.text);
        let is_boundary = |token: &Token<'_>| ["SELECT", "FROM"].contains(&token.keyword().as_str());
        let list = split_outside_parentheses(&tokens, is_boundary).get(1).copied().unwrap_or_default();
        let is_distinct = list.first().is_some_and(|first| first.keyword() == "DISTINCT");
        let items = split_outside_parentheses(&list[usize::from(is_distinct)..], is_comma);
        let is_name = |token: &Token<'_>| matches!(token, Token::Word(_) | Token::Quoted(_));
        let qualifiers = items.into_iter().map(|item| match item {
            [Token::Word(table) | Token::Quoted(table), Token::Symbol(b'.'), rest @ ..]
                if rest.iter().all(is_name) && table.parse::<u64>().is_err() =>
            {
                Some(*table)
            }
            _ => None,
        });
        qualifiers.collect()
    }
}

/// An accepted statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Statement {
    /// A statement for the database.
    Query(Query),
    /// `USE`, with the schema's name.
    Use(String),
    /// `SET`, with those of its assignments that have an effect.
    Set(Vec<Assignment>),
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

fn tokens(text: &str) -> Vec<Token<'_>> {
    tokenize(text).into_iter().map(|(token, _)| token).collect()
}

fn is_comma(token: &Token<'_>) -> bool {
    *token == Token::Symbol(b',')
}

fn split_outside_parentheses<'a, 'b>(
    tokens: &'a [Token<'b>],
    is_separator: impl Fn(&Token<'_>) -> bool,
) -> Vec<&'a [Token<'b>]> {
    let mut depth = 0_i32;
    let parts = tokens.split(|token| {
        depth += i32::from(*token == Token::Symbol(b'(')) - i32::from(*token == Token::Symbol(b')'));
        depth == 0 && is_separator(token)
    });
    parts.collect()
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
    let (tokens, ends): (Vec<Token<'_>>, Vec<usize>) = tokenize(text).into_iter().unzip();
    if tokens.contains(&Token::Unterminated) {
        return Err("a quote or a comment is not closed".to_owned());
    }
    if tokens.contains(&Token::Directive) {
        return Err("executable comments and optimizer hints are not allowed; remove them".to_owned());
    }
    let has_prefix = tokens.iter().take(2).map(Token::keyword).eq(["SET", "STATEMENT"]);
    let Some(at) = tokens.iter().position(|token| has_prefix && token.keyword() == "FOR") else {
        return classify_tokens(text, &tokens);
    };
    let assignments = parse_assignments(&tokens[2..at])?;
    Ok(match classify_tokens(text[ends[at]..].trim_ascii_start(), &tokens[at + 1..])? {
        Statement::Query(query) => Statement::Query(Query { assignments, ..query }),
        other => other,
    })
}

fn classify_tokens(text: &str, tokens: &[Token<'_>]) -> Result<Statement, String> {
    let first =
        tokens.iter().find(|token| **token != Token::Symbol(b'(')).map(Token::keyword).unwrap_or_default();
    match (first.as_str(), tokens.get(1..).unwrap_or_default()) {
        ("SELECT" | "WITH" | "SHOW" | "DESCRIBE" | "DESC", _) => {
            check_query(tokens).map(|()| Statement::Query(Query::new(text)))
        }
        ("USE", [Token::Word(name) | Token::Quoted(name)]) => Ok(Statement::Use((*name).to_owned())),
        ("SET", assignments) => {
            let assignments = parse_assignments(assignments)?;
            Ok(if assignments.is_empty() { Statement::Ignored } else { Statement::Set(assignments) })
        }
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

/// Returns the assignments that have an effect.
fn parse_assignments(tokens: &[Token<'_>]) -> Result<Vec<Assignment>, String> {
    let mut assignments = Vec::new();
    for assignment in split_outside_parentheses(tokens, is_comma) {
        let mut words = assignment.iter().map(Token::keyword);
        let name = words.find(|word| !["", "SESSION", "LOCAL"].contains(&word.as_str())).unwrap_or_default();
        let value = assignment.splitn(2, |token| *token == Token::Symbol(b'=')).nth(1).unwrap_or_default();
        let needs_no_escaping =
            |zone: &str| zone.chars().all(|c| c.is_ascii_alphanumeric() || "+-:/_".contains(c));
        let time_limit = |units_per_second: u64| {
            let seconds = parse_limit(value)?.map(|limit| limit.div_ceil(units_per_second));
            let seconds = seconds.and_then(|seconds| u32::try_from(seconds).ok());
            Ok::<_, String>(Assignment::TimeLimit(seconds.filter(|seconds| *seconds > 0)))
        };
        assignments.push(match (name.as_str(), value) {
            ("TIME_ZONE", [Token::Quoted(zone)]) if needs_no_escaping(zone) => {
                // A database without time zone tables knows no names.
                let is_utc = ["UTC", "Etc/UTC", "GMT"].iter().any(|name| name.eq_ignore_ascii_case(zone));
                Assignment::TimeZone(if is_utc { "+00:00" } else { zone }.to_owned())
            }
            ("SQL_SELECT_LIMIT", _) => Assignment::RowLimit(parse_limit(value)?),
            ("MAX_STATEMENT_TIME", _) => time_limit(1)?,
            ("MAX_EXECUTION_TIME", _) => time_limit(1000)?,
            // The further characteristics of `SET TRANSACTION`.
            ("READ" | "ISOLATION", _) => continue,
            (name, _) if IGNORED_SETTINGS.contains(&name) => continue,
            _ => {
                return Err("only the time zone, sql_select_limit and max_statement_time can be set, as in \
                    SET time_zone='+02:00'"
                    .to_owned());
            }
        });
    }
    Ok(assignments)
}

/// Parses a number and rounds it up; `None` = `DEFAULT`.
fn parse_limit(value: &[Token<'_>]) -> Result<Option<u64>, String> {
    let number = |digits: &str| digits.parse::<u64>().ok();
    let limit = match value {
        [word] if word.keyword() == "DEFAULT" => return Ok(None),
        [Token::Word(whole)] => number(whole),
        [Token::Word(whole), Token::Symbol(b'.'), Token::Word(fraction)] => {
            number(whole).zip(number(fraction)).map(|(whole, fraction)| whole.saturating_add(fraction.min(1)))
        }
        _ => None,
    };
    limit.map(Some).ok_or_else(|| "a limit must be a number or DEFAULT".to_owned())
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
            assert_eq!(classify(query), Ok(Statement::Query(Query::new(query))));
        }
        assert_eq!(classify(" DESC tagent ; -- done"), Ok(Statement::Query(Query::new("DESC tagent"))));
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
            Ok(Statement::Set(vec![Assignment::TimeZone("+02:00".to_owned())]))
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
            ("SET NAMES utf8, @@max_session_mem_used=0", "time zone"),
            ("SET GLOBAL max_statement_time=1", "time zone"),
            ("SET sql_select_limit=(SELECT 1)", "a number"),
            ("SET STATEMENT lock_wait_timeout=99 FOR SELECT 1", "time zone"),
            ("SET STATEMENT sql_select_limit=1 FOR DELETE FROM tagent", "read-only"),
            ("SET STATEMENT sql_select_limit=1 FOR SELECT 1 FOR UPDATE", "locks"),
            ("SET STATEMENT sql_select_limit=1 FOR SET STATEMENT a=1 FOR SELECT 1", "time zone"),
            ("SET STATEMENT sql_select_limit=1 FOR", "read-only"),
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
    fn separates_a_drivers_limits_from_its_query() {
        let assignments = vec![Assignment::TimeLimit(Some(1)), Assignment::RowLimit(Some(2))];
        assert_eq!(
            classify("SET STATEMENT max_statement_time=0.5, SQL_SELECT_LIMIT=2 FOR SELECT 1"),
            Ok(Statement::Query(Query { assignments, ..Query::probe() }))
        );
        assert_eq!(
            classify("set @@SQL_SELECT_LIMIT=DEFAULT, max_execution_time=0"),
            Ok(Statement::Set(vec![Assignment::RowLimit(None), Assignment::TimeLimit(None)]))
        );
    }

    #[test]
    fn finds_the_tables_of_plain_columns() {
        let query = Query::new(
            "WITH m AS (SELECT x.a FROM x) SELECT DISTINCT m.a, `n`.b AS c, IF(1, m.a, 2), 1.5 FROM m, n",
        );
        assert_eq!(query.qualifiers(), [Some("m"), Some("n"), None, None]);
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
