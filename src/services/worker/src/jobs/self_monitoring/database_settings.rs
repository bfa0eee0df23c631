//! The module for the settings of an external database server. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::StoreError;

pub(super) fn measure(report: &mut Report<'_>, warnings: &Result<Vec<String>, StoreError>) {
    let description = "Settings of the external database with which a crash or failover can lose data";
    let definition = numeric("Unsafe database settings".to_owned(), description, "", ("1..", ""));
    match warnings {
        Ok(warnings) => report.add(definition, capped(warnings.len() as f64, None), &warnings.join(". ")),
        Err(error) => report.add_unreadable(definition, &format!("Cannot read this metric: {error}"), false),
    }
}
