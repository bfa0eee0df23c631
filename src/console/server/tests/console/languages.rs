//! The languages of pages, notifications and reports.

mod choice;
mod formats;
mod notifications;
mod reporting;
mod scripts;
