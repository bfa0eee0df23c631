//! The settings of the event log and performance counter modules.

use crate::pattern::MAX_PATTERN_BYTES;
use crate::{Pattern, values};

/// Selects events of a Windows event log. An empty list allows all.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EventFilter {
    /// `module_source`: the name of the log or channel.
    pub log: String,
    /// `module_eventtype`.
    pub types: Vec<EventType>,
    /// `module_eventcode`.
    pub codes: Vec<u16>,
    /// `module_application`.
    pub application: Option<String>,
    /// `module_pattern`.
    pub pattern: Option<Pattern>,
}

/// An event's level or audit result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventType {
    Critical,
    /// Includes critical events.
    Error,
    Warning,
    Information,
    Verbose,
    AuditSuccess,
    AuditFailure,
}

/// Reads a value that may be in quotes.
pub(crate) fn name(text: &str) -> Result<String, String> {
    values::required(text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text))
}

pub(crate) fn event_types(text: &str) -> Result<Vec<EventType>, String> {
    let parse = |word: &str| match word {
        "critical" => Ok(EventType::Critical),
        "error" => Ok(EventType::Error),
        "warning" => Ok(EventType::Warning),
        "information" | "info" => Ok(EventType::Information),
        "verbose" => Ok(EventType::Verbose),
        "auditsuccess" | "successaudit" => Ok(EventType::AuditSuccess),
        "auditfailure" | "failureaudit" => Ok(EventType::AuditFailure),
        _ => Err("expected critical, error, warning, information, verbose, audit success or audit failure"
            .to_owned()),
    };
    name(text)?.to_ascii_lowercase().replace([' ', '_'], "").split(',').map(parse).collect()
}

pub(crate) fn event_codes(text: &str) -> Result<Vec<u16>, String> {
    values::list(text).map(|code| values::integer(code, 0..=u16::MAX)).collect()
}

/// Pandora FMS documents a substring here, and a regular expression for log files, so the result matches either.
pub(crate) fn event_pattern(text: &str) -> Result<Pattern, String> {
    let literal = regex::escape(text);
    let is_expression =
        literal != text && text.len() <= MAX_PATTERN_BYTES && regex_syntax::parse(text).is_ok();
    if is_expression { format!("{literal}|{text}").parse() } else { literal.parse() }
}

/// Accepts one local counter. Windows would sign in to another computer with this machine's account.
pub(crate) fn counter_path(text: &str) -> Result<String, String> {
    let path = name(text)?;
    if !matches!(path.strip_prefix('\\').and_then(|rest| rest.find('\\')), Some(1..)) {
        return Err(
            r"expected \OBJECT\COUNTER or \OBJECT(INSTANCE)\COUNTER, without a computer name".to_owned()
        );
    }
    if path.contains("(*") || path.contains("*)") || path.ends_with('*') {
        return Err("a module has one value; replace `*` with a name, such as `_Total`".to_owned());
    }
    Ok(path)
}
