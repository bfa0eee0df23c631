//! Network discovery: scans address ranges, identifies devices and finds their parents.
#![forbid(unsafe_code)]
#![warn(missing_docs)]
