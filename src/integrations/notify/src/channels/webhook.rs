//! Channels that receive an HTTP POST. Each service's request format and limits are in its own module.

mod chat;
mod incident;
mod json;
mod ntfy;
mod teams;

pub(super) use json::payload as json_payload;

use crate::http::{self, Response, Throttle};
use crate::{Cause, Channel, Notification, Outcome, Properties, Retry, Transport};
use elpis_monitor::channel::{Service, Webhook};
use elpis_tls::outbound::Outbound;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::CONTENT_TYPE;
use reqwest::{StatusCode, Url};
use serde_json::Value;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Incident services process events asynchronously, so a resolve sent immediately could overtake its trigger.
const MIN_INCIDENT_DURATION: Duration = Duration::from_secs(2);
/// Half of what nginx accepts by default. Only the generic format, which lists every problem, can exceed it.
const MAX_BODY_BYTES: usize = 512 * 1024;

/// A request in a service's format.
struct Request {
    url: Url,
    /// The `Authorization` scheme with which the channel's key is sent.
    auth_scheme: Option<&'static str>,
    body: Value,
}

impl Request {
    fn new(url: &Url, body: Value) -> Request {
        Request { url: url.clone(), auth_scheme: None, body }
    }
}

#[derive(Debug)]
pub(crate) struct WebhookTransport {
    webhook: Webhook,
    channel: Channel,
    outbound: Result<Outbound, String>,
    concurrency: usize,
    throttle: Throttle,
    /// Problems whose incident was opened moments ago, each with the earliest time for its resolve.
    recent_incidents: Mutex<HashMap<String, Instant>>,
}

/// Concurrent requests, and the pause between requests in milliseconds, that stay within a service's rate limit.
fn rate_limit(service: Service) -> (usize, u64) {
    match service {
        Service::Json => (16, 0),
        Service::PagerDuty | Service::Opsgenie | Service::Jira => (4, 0),
        // One message per second and channel.
        Service::Slack | Service::Telegram => (1, 1_000),
        // Five requests in two seconds.
        Service::Discord => (1, 500),
        // Four requests per second.
        Service::Teams => (1, 300),
        // Ten requests per second, if the server's rate limiting is on.
        Service::Mattermost => (1, 100),
        Service::Ntfy => (1, 0),
    }
}

impl WebhookTransport {
    pub(crate) fn new(
        webhook: Webhook,
        channel: &Channel,
        outbound: Result<Outbound, String>,
    ) -> WebhookTransport {
        let (concurrency, pause_ms) = rate_limit(webhook.service);
        let channel = Channel { secret: webhook.key(&channel.secret), ..channel.clone() };
        WebhookTransport {
            webhook,
            channel,
            outbound,
            concurrency,
            throttle: Throttle::new(Duration::from_millis(pause_ms)),
            recent_incidents: Mutex::default(),
        }
    }

    /// `resolve` applies to incident services only.
    fn request(&self, notification: &Notification, resolve: bool) -> Request {
        let (url, key) = (&self.webhook.url, self.channel.secret.as_str());
        match self.webhook.service {
            Service::Json => Request::new(url, json::payload(notification)),
            Service::Slack => Request::new(url, chat::slack(notification)),
            Service::Mattermost => Request::new(url, chat::mattermost(notification)),
            Service::Telegram => Request::new(url, chat::telegram(notification, key)),
            Service::Discord => chat::discord(notification, url),
            Service::Teams => Request::new(url, teams::message(notification)),
            Service::Ntfy => ntfy::request(notification, &self.webhook),
            Service::PagerDuty => Request::new(url, incident::pagerduty(notification, key, resolve)),
            Service::Opsgenie | Service::Jira => incident::atlassian(notification, url, resolve),
        }
    }

