//! Languages: reporting.
