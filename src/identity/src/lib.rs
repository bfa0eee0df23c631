//! Authentication protocols: directories, single sign-on and second factors. This crate has no access to the
//! database; the console supplies the settings and stores the results.
#![forbid(unsafe_code)]
#![warn(missing_docs)]
