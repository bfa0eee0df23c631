//! Languages: choice.
