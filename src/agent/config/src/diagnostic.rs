//! Problems found in a configuration.

use std::fmt;

use crate::lines::Line;

const MAX_DIAGNOSTICS: usize = 200;

/// How a problem affects the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// The affected module or token was dropped.
    Error,
    /// A token has no effect, or not the effect that it has in the Pandora FMS agent.
    Warning,
}

/// A problem, with its location and remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    pub severity: Severity,
    /// The included file, or `None` for the main file.
    pub file: Option<String>,
    /// Counted from 1.
    pub line: usize,
    pub message: String,
}

/// Formats as `[FILE, ]line N: error|warning: MESSAGE`.
impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(file) = &self.file {
            write!(f, "{file}, ")?;
        }
        let severity = match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        };
        write!(f, "line {}: {severity}: {}", self.line, self.message)
    }
}

/// Collects a bounded number of diagnostics.
#[derive(Default)]
pub(crate) struct Diagnostics {
    list: Vec<Diagnostic>,
    /// The first of the most severe diagnostics that did not fit.
    overflow: Option<Diagnostic>,
    omitted: usize,
}

impl Diagnostics {
    pub(crate) fn error(&mut self, line: &Line<'_>, message: impl Into<String>) {
        self.push(Severity::Error, line, message.into());
    }

    pub(crate) fn warning(&mut self, line: &Line<'_>, message: impl Into<String>) {
        self.push(Severity::Warning, line, message.into());
    }

    /// Reports that `line` has no effect because `winner` follows it.
    pub(crate) fn overridden(&mut self, line: &Line<'_>, winner: &Line<'_>) {
        let message =
            format!("`{}` is overridden by line {}; remove one of them", line.name(), winner.number);
        self.warning(line, message);
    }

    fn push(&mut self, severity: Severity, line: &Line<'_>, message: String) {
        let diagnostic =
            Diagnostic { severity, file: line.file.map(str::to_owned), line: line.number, message };
        if self.list.len() < MAX_DIAGNOSTICS {
            self.list.push(diagnostic);
            return;
        }
        self.omitted += 1;
        if self
            .overflow
            .as_ref()
            .is_none_or(|kept| kept.severity == Severity::Warning && kept.severity != severity)
        {
            self.overflow = Some(diagnostic);
        }
    }

    /// The diagnostics, ordered by file and line.
    pub(crate) fn finish(mut self) -> Vec<Diagnostic> {
        self.list.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        if let Some(mut last) = self.overflow {
            if self.omitted > 1 {
                last.message += &format!(" ({} more problems are not shown)", self.omitted - 1);
            }
            self.list.push(last);
        }
        self.list
    }
}
