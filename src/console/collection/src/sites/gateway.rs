//! The routes to which pollers connect, and the task that records their status.

use super::session;
use crate::updates::offers;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use base64::Engine;
use elpis_agent_protocol::update::UpdateOffer;
use elpis_console_core::app::App;
use elpis_console_core::auth::enrollment::agent_authorities;
use elpis_console_core::auth::pollers::{self, EnrolledPoller};
use elpis_console_core::auth::{MAX_MESSAGE_BYTES, SignedRequest, SystemDb};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::routing::{get, post};
use elpis_source_api::poller::{
    CONNECT_PATH, ClusterAccess, ENROLL_PATH, EnrollRequest, Enrollment, UPGRADE,
};
use elpis_store::Secret;
use elpis_store::enrollment::Authority;
use elpis_store::sites::{EnrollPoller, PollerReport, PollerStatus};
use elpis_tasks::Next;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The interval at which statuses are stored, and revocations read.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum time between two connections of a poller to this node. Each has its site's checks assigned again.
const MIN_CONNECTION_INTERVAL: Duration = Duration::from_secs(1);

/// What the database says about a connected poller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SessionConfig {
    pub(super) site_pollers: usize,
    /// `None` until it has been read.
    pub(super) cluster: Option<ClusterAccess>,
    /// The update that is due.
    pub(super) update: Option<UpdateOffer>,
}

/// The session of a poller. Dropping this ends it.
struct Connected {
    since: Instant,
    report: Arc<Mutex<PollerReport>>,
    config: watch::Sender<SessionConfig>,
}

/// This node's sessions, by the ID of their poller.
#[derive(Default)]
struct Sessions {
    by_poller: Mutex<HashMap<u32, Connected>>,
    added: Notify,
}

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new().route(ENROLL_PATH, post(enroll)).route(CONNECT_PATH, get(connect))
}

/// Returns the pin of the cluster's certificate as pollers compare it.
pub(super) fn hex_pin(authority: &Authority) -> Result<String, ApiError> {
    let digest =
        base64::engine::general_purpose::STANDARD.decode(authority.pin.trim_start_matches("sha256//"));
    let damaged =
        |error| ApiError::internal(format!("the cluster's keys for enrolled agents are damaged: {error}"));
    Ok(hex::encode(digest.map_err(damaged)?))
}

async fn enroll(State(app): State<Arc<App>>, request: Request) -> ApiResult {
    let request = SignedRequest::read(request, MAX_MESSAGE_BYTES).await?;
    let EnrollRequest { secret, name } = request.json()?;
    let command = EnrollPoller { secret: Secret::new(secret), name, key: request.key };
    let (site, name) = pollers::enroll(&app, &request, &command).await?;
    Ok(json_response(&Enrollment { site, name }))
}

async fn connect(State(app): State<Arc<App>>, mut request: Request) -> ApiResult {
    let is_upgrade = request.headers().get(header::UPGRADE).is_some_and(|protocol| protocol == UPGRADE);
    let upgrade = hyper::upgrade::on(&mut request);
    let request = SignedRequest::read(request, 0).await?;
    let poller = EnrolledPoller::authenticate(&app, &request).await?;
    if !is_upgrade {
        return Err(ApiError::bad_request("this address is for `elpis poller`"));
    }
    let status = PollerStatus {
        node: app.link.welcome().name.clone(),
        address: request.address.map_or_else(String::new, |address| address.to_string()),
        connected_at: app.now(),
        ..PollerStatus::default()
    };
    let report = Arc::new(Mutex::new(PollerReport { id: poller.id, seen_at: 0, status }));
    let (config, changes) =
        watch::channel(SessionConfig { site_pollers: poller.site_pollers, cluster: None, update: None });
    let sessions = app.state::<Sessions>();
    let mut by_poller = sessions.by_poller.lock();
    if by_poller.get(&poller.id).is_some_and(|earlier| earlier.since.elapsed() < MIN_CONNECTION_INTERVAL) {
        return Err(ApiError::new(
            StatusCode::TOO_MANY_REQUESTS,
            "this poller has just connected; try again later",
        ));
    }
    let session = Connected { since: Instant::now(), report: report.clone(), config };
    if let Some(earlier) = by_poller.insert(poller.id, session) {
        // It may not have been stored yet.
        report.lock().seen_at = earlier.report.lock().seen_at;
    }
    sessions.added.notify_one();
    let app = app.clone();
    tokio::spawn(async move {
        let name = poller.name.clone();
        let why = match upgrade.await {
            Ok(stream) => Box::pin(session::run(&app, poller, TokioIo::new(stream), (report, changes))).await,
            Err(error) => error.to_string(),
        };
        tracing::info!(poller = name, why, "a poller has disconnected");
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, UPGRADE)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

impl Sessions {
    /// Forgets the sessions that have ended, and returns the reports of the others.
    fn reports(&self) -> Vec<PollerReport> {
        let mut by_poller = self.by_poller.lock();
        by_poller.retain(|_, one| !one.config.is_closed() || one.since.elapsed() < MIN_CONNECTION_INTERVAL);
        by_poller.values().map(|one| one.report.lock().clone()).collect()
    }

    /// Ends the sessions of those `reported` pollers that are no longer `enrolled`, and updates the others.
    fn update(
        &self,
        reported: &[PollerReport],
        enrolled: &HashMap<u32, i64>,
        cluster: &ClusterAccess,
        mut updates: HashMap<u32, UpdateOffer>,
    ) {
        let mut by_poller = self.by_poller.lock();
        for PollerReport { id, .. } in reported {
            match (enrolled.get(id), by_poller.get(id)) {
                (Some(site_pollers), Some(session)) => {
                    let site_pollers = usize::try_from(*site_pollers).unwrap_or(0);
                    let next = SessionConfig {
                        site_pollers,
                        cluster: Some(cluster.clone()),
                        update: updates.remove(id),
                    };
                    session.config.send_if_modified(|config| std::mem::replace(config, next) != *config);
                }
                _ => drop(by_poller.remove(id)),
            }
        }
    }
}

async fn read_pins(app: &App) -> Result<Vec<String>, ApiError> {
    let (current, next) = agent_authorities(app).await?;
    std::iter::once(&current).chain(&next).map(hex_pin).collect()
}

/// Stores the statuses of this node's pollers while it has any.
pub(super) async fn record_statuses(app: &Arc<App>, db: &SystemDb) {
    let (sessions, mut pins) = (app.state::<Sessions>(), app.tasks.cached());
    loop {
        sessions.added.notified().await;
        let mut task = app.tasks.start("record the status of pollers", STATUS_INTERVAL);
        while let reports = &sessions.reports()
            && !reports.is_empty()
        {
            let step = async {
                let save = db
                    .write(|store, writer| async move { store.save_poller_reports(&writer, reports).await });
                let enrolled = HashMap::from_iter(save.await?);
                let pins = pins.get(Box::pin(read_pins(app))).await?.clone();
                let (servers, _) = crate::enrollment::servers(app);
                let updates = Box::pin(offers::for_pollers(app, &db.store, reports)).await?;
                sessions.update(reports, &enrolled, &ClusterAccess { servers, pins }, updates);
                Ok::<_, ApiError>(Next::Interval)
            };
            let result = step.await;
            task.finish_step(result).await;
        }
    }
}
