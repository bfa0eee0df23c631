//! The module for the views for SQL reports. Performs no I/O.

use super::report::{Report, boolean, capped};
use elpis_monitor::Status;
use elpis_store::StoreError;
use elpis_store::sql::SqlAccess;

/// Seconds for which the views may be missing or outdated. The master retries every five minutes.
const GRACE_S: i64 = 900;

pub(super) fn measure(report: &mut Report<'_>, access: &Result<SqlAccess, StoreError>, is_external: bool) {
    let definition =
        boolean("SQL views".to_owned(), "Whether the views for SQL reports are installed and current");
    let access = match access {
        Ok(access) => access,
        Err(error) => {
            report.keep_timer(&definition.name);
            return report.add_unreadable(definition, &format!("Cannot read this metric: {error}"), false);
        }
    };
    let is_port_enabled = access.settings.enabled;
    // On an external database, the privilege that the views need is optional.
    if is_external && !is_port_enabled {
        return;
    }
    let Some(problem) = &access.schema_problem else {
        return report.add(definition, capped(1.0, None), "");
    };
    let max_status = if report.duration_s(&definition.name) < GRACE_S {
        Some(Status::Normal)
    } else {
        (!is_port_enabled).then_some(Status::Warning)
    };
    report.add(definition, capped(0.0, max_status), problem);
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;
    use elpis_store::sql::SqlSettings;

    #[test]
    fn lasting_failure_is_critical_if_the_port_is_enabled() {
        let timers = Timers::from([("SQL views".to_owned(), 0)]);
        for (now, enabled, is_external, problem, expected) in [
            (GRACE_S, true, true, None, Some((1.0, None))),
            (GRACE_S - 1, true, false, Some("denied"), Some((0.0, Some(Status::Normal)))),
            (GRACE_S, true, true, Some("denied"), Some((0.0, None))),
            (GRACE_S, false, false, Some("denied"), Some((0.0, Some(Status::Warning)))),
            (GRACE_S, false, true, Some("denied"), None),
        ] {
            let access = SqlAccess {
                settings: SqlSettings { enabled, ..SqlSettings::default() },
                schema_problem: problem.map(str::to_owned),
                ..SqlAccess::default()
            };
            let mut report = Report::new(now, &timers);
            measure(&mut report, &Ok(access), is_external);
            let measured = report.measurements.first().map(|module| {
                assert_eq!(module.note, problem.unwrap_or_default());
                let Observation::Value { value, max_status, .. } = module.observation else {
                    panic!("{module:?}")
                };
                (value, max_status)
            });
            assert_eq!(measured, expected);
        }
    }
}
