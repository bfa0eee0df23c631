//! Languages: scripts.
