//! SMS through a command or an HTTP gateway: one single-part message for each number.

mod text;

use super::command;
use crate::http::{self, Response, Throttle};
use crate::transport::select_pending;
use crate::{Channel, Notification, Outcome, Properties, Retry, Transport};
use elpis_command_runner::{RunRequest, Runner};
use elpis_monitor::alert::{SmsGateway, SmsTarget, expand};
use elpis_monitor::channel::parse_url;
use elpis_tls::outbound::Outbound;
use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::StatusCode;
use serde_json::Value;
use std::time::Duration;

/// Everything but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Precedes a number among the pending ones that has been refused. It is reported with the last attempt, but not sent again.
const REFUSED_MARK: &str = "!";

#[derive(Debug)]
pub(crate) struct SmsTransport {
    phones: SmsTarget,
    channel: Channel,
    outbound: Result<Outbound, String>,
    runner: Option<Runner>,
    throttle: Throttle,
}

impl SmsTransport {
    pub(crate) fn new(
        phones: SmsTarget,
        channel: &Channel,
        outbound: Result<Outbound, String>,
        runner: Option<Runner>,
    ) -> SmsTransport {
        SmsTransport {
            phones,
            channel: channel.clone(),
            outbound,
            runner,
            throttle: Throttle::new(Duration::ZERO),
        }
    }

    async fn send_to(&self, number: &str, text: &str, notification: &Notification) -> Outcome {
        match &self.phones.gateway {
            SmsGateway::Command(program) => {
                let request = RunRequest {
                    program: program.name.clone(),
                    arguments: program.expand_arguments(&SmsTarget::macros(number, text)),
                    input: text.to_owned(),
                    key: format!("elpis-{}-{number}", notification.id),
                    is_repeat: notification.is_repeat,
                };
                command::run(self.runner.as_ref(), program, &request).await
            }
            SmsGateway::Http(template) => self.throttle.run(self.call_gateway(template, number, text)).await,
        }
    }

    async fn call_gateway(&self, template: &str, number: &str, text: &str) -> Outcome {
        let encode = |text| utf8_percent_encode(text, RESERVED).to_string();
        let url = parse_url(&expand(template, &SmsTarget::macros(&encode(number), &encode(text))));
        let (outbound, url) = match (&self.outbound, url) {
            (Ok(outbound), Ok(url)) => (outbound, url),
            (Err(reason), _) => return Outcome::unsent(reason),
            (_, Err(reason)) => return Outcome::Failed(reason),
        };
        let Channel { secret, expect, .. } = &self.channel;
        let request = http::with_key(outbound.http().get(url.clone()), "Bearer", secret);
        match http::execute(outbound, &url, request).await {
            Ok(response) => {
                let error = reports_error(&response, text).then_some(StatusCode::BAD_REQUEST);
                let (query, password) = (url.query().unwrap_or_default(), url.password().unwrap_or_default());
                let secrets = [query, url.path(), url.username(), password, secret, &encode(text), text];
                response.outcome(error, expect, &secrets)
            }
            Err(retry) => Outcome::Retry(retry),
        }
    }
}

/// Recognises the common ways in which gateways report an error with status 200. The `expect` setting covers the others.
fn reports_error(response: &Response, text: &str) -> bool {
    let json = response.json();
    if !json.is_object() {
        // A gateway may echo the message, which may itself begin with such a word.
        let body = response.body.replace(text, "").to_lowercase();
        let word = body.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
        return ["err", "error", "fail", "failed", "failure"].contains(&word);
    }
    let is_set = |value: &Value| match value {
        Value::String(text) => !["", "0", "false", "none", "ok"].contains(&text.to_lowercase().as_str()),
        Value::Number(code) => code.as_i64() != Some(0),
        Value::Object(fields) => fields.get("code").is_none_or(|code| code != 0) && !fields.is_empty(),
        Value::Array(errors) => !errors.is_empty(),
        value => value == true,
    };
    let status = json["status"].as_str().unwrap_or_default().to_lowercase();
    // Vonage describes a failure in `messages[].error-text`.
    let mut parts = json["messages"].as_array().into_iter().flatten();
    json["ok"] == false
        || json["success"] == false
        || is_set(&json["error"])
        || is_set(&json["errors"])
        || ["error", "failed", "failure"].contains(&status.as_str())
        || parts.any(|part| is_set(&part["error-text"]))
}

impl Transport for SmsTransport {
    fn properties(&self) -> Properties {
        Properties { concurrency: command::CONCURRENCY, at_most_once: true, ..Properties::default() }
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), Outcome>> {
        Box::pin(async {
            match &self.phones.gateway {
                SmsGateway::Command(program) => command::check_installed(self.runner.as_ref(), program).await,
                SmsGateway::Http(_) => self.throttle.check(),
            }
        })
    }

    fn send<'a>(&'a self, notification: &'a Notification, pending: &'a [String]) -> BoxFuture<'a, Outcome> {
        Box::pin(async {
            let text = text::render(notification);
            let mut outcomes = Vec::new();
            for number in select_pending(&self.phones.numbers, |number| pending.contains(number)) {
                outcomes.push((number, self.send_to(number, &text, notification).await));
            }
            for number in &self.phones.numbers {
                let is_refused =
                    pending.iter().any(|one| one.strip_prefix(REFUSED_MARK) == Some(number.as_str()));
                if is_refused && outcomes.iter().all(|(sent, _)| *sent != number) {
                    outcomes.push((number, Outcome::Failed("refused in an earlier attempt".to_owned())));
                }
            }
            let was_sent = outcomes.len() < self.phones.numbers.len();
            combine(outcomes, was_sent)
        })
    }
}

/// Combines the outcomes of all numbers. A message costs money, so one that may have been sent is never retried.
/// `was_sent` tells whether another number got it in an earlier attempt.
fn combine(outcomes: Vec<(&String, Outcome)>, was_sent: bool) -> Outcome {
    let is_single = outcomes.len() == 1;
    let (mut reasons, mut pending, mut after) = (Vec::new(), Vec::new(), None);
    let (mut any_sent, mut any_unknown, mut missed) = (was_sent, false, Vec::new());
    for (number, outcome) in outcomes {
        let reason = match outcome {
            Outcome::Sent(response) | Outcome::Partial { reason: response, .. } => {
                any_sent = true;
                response
            }
            // An SMS has the same length however many problems it is about.
            Outcome::Failed(reason) | Outcome::TooLarge { reason, .. } => {
                missed.push(number.clone());
                reason
            }
            Outcome::Retry(retry) => {
                any_unknown |= retry.maybe_delivered;
                after = after.max(retry.after);
                pending.push(number.clone());
                retry.reason
            }
            Outcome::Unknown { reason, .. } => {
                any_unknown = true;
                pending.push(number.clone());
                reason
            }
        };
        reasons.push(if is_single { reason } else { format!("{number}: {reason}") });
    }
    let reason = reasons.join("; ");
    if !pending.is_empty() {
        pending.extend(missed.iter().map(|number| format!("{REFUSED_MARK}{number}")));
    }
    if any_unknown {
        Outcome::Unknown { reason, pending }
    } else if !pending.is_empty() {
        Outcome::Retry(Retry { reason, maybe_delivered: false, after, pending })
    } else if !any_sent {
        Outcome::Failed(reason)
    } else if missed.is_empty() {
        Outcome::Sent(reason)
    } else {
        Outcome::Partial { reason, missed }
    }
}
