//! Monitoring templates and policies: parsing, variables and the changes that applying them requires. No I/O.
#![forbid(unsafe_code)]
#![warn(missing_docs)]
