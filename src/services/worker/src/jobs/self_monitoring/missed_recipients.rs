//! The module for emails that only some of their recipients got. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::StoreError;

pub(super) fn measure(report: &mut Report<'_>, channels: Result<&Vec<String>, StoreError>) {
    let description = "Channels whose last email or SMS did not reach all recipients";
    let definition = numeric("Missed email recipients".to_owned(), description, "", ("1..", ""));
    match channels {
        Ok(channels) if channels.is_empty() => report.add(definition, capped(0.0, None), ""),
        Ok(channels) => {
            let note = format!(
                "Correct and test these channels: {}. `elpis alert notification list` shows the recipients",
                channels.join(", ")
            );
            report.add(definition, capped(channels.len() as f64, None), &note);
        }
        Err(error) => report.add_unreadable(definition, &format!("Cannot read this metric: {error}"), false),
    }
}