    async fn post(&self, notification: &Notification, resolve: bool) -> Outcome {
        let outbound = match &self.outbound {
            Ok(outbound) => outbound,
            Err(reason) => return Outcome::unsent(reason),
        };
        let Request { url, auth_scheme, body } = self.request(notification, resolve);
        let (Channel { secret, expect, .. }, body) = (&self.channel, body.to_string());
        if body.len() > MAX_BODY_BYTES && notification.items.len() > 1 {
            let reason = format!("the body would have more than {} KiB", MAX_BODY_BYTES / 1024);
            // The extra part leaves room for the text, which each of them has.
            return Outcome::TooLarge { reason, parts: body.len().div_ceil(MAX_BODY_BYTES) + 1 };
        }
        let mut request = outbound.http().post(url.clone()).header(CONTENT_TYPE, "application/json");
        request = request.header("idempotency-key", format!("elpis-{}", notification.id));
        if let Some(scheme) = auth_scheme {
            request = http::with_key(request, scheme, secret);
        }
        if self.webhook.service == Service::Json && !secret.is_empty() {
            request = request.header("x-elpis-signature", json::signature(secret, &body));
        }
        let response = match http::execute(outbound, &url, request.body(body)).await {
            Ok(response) => response,
            Err(retry) => return Outcome::Retry(retry),
        };
        let own = &self.webhook.url;
        let topic = if self.webhook.service == Service::Ntfy { self.webhook.topic() } else { "" };
        // A successful response may echo the message, including its acknowledge link.
        let token = notification.ack_url.rsplit('/').next().unwrap_or_default();
        let secrets = [
            own.path(),
            own.query().unwrap_or_default(),
            own.username(),
            own.password().unwrap_or_default(),
            secret,
            topic,
            token,
        ];
        // A receiver that supports `Idempotency-Key` responds with 409 while it is still processing the first request.
        if notification.is_repeat && response.status == StatusCode::CONFLICT {
            return Outcome::unconfirmed(response.describe(&secrets));
        }
        response.outcome(body_error(self.webhook.service, &response), expect, &secrets)
    }

    fn recent_incidents(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        let mut recent = self.recent_incidents.lock();
        let now = Instant::now();
        recent.retain(|_, until| *until > now);
        recent
    }

    /// Opens or resolves an incident. A resolve waits until its trigger is [`MIN_INCIDENT_DURATION`] old.
    async fn post_incident(&self, notification: &Notification, resolve: bool) -> Outcome {
        let problem = notification.items.first().map(|item| item.problem.clone()).unwrap_or_default();
        let earliest = self.recent_incidents().get(&problem).copied();
        if let Some(earliest) = earliest.filter(|_| resolve) {
            sleep_until(earliest).await;
        }
        let outcome = self.throttle.run(self.post(notification, resolve)).await;
        if !resolve {
            self.recent_incidents().insert(problem, Instant::now() + MIN_INCIDENT_DURATION);
        }
        outcome
    }

    /// Opens an incident and resolves it, so that a test leaves nothing open.
    async fn test_incident(&self, notification: &Notification) -> Outcome {
        let trigger = self.post_incident(notification, false).await;
        let Outcome::Sent(response) = trigger else { return trigger };
        let still_open = |why: String| format!("the test incident is still open: {why}");
        match self.post_incident(notification, true).await {
            Outcome::Sent(_) | Outcome::Partial { .. } => {
                Outcome::Sent(format!("the test incident was opened and resolved; {response}"))
            }
            Outcome::Retry(retry) => {
                Outcome::Retry(Retry { reason: still_open(retry.reason), maybe_delivered: true, ..retry })
            }
            Outcome::Failed(reason) | Outcome::TooLarge { reason, .. } | Outcome::Unknown { reason, .. } => {
                Outcome::Failed(still_open(reason))
            }
        }
    }
}

impl Transport for WebhookTransport {
    fn properties(&self) -> Properties {
        Properties { concurrency: self.concurrency, ..Properties::default() }
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), Outcome>> {
        Box::pin(async { self.throttle.check() })
    }

    fn send<'a>(&'a self, notification: &'a Notification, _: &'a [String]) -> BoxFuture<'a, Outcome> {
        Box::pin(async {
            match notification.items.first().map(|item| item.cause) {
                _ if !self.webhook.service.tracks_incidents() => {
                    self.throttle.run(self.post(notification, false)).await
                }
                Some(Cause::Test) => self.test_incident(notification).await,
                cause => self.post_incident(notification, cause == Some(Cause::Recovered)).await,
            }
        })
    }
}

/// Detects an error inside a 2xx response, and returns the status that it corresponds to.
fn body_error(service: Service, response: &Response) -> Option<StatusCode> {
    if service == Service::Json {
        return None;
    }
    let json = response.json();
    let start = response.body.chars().take(20).collect::<String>().to_lowercase();
    // A web page means that the URL leads to the service's user interface, or to a login page in front of it.
    let is_page = start.starts_with("<!doctype html") || start.starts_with("<html");
    let code = match service {
        Service::Teams if !is_page => teams::body_error(&response.body)?,
        _ if json["ok"] == false && json["error"] == "ratelimited" => 429,
        _ if json["ok"] == false => {
            json["error_code"].as_u64().and_then(|code| code.try_into().ok()).unwrap_or(400)
        }
        Service::PagerDuty if json["status"].as_str().is_some_and(|status| status != "success") => 400,
        _ if is_page => 400,
        _ => return None,
    };
    Some(
        StatusCode::from_u16(code)
            .ok()
            .filter(|status| !status.is_success())
            .unwrap_or(StatusCode::BAD_REQUEST),
    )
}
