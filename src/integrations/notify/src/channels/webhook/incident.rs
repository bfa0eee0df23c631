//! Services that open an incident for a trigger and close it for the resolve with the same key. Performs no
//! I/O.

use super::Request;
use crate::body::{escape_html, join, truncate};
use crate::notification::{State, single_line};
use crate::{Item, Notification};
use elpis_i18n::{Language, tr};
use jiff::Timestamp;
use reqwest::Url;
use serde_json::{Map, Value, json};

const PAGERDUTY_SUMMARY_BYTES: usize = 1_024;
const PAGERDUTY_FIELD_BYTES: usize = 255;
/// Limits of Opsgenie and Jira Service Management, in UTF-16 code units.
const ATLASSIAN_MESSAGE: usize = 130;
const ATLASSIAN_DESCRIPTION: usize = 15_000;
const ATLASSIAN_ENTITY: usize = 512;
const ATLASSIAN_SOURCE: usize = 100;
/// All details together may have 8,000.
const DETAIL_LENGTH: usize = 600;

/// The key that pairs a resolve with its trigger. It must not change: incidents stay open across updates.
fn incident_key(notification: &Notification) -> String {
    notification
        .items
        .first()
        .map_or_else(|| notification.id.clone(), |item| format!("elpis-{}", item.problem))
}

/// PagerDuty's severity. It follows the module's status, or the rule's priority if the rule tests the value.
fn severity(item: &Item) -> &'static str {
    match (item.state(), item.alert.priority.as_str()) {
        (State::Critical, _) => "critical",
        (State::Warning, "critical") if !item.alert.condition.is_empty() => "critical",
        (State::Alert, "critical") => "critical",
        (State::Unknown, _) => "error",
        (State::Warning, _) | (State::Alert, "warning" | "") => "warning",
        _ => "info",
    }
}

pub(super) fn is_critical(item: &Item) -> bool {
    severity(item) == "critical"
}

/// The fields that routing rules read, which are the same in every language.
fn details(notification: &Notification) -> Map<String, Value> {
    let Some(item) = notification.items.first() else { return Map::new() };
    let alert = &item.alert;
    let began = Language::ENGLISH
        .with(|| notification.format_time(item.began(), "%Y-%m-%d %H:%M:%S %Z"))
        .unwrap_or_default();
    let fields = [
        ("cluster", &notification.cluster),
        ("agent", &alert.agent),
        ("module", &alert.module),
        ("value", &alert.value),
        ("threshold", &alert.threshold),
        ("condition", &alert.condition),
        ("reason", &alert.reason),
        ("began", &began),
        ("rule", &alert.rule),
        ("priority", &alert.priority),
        ("description", &alert.description),
        ("tags", &alert.tags.as_str().to_owned()),
    ];
    let field = |(name, value): (&str, &String)| {
        (name.to_owned(), truncate(&single_line(value), DETAIL_LENGTH, char::len_utf16).into())
    };
    fields.into_iter().filter(|(_, value)| !value.is_empty()).map(field).collect()
}

/// The agent, or the cluster if the notification is about none.
fn source(notification: &Notification) -> String {
    let agent = notification.items.first().map(|item| &item.alert.agent).filter(|agent| !agent.is_empty());
    single_line(agent.unwrap_or(&notification.cluster))
}

/// An event of the Events API v2.
pub(super) fn pagerduty(notification: &Notification, routing_key: &str, resolve: bool) -> Value {
    let item = notification.items.first();
    let mut payload = json!({
        "summary": truncate(&notification.title(), PAGERDUTY_SUMMARY_BYTES, char::len_utf8),
        "source": truncate(&source(notification), PAGERDUTY_FIELD_BYTES, char::len_utf8),
        "severity": item.map_or("info", severity),
        "custom_details": details(notification),
    });
    let began = item.map(Item::began).filter(|began| *began > 0 && !resolve);
    if let Some(began) = began.and_then(|began| Timestamp::from_second(began).ok()) {
        payload["timestamp"] = began.to_string().into();
    }
    let console = item.map_or_else(|| notification.link(0), |item| notification.problem_link(item));
    let links = [(tr("Open in Elpis"), &console), (tr("Acknowledge in Elpis"), &notification.ack_url)];
    let links = links
        .iter()
        .filter(|(_, url)| !url.is_empty())
        .map(|(text, url)| json!({ "href": url, "text": text }));
    json!({
        "routing_key": routing_key, "event_action": if resolve { "resolve" } else { "trigger" },
        "dedup_key": incident_key(notification), "payload": payload, "client": "Elpis", "links": links.collect::<Vec<_>>(),
    })
}

/// A request of Opsgenie's Alert API, which Jira Service Management continues as its Integration Events API.
pub(super) fn atlassian(notification: &Notification, url: &Url, resolve: bool) -> Request {
    let (alias, mut url) = (incident_key(notification), url.clone());
    let origin =
        truncate(&format!("Elpis {}", single_line(&notification.cluster)), ATLASSIAN_SOURCE, char::len_utf16);
    let body = if resolve {
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend([alias.as_str(), "close"]);
        }
        url.query_pairs_mut().append_pair("identifierType", "alias");
        json!({ "note": escape_html(&notification.title()), "source": origin })
    } else {
        // The description is rendered as HTML.
        let fits = |text: &String| text.encode_utf16().count() <= ATLASSIAN_DESCRIPTION;
        json!({
            "message": truncate(&notification.title(), ATLASSIAN_MESSAGE, char::len_utf16),
            "alias": alias,
            "description": notification.fit(None, |lines| join(lines, escape_html), fits),
            "entity": truncate(&source(notification), ATLASSIAN_ENTITY, char::len_utf16),
            "source": origin,
            "details": details(notification),
            "priority": if notification.items.first().is_some_and(is_critical) { "P1" } else { "P3" },
        })
    };
    Request { url, auth_scheme: Some("GenieKey"), body }
}
