//! The modules for sites. Performs no I/O.

use super::report::{Report, boolean};
use elpis_monitor::Status;
use elpis_monitor::self_monitoring::{Observation, site_module};
use elpis_store::sites::{SiteHealth, SiteRow};
use std::collections::HashMap;

/// Seconds for which a site must be lost. It covers the reconnection after a failover, and ends at about the time at which
/// the site's hosts become unreachable.
const LOST_GRACE_S: i64 = 20;
/// Seconds for which a poller may be missing or behind, as during its restart or a replay.
const DEGRADED_GRACE_S: i64 = 60;
/// Seconds for installing the first poller.
const INSTALLATION_S: i64 = 600;

/// Returns whether a site should have a poller by now if it has agents, but has none.
pub(super) fn lacks_poller(row: &SiteRow, now: i64) -> bool {
    row.pollers.is_empty() && (now - row.created_at).abs() > INSTALLATION_S
}

/// Adds a module for each site that is in use. `agents` must count those of the sites that [lack a poller](lacks_poller).
pub(super) fn measure(report: &mut Report<'_>, rows: &[SiteRow], agents: &HashMap<String, u64>) {
    for row in rows {
        let name = &row.site.name;
        let definition = boolean(site_module(name), "Whether a poller of this site is connected");
        let error = match row.health(report.now) {
            SiteHealth::Connected => None,
            SiteHealth::Lost(why) => Some(why),
            SiteHealth::Waiting if lacks_poller(row, report.now) && agents.contains_key(name) => Some(
                format!("The site has agents, but no poller; install one with `elpis site token {name}`"),
            ),
            SiteHealth::Waiting => continue,
            SiteHealth::Degraded(_) if row.is_outdated(report.now) => Some(
                "The site's results are more than five minutes late, so its statuses are outdated; check its link".to_owned(),
            ),
            SiteHealth::Degraded(why) => {
                let has_lasted =
                    report.duration_s(&format!("{} degraded", definition.name)) >= DEGRADED_GRACE_S;
                let has_loss =
                    row.pollers.iter().any(|one| one.is_connected(report.now) && one.loss().is_some());
                let status = if has_lasted || has_loss { Status::Warning } else { Status::Normal };
                let observation =
                    Observation::Value { value: 1.0, default_status: Some(status), max_status: None };
                report.add(definition, observation, &why);
                continue;
            }
        };
        report.add_check(definition, error, LOST_GRACE_S, false);
    }
}
