//! Derived modules: services, synthetic modules and predictions. No I/O.
#![forbid(unsafe_code)]
#![warn(missing_docs)]
