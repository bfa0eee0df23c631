//! Sends notifications directly when this node has lost quorum, results are not being stored, or the notification
//! channels cannot be read.
//!
//! The outbox is in the database and is unavailable in these cases. Every worker therefore keeps a copy of
//! the channels that would be notified of a node failure, which its node daemon stores encrypted. A node
//! cannot distinguish an outage from its own isolation, so each node sends its own trigger and resolve.

mod detector;
mod incident;
mod probe;
mod recipients;

use super::gap::{format_duration, format_time};
use super::status::{ClusterStatus, fetch_status};
use crate::job::NodeContext;
use crate::jobs::alerts::check_channel;
use detector::{Cause, Detector, Verdict};
use elpis_command_runner::Runner;
use elpis_monitor::Status;
use elpis_monitor::alert::AlertPayload;
use elpis_monitor::stored_text::without_command_output;
use elpis_node_api::{Method, NodeApiError, NodeClient, WorkerState, boottime_ms};
use elpis_notify::{Item, Notification, Outcome, Sender, Transport};
use incident::{Attempt, Delivery, Incident, Stage, prune};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use probe::{Findings, Routing};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const TICK_INTERVAL: Duration = Duration::from_millis(250);
const STATE_PATH: &str = "/v1/worker-state";
/// Timeout for loading or saving the state, which limits how long saving can delay a notification.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay after a failed save, in seconds.
const SAVE_RETRY_S: i64 = 10;
/// Attempts to load the state before the notifier starts without it.
const LOAD_ATTEMPTS: u32 = 5;
/// An update of a cluster with fewer than three nodes pauses it. That is not an outage until it has lasted this long.
const UPDATE_PAUSE_S: i64 = 900;

/// State that survives a restart. It is stored as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct State {
    routing: Routing,
    /// Oldest first. Only the last one can be open.
    incidents: Vec<Incident>,
}

/// An incident's start time and a channel ID.
type DeliveryKey = (i64, u32);

struct Notifier {
    link: NodeClient,
    runner: Option<Runner>,
    state: State,
    saved: State,
    /// Earliest time of the next save, in boot-clock seconds.
    next_save: i64,
    /// Cached between attempts, because a transport tracks failing servers and rate limits.
    transports: HashMap<u32, Arc<dyn Transport>>,
    attempts: JoinSet<(DeliveryKey, Attempt)>,
}

/// Runs until it is dropped. `without_quorum_s` receives [`Detector::longest_without_quorum_s`].
pub(super) async fn run(context: NodeContext, runner: Option<Runner>, without_quorum_s: &AtomicI64) {
    let NodeContext { link, tasks, store } = context;
    let findings = watch::Sender::new(Findings::default());
    let notify = async {
        let mut detector = Detector::new(boottime_ms() / 1000);
        let mut notifier = Notifier::load(link.clone(), runner).await;
        loop {
            let findings = findings.borrow().clone();
            let has_lease = link.lease_guard().session_if_valid().is_some();
            let verdict = detector.observe(boottime_ms() / 1000, has_lease, findings.stored);
            without_quorum_s.store(detector.longest_without_quorum_s(), Ordering::Relaxed);
            notifier.step(verdict, findings).await;
            sleep(TICK_INTERVAL).await;
        }
    };
    tokio::join!(probe::run(&link, &tasks, &store, &findings), Box::pin(notify));
}

impl Notifier {
    async fn load(link: NodeClient, runner: Option<Runner>) -> Notifier {
        let mut saved = State::default();
        for attempt in 1..=LOAD_ATTEMPTS {
            match load_state(&link).await {
                Ok(state) => {
                    saved = state;
                    break;
                }
                Err(error) if attempt == LOAD_ATTEMPTS => {
                    tracing::error!(%error, "cannot load the stored state; outage notifications are unavailable until the \
                        channels have been read from the database");
                }
                Err(_) => sleep(TICK_INTERVAL).await,
            }
        }
        let mut state = saved.clone();
        state.incidents.iter_mut().for_each(Incident::resume);
        Notifier {
            link,
            runner,
            state,
            saved,
            next_save: 0,
            transports: HashMap::new(),
            attempts: JoinSet::new(),
        }
    }

    /// Returns cluster time, or the machine's time if the node has had no contact with a master since it
    /// started.
    fn now(&self) -> i64 {
        match self.link.lease_guard().lease().cluster_offset_ms {
            0 => Timestamp::now().as_second(),
            _ => self.link.cluster_now_ms().div_euclid(1000),
        }
    }

