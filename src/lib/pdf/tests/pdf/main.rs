//! Renders documents, and reads them back with Poppler's tools.

mod charts;
mod layout;
mod poppler;
mod samples;
mod text;
