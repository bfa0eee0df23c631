//! The modules for sites. Performs no I/O.

use super::report::{Report, boolean};
use elpis_monitor::Status;
use elpis_monitor::self_monitoring::{Observation, site_module};
use elpis_store::sites::{Poller, SiteHealth, SiteRow};
use std::collections::HashMap;

/// Seconds for which a site must be lost. It covers the reconnection after a failover, and ends at about the time at which
/// the site's hosts become unreachable.
const LOST_GRACE_S: i64 = 20;
/// Seconds for which a poller may be missing or behind, as during its restart or a replay.
const DEGRADED_GRACE_S: i64 = 60;
/// Seconds for installing the first poller.
const INSTALLATION_S: i64 = 600;
/// A poller is unstable from this many new connections, with less than [`STABLE_S`] between two.
const MAX_RECONNECTIONS: i64 = 6;
const STABLE_S: i64 = 120;

/// Returns whether a site should have a poller by now if it has agents.
fn needs_poller(report: &mut Report<'_>, row: &SiteRow) -> bool {
    let timer = format!("site:{}:installed", row.site.id);
    if (report.now - row.created_at).abs() > INSTALLATION_S {
        return true;
    }
    let has_had_one = !row.pollers.is_empty() || report.previous_timer(&timer).is_some();
    if has_had_one {
        report.duration_s(&timer);
    }
    has_had_one
}

/// Describes a poller whose connection keeps changing. Two machines with one key displace each other, or take turns in its status.
fn instability(report: &mut Report<'_>, poller: &Poller) -> Option<String> {
    let [connection, changed, count] =
        ["connection", "changed", "changes"].map(|what| format!("poller:{}:{what}", poller.id));
    let changed_at = report.previous_timer(&changed).filter(|at| (report.now - at).abs() < STABLE_S);
    let is_changed = report.previous_timer(&connection).is_some_and(|at| at != poller.status.connected_at);
    let changes = changed_at.and(report.previous_timer(&count)).unwrap_or(0) + i64::from(is_changed);
    report.timers.insert(connection, poller.status.connected_at);
    if let Some(at) = is_changed.then_some(report.now).or(changed_at) {
        report.timers.extend([(changed, at), (count, changes)]);
    }
    (changes >= MAX_RECONNECTIONS).then(|| {
        format!("The poller {} keeps reconnecting; check its link. If its machine was cloned, enroll the copy separately", poller.name)
    })
}

/// Adds a module for each site that is in use. `agents` must count those of the sites without a poller.
pub(super) fn measure(report: &mut Report<'_>, rows: &[SiteRow], agents: &HashMap<String, u64>) {
    for row in rows {
        let name = &row.site.name;
        let definition = boolean(site_module(name), "Whether a poller of this site is connected");
        let needs_poller = needs_poller(report, row);
        let unstable =
            Vec::from_iter(row.pollers.iter().filter_map(|poller| instability(report, poller))).pop();
        let degraded = format!("{} degraded", definition.name);
        if unstable.is_some() {
            // Its short losses must not restart the grace period.
            report.duration_s(&degraded);
        }
        let health = match (row.health(report.now), unstable) {
            (SiteHealth::Connected, Some(why)) => SiteHealth::Degraded(why),
            (health, _) => health,
        };
        let error = match health {
            SiteHealth::Connected => None,
            SiteHealth::Lost(why) => Some(why),
            SiteHealth::Waiting if needs_poller && agents.contains_key(name) => Some(
                format!("The site has agents, but no poller; install one with `elpis site token {name}`"),
            ),
            SiteHealth::Waiting => continue,
            SiteHealth::Degraded(_) if row.is_outdated(report.now) => Some(
                "The site's results are more than five minutes late, so its statuses are outdated; check its link".to_owned(),
            ),
            SiteHealth::Degraded(why) => {
                let has_lasted = report.duration_s(&degraded) >= DEGRADED_GRACE_S;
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

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;

    /// Measures a new site with agents every 10 s, and returns its module's notes.
    fn notes(pollers: impl Iterator<Item = Option<i64>>) -> Vec<String> {
        let (mut timers, agents) = (Timers::new(), HashMap::from([(String::new(), 1)]));
        let note = |(connected_at, now): (Option<i64>, i64)| {
            let mut poller = Poller { last_seen: now, ..Poller::default() };
            poller.status.connected_at = connected_at.unwrap_or(0);
            let row = SiteRow { pollers: Vec::from_iter(connected_at.map(|_| poller)), ..SiteRow::default() };
            let mut report = Report::new(now, &timers);
            measure(&mut report, &[row], &agents);
            let note = report.measurements.pop().map(|one| one.note).unwrap_or_default();
            timers = report.timers;
            note
        };
        pollers.zip((0..).step_by(10)).map(note).collect()
    }

    #[test]
    fn a_new_site_is_excused_only_until_its_first_poller() {
        let notes = notes([None, Some(1), None, None].into_iter());
        assert_eq!(
            Vec::from_iter(notes.iter().map(|note| note.contains("no poller"))),
            [false, false, true, true]
        );
    }

    #[test]
    fn a_link_that_keeps_failing_briefly_is_a_warning() {
        let (mut timers, mut observation) = (Timers::new(), None);
        for now in (0..=200).step_by(10) {
            let connected_at = now / 20 * 20;
            let mut poller =
                Poller { last_seen: if now == connected_at { now } else { now - 11 }, ..Poller::default() };
            poller.status.connected_at = connected_at;
            let mut report = Report::new(now, &timers);
            measure(&mut report, &[SiteRow { pollers: vec![poller], ..SiteRow::default() }], &HashMap::new());
            observation = report.measurements.pop().map(|one| one.observation);
            timers = report.timers;
        }
        assert!(matches!(
            observation,
            Some(Observation::Value { default_status: Some(Status::Warning), .. })
        ));
    }

    #[test]
    fn two_machines_with_one_key_are_reported_but_an_update_is_not() {
        let cloned = notes([1, 2].into_iter().cycle().take(8).chain([2; 13]).map(Some));
        assert!(cloned[7].contains("keeps reconnecting") && cloned[20].is_empty(), "{cloned:?}");
        assert!(notes([1, 2, 3, 4, 4, 4, 4, 4].into_iter().map(Some)).iter().all(String::is_empty));
    }
}
