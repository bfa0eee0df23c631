//! The output of `elpis problem list` and `elpis problem show`.

use crate::commands::io::time::format_utc;
use crate::output;
use elpis_api::problems::records::{ProblemDetail, ProblemRecord, ProblemStep};
use elpis_api::problems::{Delivery, Problem};
use elpis_monitor::format::{count_of, format_span};
use serde_json::{Value, json};

/// Returns the cells of an open problem, such as why it is suppressed, who was notified, and who is next.
pub(super) fn open_cells(problem: Problem, now: i64) -> Value {
    let (scheduled, attempted): (Vec<&Delivery>, Vec<&Delivery>) =
        problem.deliveries.iter().partition(|delivery| delivery.status == "scheduled");
    let attempted: Vec<String> =
        attempted.iter().map(|one| format!("{} ({})", one.channel, one.status.replace('_', " "))).collect();
    // Consoles of earlier releases send no title, cause, start or latest note.
    let is_current = !problem.title.is_empty();
    let or_earlier = |text: &str, earlier: &str| plain(if is_current { text } else { earlier });
    let owner =
        problem.acknowledged_by.as_deref().or(problem.suppressed_by.is_some().then_some("suppressed"));
    // A narrow table may have no room for the note.
    let (status, host_state) = match problem.acknowledged_by.is_some() && !output::is_wide() {
        true => (format!("{}, ack", problem.host_state.as_deref().unwrap_or(&problem.status)), None),
        false => (problem.status.clone(), problem.host_state.as_deref()),
    };
    let told = match problem.coverage.as_str() {
        _ if !attempted.is_empty() => Some(attempted.join(", ")),
        "no_rule" => Some("no rule covers it".to_owned()),
        "no_channel" => Some("the rule has no channels".to_owned()),
        "muted" => Some("muted".to_owned()),
        // Consoles of earlier releases send only `told`.
        "" => problem.told.first().map(|latest| format!("{} ({})", latest.recipient, latest.state)),
        _ => None,
    };
    let suppressed_by = match (problem.downtime_end.map(format_utc), problem.suppressed_by) {
        (Some(end), Some(reason)) if reason != "downtime" => Some(format!("downtime until {end}: {reason}")),
        (Some(end), _) => Some(format!("downtime until {end}")),
        (None, reason) => reason,
    };
    json!({
        "problem": or_earlier(&problem.title, problem.module.as_deref().unwrap_or("No data")),
        "cause": or_earlier(&problem.cause, &format!("{} {}", problem.formatted_value, problem.remark)),
        "duration": (now - if is_current { problem.began } else { problem.since }).max(0),
        "note": note(owner, &or_earlier(&problem.latest_note, problem.note.as_deref().unwrap_or(""))),
        "status": status,
        "host_state": host_state,
        "timestamp": problem.since,
        "next": scheduled.first().map(|next| format!("{} at {}", next.channel, format_utc(next.at))),
        "told": told,
        "suppressed_by": suppressed_by,
    })
}

/// The columns of open problems. Pipes and `--wide` get those of earlier releases first.
pub(crate) fn open_columns() -> &'static [&'static str] {
    if !output::is_wide() {
        return &["id", "status", "agent", "problem", "duration", "cause", "note", "told"];
    }
    &[
        "id",
        "status",
        "agent",
        "module",
        "shown",
        "limit",
        "priority",
        "timestamp",
        "acknowledged_by",
        "suppressed_by",
        "told",
        "next",
        "remark",
        "duration",
        "note",
    ]
}

pub(crate) const RESOLVED_COLUMNS: &[&str] =
    &["began", "duration", "agent", "problem", "cause", "note", "status", "record"];

/// Joins who or what handles a problem with its latest note.
fn note(owner: Option<&str>, note: &str) -> Value {
    match (owner, note) {
        (None, "") => Value::Null,
        (None, note) => note.into(),
        (Some(owner), note) => format!("[{owner}] {note}").trim_end().into(),
    }
}

/// Replaces non-breaking spaces with ordinary ones, which `grep` finds.
fn plain(text: &str) -> String {
    text.replace('\u{a0}', " ")
}

/// Returns the cells of a resolved problem.
pub(super) fn record_cells(
    ProblemRecord { title, cause, acknowledged_by, latest_note, .. }: ProblemRecord,
) -> Value {
    json!({ "problem": title, "cause": plain(&cause), "note": note(acknowledged_by.as_deref(), &latest_note) })
}

/// Returns the lines of `elpis problem show`.
pub(crate) fn detail_lines(detail: &ProblemDetail) -> Vec<String> {
    let ProblemDetail { problem, timeline, changes, current_status, current_cause } = detail;
    let step = |one: &ProblemStep| {
        let separator = match one.kind.as_str() {
            _ if one.detail.is_empty() => "",
            "configuration" => ", ",
            _ => ": ",
        };
        format!("  {}  {}{separator}{}", format_utc(one.at), one.text, one.detail)
    };
    let state = if problem.ended.is_some() { "ended after" } else { "open for" };
    // Pipes get the form of earlier releases, whose consoles send no full title.
    let title = match problem.full_title.is_empty() || output::is_wide() {
        true if problem.host_state.is_some() => format!("No data on {}", problem.alias),
        true => format!("{} on {}", problem.title, problem.alias),
        false => problem.full_title.clone(),
    };
    let changed = current_status.as_ref().filter(|status| **status != problem.status);
    let status = match changed {
        Some(now) if !output::is_wide() => format!("{now} (was {})", problem.status),
        _ => problem.status.clone(),
    };
    let mut lines = vec![
        format!("{title}: {status}, {state} {}", format_span(problem.duration)),
        format!("Cause: {}", problem.cause),
        format!("Record: {}", problem.record),
        String::new(),
        format!("What else changed ({} compared)", count_of(changes.compared, "module")),
    ];
    let heading_end = lines.len();
    lines.extend(changes.warnings.iter().map(|warning| format!("  {warning}")));
    lines.extend(changes.deviations.iter().map(|one| format!("  {}: {}", one.module, one.summary)));
    lines.extend(changes.texts.iter().map(|one| format!("  {}: {}", one.module, one.value)));
    lines.extend(changes.configuration.iter().flatten().map(step));
    if lines.len() == heading_end {
        lines.push("  Nothing was found.".to_owned());
    }
    lines.extend([String::new(), "Timeline".to_owned()]);
    lines.extend(timeline.iter().map(step));
    // This comes last, so that the lines of earlier releases keep their places.
    lines.extend(changed.zip(current_cause.as_ref()).map(|(status, cause)| format!("Now {status}: {cause}")));
    lines.iter().map(|line| output::sanitize(&plain(line))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_deliveries_the_next_channel_and_the_downtime() {
        let row = json!({
            "coverage": "covered", "held_back_by": "new disks", "downtime_end": 7200,
            "deliveries": [{ "channel": "Kim", "status": "failed" }, { "channel": "Robin", "status": "scheduled", "at": 900 }],
        });
        let row = open_cells(serde_json::from_value(row).unwrap(), 0);
        assert_eq!(row["told"], "Kim (failed)");
        assert_eq!(row["next"], "Robin at 1970-01-01 00:15:00 UTC");
        assert_eq!(row["suppressed_by"], "downtime until 1970-01-01 02:00:00 UTC: new disks");
        let row = json!({ "coverage": "no_rule" });
        let row = open_cells(serde_json::from_value(row).unwrap(), 0);
        assert_eq!(row["told"], "no rule covers it");
    }
}
