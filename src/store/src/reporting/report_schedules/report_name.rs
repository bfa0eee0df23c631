//! The names by which a schedule refers to its report. Performs no I/O.

use crate::reporting::reports::ReportSummary;
use elpis_monitor::format::ellipsize;
use elpis_monitor::normalize_name;

fn full_name(report: &ReportSummary) -> String {
    format!("{}/{}", report.group, report.name)
}

/// Returns the key of the report that `input` names: a built-in key, an ID, a name, or `GROUP/NAME`.
pub(super) fn find_report(
    input: &str,
    built_in: &[String],
    saved: &[ReportSummary],
) -> Result<String, String> {
    let name = normalize_name(input.trim());
    if let Some(key) = built_in.iter().find(|key| **key == name.replace(' ', "-")) {
        return Ok(key.clone());
    }
    let id = name.strip_prefix("id:").unwrap_or(&name).parse::<u32>().ok();
    let is_named = |report: &&ReportSummary| {
        [&report.name, &full_name(report)].iter().any(|one| normalize_name(one) == name)
    };
    let mut matches = saved.iter().filter(is_named);
    match (saved.iter().find(|report| Some(report.id) == id), matches.next(), matches.next()) {
        (Some(report), ..) | (None, Some(report), None) => Ok(report.id.to_string()),
        (None, Some(report), Some(_)) => Err(format!(
            "several reports have this name; enter an ID, or add the group, as in {:?}",
            full_name(report)
        )),
        (None, None, _) => Err(format!(
            "there is no report {:?} that the owner may view; `elpis report list` lists the reports",
            ellipsize(input, 150)
        )),
    }
}

/// Returns a name for the report with this key that is also valid in another cluster; `None` = the report was deleted.
pub fn portable_report_name(key: &str, built_in: &[String], saved: &[ReportSummary]) -> Option<String> {
    let Ok(id) = key.parse::<u32>() else { return Some(key.to_owned()) };
    let report = saved.iter().find(|report| report.id == id)?;
    let is_clear = report.name.parse::<u32>().is_err()
        && find_report(&report.name, built_in, saved).as_deref() == Ok(key);
    Some(if is_clear { report.name.clone() } else { full_name(report) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_report_has_a_name_that_finds_it() {
        let built_in = ["weekly-summary".to_owned()];
        let saved = [
            (1, "Web", "SLA"),
            (2, "Mail", "sla"),
            (3, "Web", "1"),
            (4, "Web", "Weekly summary"),
            (5, "Web", "Disks"),
        ]
        .map(|(id, group, name)| ReportSummary {
            id,
            group: group.into(),
            name: name.into(),
            ..ReportSummary::default()
        });
        let expected = ["weekly-summary", "Web/SLA", "Mail/sla", "Web/1", "Web/Weekly summary", "Disks"];
        for (key, name) in ["weekly-summary", "1", "2", "3", "4", "5"].into_iter().zip(expected) {
            assert_eq!(portable_report_name(key, &built_in, &saved).as_deref(), Some(name));
            assert_eq!(find_report(name, &built_in, &saved).as_deref(), Ok(key));
        }
        assert!(find_report("SLA", &built_in, &saved).unwrap_err().contains("several reports"));
        assert_eq!(portable_report_name("6", &built_in, &saved), None);
    }
}
