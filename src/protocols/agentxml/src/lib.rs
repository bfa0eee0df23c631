//! Decodes and parses the XML reports that agents send.
//!
//! Invariant: all input is untrusted. Size, nesting depth, element count and text length are limited. DTDs
//! are rejected, and only the five predefined entities and character references are resolved. This crate
//! knows nothing about evaluation rules or storage.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod agent_name;
mod decode;
mod fast_path;
mod packed;
mod parser;
mod repair;
mod report;
mod sections;
mod time;
mod tree;

pub use agent_name::extract_agent_name;
pub use decode::decode;
pub use packed::{PackedModule, PackedReport};
pub use repair::read;
pub use report::{AgentReport, ReportItem, ReportModule, parse};
pub use sections::{InventorySection, LogSection};
pub use time::TimestampParser;

/// Resource limits for parsing one report.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum size of the report, in bytes.
    pub bytes: usize,
    /// Maximum nesting depth of elements.
    pub depth: usize,
    /// Maximum total number of elements.
    pub elements: usize,
    /// Maximum number of attributes per element.
    pub attributes: usize,
    /// Maximum number of modules per report.
    pub modules: usize,
    /// Maximum length of an element's text, in bytes.
    pub text: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { bytes: 2 << 20, depth: 16, elements: 200_000, attributes: 64, modules: 5_000, text: 1 << 20 }
    }
}

/// The reason why a report cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)] // the error messages document the variants
pub enum XmlError {
    #[error("the file is empty; either nothing was sent or the agent's disk is full")]
    Empty,
    #[error("the file is {found} bytes long, but the limit is {limit}; send fewer modules per file")]
    TooLarge { found: usize, limit: usize },
    #[error("unknown encoding {0:?}; use UTF-8")]
    UnknownEncoding(String),
    #[error("the file is not valid {0}; check the encoding declared in its first line")]
    BadBytes(&'static str),
    #[error("line {line}: character U+{code:04X} is not allowed in XML; remove it from the value")]
    BadCharacter { line: usize, code: u32 },
    #[error("line {line}: document type declarations are not allowed; remove <!DOCTYPE ...>")]
    Doctype { line: usize },
    #[error(
        "line {line}: unknown entity &{name}; use &amp; &lt; &gt; &quot; &apos; or a numeric character \
         reference"
    )]
    UnknownEntity { line: usize, name: String },
    #[error("line {line}: more than {limit} {what}; send a smaller file")]
    Limit { line: usize, what: &'static str, limit: usize },
    #[error("line {line}: {reason}; the file is not well-formed XML")]
    NotWellFormed { line: usize, reason: String },
    #[error("the root element has no agent_name; set it in the agent's configuration")]
    NoAgentName,
}

impl XmlError {
    /// Returns the line number of the error, if it has one.
    pub fn line(&self) -> Option<usize> {
        match self {
            XmlError::BadCharacter { line, .. }
            | XmlError::Doctype { line }
            | XmlError::UnknownEntity { line, .. }
            | XmlError::Limit { line, .. }
            | XmlError::NotWellFormed { line, .. } => Some(*line),
            _ => None,
        }
    }
}