    async fn step(&mut self, verdict: Verdict, mut findings: Findings) {
        let now = self.now();
        if let Some(routing) = findings.routing.take().filter(|routing| *routing != self.state.routing) {
            self.state.routing = routing;
            self.transports.clear();
        }
        while let Some(finished) = self.attempts.try_join_next() {
            match finished {
                Ok(((began, channel), attempt)) => {
                    let incident = self.state.incidents.iter_mut().find(|incident| incident.began == began);
                    incident.into_iter().for_each(|incident| incident.finish(channel, attempt.clone(), now));
                }
                Err(error) => tracing::error!(%error, "an outage notification attempt panicked"),
            }
        }
        let open = self.state.incidents.last_mut().filter(|incident| incident.ended.is_none());
        match (verdict, open) {
            (Verdict::Healthy, Some(incident)) => {
                tracing::info!("the outage is resolved");
                incident.end(now);
            }
            (Verdict::Outage(cause, lasted_s), None) => self.open(cause, lasted_s, &findings).await,
            _ => {}
        }
        prune(&mut self.state.incidents, now);
        let due: Vec<Vec<usize>> =
            self.state.incidents.iter_mut().map(|incident| incident.start_due(now)).collect();
        // Saved first, so that a repeat after a crash is marked as one.
        self.save().await;
        for (incident, deliveries) in due.into_iter().enumerate() {
            deliveries.into_iter().for_each(|delivery| self.send(incident, delivery));
        }
    }

    async fn open(&mut self, cause: Cause, lasted_s: i64, findings: &Findings) {
        let status = fetch_status(&self.link).await;
        if let Ok(status) = &status {
            let is_member = status.nodes.iter().any(|node| node.id == self.link.welcome().node);
            if !is_member && !status.nodes.is_empty() {
                // A node that was removed has no quorum to lose, and no use for the secrets.
                self.state = State::default();
                return;
            }
            let is_paused =
                status.nodes.len() < 3 && status.nodes.iter().any(|node| status.is_updating(node));
            if is_paused && lasted_s < UPDATE_PAUSE_S {
                return;
            }
        }
        let reason = describe(cause, &status, self.link.welcome().node, findings);
        let (now, recipients) = (self.now(), &self.state.routing.recipients);
        tracing::error!(?cause, reason, channels = recipients.len(), "monitoring may have stopped");
        let after_previous = self.state.incidents.last().map_or(0, |previous| previous.began + 1);
        let incident = Incident::open(cause, reason, (now - lasted_s).max(after_previous), now, recipients);
        self.state.incidents.push(incident);
    }

    /// Saves the state if it has changed. A failure, for example on a full disk, is logged and retried;
    /// notifications are sent regardless.
    async fn save(&mut self) {
        if self.state == self.saved || boottime_ms() / 1000 < self.next_save {
            return;
        }
        match save_state(&self.link, &self.state).await {
            Ok(()) => self.saved = self.state.clone(),
            Err(error) => {
                tracing::warn!(%error, "the local copy of the notification channels cannot be saved");
                self.next_save = boottime_ms() / 1000 + SAVE_RETRY_S;
            }
        }
    }

    fn send(&mut self, incident: usize, delivery: usize) {
        let Some(incident) = self.state.incidents.get(incident) else { return };
        let Some(delivery) = incident.deliveries.get(delivery) else { return };
        let (notification, recipient) = (self.notification(incident, delivery), &delivery.recipient);
        let transport = match self.transports.get(&recipient.id) {
            Some(transport) => Ok(transport.clone()),
            None => check_channel(&self.state.routing.settings, &recipient.channel).and_then(|()| {
                Sender::new(&self.state.routing.settings, &self.link.welcome().cluster, self.runner.clone())
                    .transport(&recipient.channel)
            }),
        };
        if let Ok(transport) = &transport {
            self.transports.insert(recipient.id, transport.clone());
        }
        let (key, channel, pending) =
            ((incident.began, recipient.id), recipient.name.clone(), delivery.pending.clone());
        self.attempts.spawn(async move {
            let outcome = match transport {
                Ok(transport) if transport.properties().at_most_once && notification.is_repeat => {
                    Outcome::Unknown { reason: "an earlier attempt may have arrived".to_owned(), pending }
                }
                Ok(transport) => transport.send(&notification, &pending).await,
                Err(why) => Outcome::Failed(why),
            };
            (key, to_attempt(&channel, outcome))
        });
    }

