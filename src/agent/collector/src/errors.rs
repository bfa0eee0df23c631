//! Failures, and the "Agent errors" module that shows them on the server.

use crate::report::{Fragment, Status};
use crate::{ModuleFailure, xml};

pub(crate) const MODULE_NAME: &str = "Agent errors";
/// These limits keep the module within the room that a report reserves for it.
const MAX_LINES: usize = 25;
const MAX_LINE_CHARS: usize = 400;
const MAX_NAME_CHARS: usize = 100;

/// Something that went wrong in a module's run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) reason: String,
    /// The start of the command's error output. It can repeat the command line, so it stays on this host.
    pub(crate) stderr: Option<String>,
}

impl From<String> for Problem {
    fn from(reason: String) -> Problem {
        Problem { reason, stderr: None }
    }
}

impl Problem {
    /// Adds a command's error output, on one line.
    pub(crate) fn with_stderr(reason: String, stderr: &str) -> Problem {
        let words: Vec<&str> = stderr
            .split(|c: char| c.is_whitespace() || c.is_control())
            .filter(|word| !word.is_empty())
            .collect();
        Problem {
            reason,
            stderr: (!words.is_empty()).then(|| xml::shorten(&words.join(" "), MAX_LINE_CHARS)),
        }
    }

    /// Returns the form for the local log.
    pub(crate) fn to_failure(&self, module: &str) -> ModuleFailure {
        let reason = match &self.stderr {
            Some(stderr) => format!("{} (error output: {stderr})", self.reason),
            None => self.reason.clone(),
        };
        ModuleFailure { module: module.to_owned(), reason }
    }
}

/// Lists module names and reasons, one per line. The text is empty if there are none.
pub(crate) fn summarize<'a>(mut problems: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let line = |(name, reason)| {
        xml::shorten(&format!("{}: {reason}", xml::shorten(name, MAX_NAME_CHARS)), MAX_LINE_CHARS)
    };
    let mut lines: Vec<String> = problems.by_ref().take(MAX_LINES).map(line).collect();
    if let more @ 1.. = problems.count() {
        lines.push(format!("{more} more; see the agent's log"));
    }
    lines.join("\n")
}

/// Builds the module from the text of [`summarize`].
pub(crate) fn module(summary: &str) -> Fragment {
    let (status, value) =
        if summary.is_empty() { (Status::Normal, "None") } else { (Status::Warning, summary) };
    let tags = [
        ("name", MODULE_NAME),
        ("description", "Modules whose last run failed, and errors in the agent's configuration"),
        ("type", "generic_data_string"),
        ("status", status.as_str()),
    ];
    Fragment::module(&tags, &[value])
}
