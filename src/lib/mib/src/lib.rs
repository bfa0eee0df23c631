//! Names for SNMP object identifiers (OIDs), from built-in standard names and from MIB files. Performs no I/O.
//!
//! Only names, OIDs, enumeration labels and descriptions are read; all other clauses are skipped, so the mistakes
//! that vendors' files often have in them do no harm. Nothing here is recursive, so no file can overflow the stack.
//! OIDs are dotted text without a leading dot.

mod builtin;
mod decode;
mod index;
mod lexer;
mod linker;
mod parser;

pub use decode::decode_text;
pub use index::{FileSummary, MibIndex, is_name};
pub use parser::module_names;

/// Maximum size of one MIB file, in bytes.
pub const MAX_FILE_BYTES: usize = 4 << 20;