    fn notification(&self, incident: &Incident, delivery: &Delivery) -> Notification {
        let (me, routing) = (self.link.welcome(), &self.state.routing);
        let zone = TimeZone::get(&routing.time_zone).unwrap_or_else(|_| TimeZone::system());
        let ended = incident.ended.filter(|_| delivery.stage == Stage::Resolve);
        let (text, detail) = match (incident.cause, ended) {
            (Cause::Quorum, None) => {
                (format!("{} has lost quorum; monitoring may have stopped", me.name), incident.reason.clone())
            }
            (Cause::Storage, None) => (
                format!("{} cannot write to the database; monitoring may have stopped", me.name),
                incident.reason.clone(),
            ),
            (cause, Some(ended)) => (
                if cause == Cause::Quorum {
                    format!("{} has quorum again", me.name)
                } else {
                    format!("{} can write to the database again", me.name)
                },
                format!(
                    "The outage lasted {}, starting at {}",
                    format_duration(ended - incident.began),
                    format_time(incident.began, &zone)
                ),
            ),
        };
        let payload = AlertPayload {
            text,
            status: if ended.is_some() { Status::Normal } else { Status::Critical },
            since: ended.unwrap_or(incident.began),
            began: incident.began,
            priority: "critical".to_owned(),
            value: detail,
            ..AlertPayload::default()
        };
        let cluster: String = me.cluster.chars().filter(char::is_ascii_alphanumeric).collect();
        let map = self.link.map().borrow().clone();
        let problem = format!("outage-{}-{}", me.node, incident.began);
        let (cause, stage) = match ended {
            Some(_) => (elpis_notify::Cause::Recovered, "resolve"),
            None => (elpis_notify::Cause::Fired, "trigger"),
        };
        Notification {
            id: format!("{cluster}-{problem}-{}-{stage}", delivery.recipient.id),
            cluster: map.cluster_name.clone(),
            console: Some(routing.console.clone())
                .filter(|url| !url.is_empty())
                .or_else(|| map.console_url(me.node))
                .unwrap_or_default(),
            is_repeat: delivery.is_repeat,
            time_zone: Some(zone),
            items: vec![Item { cause, module: 0, problem, alert: payload }],
            ..Notification::default()
        }
    }
}

fn to_attempt(channel: &str, outcome: Outcome) -> Attempt {
    match outcome {
        Outcome::Sent(_) | Outcome::Partial { .. } => {
            tracing::info!(channel, "an outage notification was delivered");
            Attempt::Delivered
        }
        Outcome::Unknown { reason, .. } => {
            tracing::warn!(
                channel,
                reason = without_command_output(&reason),
                "an outage notification may have been delivered and is not repeated"
            );
            Attempt::Delivered
        }
        Outcome::Retry(retry) => {
            let reason = without_command_output(&retry.reason);
            tracing::warn!(channel, reason, "an outage notification will be retried");
            let after_s =
                retry.after.map_or(0, |after| i64::try_from(after.as_secs().min(3600)).unwrap_or(0));
            Attempt::Retry { maybe_delivered: retry.maybe_delivered, after_s, pending: retry.pending }
        }
        Outcome::Failed(reason) | Outcome::TooLarge { reason, .. } => {
            tracing::error!(
                channel,
                reason = without_command_output(&reason),
                "an outage notification failed"
            );
            Attempt::Failed
        }
    }
}

/// Describes the cause of the outage, as far as this node knows it.
fn describe(
    cause: Cause,
    status: &Result<ClusterStatus, NodeApiError>,
    me: u64,
    findings: &Findings,
) -> String {
    let status = match status {
        Ok(status) => status,
        Err(error) => return format!("Its node daemon does not respond: {error}"),
    };
    if cause == Cause::Quorum {
        return match status.majority.as_ref().filter(|quorum| !quorum.missing.is_empty()) {
            Some(quorum) => format!(
                "It cannot reach {}. Either they are down or it is isolated",
                quorum.missing.join(", ")
            ),
            None => status.reason.clone(),
        };
    }
    if findings.is_routing_error {
        return format!("No alerts can be sent: {}", findings.error);
    }
    let services =
        status.nodes.iter().filter(|node| node.id == me).flat_map(|node| node.service_health.values());
    let errors = services.map(|health| health.error.as_str()).chain([findings.error.as_str()]);
    let error = errors.into_iter().find(|error| !error.is_empty());
    format!(
        "No results are being stored: {}",
        error.unwrap_or("see `elpis cluster status` and `elpis job list`")
    )
}

async fn load_state(link: &NodeClient) -> Result<State, crate::job::JobError> {
    let request = elpis_node_api::request(link.socket(), Method::GET, STATE_PATH, None::<&()>);
    let stored: WorkerState = timeout(STATE_TIMEOUT, request).await??;
    if stored.text.is_empty() {
        return Ok(State::default());
    }
    // The parser's message may quote a secret.
    serde_json::from_str(&stored.text).map_err(|_| "the stored state has an unknown format".into())
}

async fn save_state(link: &NodeClient, state: &State) -> Result<(), crate::job::JobError> {
    let stored = WorkerState { text: serde_json::to_string(state)? };
    let request =
        elpis_node_api::request::<serde_json::Value>(link.socket(), Method::PUT, STATE_PATH, Some(&stored));
    timeout(STATE_TIMEOUT, request).await??;
    Ok(())
}
