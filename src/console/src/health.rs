//! Whether this node can vouch for the states that it shows. `/healthz`, every page and the problem list ask here, so
//! that a cluster which has stopped monitoring never looks healthy.

use crate::app::App;
use crate::refusal::Refused;
use crate::status::Status;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_node_api::{SELF_MONITORING_LEVEL, boottime_ms};
use elpis_store::SelfMonitoringState;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Self-monitoring reports every 5 s. A longer silence means that results are not being stored.
const MAX_REPORT_AGE_S: i64 = 15;
/// A fault must last this long to count, which an ordinary failover does not.
const DELAY_MS: i64 = 4_000;
/// After a start, self-monitoring gets this long for its first report.
const FIRST_REPORT_MS: i64 = 30_000;

const NO_REPORT: &str = "self-monitoring cannot confirm that results are being stored, so the database may be \
    refusing writes; see `elpis cluster status` and `elpis job list`";

/// The current verdict.
#[derive(Debug, Default)]
pub(crate) struct Health(Mutex<Tracker>);

impl Health {
    /// Why the stored states may be out of date; `None` while monitoring works.
    pub(crate) fn fault(&self) -> Option<String> {
        self.lock().confirmed.clone()
    }

    /// Fails at once, with the cause, while the node has neither quorum nor a database. A read would only time out.
    pub(crate) fn check_readable(&self) -> Result<(), Refused> {
        let tracker = self.lock();
        match tracker.confirmed.as_ref().filter(|_| tracker.is_cut_off) {
            Some(fault) => Err(Refused { passing: true, ..Refused::unavailable(fault) }),
            None => Ok(()),
        }
    }

