//! The columns of `elpis problem list` that are derived from other fields.

use super::api::parse;
use super::time::format_utc;
use anyhow::Result;
use elpis_api::problems::{Delivery, Problem};
use serde_json::Value;

/// Prepares a problem for a table: adds why it is suppressed, who was notified, and who is next.
pub(super) fn add_display_fields(row: &mut Value) -> Result<()> {
    let problem: Problem = parse(row)?;
    let (scheduled, attempted): (Vec<&Delivery>, Vec<&Delivery>) =
        problem.deliveries.iter().partition(|delivery| delivery.status == "scheduled");
    let attempted: Vec<String> =
        attempted.iter().map(|one| format!("{} ({})", one.channel, one.status.replace('_', " "))).collect();
    row["timestamp"] = problem.since.into();
    row["next"] = scheduled.first().map(|next| format!("{} at {}", next.channel, format_utc(next.at))).into();
    row["told"] = match problem.coverage.as_str() {
        _ if !attempted.is_empty() => Some(attempted.join(", ")),
        "no_rule" => Some("no rule covers it".to_owned()),
        "no_channel" => Some("the rule has no channels".to_owned()),
        "muted" => Some("muted".to_owned()),
        // Consoles of earlier releases send only `told`.
        "" => problem.told.first().map(|latest| format!("{} ({})", latest.recipient, latest.state)),
        _ => None,
    }
    .into();
    row["suppressed_by"] = match (problem.downtime_end.map(format_utc), problem.suppressed_by) {
        (Some(end), Some(reason)) if reason != "downtime" => Some(format!("downtime until {end}: {reason}")),
        (Some(end), _) => Some(format!("downtime until {end}")),
        (None, reason) => reason,
    }
    .into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn shows_deliveries_the_next_channel_and_the_downtime() {
        let mut row = json!({
            "coverage": "covered", "held_back_by": "new disks", "downtime_end": 7200,
            "deliveries": [{ "channel": "Kim", "status": "failed" }, { "channel": "Robin", "status": "scheduled", "at": 900 }],
        });
        add_display_fields(&mut row).unwrap();
        assert_eq!(row["told"], "Kim (failed)");
        assert_eq!(row["next"], "Robin at 1970-01-01 00:15:00 UTC");
        assert_eq!(row["suppressed_by"], "downtime until 1970-01-01 02:00:00 UTC: new disks");
        let mut row = json!({ "coverage": "no_rule" });
        add_display_fields(&mut row).unwrap();
        assert_eq!(row["told"], "no rule covers it");
    }
}
