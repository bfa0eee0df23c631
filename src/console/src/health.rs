//! Tracks whether the states that this node shows are current. `/healthz`, every page and the problem list
//! consult it, so that a cluster that has stopped monitoring never looks healthy.

use crate::app::App;
use crate::http::error::ApiError;
use crate::node_status::Status;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_node_api::{SELF_MONITORING_LEVEL, boottime_ms};
use elpis_store::SelfMonitoringState;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum age of the last self-monitoring report, in seconds. Reports are sent every 5 s, so a longer gap
/// means that results are not being stored.
const MAX_REPORT_AGE_S: i64 = 15;
/// How long a fault must last before it is reported, in milliseconds. An ordinary failover is shorter.
const FAULT_DELAY_MS: i64 = 4_000;
/// Grace period for the first self-monitoring report after startup, in milliseconds.
const FIRST_REPORT_GRACE_MS: i64 = 30_000;

const NO_REPORT: &str = "self-monitoring cannot confirm that results are being stored, so the database may be \
    refusing writes; see `elpis cluster status` and `elpis job list`";

/// The current health status.
#[derive(Debug, Default)]
pub(crate) struct Health(Mutex<Tracker>);

impl Health {
    /// Returns the reason why the stored states may be out of date, or `None` while monitoring works.
    pub(crate) fn fault(&self) -> Option<String> {
        self.lock().confirmed.clone()
    }

    /// Fails immediately, with the cause, while the node has neither quorum nor a database. A read would only
    /// time out.
    pub(crate) fn check_readable(&self) -> Result<(), ApiError> {
        let tracker = self.lock();
        match tracker.confirmed.as_ref().filter(|_| tracker.is_cut_off) {
            Some(fault) => Err(ApiError { is_transient: true, ..ApiError::unavailable(fault) }),
            None => Ok(()),
        }
    }

    /// Fails unless monitoring works, so that "no problems" is reported only when it is known to be true.
    pub(crate) fn confirm_no_problems(&self) -> Result<(), ApiError> {
        match self.fault() {
            Some(fault) => {
                // Mark the error as transient so that it is retried: the health status lags a recovery by up
                // to a second.
                Err(ApiError {
                    is_transient: true,
                    ..ApiError::unavailable(format!("it is not known whether there are problems: {fault}"))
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
    let fault = app.health.fault().map(ApiError::unavailable).or_else(|| app.db.check_connected().err());
    match fault {
        None => "ok\n".into_response(),
        Some(error) => (error.status, format!("{}\n", error.message)).into_response(),
    }
}

/// Updates the health status until shutdown.
pub(crate) async fn monitor(app: &App) {
    let work = async {
        loop {
            let (status, state) =
                tokio::join!(app.node.get(), tokio::time::timeout(READ_TIMEOUT, app.db.self_monitoring()));
            let gate = app.link.lease_guard();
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
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
}

struct Observation<'a> {
    has_lease: bool,
    /// `None` if the node daemon does not respond.
    status: Option<&'a Status>,
    /// `Err` if the database cannot be read.
    state: Result<Option<SelfMonitoringState>, String>,
    /// Whether all nodes support self-monitoring and its job is assigned to one of them.
    expects_reports: bool,
    now: i64,
}

impl Observation<'_> {
    /// Returns the current fault, if any. The text is visible without signing in, so it never quotes a
    /// database error.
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

/// Debounces faults: a fault is confirmed only after it has persisted.
#[derive(Debug, Default)]
struct Tracker {
    has_worked: bool,
    /// Whether the node has no lease and the database cannot be read.
    is_cut_off: bool,
    /// Start of the current fault, in milliseconds on the boot clock.
    faulty_since_ms: Option<i64>,
    /// The boot clock time, in milliseconds, since which only the first report has been missing.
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
                (waited_ms >= FIRST_REPORT_GRACE_MS).then_some(fault)
            }
            Some(fault) => {
                let lasted_ms = now_ms - *self.faulty_since_ms.get_or_insert(now_ms);
                (lasted_ms >= FAULT_DELAY_MS || self.confirmed.is_some()).then_some(fault)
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
    use crate::node_status::Node;

    #[test]
    fn reports_each_fault_cause() {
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
        let unhealthy = |shards| {
            let node = Node { name: "n2".into(), shards, unfit: "read-only".into(), ..Node::default() };
            Status { nodes: vec![node], ..Status::default() }
        };
        let (owning, relieved) = (unhealthy(5), unhealthy(0));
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
    fn confirms_fault_after_failover_or_startup_delay() {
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