    /// Refuses to report "no problems" while that cannot be known.
    pub(crate) fn confirm_no_problems(&self) -> Result<(), Refused> {
        match self.fault() {
            Some(fault) => {
                // Retried for a moment, since the verdict lags behind a recovery by up to a second.
                Err(Refused {
                    passing: true,
                    ..Refused::unavailable(format!("it is not known whether there are problems: {fault}"))
                })
            }
            None => Ok(()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Tracker> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `GET /healthz`.
pub(crate) async fn healthz(State(app): State<Arc<App>>) -> Response {
    let fault = app.health.fault().map(Refused::unavailable).or_else(|| app.db.is_there().err());
    match fault {
        None => "ok\n".into_response(),
        Some(refused) => (refused.status, format!("{}\n", refused.text)).into_response(),
    }
}

/// Updates the verdict until the console stops.
pub(crate) async fn follow(app: &App) {
    let work = async {
        loop {
            let (status, state) =
                tokio::join!(app.node.get(), tokio::time::timeout(READ_TIMEOUT, app.db.self_monitoring()));
            let gate = app.link.gate();
            let has_lease = gate.session_if_valid().is_some();
            let observation = Observation {
                has_lease,
                status: status.as_deref().ok(),
                state: state
                    .unwrap_or_else(|_| Err(format!("no response within {} s", READ_TIMEOUT.as_secs()))),
                expects_reports: gate.lease().level >= SELF_MONITORING_LEVEL
                    && app.link.map().borrow().jobs.contains_key("events"),
                now: app.now(),
            };
            app.health.lock().is_cut_off = !has_lease && observation.state.is_err();
            app.health.lock().record(observation.fault(), boottime_ms());
            tokio::time::sleep(INTERVAL).await;
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
}

struct Observation<'a> {
    has_lease: bool,
    /// `None` = the node daemon does not respond.
    status: Option<&'a Status>,
    /// `Err` = the database cannot be read.
    state: Result<Option<SelfMonitoringState>, String>,
    /// All nodes support self-monitoring, and its job is assigned to one of them.
    expects_reports: bool,
    now: i64,
}

impl Observation<'_> {
    /// What is wrong at this moment. Nobody has to sign in to read it, so it quotes no error of the database.
    fn fault(&self) -> Option<String> {
        if !self.has_lease {
            let what = if self.status.is_some() {
                "this node has no quorum"
            } else {
                "the node daemon does not respond"
            };
            return Some(format!("{what}, so monitoring may have stopped; see `elpis cluster status`"));
        }
        let state = match &self.state {
            Ok(state) => state,
            Err(error) => {
                tracing::debug!(error, "the health check cannot read the database");
                return Some(
                    "the database is unavailable, so nothing is being stored; see `elpis cluster status`"
                        .into(),
                );
            }
        };
        let nodes = self.status.map_or(&[][..], |status| &status.nodes);
        if let Some(node) = nodes.iter().find(|node| node.shards > 0 && !node.unfit.is_empty()) {
            return Some(format!(
                "{} is not storing the results of its agents; see `elpis cluster status`",
                node.name
            ));
        }
        let is_fresh = state.as_ref().is_some_and(|state| self.now - state.stored_at <= MAX_REPORT_AGE_S);
        (self.expects_reports && !is_fresh).then(|| NO_REPORT.to_owned())
    }
}

/// Confirms a fault once it has lasted.
#[derive(Debug, Default)]
struct Tracker {
    has_worked: bool,
    /// The node has no lease, and the database cannot be read.
    is_cut_off: bool,
    /// Boot clock.
    faulty_since_ms: Option<i64>,
    /// Since when nothing but the first report has been missing.
    awaiting_report_since_ms: Option<i64>,
    confirmed: Option<String>,
}

impl Tracker {
    fn record(&mut self, fault: Option<String>, now_ms: i64) {
        let confirmed = match fault {
            None => {
                (self.has_worked, self.faulty_since_ms) = (true, None);
                None
            }
            Some(fault) if fault == NO_REPORT && !self.has_worked => {
                self.faulty_since_ms = None;
                let waited_ms = now_ms - *self.awaiting_report_since_ms.get_or_insert(now_ms);
                (waited_ms >= FIRST_REPORT_MS).then_some(fault)
            }
            Some(fault) => {
                let lasted_ms = now_ms - *self.faulty_since_ms.get_or_insert(now_ms);
                (lasted_ms >= DELAY_MS || self.confirmed.is_some()).then_some(fault)
            }
        };
        match &confirmed {
            _ if confirmed == self.confirmed => {}
            Some(fault) => tracing::warn!(fault, "the states shown may be out of date"),
            None => tracing::info!("monitoring works again"),
        }
        self.confirmed = confirmed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::Node;

    #[test]
    fn each_reason_for_not_knowing_is_a_fault() {
        let status = Status::default();
        let stored =
            |stored_at| Ok(Some(SelfMonitoringState { stored_at, ..SelfMonitoringState::default() }));
        let healthy = || Observation {
            has_lease: true,
            status: Some(&status),
            state: stored(995),
            expects_reports: true,
            now: 1000,
        };
        let unfit = |shards| {
            let node = Node { name: "n2".into(), shards, unfit: "read-only".into(), ..Node::default() };
            Status { nodes: vec![node], ..Status::default() }
        };
        let (owning, relieved) = (unfit(5), unfit(0));
        for (observation, expected) in [
            (healthy(), None),
            (Observation { status: Some(&relieved), ..healthy() }, None),
            (Observation { state: Ok(None), expects_reports: false, ..healthy() }, None),
            (Observation { has_lease: false, ..healthy() }, Some("this node has no quorum")),
            (Observation { has_lease: false, status: None, ..healthy() }, Some("the node daemon")),
            (Observation { state: Err("secret".into()), ..healthy() }, Some("the database is unavailable")),
            (Observation { status: Some(&owning), ..healthy() }, Some("n2 is not storing")),
            (Observation { state: stored(900), ..healthy() }, Some("self-monitoring cannot confirm")),
            (Observation { state: Ok(None), ..healthy() }, Some("self-monitoring cannot confirm")),
        ] {
            let fault = observation.fault();
            assert_eq!(fault.is_some(), expected.is_some(), "{fault:?}");
            assert!(fault.iter().zip(expected).all(|(fault, start)| fault.starts_with(start)), "{fault:?}");
        }
    }

    #[test]
    fn a_fault_counts_once_it_has_outlasted_a_failover_or_a_start() {
        let mut tracker = Tracker::default();
        for (now_s, fault, is_confirmed) in [
            (0, Some("no database"), false),
            (4, Some("no database"), true),
            (5, Some(NO_REPORT), false),
            (34, Some(NO_REPORT), false),
            (35, Some(NO_REPORT), true),
            (36, None, false),
            (40, Some("no quorum"), false),
            (43, Some("no quorum"), false),
            (44, Some("no quorum"), true),
            (45, Some(NO_REPORT), true),
            (46, None, false),
            (50, Some(NO_REPORT), false),
            (54, Some(NO_REPORT), true),
        ] {
            tracker.record(fault.map(str::to_owned), now_s * 1000);
            assert_eq!(tracker.confirmed.is_some(), is_confirmed, "at {now_s} s");
        }
    }
}
