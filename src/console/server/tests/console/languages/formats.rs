//! Languages: formats.
