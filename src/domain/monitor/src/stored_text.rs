//! Reads the English text that Elpis has stored or passed on, where there is nothing else to decide by.
//!
//! Rows of every release are read by these words, so they must never change. [`MissingData`] and
//! [`FailureKind`](crate::check::failure::FailureKind) read their own remarks.

use crate::MissingData;
use crate::alert::Condition;
use elpis_i18n::{Language, decimal, localize, localize_quoting, tr};

/// The end of the event of an alert that was withheld because of its rule's mode.
pub const ON_STANDBY: &str = "the rule is on standby";
/// The result of a notification that was queued in a backup, and is held after its restore.
pub const HELD_AFTER_RESTORE: &str =
    "restored from a backup; the cluster that was backed up may have sent it";
/// The result of a job's run that did not finish.
pub const INTERRUPTED: &str = "it was ended midway: its worker stopped, or the job went to another node";
/// Begins the result of the heartbeat job if it skips its request because notifications cannot be sent.
pub const WITHHELD_PREFIX: &str = "withheld: ";
/// Begins an identity provider's error after a failed re-check, which a successful sign-in does not clear.
pub const RECHECK_FAILED: &str = "users could not be re-checked";
/// The end reason of a remote session whose user has disconnected or left the page.
pub const CLOSED_BY_BROWSER: &str = "the browser closed the connection";

/// Splits a delivery result into how a command ended, and its output. Some statements of the store do the same.
pub fn split_command_output(result: &str) -> Option<(&str, &str)> {
    result.split_once("; output: ")
}

/// Returns a delivery result without the output of a command. The output may contain keys that only the command knows, so
/// it is shown to administrators only, and is never logged.
pub fn without_command_output(result: &str) -> &str {
    split_command_output(result).map_or(result, |(status, _)| status)
}

/// Returns a node's problem without the database driver's message.
pub fn without_driver_message(problem: &str) -> &str {
    problem.split_once(": database error: ").map_or(problem, |(summary, _)| summary)
}

/// Returns whether an error, which may have passed through other processes, quotes the database driver.
pub fn quotes_driver(error: &str) -> bool {
    error.contains("database error: ") || error.contains("cannot connect to the database: ")
}

/// Returns the causes that the remark of a service names.
pub fn root_causes(remark: &str) -> Option<&str> {
    remark.strip_prefix("Root cause: ")
}

/// Translates Elpis's part of a module's remark. A plugin's output and a job's stay as they are.
pub fn localize_remark(remark: &str, is_plugin: bool) -> String {
    let (head, rest) = remark.split_at(remark.find(": ").unwrap_or(remark.len()));
    let is_failure =
        if is_plugin { head.starts_with("the plugin ") } else { head.starts_with("the job failed") };
    match (MissingData::from_remark(remark), rest.strip_prefix(": ")) {
        (Some(_), Some(detail)) if is_plugin => format!("{}: {}", tr(head), localize_remark(detail, true)),
        (Some(_), None) => localize(remark),
        _ if is_failure => localize_quoting(head) + rest,
        _ if is_plugin => remark.to_owned(),
        _ if root_causes(remark).is_some() || crate::alert::is_maintenance_remark(remark) => localize(remark),
        _ => localize_quoting(remark),
    }
}

/// Translates the description of a threshold or of a rule's condition.
pub fn localize_threshold(text: &str) -> String {
    if Language::current() == Language::ENGLISH || text.is_empty() {
        return text.to_owned();
    }
    let Some((status @ ("critical" | "warning"), bounds)) = text.split_once(' ') else {
        return Condition::parse(text).map_or_else(|_| text.to_owned(), |condition| condition.describe());
    };
    let local_word = |word: &str| match word.trim_end().parse::<f64>() {
        Ok(_) => decimal(word.to_owned()),
        Err(_) => word.to_owned(),
    };
    let condition = match bounds.split_once(" it contains ") {
        Some(("if", pattern)) => tr!("if it contains {pattern}"),
        Some(("unless", pattern)) => tr!("unless it contains {pattern}"),
        _ => localize(&bounds.split_inclusive(char::is_whitespace).map(local_word).collect::<String>()),
    };
    if status == "critical" { tr!("critical {condition}") } else { tr!("warning {condition}") }
}

/// Returns whether a threshold compares the value with numbers, for a notification that 0.4.0 or earlier has queued.
pub(crate) fn is_range(threshold: &str) -> bool {
    !threshold.is_empty() && !threshold.contains("at once") && !threshold.contains("contains")
}
